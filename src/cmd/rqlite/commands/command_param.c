/* command_param.c — .param and .set: values and texts for the following statements. */
#include "command.h"

#include <rq/util/text.h>

void command_param(struct session *s, const struct statement_words *w)
{
    const char *verb = w->count > 0 ? w->words[0] : "list", *name = w->count > 1 ? w->words[1] : "";
    struct slice value = w->raw;

    (void)statement_take_word(&value); /* the verb */
    (void)statement_take_word(&value); /* the name */
    if (strcmp(verb, "list") == 0) {
        const char *json;
        for (size_t i = 0; params_at(&s->params, i, &name, &json); i++)
            (void)printf("%s = %s\n", name, json);
    } else if (strcmp(verb, "clear") == 0) {
        params_clear(&s->params);
    } else if (strcmp(verb, "unset") == 0 && w->count == 2) {
        if (!params_unset(&s->params, slice_str(name)))
            session_error(s, "there is no value for '%s'", name);
    } else if (strcmp(verb, "set") != 0 || w->count < 3) {
        session_error(s,
                      "use .param set NAME VALUE, .param unset NAME, .param list or .param clear");
    } else if (params_set(&s->params, slice_str(name), value) != 0) {
        session_error(s, "the value is malformed: use 7, 1.5, 'text', x'00ff' or null");
    }
}

static void variable_store(struct session *s, const struct statement_words *w)
{
    const char *name = w->words[0];
    struct slice rest = w->raw;
    char text[4096];

    (void)statement_take_word(&rest);
    if (w->count == 2)
        rest = slice_str(w->words[1]);
    if (!text_copy(text, sizeof(text), rest)) {
        session_error(s, "the text is longer than %zu bytes", sizeof(text) - 1);
        return;
    }
    int rc = variables_set(&s->variables, name, text);
    if (rc == ERR_INVALID)
        session_error(s, "invalid name '%s'. Use letters, digits and _, and no digit first", name);
    else if (rc == ERR_TOO_BIG)
        session_error(s, "there are %d variables: delete one with .set -d NAME", VARIABLES_MAX);
    else if (rc != 0)
        session_error(s, "out of memory");
}

void command_set(struct session *s, const struct statement_words *w)
{
    if (w->count == 0) {
        for (size_t i = 0; i < s->variables.count; i++)
            (void)printf("%s = %s\n", s->variables.items[i].name, s->variables.items[i].text);
    } else if (w->count == 1) {
        session_error(s, "please specify a name and a value, or -d and a name");
    } else if (w->count > 2 || strcmp(w->words[0], "-d") != 0) {
        variable_store(s, w);
    } else if (!variables_unset(&s->variables, w->words[1])) {
        session_error(s, "there is no variable '%s'", w->words[1]);
    }
}
