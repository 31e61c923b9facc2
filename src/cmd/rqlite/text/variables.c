/* variables.c — stores the texts of .set and substitutes them in SQL. */
#include <rq/shell_text/variables.h>
#include <rq/sql.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

void variables_fini(struct variables *v)
{
    while (v->count > 0)
        (void)variables_unset(v, v->items[0].name);
}

/* Returns v->count for an unknown name. */
static size_t find(const struct variables *v, struct slice name)
{
    size_t i = 0;
    while (i < v->count && !slice_equal_str(name, v->items[i].name))
        i++;
    return i;
}

bool variables_unset(struct variables *v, const char *name)
{
    size_t i = find(v, slice_str(name));

    if (i == v->count)
        return false;
    mem_free(v->items[i].name);
    mem_free(v->items[i].text);
    v->count--;
    memmove(&v->items[i], &v->items[i + 1], (v->count - i) * sizeof(v->items[0]));
    return true;
}

int variables_set(struct variables *v, const char *name, const char *text)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_";

    if (name[0] <= '9' || name[strspn(name, allowed)] != '\0')
        return ERR_INVALID;
    if (find(v, slice_str(name)) == VARIABLES_MAX) /* the name is new, and the table is full */
        return ERR_TOO_BIG;
    const struct variable item = {mem_strdup(name), mem_strdup(text)};
    if (!item.name || !item.text) {
        mem_free(item.name);
        mem_free(item.text);
        return ERR_NOMEM;
    }
    (void)variables_unset(v, name);
    v->items[v->count++] = item;
    return 0;
}

/* Removes the text up to and including the next colon that begins a token. */
static bool skip_to_reference(struct slice *text, size_t *name_len)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, *text);
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens)) {
        if (t.text.data[0] != ':')
            continue;
        *name_len = t.kind == SQL_TOKEN_VARIABLE ? t.text.len - 1 : 0;
        *text = slice_of(t.text.data + 1, text->len - (size_t)(t.text.data + 1 - text->data));
        return true;
    }
    return false;
}

void variables_expand(const struct variables *v, struct slice sql, struct buf *out)
{
    struct slice rest = sql;
    size_t len = 0;

    while (v->count > 0 && skip_to_reference(&rest, &len) && rest.len > 0) {
        /* `rest` begins after the colon of :NAME, :'NAME' or :"NAME"; `sql` is not yet copied. */
        uint8_t quote = rest.data[0] == '\'' || rest.data[0] == '"' ? rest.data[0] : 0;
        const uint8_t *end = quote ? memchr(rest.data + 1, quote, rest.len - 1) : NULL;
        len = end ? (size_t)(end + 1 - rest.data) : len;
        size_t i = find(v, end ? slice_of(rest.data + 1, len - 2) : slice_of(rest.data, len));
        if (i == v->count)
            continue;
        (void)buf_append(out, sql.data, sql.len - rest.len - 1);
        if (quote)
            text_quote(out, slice_str(v->items[i].text), (char)quote);
        else
            (void)buf_append_str(out, v->items[i].text);
        sql = rest = slice_of(rest.data + len, rest.len - len);
    }
    (void)buf_append_slice(out, sql);
}
