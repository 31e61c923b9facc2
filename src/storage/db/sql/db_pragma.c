/* db_pragma.c — decides what each PRAGMA may do. Called by the authorizer (db_authorizer.c),
 * because SQLite executes some PRAGMAs while it prepares them, and by the classification of
 * requests (db_query.c).
 *
 * The table covers the PRAGMAs of SQLite 3.40 to 3.55 (https://sqlite.org/pragma.html). A name that
 * is not in the table has no effect and returns no rows, as in SQLite. Otherwise a PRAGMA of a
 * newer SQLite could change the connection that all clients share. */
#include "db_int.h"

/* PRAGMA name, without a value. */
enum plain {
    PLAIN_SHOW = 0, /* returns a value or rows */
    PLAIN_CHANGE,   /* changes the file */
    PLAIN_OPTIMIZE, /* like CHANGE, but a query ignores it */
    PLAIN_NOTHING,  /* no effect */
};
/* PRAGMA name = value, or name(value); SQLite does not distinguish them. */
enum value {
    VALUE_IGNORED = 0, /* a setting of one connection: accepted without effect */
    VALUE_ARGUMENT,    /* selects what to return */
    /* In a write: a setting of the session (db_session.c). In a query: ignored, unless the client
     * has a session of its own. */
    VALUE_OF_SESSION,
    /* In a write: stored in the file. In a query: an error, because the client would lose
     * it silently. */
    VALUE_CHANGE,
    VALUE_OPTIMIZE, /* like CHANGE, but a query ignores it */
    VALUE_REFUSED,  /* in a write: an error for every value. In a query: ignored */
    /* Like VALUE_REFUSED, but switching it off is accepted, because it is never on. */
    VALUE_REFUSED_IF_ON
};

struct pragma_rule {
    const char *name;
    enum plain plain;
    enum value value;
    const char *refusal; /* error text; contains the next step */
};

#define MANAGED " is managed by the node: leave this statement out"

