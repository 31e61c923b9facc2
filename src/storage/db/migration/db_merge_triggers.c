/* db_merge_triggers.c — the triggers of both schemas, while rows are merged.
 *
 * The changes already contain the effects of the original's triggers and cascades, so both are off.
 *
 * A trigger that the original does not have must fire. It does so as a TEMP copy, which SQLite does not
 * switch off. It may change only new tables and new columns, because the original may have a trigger with the
 * same purpose, and the application does not know of other changes. */
#include "db_migration_int.h"

/* The parts of CREATE TRIGGER. */
struct trigger_text {
    struct slice head; /* from the name to the table, or to FOR EACH ROW */
    enum { EVENT_INSERT, EVENT_UPDATE, EVENT_DELETE } event;
    bool is_after, has_columns;
    struct slice condition; /* after WHEN; empty: none */
    struct slice body;      /* from BEGIN on */
};

static struct slice slice_between(const uint8_t *from, const uint8_t *to)
{
    return slice_of(from, (size_t)(to - from));
}

/* Returns false if it is no such statement. A name can be BEGIN too, but no statement follows it. */
static bool trigger_parse(const char *sql, struct trigger_text *out)
{
    const uint8_t *end = (const uint8_t *)sql + strlen(sql);
    struct sql_token when = {.kind = SQL_TOKEN_END};
    struct sql_tokens t;

    sql_tokens_init(&t, slice_str(sql));
    if (!sql_tokens_take(&t, "CREATE TRIGGER"))
        return false;
    const uint8_t *start = t.input.data + t.at;
    (void)sql_tokens_next(&t); /* the name */
    out->is_after = sql_tokens_take(&t, "AFTER");
    if (!sql_tokens_take(&t, "BEFORE"))
        (void)sql_tokens_take(&t, "INSTEAD OF");
    const struct sql_token event = sql_tokens_next(&t);
    out->event = sql_token_is(event, "INSERT") ? EVENT_INSERT : EVENT_DELETE;
    if (sql_token_is(event, "UPDATE"))
        out->event = EVENT_UPDATE;
    out->has_columns = sql_tokens_take(&t, "OF");
    for (struct sql_token word; (word = sql_tokens_next(&t)).kind != SQL_TOKEN_END;) {
        if (when.kind == SQL_TOKEN_END && sql_token_is(word, "WHEN"))
            when = word;
        if (!sql_token_is(word, "BEGIN") ||
            !sql_begins_with(slice_between(t.input.data + t.at, end),
                             "SELECT INSERT REPLACE UPDATE DELETE WITH VALUES"))
            continue;
        const bool has_condition = when.kind != SQL_TOKEN_END;
        out->head = slice_between(start, has_condition ? when.text.data : word.text.data);
        out->condition = has_condition
                             ? slice_between(when.text.data + when.text.len, word.text.data)
                             : slice_str("");
        out->body = slice_between(word.text.data, end);
        return true;
    }
    return false;
}

static int unreadable(const struct db_object *trigger, struct err_text *why)
{
    return err_set(why, ERR_SQL, "the trigger %.100s cannot be read", trigger->name);
}

static bool has_changed_view(const struct db_merge *m, const struct db_schema *source)
{
    for (const struct db_object *o = source->objects; o < source->objects + source->count; o++)
        if (strcmp(o->type, "view") == 0 && !db_merge_object_continues(m, source, "view", o->name))
            return true;
    return false;
}

static bool names_view(const struct db_schema *s, const char *sql)
{
    bool is_named = false;
    struct sql_tokens t;

    sql_tokens_init(&t, slice_str(sql));
    for (struct sql_token word; !is_named && (word = sql_tokens_next(&t)).kind != SQL_TOKEN_END;) {
        char *name = word.kind <= SQL_TOKEN_STRING ? db_name_of(word) : NULL;
        is_named = name && db_schema_find(s, "view", name);
        sqlite3_free(name);
    }
    return is_named;
}

/* Returns true if both schemas have this trigger. A view that it reads may depend on a changed one. */
static bool trigger_continues(const struct db_merge *m, const struct db_schema *source,
                              const struct db_object *trigger)
{
    return db_merge_object_continues(m, source, "trigger", trigger->name) &&
           !(m->has_changed_view && names_view(source, trigger->sql));
}

