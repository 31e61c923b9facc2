/* print_json.c — writes strings and values as JSON, for results and for requests. */
#include <rq/shell_text/print.h>
#include <rq/shell_text/width.h>

/* Returns the length of the start of the text that needs no escape. */
static size_t plain_len(struct slice text)
{
    struct slice rest = text;

    while (rest.len > 0) {
        const size_t len = text.len - rest.len;
        const uint32_t c = width_next_char(&rest);
        if (c == '"' || c == '\\' || width_is_control(c))
            return len;
    }
    return text.len;
}

void print_json_string(struct buf *out, struct slice text)
{
    static const char short_names[] = "btnvfr"; /* \b … \r; \v has no short form */

    (void)buf_append_byte(out, '"');
    while (text.len > 0) {
        const size_t plain = plain_len(text);
        (void)buf_append(out, text.data, plain);
        text = slice_of(text.data + plain, text.len - plain);
        if (text.len == 0)
            break;
        const uint32_t c = width_next_char(&text);
        if (c == '"' || c == '\\')
            (void)buf_printf(out, "\\%c", (char)c);
        else if (c >= '\b' && c <= '\r' && c != '\v')
            (void)buf_printf(out, "\\%c", short_names[c - '\b']);
        else
            (void)buf_printf(out, "\\u%04x", c);
    }
    (void)buf_append_byte(out, '"');
}

void print_json_value(struct buf *out, const struct json_value *v)
{
    static const char *const words[] = {
        [JSON_VALUE_NULL] = "null", [JSON_VALUE_FALSE] = "false", [JSON_VALUE_TRUE] = "true"};

    if (v->kind == JSON_VALUE_STRING) {
        print_json_string(out, v->text);
        return;
    }
    if (v->kind != JSON_VALUE_ARRAY && v->kind != JSON_VALUE_OBJECT) {
        (void)buf_append_slice(out,
                               v->kind == JSON_VALUE_NUMBER ? v->text : slice_str(words[v->kind]));
        return;
    }
    (void)buf_append_byte(out, v->kind == JSON_VALUE_ARRAY ? '[' : '{');
    for (const struct json_value *item = v->child; item; item = item->next) {
        if (item != v->child)
            (void)buf_append_byte(out, ',');
        if (v->kind == JSON_VALUE_OBJECT) {
            print_json_string(out, item->key);
            (void)buf_append_byte(out, ':');
        }
        print_json_value(out, item);
    }
    (void)buf_append_byte(out, v->kind == JSON_VALUE_ARRAY ? ']' : '}');
}