static const struct pragma_rule pragma_rules[] = {
    {"analysis_limit", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"application_id", PLAIN_SHOW, VALUE_CHANGE, NULL},
    {"auto_vacuum", PLAIN_SHOW, VALUE_CHANGE, NULL},
    {"automatic_index", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"busy_timeout", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"cache_size", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"cache_spill", PLAIN_SHOW, VALUE_IGNORED, NULL},
    /* With any value, SQLite replaces like() by a function that is not marked as deterministic,
       until the connection closes. A schema with LIKE in an index is then "malformed". */
    {"case_sensitive_like", PLAIN_NOTHING, VALUE_REFUSED_IF_ON,
     "case_sensitive_like cannot be set: it invalidates indexes that use LIKE; use GLOB"},
    {"cell_size_check", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"checkpoint_fullfsync", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"collation_list", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"compile_options", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"count_changes", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"data_version", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"database_list", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"default_cache_size", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"defer_foreign_keys", PLAIN_SHOW, VALUE_OF_SESSION, NULL},
    {"empty_result_callbacks", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"encoding", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"foreign_key_check", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"foreign_key_list", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"foreign_keys", PLAIN_SHOW, VALUE_OF_SESSION, NULL},
    {"freelist_count", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"full_column_names", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"fullfsync", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"function_list", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"hard_heap_limit", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"ignore_check_constraints", PLAIN_SHOW, VALUE_OF_SESSION, NULL},
    {"incremental_vacuum", PLAIN_CHANGE, VALUE_CHANGE, NULL},
    {"index_info", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"index_list", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"index_xinfo", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"integrity_check", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"journal_mode", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"journal_size_limit", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"legacy_alter_table", PLAIN_SHOW, VALUE_OF_SESSION, NULL},
    {"locking_mode", PLAIN_SHOW, VALUE_REFUSED_IF_ON, "locking_mode" MANAGED},
    {"max_page_count", PLAIN_SHOW, VALUE_REFUSED,
     "max_page_count cannot be set: it would limit all clients; delete rows and run VACUUM to free "
     "space"},
    {"mmap_size", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"module_list", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"optimize", PLAIN_OPTIMIZE, VALUE_OPTIMIZE, NULL},
    {"page_count", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"page_size", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"pragma_list", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"query_only", PLAIN_SHOW, VALUE_REFUSED_IF_ON,
     "query_only cannot be set: use a transaction of mode read, or credentials that may only read"},
    {"quick_check", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"read_uncommitted", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"recursive_triggers", PLAIN_SHOW, VALUE_OF_SESSION, NULL},
    {"reverse_unordered_selects", PLAIN_SHOW, VALUE_OF_SESSION, NULL},
    {WIRE_SETTINGS_PRAGMA, PLAIN_SHOW, VALUE_CHANGE, NULL},
    {"schema_version", PLAIN_SHOW, VALUE_REFUSED,
     "schema_version is counted by SQLite; use PRAGMA user_version for a version of your own"},
    {"secure_delete", PLAIN_SHOW, VALUE_REFUSED_IF_ON,
     "secure_delete cannot be set: the log and snapshots keep deleted rows for a while; "
     "encrypt the disk instead"},
    {"short_column_names", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"shrink_memory", PLAIN_NOTHING, VALUE_IGNORED, NULL},
    {"soft_heap_limit", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"synchronous", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"table_info", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"table_list", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"table_xinfo", PLAIN_SHOW, VALUE_ARGUMENT, NULL},
    {"temp_store", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"temp_store_directory", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"threads", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"trusted_schema", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"user_version", PLAIN_SHOW, VALUE_CHANGE, NULL},
    {"wal_autocheckpoint", PLAIN_SHOW, VALUE_IGNORED, NULL},
    {"wal_checkpoint", PLAIN_CHANGE, VALUE_REFUSED,
     "wal_checkpoint" MANAGED ", or send POST /snapshot"},
    {"writable_schema", PLAIN_SHOW, VALUE_REFUSED_IF_ON,
     "writable_schema cannot be set: a mistake would damage the database on all nodes; use ALTER "
     "TABLE, or change a copy and send it to /db/load"},
};

static const struct pragma_rule *rule_find(const char *name)
{
    static const struct pragma_rule unknown = {"", PLAIN_NOTHING, VALUE_IGNORED, NULL};

    for (size_t i = 0; i < sizeof(pragma_rules) / sizeof(pragma_rules[0]); i++)
        if (sqlite3_stricmp(pragma_rules[i].name, name) == 0)
            return &pragma_rules[i];
    return &unknown;
}

/* Returns true only for values that are certainly true. Not every number other than 0 is: SQLite
 * interprets 256 and 0x0 as false. */
static bool is_true(const char *value)
{
    return text_is_one_of(slice_str(value), "1 on yes true");
}

/* Returns true for every value that may switch on a setting, secure_delete or locking_mode. */
static bool turns_on(const char *value)
{
    if (value[0] >= '0' && value[0] <= '9')
        return value[strspn(value, "0")] != '\0';
    return is_true(value) || text_is_one_of(slice_str(value), "fast exclusive");
}

/* The value takes effect at the next VACUUM, so it is recorded. SQLite would interpret every
 * unknown word as NONE. */
static int note_auto_vacuum(struct db_authorizer *g, const char *value, const char **refusal)
{
    static const char *const names[][2] = {{"none", "0"}, {"full", "1"}, {"incremental", "2"}};

    for (uint8_t i = 0; i < 3; i++) {
        if (sqlite3_stricmp(value, names[i][0]) != 0 && strcmp(value, names[i][1]) != 0)
            continue;
        g->auto_vacuum = (uint8_t)(i + 1);
        return SQLITE_OK;
    }
    *refusal = "auto_vacuum is NONE, FULL or INCREMENTAL";
    return SQLITE_DENY;
}

/* Returns true for PRAGMA foreign_keys=OFF while foreign keys are enforced. The PRAGMA must not be
 * ignored: a migration that relies on it would delete the child rows of the tables that it
 * drops. */