/* ---- the triggers of the source -------------------------------------------------------------- */

struct reading {
    struct db_merge *merge;
    const struct db_schema *source;
    const char *lost_name; /* NULL: the trigger continues */
    bool replaces;
    uint32_t list; /* the first of its table's sets belongs to this SET clause */
    bool has_memory;
};

static bool set_begin(struct db_merge *m, struct db_merge_table *t)
{
    struct db_merge_set *set = arena_alloc(&m->target.arena, sizeof(*set));
    enum db_assigned *assigned =
        arena_alloc(&m->target.arena, (t->column_count + 1) * sizeof(*assigned));

    if (!set || !assigned)
        return false;
    for (uint32_t i = 0; i < t->column_count; i++)
        assigned[i] = DB_ASSIGNED_NOTHING;
    *set = (struct db_merge_set){.next = t->sets, .assigned = assigned};
    t->sets = set;
    return true;
}

static void written_note(void *ctx, const struct db_written *w)
{
    struct reading *r = ctx;
    char *name = db_name_of(w->table);
    struct db_merge_table *t = name ? db_merge_table_from(r->merge, slice_str(name)) : NULL;

    r->has_memory &= name != NULL;
    sqlite3_free(name);
    if (!t || !r->has_memory)
        return;
    if (w->column.kind == SQL_TOKEN_END) {
        const char *definition = db_schema_find(r->source, "table", t->source_name)->sql;
        t->lost_trigger = r->lost_name ? r->lost_name : t->lost_trigger;
        t->may_be_replaced |=
            !w->deletes && (r->replaces || sql_has_word(slice_str(definition), "REPLACE"));
        return;
    }
    r->has_memory = r->list == w->list || set_begin(r->merge, t);
    r->list = w->list;
    for (uint32_t i = 0; r->has_memory && i < t->column_count; i++) {
        if (!db_token_names(w->column, t->columns[i].name))
            continue;
        t->sets->assigned[i] = w->assigned;
        t->columns[i].is_set_by_trigger = true;
    }
}

static int source_trigger_read(struct db_merge *m, const struct db_schema *source,
                               const struct db_object *o, struct err_text *why)
{
    struct db_merge_table *table = db_merge_table_from(m, slice_str(o->table));
    struct reading r = {.merge = m, .source = source, .has_memory = true};
    struct trigger_text text;

    if (!trigger_parse(o->sql, &text))
        return unreadable(o, why);
    if (!trigger_continues(m, source, o)) {
        r.lost_name = db_schema_printf(&m->target, "%s", o->name);
        r.has_memory = r.lost_name != NULL;
    } else if (table && text.event == EVENT_UPDATE && !text.has_columns) {
        table->has_update_trigger = true;
    }
    r.replaces = sql_has_word(text.body, "REPLACE");
    db_written_each(text.body, written_note, &r);
    return db_merge_failed(r.has_memory ? 0 : ERR_NOMEM, why);
}

/* ---- new triggers ---------------------------------------------------------------------------- */

static int authorize(void *ctx, int action, const char *table, const char *column,
                     const char *schema, const char *trigger)
{
    struct db_merge *m = ctx;
    const bool writes =
        action == SQLITE_INSERT || action == SQLITE_UPDATE || action == SQLITE_DELETE;

    if (action == SQLITE_FUNCTION && sqlite3_stricmp(column, "load_extension") == 0)
        return SQLITE_DENY;
    if (!writes || !trigger || sqlite3_stricmp(schema, "temp") == 0)
        return SQLITE_OK;
    const struct db_merge_table *old = db_merge_table_of(m, table);
    if (!old)
        return SQLITE_OK;
    if (RQ_SQLITE_HAS_PREUPDATE && action == SQLITE_UPDATE && old->target &&
        !db_merge_column_of(old, column)) {
        if (!old->has_update_trigger)
            return SQLITE_OK;
        (void)err_set(&m->denial, 0,
                      "the new trigger %.80s updates %.60s, which would fire a trigger of the "
                      "original; create it after the migration",
                      trigger, table);
        return SQLITE_DENY;
    }
    (void)err_set(&m->denial, 0,
                  "the trigger %.80s is new or changed, and writes to %.60s%s%.60s, as the "
                  "application does; create it after the migration",
                  trigger, table, column ? "." : "", text_or(column, ""));
    return SQLITE_DENY;
}

