/* migration_history.c — compares migrations with the tables in which a database records them. */
#include "migration_history.h"

#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdlib.h>

/* The query of a tool returns versions, each with "applied", "all" (up to it) or "failed". In the
 * tables of goose and Flyway, the last row of a version counts. A repeatable one has the version "". */
static const struct source {
    const char *table, *query;
} sources[MIGRATION_TOOL_COUNT] = {
    [MIGRATION_TOOL_NONE] = {"rqlite_migrations", "SELECT name, sha256 FROM rqlite_migrations"},
    [MIGRATION_TOOL_GOOSE] = {"goose_db_version",
                              "SELECT version_id || '', 'applied' FROM (SELECT *, max(id)"
                              " FROM goose_db_version GROUP BY version_id)"
                              " WHERE is_applied AND version_id > 0"},
    [MIGRATION_TOOL_DBMATE] = {"schema_migrations",
                               "SELECT version || '', 'applied' FROM schema_migrations"},
    [MIGRATION_TOOL_GOLANG_MIGRATE] = {"schema_migrations",
                                       "SELECT version || '', iif(dirty, 'failed', 'all')"
                                       " FROM schema_migrations WHERE version >= 0"},
    [MIGRATION_TOOL_FLYWAY] = {"flyway_schema_history",
                               "SELECT version, CASE WHEN NOT success THEN 'failed'"
                               " WHEN type LIKE '%BASELINE' THEN 'all' ELSE 'applied' END"
                               " FROM (SELECT *, max(installed_rank) FROM flyway_schema_history"
                               " GROUP BY version) WHERE version NOT NULL"
                               " AND type NOT LIKE 'UNDO%' AND type NOT IN ('DELETE', 'SCHEMA')"
                               " UNION ALL SELECT '', 'failed' FROM flyway_schema_history"
                               " WHERE version IS NULL AND NOT success"},
};

struct row {
    struct slice key, value; /* parts of the response */
};

struct rows {
    struct row *at; /* sorted by `compare`; owned */
    size_t count;
    int (*compare)(const void *, const void *);
};

static int names_compare(const void *a, const void *b)
{
    return slice_compare(((const struct row *)a)->key, ((const struct row *)b)->key);
}

static int versions_compare(const void *a, const void *b)
{
    return migration_version_compare(((const struct row *)a)->key, ((const struct row *)b)->key);
}

static const struct row *row_find(const struct rows *rows, struct slice key)
{
    const struct row wanted = {.key = key};

    return bsearch(&wanted, rows->at, rows->count, sizeof(wanted), rows->compare);
}

/* ---- the tables ------------------------------------------------------------------------------ */

/* *values: the rows, valid until the next request; NULL: none, or the table is missing. */
static int table_read(const struct source *source, struct client *c,
                      const struct json_value **values, struct err_text *why)
{
    char body[1024];

    (void)snprintf(body, sizeof(body), "[\"SELECT 1 FROM pragma_table_info('%s') LIMIT 1\",\"%s\"]",
                   source->table, source->query);
    const struct client_request r = {
        .method = "POST", .path = "db/query?level=linearizable", .body = slice_str(body)};
    const int rc = client_send(c, &r, why);
    if (rc)
        return rc == ERR_CANCELED ? rc : ERR_UNREACHABLE;
    const struct json_value *exists = json_first(json_member(client_reply(c)->json, "results"));
    const struct json_value *result =
        json_first(json_member(exists, "values")) ? exists->next : exists;
    struct slice error = migration_request_error(client_reply(c));
    if (error.len == 0)
        error = json_member_text(result, "error");
    *values = json_member(result, "values");
    return error.len ? err_set(why, ERR_SQL, "%.*s", (int)error.len, (const char *)error.data) : 0;
}

static void rows_fill(struct rows *rows, const struct json_value *values)
{
    rows->at = mem_must_alloc(mem_array_bytes(values ? values->count : 0, sizeof(*rows->at)));
    for (const struct json_value *v = json_first(values); v; v = v->next)
        if (json_first(v) && json_first(v)->next)
            rows->at[rows->count++] = (struct row){json_first(v)->text, json_first(v)->next->text};
    qsort(rows->at, rows->count, sizeof(*rows->at), rows->compare);
}

/* ---- the states ------------------------------------------------------------------------------ */

static enum migration_state own_state_of(const struct migration *m, const struct rows *rows)
{
    const struct row *row = row_find(rows, slice_str(m->name));