static bool ends_enforcement(const struct db_authorizer *g, const struct pragma_rule *rule,
                             const char *value)
{
    int enforced = 0;

    (void)sqlite3_db_config(g->conn, SQLITE_DBCONFIG_ENABLE_FKEY, -1, &enforced);
    return value && enforced && !is_true(value) && strcmp(rule->name, "foreign_keys") == 0;
}

/* Decides about a PRAGMA on the writer. value: NULL if it has none. Returns SQLITE_OK to execute
 * it, SQLITE_IGNORE to accept it without effect, or SQLITE_DENY with *refusal. */
static int write_check(struct db_authorizer *g, const struct pragma_rule *rule, const char *value,
                       const char **refusal)
{
    ASSERT((rule->value >= VALUE_REFUSED) == (rule->refusal != NULL));
    if (!value) {
        if (rule->plain == PLAIN_CHANGE && rule->refusal) {
            *refusal = rule->refusal;
            return SQLITE_DENY;
        }
        return rule->plain == PLAIN_NOTHING ? SQLITE_IGNORE : SQLITE_OK;
    }
    /* After its own BEGIN a client gets the behaviour of SQLite, which ignores this PRAGMA. */
    if (g->transaction && ends_enforcement(g, rule, value)) {
        *refusal = "foreign keys cannot be switched off in a transaction: first send this PRAGMA "
                   "to /db/execute, without the parameter transaction";
        /* The transaction ends, because its next statement may be the DROP TABLE. */
        db_exec_context()->sql_error = *refusal;
        (void)db_context_failed(ERR_SQL);
        return SQLITE_DENY;
    }
    switch (rule->value) {
    case VALUE_OF_SESSION:
        g->settings = true;
        return SQLITE_OK;
    case VALUE_ARGUMENT:
    case VALUE_OPTIMIZE:
        return SQLITE_OK;
    case VALUE_CHANGE:
        if (strcmp(rule->name, WIRE_SETTINGS_PRAGMA) == 0) { /* see db_settings_change_is */
            *refusal = "send PRAGMA " WIRE_SETTINGS_PRAGMA
                       "='NAME=VALUE, ...' as a request of its own, outside a transaction";
            return SQLITE_DENY;
        }
        if (strcmp(rule->name, "auto_vacuum") == 0)
            return note_auto_vacuum(g, value, refusal);
        return SQLITE_OK;
    case VALUE_REFUSED_IF_ON:
        if (!turns_on(value))
            return SQLITE_IGNORE;
        *refusal = rule->refusal;
        return SQLITE_DENY;
    case VALUE_REFUSED:
        *refusal = rule->refusal;
        return SQLITE_DENY;
    case VALUE_IGNORED:
        break;
    }
    return SQLITE_IGNORE;
}

/* Returns true for the settings of a session, except defer_foreign_keys, which SQLite resets at the
 * end of each transaction. */
static bool outlasts_transaction(const struct pragma_rule *rule)
{
    return rule->value == VALUE_OF_SESSION && strcmp(rule->name, "defer_foreign_keys") != 0;
}

/* Decides about a PRAGMA on a read connection. Arguments and result are those of write_check. */
static int query_check(struct db_authorizer *g, const struct pragma_rule *rule, const char *value,
                       const char **refusal)
{
    if (value && g->own_settings && outlasts_transaction(rule)) {
        g->settings = true;
        return SQLITE_OK;
    }
    if (ends_enforcement(g, rule, value)) {
        *refusal = "a query cannot switch foreign keys off: send this PRAGMA to /db/execute";
        return SQLITE_DENY;
    }
    const bool changes_file = value ? rule->value == VALUE_CHANGE : rule->plain == PLAIN_CHANGE;
    if (changes_file) {
        *refusal = "attempt to change database via query operation";
        return SQLITE_DENY;
    }
    if (value)
        return rule->value == VALUE_ARGUMENT ? SQLITE_OK : SQLITE_IGNORE;
    return rule->plain == PLAIN_SHOW ? SQLITE_OK : SQLITE_IGNORE;
}

