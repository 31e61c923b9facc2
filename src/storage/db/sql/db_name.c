/* db_name.c — reads the names in the SQL of a schema. */
#include "db_int.h"

char *db_name_of(struct sql_token token)
{
    const bool quoted = token.kind == SQL_TOKEN_QUOTED || token.kind == SQL_TOKEN_STRING;
    const struct slice text = token.text;
    char *name = quoted || token.kind == SQL_TOKEN_WORD ? sqlite3_malloc64(text.len + 1) : NULL;
    size_t len = 0;

    if (!name)
        return NULL;
    for (size_t at = quoted; at < text.len - quoted; at++) {
        name[len++] = (char)text.data[at];
        at += quoted && text.data[at] == text.data[text.len - 1]; /* a quote is written twice */
    }
    name[len] = '\0';
    return name;
}

struct sql_token db_module_take(struct sql_tokens *t, const char *create)
{
    sql_tokens_init(t, slice_str(create ? create : ""));
    if (!sql_tokens_take(t, "CREATE VIRTUAL"))
        return (struct sql_token){.kind = SQL_TOKEN_END};
    while (!sql_tokens_take(t, "USING") && sql_tokens_next(t).kind != SQL_TOKEN_END)
        continue;
    return sql_token_unquoted(sql_tokens_next(t));
}
