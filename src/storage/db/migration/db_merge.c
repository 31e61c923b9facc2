/* db_merge.c — one round of a migration: applies the difference between two states of the original to the
 * file. The pages name the rows that may have changed, as for the commit of a program (db_page_rows.c). So
 * it does not matter who has written them, and nothing has to be captured.
 *
 *   same schema? ─► the pages that differ ─► the changed trees ─► rows ─► counters ─► foreign keys */
#include "db_migration_int.h"

enum { STATEMENTS_CACHED = 128 };

int db_merge_open(struct db_merge *m, sqlite3 *conn, const struct db_merge_names *names,
                  struct db_schema *source, struct err_text *why)
{
    m->names = names;
    int rc = db_schema_read(&m->target, conn);
    rc = rc ? rc : db_stmts_init(&m->stmts, STATEMENTS_CACHED);
    if (rc)
        return db_merge_failed(rc, why);
    rc = db_merge_plan(m, source, why);
    return rc ? rc : db_merge_rules_install(m, source, why);
}

void db_merge_close(struct db_merge *m)
{
    if (m->target.conn) {
        db_merge_rules_remove(m);
        db_stmts_fini(&m->stmts);
        db_schema_fini(&m->target);
    }
    db_trees_destroy(m->trees);
    memset(m, 0, sizeof(*m));
}

/* ---- the schema of the original -------------------------------------------------------------- */

/* Returns an object of `a` that `b` lacks or defines differently, or NULL. */
static const struct db_object *difference_of(const struct db_schema *a, const struct db_schema *b)
{
    for (const struct db_object *o = a->objects; o < a->objects + a->count; o++) {
        const struct db_object *other = db_schema_find(b, o->type, o->name);
        if (!db_merge_is_statistics(o) && (!other || strcmp(other->sql, o->sql) != 0))
            return o;
    }
    return NULL;
}

static int schema_compare(struct db_merge *m, struct err_text *why)
{
    enum { USER_VERSION_AT = 60, APPLICATION_ID_AT = 68 };
    const struct db_past *before = m->states[DB_BEFORE], *after = m->states[DB_AFTER];
    const struct db_object *o = difference_of(&before->schema, &after->schema);
    uint8_t old[DB_PAGE_BYTES], now[DB_PAGE_BYTES];
    const char *changed = NULL;

    int rc = db_past_read(before, 1, old);
    rc = rc ? rc : db_past_read(after, 1, now);
    if (rc)
        return db_merge_failed(rc, why);
    m->may_be_vacuumed =
        get_be32(old + FILE_SCHEMA_COOKIE_AT) != get_be32(now + FILE_SCHEMA_COOKIE_AT);
    o = o ? o : difference_of(&after->schema, &before->schema);
    if (o)
        changed = o->name;
    else if (get_be32(old + USER_VERSION_AT) != get_be32(now + USER_VERSION_AT))
        changed = "user_version";
    else if (get_be32(old + APPLICATION_ID_AT) != get_be32(now + APPLICATION_ID_AT))
        changed = "application_id";
    else if (before->settings.real_digits != after->settings.real_digits)
        changed = "real_digits";
    if (!changed)
        return 0;
    return err_set(why, ERR_SQL,
                   "the schema of the database has changed during the migration, in %.100s: begin "
                   "the migration again",
                   changed);
}

/* ---- the trees ------------------------------------------------------------------------------- */

/* trees[i] belongs to the object i of the later state. That of sqlite_schema follows, and then those of
 * statistics that are gone. Returns true if all roots are the same. */
static bool trees_pair(const struct db_merge *m, struct db_comparison *c)
{
    const struct db_schema *before = &m->states[DB_BEFORE]->schema;
    const struct db_schema *after = &m->states[DB_AFTER]->schema;
    bool has_same_roots = before->count == after->count;

    for (const struct db_object *o = after->objects; o < after->objects + after->count; o++) {
        const struct db_object *old = db_schema_find(before, o->type, o->name);
        c->trees[c->tree_count++] = (struct db_tree){.roots = {old ? old->root : 0, o->root}};
        has_same_roots &= old && old->root == o->root;
    }
    c->trees[c->tree_count++] = (struct db_tree){.roots = {1, 1}};
    for (const struct db_object *o = before->objects; o < before->objects + before->count; o++)
        if (!db_schema_find(after, o->type, o->name))
            c->trees[c->tree_count++] = (struct db_tree){.roots = {o->root, 0}};
    return has_same_roots;
}

