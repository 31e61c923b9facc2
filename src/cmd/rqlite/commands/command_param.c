/* command_param.c — .param: values for the parameters of the following statements. */
#include "command.h"

#include "notice.h"

void command_param(struct session *s, const struct statement_words *w)
{
    const char *verb = w->count > 0 ? w->words[0] : "list", *name = w->count > 1 ? w->words[1] : "";
    struct slice value = w->raw;

    (void)statement_take_word(&value); /* the verb */
    (void)statement_take_word(&value); /* the name */
    if (strcmp(verb, "list") == 0 && w->count <= 1) {
        const char *json;
        for (size_t i = 0; params_at(&s->params, i, &name, &json); i++)
            notice_print(stdout, "%s = %s\n", name, json);
    } else if (strcmp(verb, "clear") == 0 && w->count == 1) {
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