    if (row && slice_equal_str(row->value, m->sha256))
        return MIGRATION_STATE_APPLIED;
    if (row)
        return m->kind.role == MIGRATION_ROLE_REPEATABLE ? MIGRATION_STATE_MISSING
                                                         : MIGRATION_STATE_CHANGED;
    /* Earlier versions have recorded such a file without its folder. */
    row = strchr(m->name, '/') ? row_find(rows, slice_str(MIGRATION_FILE)) : NULL;
    return row && slice_equal_str(row->value, m->sha256) ? MIGRATION_STATE_APPLIED
                                                         : MIGRATION_STATE_MISSING;
}

/* Only the versions of Flyway have several numbers. */
static struct slice tool_version_of(const struct migration *m)
{
    struct slice version = m->kind.version;

    if (m->kind.tool != MIGRATION_TOOL_FLYWAY)
        version.len = strspn((const char *)version.data, "0123456789");
    return version;
}

static int tool_states_set(const struct migration_list *list, enum migration_tool tool,
                           const struct rows *rows, enum migration_state *states,
                           struct err_text *why)
{
    const struct row *all = NULL;

    for (const struct row *row = rows->at; row < rows->at + rows->count; row++) {
        if (slice_equal_str(row->value, "failed"))
            return err_set(why, ERR_SQL,
                           "%s says that %s%.*s has failed, so it may be half done: repair "
                           "the database and that table first",
                           sources[tool].table,
                           row->key.len ? "version " : "a repeatable migration", (int)row->key.len,
                           (const char *)row->key.data);
        if (slice_equal_str(row->value, "all"))
            all = row;
    }
    for (size_t i = 0; i < list->count; i++) {
        const struct migration *m = list->at[i];
        if (m->kind.tool != tool || m->kind.version.len == 0 ||
            m->kind.role == MIGRATION_ROLE_UNDO || states[i] != MIGRATION_STATE_MISSING)
            continue;
        const struct slice version = tool_version_of(m);
        if (row_find(rows, version) || (all && migration_version_compare(version, all->key) <= 0))
            states[i] = MIGRATION_STATE_APPLIED;
    }
    return 0;
}

static bool lacks_migration_of(const struct migration_list *list, enum migration_tool tool,
                               const enum migration_state *states)
{
    for (size_t i = 0; i < list->count; i++)
        if (list->at[i]->kind.tool == tool && states[i] == MIGRATION_STATE_MISSING)
            return true;
    return false;
}

/* goose, golang-migrate and Flyway run no version below one that the database has. dbmate and Prisma
 * do, so that branches can be merged. */
static int gaps_check(const struct migration_list *list, const enum migration_state *states,
                      struct err_text *why)
{
    const struct migration *later = NULL;

    for (size_t i = list->count; i-- > 0;) {
        const struct migration *m = list->at[i];
        if (m->kind.tool == MIGRATION_TOOL_NONE || m->kind.tool == MIGRATION_TOOL_DBMATE ||
            m->kind.version.len == 0 || m->kind.role == MIGRATION_ROLE_UNDO)
            continue;
        if (states[i] == MIGRATION_STATE_APPLIED)
            later = m;
        else if (later && states[i] == MIGRATION_STATE_MISSING && !m->refusal.text[0])
            return err_set(why, ERR_SQL,
                           "it lacks %s, but has the later %s: apply that file alone if it may run "
                           "out of order, or renumber it if no database has it",
                           m->file, later->name);
    }
    return 0;
}

int migration_history_read(const struct migration_list *list, struct client *c,
                           enum migration_state *states, struct err_text *why)
{
    int rc = 0;

    for (enum migration_tool tool = 0; rc == 0 && tool < MIGRATION_TOOL_COUNT; tool++) {
        const bool is_own = tool == MIGRATION_TOOL_NONE;
        struct rows rows = {.compare = is_own ? names_compare : versions_compare};
        const struct json_value *values = NULL;
        if (!is_own && !lacks_migration_of(list, tool, states))
            continue;
        rc = table_read(&sources[tool], c, &values, why);
        if (rc)
            break;
        rows_fill(&rows, values);
        for (size_t i = 0; is_own && i < list->count; i++)
            states[i] = own_state_of(list->at[i], &rows);
        if (!is_own)
            rc = tool_states_set(list, tool, &rows, states, why);
        mem_free(rows.at);
    }
    return rc ? rc : gaps_check(list, states, why);
}
