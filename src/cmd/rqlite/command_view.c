/* command_view.c — dot-commands that print the schema, query plans, and repeated results. */
#include "command.h"

#include "query.h"
#include "repeat.h"

/* ---- schema ---------------------------------------------------------------------------------- */

static void put_string(struct buf *out, const char *text)
{
    (void)buf_append_byte(out, '\'');
    for (; *text != '\0'; text++) {
        (void)buf_append_byte(out, (uint8_t)*text);
        if (*text == '\'')
            (void)buf_append_byte(out, '\'');
    }
    (void)buf_append_byte(out, '\'');
}

/* Runs a query. The argument, if there is one, restricts the names: before … LIKE 'argument'
 * after. */
static void show(struct session *s, const struct statement_words *w, const char *before,
                 const char *condition, const char *after)
{
    struct buf sql;

    buf_init(&sql, 1 << 20);
    (void)buf_append_str(&sql, before);
    if (w->count > 0) {
        (void)buf_append_str(&sql, condition);
        put_string(&sql, w->all);
    }
    (void)buf_append_str(&sql, after);
    if (buf_append_byte(&sql, '\0') == 0)
        query_show(s, (const char *)buf_slice(&sql).data);
    buf_fini(&sql);
}

void command_tables(struct session *s, const struct statement_words *w)
{
    show(s, w, "SELECT name FROM sqlite_master WHERE type='table'", " AND name LIKE ",
         " ORDER BY name");
}

void command_views(struct session *s, const struct statement_words *w)
{
    show(s, w, "SELECT name FROM sqlite_master WHERE type='view'", " AND name LIKE ",
         " ORDER BY name");
}

void command_indexes(struct session *s, const struct statement_words *w)
{
    show(s, w, "SELECT sql FROM sqlite_master WHERE type='index'", " AND tbl_name LIKE ", "");
}

void command_triggers(struct session *s, const struct statement_words *w)
{
    show(s, w, "SELECT name, tbl_name AS \"on\" FROM sqlite_master WHERE type='trigger'",
         " AND tbl_name LIKE ", " ORDER BY name");
}

void command_schema(struct session *s, const struct statement_words *w)
{
    show(s, w, "SELECT sql FROM sqlite_master WHERE sql IS NOT NULL", " AND tbl_name LIKE ",
         " ORDER BY rowid");
}

void command_columns(struct session *s, const struct statement_words *w)
{
    if (w->count == 0)
        session_error(s, "please specify a table or view");
    else
        show(s, w, "SELECT name, type FROM pragma_table_xinfo(", "", ")");
}

void command_describe(struct session *s, const struct statement_words *w)
{
    if (w->count == 0) {
        session_error(s, "please specify a table or view");
        return;
    }
    show(s, w,
         "SELECT p.name AS \"column\", p.type, CASE p.\"notnull\" WHEN 1 THEN 'not null' ELSE '' "
         "END AS \"null\", "
         "coalesce(p.dflt_value, '') AS \"default\", CASE p.pk WHEN 0 THEN '' ELSE 'primary key' "
         "END AS \"key\" "
         "FROM sqlite_master m JOIN pragma_table_xinfo(m.name) p WHERE m.type IN ('table', 'view')",
         " AND m.name = ", "");
    show(s, w, "SELECT type, name, sql FROM sqlite_master WHERE type IN ('index', 'trigger')",
         " AND tbl_name = ", " ORDER BY type, name");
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
    if (w->count == 0)
        (void)printf("%s\n", s->explain ? "on" : "off");
    else if (w->count == 1 && (strcmp(w->all, "on") == 0 || strcmp(w->all, "off") == 0))
        s->explain = w->all[1] == 'n';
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
