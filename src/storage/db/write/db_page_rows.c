/* db_page_rows.c — derives what the commit of a program has changed from its pages
 * (internals/programs.md, "Rows from pages"). Called by db_page_commit.c, after the pages were appended.
 *
 *   pair the trees before and after ─► compare them ─► verify each changed table ─► events ─► history
 *
 * A database without indexes, stored columns and capture needs only the changes of its schema. */
#include "db_page_rows_int.h"

/* What is known about the schema of the tip. */
struct db_page_rows {
    struct db_schema schema;
    bool has_computed_values; /* indexes or stored columns */
    struct db_former *former;
};

void db_page_rows_forget(struct db *d)
{
    struct db_page_rows *r = d->writer.rows;

    if (!r)
        return;
    db_former_close(r->former);
    db_schema_fini(&r->schema);
    mem_free(r);
    d->writer.rows = NULL;
}

/* A table without rowid is an index too. The words may also be names, which costs only time. */
static bool may_have_computed_values(const struct db_object *o)
{
    return strcmp(o->type, "index") == 0 || sql_has_word(slice_str(o->sql), "STORED") ||
           sql_has_word(slice_str(o->sql), "WITHOUT");
}

static int schema_read(struct db *d)
{
    if (d->writer.rows)
        return 0;
    struct db_page_rows *r = d->writer.rows = mem_zalloc(sizeof(*r));
    const int rc = r ? db_schema_read(&r->schema, d->writer.conn) : ERR_NOMEM;
    for (uint32_t i = 0; rc == 0 && i < r->schema.count; i++)
        r->has_computed_values |= may_have_computed_values(&r->schema.objects[i]);
    if (rc)
        db_page_rows_forget(d);
    return rc;
}

/* ---- the trees ------------------------------------------------------------------------------- */

/* Returns the object of the other schema whose tree is compared with that of o, or NULL. An index with
 * another definition is new, even if it has the same pages. */
static const struct db_object *pair_of(const struct db_schema *other, const struct db_object *o)
{
    const struct db_object *pair = db_schema_find(other, o->type, o->name);

    return pair && (db_object_has_rows(o) || strcmp(pair->sql, o->sql) == 0) ? pair : NULL;
}

/* The trees of the objects come first, then that of sqlite_schema, and then the dropped ones. */
static int trees_pair(struct db_commit *c, const struct db_schema *before)
{
    const struct db_schema *after = c->schema;
    struct db_tree *trees =
        mem_alloc(mem_array_bytes(after->count + 1 + before->count, sizeof(*trees)));
    size_t count = 0;

    if (!trees)
        return ERR_NOMEM;
    for (const struct db_object *o = after->objects; o < after->objects + after->count; o++) {
        const struct db_object *old = before == after ? o : pair_of(before, o);
        trees[count++] = (struct db_tree){.roots = {old ? old->root : 0, o->root}};
    }
    trees[count++] = (struct db_tree){.roots = {1, 1}};
    for (uint32_t i = 0; before != after && i < before->count; i++)
        if (!pair_of(after, &before->objects[i]))
            trees[count++] = (struct db_tree){.roots = {before->objects[i].root, 0}};
    c->comparison.trees = trees;
    c->comparison.tree_count = count;
    return 0;
}

static int malformed(const char *table, struct err_text *why)
{
    return err_set(why, ERR_SQL,
                   "the b-tree of the table %.100s, or of one of its indexes, is malformed", table);
}

static int trees_compare(struct db_commit *c, const struct db_schema *before, struct buf *written,
                         struct err_text *why)
{
    struct db_writer *writer = &c->db->writer;

    if (!writer->trees)
        writer->trees = db_trees_create();
    int rc = writer->trees ? trees_pair(c, before) : ERR_NOMEM;
    rc = rc ? rc : db_former_pages(c->db, c->comparison.files);
    rc = rc ? rc : db_former_written(c->db, written);
    c->comparison.written = buf_slice(written);
    rc = rc ? rc : db_trees_compare(writer->trees, &c->comparison);
    if (rc == ERR_INVALID) {
        const size_t i = c->comparison.malformed;
        return malformed(i < c->schema->count ? c->schema->objects[i].table : "sqlite_schema", why);
    }
    for (uint32_t i = 0; rc == 0 && c->changes_schema && i < c->schema->count; i++) {
        const struct db_tree *tree = &c->comparison.trees[i];
        struct db_object *o = &c->schema->objects[i];
        o->is_rewritten = (db_tree_is_changed(tree) && !tree->shares_pages) ||
                          db_schema_columns_differ(before, c->schema, o);
    }
    return rc;
}

/* ---- the changed tables ---------------------------------------------------------------------- */

/* Sets is_changed[i] for each table whose rows or indexes may have changed. */
static void changed_tables_find(const struct db_commit *c, bool *is_changed)
{
    const struct db_schema *s = c->schema;

    for (uint32_t i = 0; i < s->count; i++) {
        if (!db_tree_is_changed(&c->comparison.trees[i]))
            continue;
        const struct db_object *table = db_schema_find(s, "table", s->objects[i].table);
        if (table && db_object_has_rows(table))
            is_changed[table - s->objects] = true;
    }
}

static int tables_verify(struct db_commit *c, const bool *is_changed, struct err_text *why)
{
    struct db_table *t;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < c->schema->count; i++) {
        struct db_object *o = &c->schema->objects[i];
        if (!is_changed[i])
            continue;
        rc = db_indexes_read(c->schema, o, &t);
        rc = rc ? rc : db_page_verify(c, o, why);
        if (rc == ERR_INVALID)
            rc = malformed(o->name, why);
        db_schema_trim(c->schema);
    }
    return rc;
}

