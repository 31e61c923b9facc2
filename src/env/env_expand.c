/* env_expand.c — replaces environment variables in the text of a configuration. The rules are those
 * of Go's os.ExpandEnv, which rqlite applies to the same files (docs/reference/operations.md §1.1). */
#include <rq/env.h>
#include <rq/util/text.h>

enum { NAME_BYTES_MAX = 255 };

static bool is_name_char(uint8_t c)
{
    return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_';
}

static bool is_special(uint8_t c) /* variables of one character */
{
    return (c >= '0' && c <= '9') || (c != '\0' && strchr("*#$@!?-", c));
}

/* Returns the name after a '$'; len 0: none. *skip: length of the variable in text. */
static struct slice variable_name(struct slice text, size_t *skip)
{
    size_t len = 0;
    if (text.len > 0 && text.data[0] == '{') {
        const uint8_t *end = memchr(text.data, '}', text.len);
        *skip = end ? (size_t)(end - text.data) + 1 : 1;
        return end ? slice_of(text.data + 1, *skip - 2) : slice_of(NULL, 0);
    }
    if (text.len > 0 && is_special(text.data[0]))
        len = 1;
    else
        while (len < text.len && is_name_char(text.data[len]))
            len++;
    *skip = len;
    return slice_of(text.data, len);
}

static void variable_put(struct env *e, struct slice name, size_t line, struct buf *out)
{
    char text[NAME_BYTES_MAX + 1];
    if (name.len == 0 || !text_copy(text, sizeof(text), name))
        return;
    const char *value = env_variable(e, text);
    if (value)
        (void)buf_append_str(out, value);
    else /* The name is not logged, because it may be the rest of a password that contains a '$'. */
        env_warn(
            e, "rqlited",
            "the $variable in line %zu of the JSON configuration is not set, and counts as empty",
            line);
}

int env_expand(struct env *e, struct slice text, struct buf *out)
{
    size_t line = 1;

    for (size_t i = 0; i < text.len; i++) {
        const struct slice rest = slice_of(text.data + i + 1, text.len - i - 1);
        size_t skip = 0;
        line += text.data[i] == '\n';
        if (text.data[i] == '$')
            variable_put(e, variable_name(rest, &skip), line, out);
        if (skip == 0)
            (void)buf_append_byte(out, text.data[i]);
        i += skip;
    }
    return out->failed;
}

const char *env_variable_text(struct env *e, const char *name)
{
    const char *value = env_variable(e, name);
    return value ? value : "";
}