#if RQ_SQLITE_HAS_PREUPDATE
/* The UPDATE of a new column can still remove rows by REPLACE, or change a rowid. */
static void on_preupdate(void *ctx, sqlite3 *conn, int op, const char *schema, const char *table,
                         sqlite3_int64 old_rowid, sqlite3_int64 new_rowid)
{
    struct db_merge *m = ctx;
    const bool keeps_row = op == SQLITE_UPDATE && old_rowid == new_rowid;

    if (sqlite3_preupdate_depth(conn) > 0 && !keeps_row && strcmp(schema, "main") == 0 &&
        db_merge_table_of(m, table))
        (void)err_set(&m->denial, 0,
                      "a new trigger has removed or moved a row of %.80s; create it after the "
                      "migration",
                      table);
}
#endif

/* Sets is_ordered for each table and view that the SQL may name. Returns 0 or ERR_NOMEM. */
static int names_order(struct db_merge *m, struct slice sql)
{
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    for (struct sql_token word; (word = sql_tokens_next(&t)).kind != SQL_TOKEN_END;) {
        if (word.kind > SQL_TOKEN_STRING) /* which SQLite also accepts as a name */
            continue;
        char *name = db_name_of(word);
        if (!name && word.kind != SQL_TOKEN_STRING)
            return ERR_NOMEM;
        const struct db_object *o = name ? db_schema_find(&m->target, "table", name) : NULL;
        if (name && !o)
            o = db_schema_find(&m->target, "view", name);
        if (o)
            m->objects[o - m->target.objects].is_ordered = true;
        sqlite3_free(name);
    }
    return 0;
}

/* A view or a virtual table reads further tables. */
static int sources_order(struct db_merge *m)
{
    bool *is_read = mem_zalloc(m->target.count + 1);
    int rc = is_read ? 0 : ERR_NOMEM;

    for (bool has_more = true; rc == 0 && has_more;) {
        has_more = false;
        for (uint32_t i = m->target.count; rc == 0 && i-- > 0;) {
            if (!m->objects[i].is_ordered || m->target.objects[i].root != 0 || is_read[i])
                continue;
            is_read[i] = has_more = true;
            rc = names_order(m, slice_str(m->target.objects[i].sql));
        }
    }
    mem_free(is_read);
    return rc;
}

/* SQLite fires an AFTER trigger after the actions of the foreign keys, which the journal has later. Call it
 * before any other table is ordered. */
static int action_readers_find(struct db_merge *m, const struct db_schema *source)
{
    int rc = 0;

    for (const struct db_object *o = m->target.objects;
         rc == 0 && o < m->target.objects + m->target.count; o++) {
        const struct db_merge_table *t = db_merge_table_of(m, o->table);
        struct trigger_text text;
        if (strcmp(o->type, "trigger") != 0 || !t || !t->is_action_parent ||
            trigger_continues(m, source, o) || !trigger_parse(o->sql, &text) || !text.is_after ||
            text.event == EVENT_INSERT)
            continue;
        rc = names_order(m, text.condition);
        rc = rc ? rc : names_order(m, text.body);
    }
    rc = rc ? rc : sources_order(m);
    for (struct db_merge_object *o = m->objects; o < m->objects + m->target.count; o++)
        if (o->is_ordered && o->table)
            o->table->is_read_after_action = o->table->is_action_child;
    return rc;
}

static void is_silent_function(sqlite3_context *ctx, int count, sqlite3_value **arguments)
{
    const struct db_merge *m = sqlite3_user_data(ctx);

    (void)count;
    (void)arguments;
    sqlite3_result_int(ctx, m->is_silent);
}

static void write_note(void *writes, const struct db_written *w)
{
    (void)w;
    *(bool *)writes = true;
}

