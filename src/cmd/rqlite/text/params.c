/* params.c — stores the values of .param and adds them to statements. */
#include <rq/limits.h>
#include <rq/shell_text/params.h>
#include <rq/shell_text/print.h>
#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/util/hex.h>
#include <rq/util/utf8.h>

#include <stdio.h>

void params_init(struct params *p)
{
    buf_init(&p->pairs, 1 << 28);
}

void params_fini(struct params *p)
{
    buf_fini(&p->pairs);
}

void params_clear(struct params *p)
{
    buf_reset(&p->pairs, 1 << 16);
}

bool params_at(const struct params *p, size_t n, const char **name, const char **json)
{
    const struct slice pairs = buf_slice(&p->pairs);
    for (size_t at = 0; at < pairs.len;) {
        *name = (const char *)pairs.data + at;
        *json = *name + strlen(*name) + 1;
        at += strlen(*name) + strlen(*json) + 2;
        if (n-- == 0)
            return true;
    }
    return false;
}

static struct slice bare_name(struct slice name)
{
    return name.len > 0 && memchr(":@$?", name.data[0], 4) ? slice_of(name.data + 1, name.len - 1)
                                                           : name;
}

/* Returns the JSON of a value; NULL: not set. */
static const char *value_of(const struct params *p, struct slice name)
{
    const char *key, *json;
    for (size_t i = 0; params_at(p, i, &key, &json); i++)
        if (slice_equal_str(bare_name(name), key))
            return json;
    return NULL;
}

/* ---- values ---------------------------------------------------------------------------------- */

static bool put_blob(struct buf *out, struct slice hex)
{
    if (hex.len % 2 != 0)
        return false;
    for (size_t i = 0; i < hex.len; i += 2) {
        int high = hex_value(hex.data[i]), low = hex_value(hex.data[i + 1]);
        if (high < 0 || low < 0)
            return false;
        (void)buf_printf(out, "%c%d", i ? ',' : '[', high * 16 + low);
    }
    (void)buf_append_str(out, hex.len ? "]" : "[]");
    return true;
}

/* Writes the text between the quotes, with '' as one quote. Returns false if it contains a single
 * quote. */
static bool put_quoted(struct buf *out, struct slice inside)
{
    struct buf text;
    bool good = true;

    buf_init(&text, SIZE_MAX / 4);
    for (size_t i = 0; i < inside.len; i++) {
        bool doubled = i + 1 < inside.len && inside.data[i + 1] == '\'';
        (void)buf_append_byte(&text, inside.data[i]);
        if (inside.data[i] != '\'')
            continue;
        if (doubled)
            i++;
        else
            good = false;
    }
    print_json_string(out, buf_slice(&text));
    buf_fini(&text);
    return good;
}

/* Returns true for a number of JSON without an exponent. */
static bool is_number(struct slice text)
{
    struct json_reader r;

    if (text.len == 0 || text.data[0] == '"' || memchr(text.data, 'e', text.len) ||
        memchr(text.data, 'E', text.len))
        return false;
    json_reader_init(&r, text, 0, NULL);
    return json_next(&r) == JSON_NUMBER && r.at == text.len;
}

/* Writes an SQL literal as JSON; any other text becomes a string. Returns false for a malformed
 * string or BLOB literal, and for invalid UTF-8. */
static bool put_literal(struct buf *out, struct slice text)
{
    bool quoted = text.len >= 2 && text.data[text.len - 1] == '\'';

    if (!utf8_valid(text))
        return false;
    if (slice_equal_str_nocase(text, "null"))
        (void)buf_append_str(out, "null");
    else if (is_number(text))
        (void)buf_append_slice(out, text);
    else if (quoted && text.data[0] == '\'')
        return put_quoted(out, slice_of(text.data + 1, text.len - 2));
    else if (quoted && text.len >= 3 && (text.data[0] | 0x20) == 'x' && text.data[1] == '\'')
        return put_blob(out, slice_of(text.data + 2, text.len - 3));
    else
        print_json_string(out, text);
    return text.len == 0 || text.data[0] != '\'' || quoted;
}