int db_pragma(struct db_authorizer *g, const char *name, const char *value, const char **refusal)
{
    const struct pragma_rule *rule = rule_find(name);

    ASSERT(g->mode != DB_AUTHORIZER_OFF);
    return g->mode == DB_AUTHORIZER_WRITER ? write_check(g, rule, value, refusal)
                                           : query_check(g, rule, value, refusal);
}

static const struct pragma_rule *rule_of(const struct sql_pragma *p)
{
    char name[64];

    (void)snprintf(name, sizeof(name), "%.*s", p->name.len < sizeof(name) ? (int)p->name.len : 0,
                   (const char *)p->name.data);
    return rule_find(name);
}

bool db_pragma_shows_content(const struct sql_pragma *p)
{
    const struct pragma_rule *rule = rule_of(p);

    return rule->value == VALUE_CHANGE ||
           (rule->value == VALUE_ARGUMENT && strcmp(rule->name, "table_list") != 0);
}

bool db_pragma_reads(const struct sql_pragma *p, bool own_settings)
{
    const struct pragma_rule *rule = rule_of(p);

    if (!p->has_value)
        return rule->plain == PLAIN_SHOW || rule->plain == PLAIN_NOTHING;
    if (own_settings && outlasts_transaction(rule))
        return true;
    return rule->value == VALUE_ARGUMENT || rule->value == VALUE_IGNORED;
}

/* ---- PRAGMAs for which the whole request is refused (http-api.md §8) ------------------------- */

static bool statement_is_disallowed(struct slice statement)
{
    struct sql_pragma p;

    if (!sql_pragma_parse(statement, &p))
        return false;
    return slice_equal_str_nocase(p.name, "wal_checkpoint") ||
           (p.has_value &&
            text_is_one_of(p.name, "journal_mode wal_autocheckpoint synchronous query_only"));
}

/* Checks every statement of the text. */
static bool text_has_disallowed(struct slice sql)
{
    struct sql_tokens t;
    size_t start = 0;

    /* The text can be a dump of many megabytes, so it is parsed only if it has one of the names. */
    if (!db_text_contains(sql, "journal_mode") && !db_text_contains(sql, "wal_") &&
        !db_text_contains(sql, "synchronous") && !db_text_contains(sql, "query_only"))
        return false;
    sql_tokens_init(&t, sql);
    for (;;) {
        struct sql_token token = sql_tokens_next(&t);
        if (token.kind != SQL_TOKEN_SEMICOLON && token.kind != SQL_TOKEN_END &&
            token.kind != SQL_TOKEN_ILLEGAL)
            continue;
        if (statement_is_disallowed(slice_of(sql.data + start, t.at - start)))
            return true;
        start = t.at;
        if (token.kind != SQL_TOKEN_SEMICOLON)
            return false;
    }
}

bool db_text_contains(struct slice text, const char *word)
{
    size_t len = strlen(word);

    ASSERT((word[0] | 0x20) == word[0]); /* the bit makes an ASCII letter lower case */
    for (size_t i = 0; i + len <= text.len; i++)
        if ((text.data[i] | 0x20) == word[0] &&
            sqlite3_strnicmp((const char *)text.data + i, word, (int)len) == 0)
            return true;
    return false;
}

bool db_disallowed_pragma(struct slice payload)
{
    struct slice sql, previous = slice_of(NULL, 0);
    struct wire_cmd c;
    uint32_t params;

    if (wire_cmd_open(payload, false, &c))
        return false;
    /* Bulk writes repeat one text with other parameters; it is checked only once. */
    for (; wire_cmd_next(&c, &sql, &params) == 0; previous = sql)
        if (!slice_equal(sql, previous) && db_text_contains(sql, "pragma") &&
            text_has_disallowed(sql))
            return true;
    return false;
}