/* Returns NULL if that table of the source has not changed. */
static const struct db_tree *changed_tree(const struct db_merge *m, const struct db_comparison *c,
                                          const char *table)
{
    const struct db_schema *s = &m->states[DB_AFTER]->schema;
    const struct db_object *o = db_schema_find(s, "table", table);

    return o && db_tree_is_changed(&c->trees[o - s->objects]) ? &c->trees[o - s->objects] : NULL;
}

/* ---- AUTOINCREMENT --------------------------------------------------------------------------- */

/* A row that was inserted and deleted between two rounds leaves only its number. */
static int sequence_raise(struct db_merge *m, const struct db_merge_table *t, struct err_text *why)
{
    const struct db_object *target = db_schema_find(&m->target, "table", t->target_name);

    if (!sql_has_word(slice_str(target->sql), "AUTOINCREMENT"))
        return 0;
    sqlite3_stmt *read =
        db_schema_prepare(&m->states[DB_AFTER]->schema,
                          "SELECT seq FROM sqlite_sequence WHERE name = %Q", t->source_name);
    const long long seq =
        read && sqlite3_step(read) == SQLITE_ROW ? sqlite3_column_int64(read, 0) : 0;
    int rc = db_merge_failed(db_statement_finish(read, true), why);
    if (rc || seq <= 0)
        return rc;
    char *sql =
        sqlite3_mprintf("UPDATE main.sqlite_sequence SET seq = %lld WHERE name = %Q AND seq < %lld;"
                        "INSERT INTO main.sqlite_sequence SELECT %Q, %lld"
                        " WHERE NOT EXISTS (SELECT 1 FROM main.sqlite_sequence WHERE name = %Q)",
                        seq, target->name, seq, target->name, seq, target->name);
    rc = sql ? db_exec(m->target.conn, sql, why) : db_merge_failed(ERR_NOMEM, why);
    sqlite3_free(sql);
    return rc;
}

/* ---- a round --------------------------------------------------------------------------------- */

static int tables_apply(struct db_merge *m, const struct db_comparison *c, struct err_text *why)
{
    const bool has_new_sequences = changed_tree(m, c, "sqlite_sequence") != NULL;
    int rc = db_exec(m->target.conn, "BEGIN", why);

    for (const struct db_merge_table *t = m->tables; rc == 0 && t < m->tables + m->table_count;
         t++) {
        const struct db_tree *tree = changed_tree(m, c, t->source_name);
        if (tree && t->written_owner)
            rc = err_set(why, ERR_SQL,
                         "table %.100s: the migration has written to the virtual table %.100s too; "
                         "if triggers fill it, say that it is dropped",
                         t->source_name, t->written_owner);
        else if (tree)
            rc = db_merge_rows(m, t, c, tree, why);
        if (rc == 0 && has_new_sequences && t->target)
            rc = sequence_raise(m, t, why);
        db_schema_trim(&m->states[DB_BEFORE]->schema);
        db_schema_trim(&m->states[DB_AFTER]->schema);
    }
    rc = rc ? rc : db_merge_keys_check(m, why);
    return rc ? rc : db_exec(m->target.conn, "COMMIT", why);
}

static int trees_apply(struct db_merge *m, struct db_comparison *c, struct err_text *why)
{
    struct db_comparison pages = *c;
    const bool has_same_roots = trees_pair(m, c);
    int rc = db_trees_compare(m->trees, c);

    if (rc == ERR_INVALID)
        return err_set(why, ERR_SQL, "the database is malformed: run PRAGMA integrity_check");
    rc = rc ? db_merge_failed(rc, why) : tables_apply(m, c, why);
    /* The map then serves the next round, which may hold the writer. */
    if (rc == 0 && !(has_same_roots && db_trees_follow(m->trees, &pages))) {
        db_trees_destroy(m->trees);
        m->trees = NULL;
    }
    return rc;
}

int db_merge_round(struct db_merge *m, struct db_past *before, struct db_past *after,
                   struct err_text *why)
{
    struct db_comparison c = {.tree_count = 0};
    struct buf written;

    m->states[DB_BEFORE] = before;
    m->states[DB_AFTER] = after;
    if (!m->trees)
        m->trees = db_trees_create();
    buf_init(&written, SIZE_MAX / 2);
    c.trees = mem_alloc((before->schema.count + after->schema.count + 1) * sizeof(*c.trees));
    int rc = c.trees && m->trees ? schema_compare(m, why) : db_merge_failed(ERR_NOMEM, why);
    rc = rc ? rc : db_past_compare(m->states, &c, &written, why);
    rc = rc ? rc : trees_apply(m, &c, why);
    mem_free(c.trees);
    buf_fini(&written);
    return rc;
}