int params_set(struct params *p, struct slice name, struct slice literal)
{
    struct buf json;
    int rc = ERR_INVALID;

    buf_init(&json, 1 << 26);
    name = bare_name(name);
    if (name.len > 0 && !memchr(name.data, '\0', name.len) && utf8_valid(name) &&
        put_literal(&json, slice_trim(literal))) {
        (void)params_unset(p, name);
        (void)buf_append_slice(&p->pairs, name);
        (void)buf_append_byte(&p->pairs, '\0');
        (void)buf_append_slice(&p->pairs, buf_slice(&json));
        rc = buf_append_byte(&p->pairs, '\0');
    }
    buf_fini(&json);
    return rc;
}

bool params_unset(struct params *p, struct slice name)
{
    const char *json = value_of(p, name);
    struct buf rest;

    if (!json)
        return false;
    const char *begin = json - bare_name(name).len - 1, *end = json + strlen(json) + 1;
    const struct slice all = buf_slice(&p->pairs);
    buf_init(&rest, p->pairs.max_bytes);
    (void)buf_append(&rest, all.data, (size_t)(begin - (const char *)all.data));
    (void)buf_append(&rest, end, (size_t)((const char *)all.data + all.len - end));
    buf_fini(&p->pairs);
    p->pairs = rest;
    return true;
}

/* ---- statements ------------------------------------------------------------------------------ */

struct needs { /* parameters of a statement */
    bool named;
    size_t positions;
};

static struct needs needs_of(struct slice sql)
{
    struct needs n = {false, 0};
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens)) {
        if (t.kind != SQL_TOKEN_VARIABLE)
            continue;
        if (t.text.data[0] != '?') {
            n.named = true;
            continue;
        }
        const size_t position = t.text.len == 1 ? n.positions + 1 : sql_variable_number(t.text);
        if (position > n.positions && position <= LIMIT_PARAMS_PER_STATEMENT)
            n.positions = position;
    }
    return n;
}

bool params_are_used(const struct params *p, struct slice sql)
{
    const struct needs needs = buf_len(&p->pairs) > 0 ? needs_of(sql) : (struct needs){false, 0};
    return needs.named || needs.positions > 0;
}

/* A node refuses invalid UTF-8. The caller has checked that only comments have any, where the writer
 * of JSON may replace it. */
static void sql_put(struct buf *out, struct slice sql)
{
    struct json_writer w;

    if (utf8_valid(sql)) {
        print_json_string(out, sql);
        return;
    }
    json_writer_init(&w, out, false, 0);
    json_string(&w, sql);
}

void params_statement(const struct params *p, struct slice sql, struct buf *out)
{
    const char *name, *json;
    char position[24];
    size_t put = 0;

    if (!params_are_used(p, sql)) {
        sql_put(out, sql);
        return;
    }
    const struct needs needs = needs_of(sql);
    (void)buf_append_byte(out, '[');
    sql_put(out, sql);
    for (size_t i = 0; needs.named && params_at(p, i, &name, &json); i++) {
        if (name[0] >= '0' && name[0] <= '9')
            continue; /* positional parameters */
        (void)buf_append_str(out, put++ ? "," : ",{");
        print_json_string(out, slice_str(name));
        (void)buf_printf(out, ":%s", json);
    }
    (void)buf_append_str(out, put ? "}" : "");
    for (size_t i = 1; !needs.named && i <= needs.positions; i++) {
        (void)snprintf(position, sizeof(position), "%zu", i);
        json = value_of(p, slice_str(position));
        (void)buf_append_byte(out, ',');
        (void)buf_append_str(out, json ? json : "null");
    }
    (void)buf_append_byte(out, ']');
}