static void firing_note(struct db_merge_table *t, const char *trigger,
                        const struct trigger_text *text)
{
    const uint8_t firing = (uint8_t)(1U << (2 * text->event + text->is_after));
    const char *reason = NULL;
    bool writes = false;

    db_written_each(text->body, write_note, &writes);
    if (writes && !text->is_after && text->event == EVENT_INSERT)
        reason = "writes before an INSERT, and so also for rows that are not inserted";
    else if (t->new_firings & firing)
        reason = "fires together with another new one, in an order that SQLite does not define";
    if (reason) {
        t->untimed_trigger = trigger;
        t->untimed_reason = reason;
    }
    t->new_firings |= firing;
    t->new_trigger = trigger;
}

/* Returns true if the application can write to the view of this new trigger in the same way, through a trigger
 * that continues. The journal has no changes of views. */
static bool joins_view_trigger(const struct db_merge *m, const struct db_schema *source,
                               const struct db_object *trigger, const struct trigger_text *text)
{
    if (!db_schema_find(&m->target, "view", trigger->table))
        return false;
    for (const struct db_object *o = m->target.objects; o < m->target.objects + m->target.count;
         o++) {
        struct trigger_text other;
        if (strcmp(o->type, "trigger") == 0 && sqlite3_stricmp(o->table, trigger->table) == 0 &&
            trigger_parse(o->sql, &other) && other.event == text->event &&
            trigger_continues(m, source, o))
            return true;
    }
    return false;
}

static int new_trigger_install(struct db_merge *m, const struct db_schema *source,
                               const struct db_object *o, struct err_text *why)
{
    struct db_merge_table *table = db_merge_table_of(m, o->table);
    struct trigger_text text;

    if (!trigger_parse(o->sql, &text))
        return unreadable(o, why);
    if (joins_view_trigger(m, source, o, &text))
        return err_set(why, ERR_SQL,
                       "the new trigger %.80s would fire for writes to the view %.80s, which are "
                       "not recorded; create it after the migration",
                       o->name, o->table);
    if (table)
        firing_note(table, o->name, &text);
    if (text.condition.len == 0)
        text.condition = slice_str("1");
    /* SQLite ignores any further statement in the schema, and so must this. */
    sqlite3_stmt *create = db_schema_prepare(
        &m->target, "CREATE TEMP TRIGGER %.*s WHEN NOT rqlited_is_silent() AND (%.*s) %s",
        (int)text.head.len, text.head.data, (int)text.condition.len, text.condition.data,
        text.body.data);
    if (create)
        (void)sqlite3_step(create);
    const int rc = db_statement_finish(create, true);
    if (rc)
        return err_set(why, rc, "the trigger %.100s: %.200s", o->name,
                       sqlite3_errmsg(m->target.conn));
    return db_merge_failed(names_order(m, slice_str(o->sql)), why);
}

int db_merge_triggers_install(struct db_merge *m, const struct db_schema *source,
                              struct err_text *why)
{
    const struct db_schema *target = &m->target;
    int rc = 0;

    (void)sqlite3_db_config(target->conn, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, NULL);
    (void)sqlite3_set_authorizer(target->conn, authorize, m);
#if RQ_SQLITE_HAS_PREUPDATE
    (void)sqlite3_preupdate_hook(target->conn, on_preupdate, m);
#endif
    if (sqlite3_create_function(target->conn, "rqlited_is_silent", 0, SQLITE_UTF8, m,
                                is_silent_function, NULL, NULL) != SQLITE_OK)
        return db_merge_failed(ERR_NOMEM, why);
    m->has_changed_view = has_changed_view(m, source);
    rc = db_merge_failed(action_readers_find(m, source), why);
    for (const struct db_object *o = source->objects;
         rc == 0 && o < source->objects + source->count; o++)
        if (strcmp(o->type, "trigger") == 0)
            rc = source_trigger_read(m, source, o, why);
    for (const struct db_object *o = target->objects;
         rc == 0 && o < target->objects + target->count; o++)
        if (strcmp(o->type, "trigger") == 0 && !trigger_continues(m, source, o))
            rc = new_trigger_install(m, source, o, why);
    return rc ? rc : db_merge_failed(sources_order(m), why);
}

void db_merge_triggers_remove(struct db_merge *m)
{
    (void)sqlite3_set_authorizer(m->target.conn, NULL, NULL);
#if RQ_SQLITE_HAS_PREUPDATE
    (void)sqlite3_preupdate_hook(m->target.conn, NULL, NULL);
#endif
}
