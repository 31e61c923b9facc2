/* config_refuse.c — writes the messages with which a configuration is refused. */
#include "config_int.h"

#include <rq/util/text.h>

#include <stdio.h>

PRINTF_LIKE(3, 0)
static int refuse(struct err_text *why, const struct config_place *place, const char *fmt,
                  va_list arguments)
{
    char problem[ERR_TEXT_MAX];

    (void)vsnprintf(problem, sizeof(problem), fmt, arguments);
    if (!place)
        return err_set(why, ERR_INVALID, "%s", problem);
    return err_set(why, ERR_INVALID, "line %u, column %u: %s", place->line, place->column, problem);
}

uint32_t config_line(const struct json_value *v)
{
    return config_node_of(v)->place.line;
}

int config_refuse_at(struct err_text *why, struct config_place place, const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);
    const int rc = refuse(why, &place, fmt, arguments);
    va_end(arguments);
    return rc;
}

int config_refuse(struct err_text *why, const struct json_value *v, const char *key,
                  const char *fmt, ...)
{
    const struct json_value *member = key ? json_member(v, key) : NULL;
    const struct json_value *at = member ? member : v;
    va_list arguments;

    va_start(arguments, fmt);
    const int rc = refuse(why, at ? &config_node_of(at)->place : NULL, fmt, arguments);
    va_end(arguments);
    return rc;
}

int config_lacks_memory(const struct config_parser *p)
{
    return err_set(p->why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
}

int config_refuse_syntax(const struct config_parser *p, const char *expected)
{
    static const struct {
        const char *start, *problem;
    } habits[] = {
        {"//", "JSON has no comments: remove this one"},
        {"/*", "JSON has no comments: remove this one"},
        {"#", "JSON has no comments: remove this one"},
        {"'", "JSON has no single quotes: use \""},
        {"\xe2\x80\x9c", "this is a typographic quote: use \""},
        {"\xe2\x80\x9d", "this is a typographic quote: use \""},
        {"\xe2\x80\x9e", "this is a typographic quote: use \""},
        {"\xc2\xa0", "this is a no-break space: use a plain one"},
    };

    if (p->rest.len == 0)
        return config_refuse_at(p->why, p->place, "the text ends too early: add %s", expected);
    for (size_t i = 0; i < sizeof(habits) / sizeof(habits[0]); i++) {
        struct slice rest = p->rest;
        if (text_take(&rest, habits[i].start))
            return config_refuse_at(p->why, p->place, "%s", habits[i].problem);
    }
    return config_refuse_at(p->why, p->place, "this is not valid JSON: expected %s", expected);
}

const char *config_name_show(struct slice name, char dst[CONFIG_NAME_BYTES])
{
    static const char characters[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.*? ";
    char text[CONFIG_NAME_BYTES - 3];

    if (!text_copy(text, sizeof(text), name) || strspn(text, characters) != name.len)
        return "";
    (void)snprintf(dst, CONFIG_NAME_BYTES, " \"%s\"", text);
    return dst;
}

/* Returns an empty slice if no known name is similar. */
static struct slice nearest_find(struct slice name, const char *known)
{
    size_t best = 2 + name.len / 8;
    struct slice nearest = slice_of(NULL, 0);

    for (struct slice rest = slice_str(known); rest.len > 0;) {
        const struct slice word = text_cut(&rest, ' ');
        const size_t distance = text_distance(word, name);
        if (distance < best || (distance == best && nearest.len == 0)) {
            best = distance;
            nearest = word;
        }
    }
    return nearest;
}

int config_refuse_unknown(struct err_text *why, const struct json_value *v, const char *what,
                          struct slice name, const char *known)
{
    enum { LISTED_BYTES_MAX = 220 }; /* the message also needs room for the path of the file */
    const struct slice nearest = nearest_find(name, known);
    char buffer[CONFIG_NAME_BYTES];
    const char *shown = config_name_show(name, buffer);

    if (nearest.len > 0)
        return config_refuse(why, v, NULL, "unknown %s%s: did you mean \"%.*s\"?", what, shown,
                             (int)nearest.len, (const char *)nearest.data);
    if (strlen(known) > LISTED_BYTES_MAX)
        return config_refuse(why, v, NULL, "unknown %s%s: correct or remove it", what, shown);
    return config_refuse(why, v, NULL, "unknown %s%s: remove it, or use one of these: %s", what,
                         shown, known);
}