static int events_make(struct db_commit *c, struct db_schema *before, const bool *is_changed,
                       struct err_text *why)
{
    struct db_events *events = db_capture_buffer(c->db->capture);
    int rc = 0;

    if (c->changes_schema)
        db_events_schema(events, before, c->schema, DB_CHANGES_FIRST);
    for (uint32_t i = 0; rc == 0 && i < c->schema->count; i++) {
        rc = is_changed[i] ? db_page_events(c, &c->schema->objects[i]) : 0;
        if (rc == 0 && is_changed[i] && c->db->writer.journal.records)
            rc = db_page_journal(c, &c->schema->objects[i]);
        if (rc == ERR_INVALID)
            rc = malformed(c->schema->objects[i].name, why);
        db_schema_trim(c->schema);
    }
    if (rc == 0 && c->changes_schema)
        db_events_schema(events, before, c->schema, DB_CHANGES_LAST);
    return rc;
}

/* ---- the history ----------------------------------------------------------------------------- */

/* text: transferred. */
static void command_add(struct buf *history, char *text)
{
    if (text)
        (void)buf_append(history, text, strlen(text) + 1);
    sqlite3_free(text);
}

static void change_note(void *history, struct db_object *old, struct db_object *now)
{
    command_add(history, db_schema_change_text(old, now));
}

/* is_changed: NULL if the changed tables are not known. */
static void history_make(const struct db_commit *c, const struct db_schema *before,
                         const bool *is_changed)
{
    struct buf *history = &c->db->writer.parts.history;
    sqlite3_str *text = sqlite3_str_new(NULL);
    const char *separator = ", for the tables ";

    sqlite3_str_appendall(text, "-- pages from a program");
    for (uint32_t i = 0; is_changed && i < c->schema->count; i++) {
        if (!is_changed[i] || sqlite3_str_length(text) > WIRE_COMMAND_TEXT_MAX)
            continue;
        sqlite3_str_appendall(text, separator);
        for (const char *at = c->schema->objects[i].name; *at; at++) /* it must stay a comment */
            sqlite3_str_appendchar(text, 1, *at == '\n' ? ' ' : *at);
        separator = ", ";
    }
    buf_truncate(history, 0);
    command_add(history, sqlite3_str_finish(text));
    if (c->changes_schema) {
        db_schema_changes(before, c->schema, DB_CHANGES_FIRST, change_note, history);
        db_schema_changes(before, c->schema, DB_CHANGES_LAST, change_note, history);
    }
}

/* ---- the commit ------------------------------------------------------------------------------ */

static int rows_derive(struct db_commit *c, struct db_schema *before, struct err_text *why)
{
    bool *is_changed = mem_zalloc(mem_array_bytes(c->schema->count, sizeof(*is_changed)));
    struct buf written;

    buf_init(&written, SIZE_MAX / 2);
    buf_init(&c->scratch, 4 * (size_t)LIMIT_ENTRY_BYTES + DB_PAGE_BYTES);
    int rc = is_changed ? trees_compare(c, before, &written, why) : ERR_NOMEM;
    if (rc == 0)
        changed_tables_find(c, is_changed);
    rc = rc ? rc : tables_verify(c, is_changed, why);
    if (rc == 0 && c->db->capture)
        rc = events_make(c, before, is_changed, why);
    if (rc == 0)
        history_make(c, before, is_changed);
    buf_fini(&c->scratch);
    buf_fini(&written);
    mem_free(c->comparison.trees);
    mem_free(is_changed);
    return rc;
}

static int commit_examine(struct db *d, struct err_text *why)
{
    struct db_page_rows *r = d->writer.rows;
    struct db_commit c = {.db = d,
                          .changes_schema = d->writer.parts.changes_schema,
                          .schema = &r->schema,
                          .former = &r->former};
    struct db_schema *before = &r->schema;

    int rc = c.changes_schema ? db_former_schema(d, &r->former, &before) : 0;
    if (rc == 0 && (r->has_computed_values || d->capture))
        rc = rows_derive(&c, before, why);
    else if (rc == 0)
        history_make(&c, before, NULL);
    if (c.changes_schema) {
        db_former_close(r->former);
        r->former = NULL;
    }
    db_former_trim(r->former);
    return rc;
}

int db_page_rows(struct db *d, struct err_text *why)
{
    struct db_writer *writer = &d->writer;

    ASSERT(db_writer_is_idle(writer));
    ASSERT(writer->held.at[DB_SET_MAIN].frames == writer->base.at[DB_SET_MAIN].frames);
    db_context_statement();
    writer->authorizer.mode = DB_AUTHORIZER_OFF;
    int rc = schema_read(d);
    rc = rc ? rc : commit_examine(d, why);
    writer->authorizer.mode = DB_AUTHORIZER_WRITER;
    /* These may have caused any other result. */
    if (writer->limit_rc)
        return writer->limit_rc;
    return db_exec_context()->machine_rc ? db_exec_context()->machine_rc : rc;
}

/* ---- the map of the trees -------------------------------------------------------------------- */

void db_page_rows_follow(struct db *d)
{
    struct db_writer *writer = &d->writer;
    struct db_comparison c = {.tree_count = 0};
    struct buf written;

    if (!writer->trees)
        return;
    buf_init(&written, SIZE_MAX / 2);
    bool follows = writer->state.plans_index != DB_THIS_ENTRY && db_former_pages(d, c.files) == 0 &&
                   db_former_written(d, &written) == 0;
    c.written = buf_slice(&written);
    follows = follows && db_trees_follow(writer->trees, &c);
    buf_fini(&written);
    if (follows)
        return;
    db_trees_destroy(writer->trees);
    writer->trees = NULL;
}
