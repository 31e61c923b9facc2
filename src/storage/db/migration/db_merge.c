/* db_merge.c — one round of a migration: applies to the file what was written between two states of the
 * original.
 *
 *   same schema? ─► the pages that differ ─► the journal ─► rows ─► counters ─► foreign keys
 *
 * The journal has each change in its order, but it can have gaps. The pages show the net change of each row,
 * whoever has written it. So a table gets the changes of the journal only if they have exactly that effect,
 * and the net changes otherwise. */
#include "db_migration_int.h"

enum { STATEMENTS_CACHED = 128 };

int db_merge_open(struct db_merge *m, sqlite3 *conn, const struct db_merge_names *names,
                  struct db_past *base, struct err_text *why)
{
    m->names = names;
    int rc = db_schema_read(&m->target, conn);
    if (rc)
        return db_merge_failed(rc, why);
    m->sql = sqlite3_str_new(NULL);
    buf_init(&m->parameters, INT32_MAX);
    rc = db_merge_failed(db_stmts_init(&m->stmts, STATEMENTS_CACHED), why);
    rc = rc ? rc : db_merge_plan(m, &base->schema, why);
    rc = rc ? rc : db_merge_sequences_plan(m, &base->schema, why);
    rc = rc ? rc : db_merge_unique_plan(m, &base->schema, why);
    rc = rc ? rc : db_merge_keys_plan(m, &base->schema, why);
    rc = rc ? rc : db_merge_deferred_open(m, why);
    return rc ? rc : db_merge_triggers_install(m, &base->schema, why);
}

void db_merge_close(struct db_merge *m)
{
    if (m->target.conn) {
        db_merge_triggers_remove(m);
        db_stmts_fini(&m->stmts);
        db_schema_fini(&m->target);
        sqlite3_free(sqlite3_str_finish(m->sql));
        buf_fini(&m->parameters);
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

/* ---- the tables ------------------------------------------------------------------------------ */

static struct db_merge_difference difference_for(struct db_merge *m, struct db_merge_table *t,
                                                 const struct db_comparison *c,
                                                 struct err_text *why)
{
    return (struct db_merge_difference){m, t, c, changed_tree(m, c, t->source_name), why};
}

static void statements_trim(struct db_merge *m)
{
    db_schema_trim(&m->states[DB_BEFORE]->schema);
    db_schema_trim(&m->states[DB_AFTER]->schema);
}

/* Sets round.is_recorded, and fails if the table cannot do without the journal. */
static int table_examine(const struct db_merge_difference *d)
{
    struct db_merge *m = d->merge;
    struct db_merge_table *t = d->table;
    uint64_t effect = 0;

    t->round.is_recorded = true;
    if (!d->tree && !t->round.has_recorded_changes)
        return 0;
    if (t->owner && t->owner->is_written)
        return err_set(d->why, ERR_SQL,
                       "table %.100s: the migration has written to the virtual table %.100s too; "
                       "if triggers fill it, say that it is dropped",
                       t->source_name, t->owner->source_name);
    int rc = d->tree ? db_merge_difference_effect(d, &effect) : 0;
    if (rc == 0 && t->round.has_delete)
        rc = db_merge_table_examine(m, t, d->why);
    t->round.is_recorded = effect == t->round.effect;
    const bool is_order_known = t->round.is_recorded && (m->is_journal_complete || !t->new_trigger);
    if (rc || is_order_known || !db_merge_is_ordered(m, t))
        return rc;
    return err_set(d->why, ERR_SQL,
                   "table %.100s: a new trigger uses it, and the order of its changes was not "
                   "recorded; create the trigger after the migration",
                   (t->owner ? t->owner : t)->source_name);
}

/* For a table that is not ordered. */
static int table_apply(const struct db_merge_difference *d)
{
    struct db_merge *m = d->merge;
    struct db_merge_table *t = d->table;
    const struct db_merge_object *o = db_merge_object_of(m, t->target_name);

    if (t->round.is_recorded ? !t->round.has_recorded_changes : !d->tree)
        return 0;
    int rc = db_merge_keys_watch(m, o, d->why);
    if (rc == 0)
        rc = t->round.is_recorded ? db_merge_journal_apply(m, t, d->why)
                                  : db_merge_difference_apply(d);
    rc = rc ? rc : db_merge_deferred_apply(m, t, d->why);
    return rc ? rc : db_merge_keys_unwatch(m, o, d->why);
}

static int ordered_tables_apply(struct db_merge *m, struct err_text *why)
{
    const struct db_merge_object *end = m->objects + m->target.count;
    int rc = 0;

    for (const struct db_merge_object *o = m->objects; rc == 0 && o < end; o++)
        rc = o->is_ordered ? db_merge_keys_watch(m, o, why) : 0;
    rc = rc ? rc : db_merge_journal_apply(m, NULL, why);
    for (const struct db_merge_object *o = m->objects; rc == 0 && o < end; o++)
        rc = o->is_ordered ? db_merge_keys_unwatch(m, o, why) : 0;
    return rc;
}

/* ---- a round --------------------------------------------------------------------------------- */

static int tables_apply(struct db_merge *m, const struct db_comparison *c, struct err_text *why)
{
    int rc = db_exec(m->target.conn, "BEGIN", why);

    rc = rc ? rc : db_merge_journal_read(m, why);
    for (struct db_merge_table *t = m->tables; rc == 0 && t < m->tables + m->table_count; t++) {
        const struct db_merge_difference d = difference_for(m, t, c, why);
        rc = table_examine(&d);
        if (rc == 0 && !db_merge_is_ordered(m, t))
            rc = table_apply(&d);
        statements_trim(m);
    }
    rc = rc ? rc : ordered_tables_apply(m, why);
    rc = rc ? rc : db_merge_sequences_apply(m, why);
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
    c.trees = mem_alloc(
        mem_array_bytes(before->schema.count + after->schema.count + 1, sizeof(*c.trees)));
    int rc = c.trees && m->trees ? schema_compare(m, why) : db_merge_failed(ERR_NOMEM, why);
    rc = rc ? rc : db_past_compare(m->states, &c, &written, why);
    rc = rc ? rc : trees_apply(m, &c, why);
    mem_free(c.trees);
    buf_fini(&written);
    return rc;
}
