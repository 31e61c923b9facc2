/* command_view.c — dot-commands that print the schema, query plans, and repeated results. */
#include "command.h"

#include "query.h"
#include "repeat.h"

#include <rq/util/text.h>

/* ---- schema ---------------------------------------------------------------------------------- */

/* The argument becomes a string literal, so it cannot change the query. */
void command_query(struct session *s, const struct statement_words *w,
                   const struct command_query *q)
{
    struct buf sql;

    buf_init(&sql, 1 << 20);
    (void)buf_append_str(&sql, q->before);
    if (w->count > 0) {
        (void)buf_append_str(&sql, q->condition);
        text_quote(&sql, slice_str(w->all), '\'');
    }
    (void)buf_append_str(&sql, q->after);
    if (buf_append_byte(&sql, '\0') == 0)
        query_show(s, (const char *)buf_slice(&sql).data);
    buf_fini(&sql);
}

/* Returns true if the last response has at least one row. */
static bool has_rows(const struct session *s)
{
    const struct json_value *results = json_member(client_reply(s->client)->json, "results");

    return json_first(json_member(json_first(results), "values")) != NULL;
}

void command_describe(struct session *s, const struct statement_words *w)
{
    static const char objects[] =
        "SELECT name, type, iif(name = tbl_name, '', tbl_name) AS \"on\" FROM sqlite_master "
        "WHERE sql IS NOT NULL ORDER BY tbl_name, name != tbl_name, name";
    static const struct command_query columns = {
        "SELECT p.name AS \"column\", p.type, iif(p.\"notnull\", 'not null', '') AS \"null\", "
        "coalesce(p.dflt_value, '') AS \"default\", iif(p.pk, 'primary key', '') AS \"key\" "
        "FROM sqlite_master m JOIN pragma_table_xinfo(m.name) p WHERE m.type IN ('table', 'view')",
        " AND m.name = ", " COLLATE NOCASE"};
    /* An index without SQL belongs to a constraint. */
    static const struct command_query others = {
        "WITH t(name) AS (VALUES(", "",
        ")) SELECT 'foreign key' AS type, '(' || group_concat(f.\"from\", ', ') || ') REFERENCES ' "
        "|| f.\"table\" || coalesce('(' || group_concat(f.\"to\", ', ') || ')', '') "
        "|| iif(f.on_delete = 'NO ACTION', '', ' ON DELETE ' || f.on_delete) "
        "|| iif(f.on_update = 'NO ACTION', '', ' ON UPDATE ' || f.on_update) AS definition "
        "FROM t, pragma_foreign_key_list(t.name) f GROUP BY f.id "
        "UNION ALL SELECT 'unique', "
        "(SELECT '(' || group_concat(name, ', ') || ')' FROM pragma_index_info(i.name)) "
        "FROM t, pragma_index_list(t.name) i WHERE i.origin = 'u' "
        "UNION ALL SELECT m.type, m.sql FROM t, sqlite_master m "
        "WHERE m.tbl_name = t.name COLLATE NOCASE AND m.type != 'table' AND m.sql IS NOT NULL"};
    const unsigned failures = s->failures;

    if (w->count == 0) {
        query_show(s, objects);
        return;
    }
    s->omits_empty = true;
    command_query(s, w, &columns);
    if (s->failures == failures && !has_rows(s))
        session_error(s, "there is no table or view '%s': .describe lists them", w->all);
    else if (s->failures == failures)
        command_query(s, w, &others);
    s->omits_empty = false;
}

/* ---- plans ----------------------------------------------------------------------------------- */

void command_explain(struct session *s, const struct statement_words *w)
{
    if (w->count == 0 || strcmp(w->all, "on") == 0 || strcmp(w->all, "off") == 0)
        command_toggle(s, w, &s->explain);
    else
        query_plan(s, w->raw, true);
}

/* ---- repetition ------------------------------------------------------------------------------ */

void command_watch(struct session *s, const struct statement_words *w)
{
    struct slice rest = w->raw;
    const struct repeat r = repeat_take(&rest);
    struct buf sql;

    buf_init(&sql, SIZE_MAX / 4);
    /* A copy, because each run replaces s->last. */
    (void)buf_append_slice(&sql, rest.len > 0 ? rest : buf_slice(&s->last));
    if (sql.failed || buf_len(&sql) == 0 || statement_kind_of(buf_slice(&sql)) != STATEMENT_READ)
        session_error(s, "please specify a query: .watch [SECONDS [COUNT]] SELECT …");
    else
        repeat_run(s, r, query_run, buf_slice(&sql));
    buf_fini(&sql);
}
