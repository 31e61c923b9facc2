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

void command_describe(struct session *s, const struct statement_words *w)
{
    static const struct command_query columns = {
        "SELECT p.name AS \"column\", p.type, CASE p.\"notnull\" WHEN 1 THEN 'not null' ELSE '' "
        "END AS \"null\", "
        "coalesce(p.dflt_value, '') AS \"default\", CASE p.pk WHEN 0 THEN '' ELSE 'primary key' "
        "END AS \"key\" "
        "FROM sqlite_master m JOIN pragma_table_xinfo(m.name) p WHERE m.type IN ('table', 'view')",
        " AND m.name = ", ""};
    static const struct command_query others = {
        "SELECT type, name, sql FROM sqlite_master WHERE type IN ('index', 'trigger')",
        " AND tbl_name = ", " ORDER BY type, name"};

    command_query(s, w, &columns);
    command_query(s, w, &others);
}

/* ---- plans ----------------------------------------------------------------------------------- */

static void plan_show(struct session *s, struct slice sql)
{
    struct buf expanded;

    buf_init(&expanded, SIZE_MAX / 4);
    variables_expand(&s->variables, sql, &expanded);
    if (expanded.failed)
        session_error(s, "out of memory");
    else
        query_plan(s, buf_slice(&expanded), true);
    buf_fini(&expanded);
}

void command_explain(struct session *s, const struct statement_words *w)
{
    if (w->count == 0 || strcmp(w->all, "on") == 0 || strcmp(w->all, "off") == 0)
        command_toggle(s, w, &s->explain);
    else
        plan_show(s, w->raw);
}

/* ---- repetition ------------------------------------------------------------------------------ */

void command_watch(struct session *s, const struct statement_words *w)
{
    struct slice rest = w->raw;
    const struct repeat r = repeat_take(&rest);
    struct buf sql;

    buf_init(&sql, SIZE_MAX / 4);
    if (rest.len > 0)
        variables_expand(&s->variables, rest, &sql);
    else
        (void)buf_append_slice(&sql, buf_slice(&s->last));
    if (sql.failed || buf_len(&sql) == 0 || statement_kind_of(buf_slice(&sql)) != STATEMENT_READ)
        session_error(s, "please specify a query: .watch [SECONDS [COUNT]] SELECT …");
    else
        repeat_run(s, r, query_run, buf_slice(&sql));
    buf_fini(&sql);
}
