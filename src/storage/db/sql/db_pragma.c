/* db_pragma.c — decides what each PRAGMA may do. Called by the authorizer (db_authorizer.c),
 * because SQLite executes some PRAGMAs while it prepares them, and by the classification of
 * requests (db_query.c).
 *
 * The table covers the PRAGMAs of SQLite 3.40 to 3.55 (https://sqlite.org/pragma.html). A name that
 * is not in the table never reaches SQLite, where a newer PRAGMA could change the connection that all
 * clients share. A setting that changes results takes effect or fails; only tuning is ignored. */
#include "db_steps.h"

/* PRAGMA name, without a value. */
enum plain {
    PLAIN_SHOW = 0, /* returns a value or rows */
    PLAIN_CHANGE,   /* changes the file */
    PLAIN_OPTIMIZE, /* like CHANGE, but a query ignores it */
    PLAIN_NOTHING,  /* no effect */
};
/* PRAGMA name = value, or name(value); SQLite does not distinguish them. */
enum value {
    VALUE_IGNORED = 0, /* it tunes one connection: accepted without effect */
    VALUE_ARGUMENT,    /* selects what to return */
    /* A switch of the session (db_session.c). A query has none, unless its client has its own. */
    VALUE_OF_SESSION,
    /* In a write: stored in the file. In a query: an error, because the client would lose
     * it silently. */
    VALUE_CHANGE,
    VALUE_OPTIMIZE,       /* like CHANGE, but a query ignores it */
    VALUE_ANALYSIS_LIMIT, /* like OPTIMIZE; it ends with the request */
    VALUE_FIXED,          /* an error, unless it is the value that is always in effect */
};

struct pragma_rule {
    const char *name;
    enum plain plain;
    enum value value;
    const char *refusal; /* FIXED: error text; contains the next step */
    const char *fixed;   /* FIXED: the spellings of that value; NULL: none is accepted */
};

#define COLUMN_NAMES " cannot be changed: name the columns with AS"
#define MANAGED " is managed by the node: leave this statement out"

static const struct pragma_rule pragma_rules[] = {
    {"analysis_limit", PLAIN_SHOW, VALUE_ANALYSIS_LIMIT, NULL, NULL},
    {"application_id", PLAIN_SHOW, VALUE_CHANGE, NULL, NULL},
    {"auto_vacuum", PLAIN_SHOW, VALUE_CHANGE, NULL, NULL},
    {"automatic_index", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"busy_timeout", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"cache_size", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"cache_spill", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    /* With any value, SQLite replaces like() by a function that is not marked as deterministic,
       until the connection closes. A schema with LIKE in an index is then "malformed". */
    {"case_sensitive_like", PLAIN_NOTHING, VALUE_FIXED,
     "case_sensitive_like cannot be set: it invalidates indexes that use LIKE; use GLOB",
     SQL_PRAGMA_OFF},
    {"cell_size_check", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"checkpoint_fullfsync", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"collation_list", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"compile_options", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"count_changes", PLAIN_SHOW, VALUE_FIXED,
     "count_changes cannot be set: the result of each write has its count", SQL_PRAGMA_OFF},
    {"data_version", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"database_list", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"default_cache_size", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"defer_foreign_keys", PLAIN_SHOW, VALUE_OF_SESSION, NULL, NULL},
    {"empty_result_callbacks", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"encoding", PLAIN_SHOW, VALUE_FIXED, "encoding is always UTF-8: leave this statement out",
     "utf-8 utf8"},
    {"foreign_key_check", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"foreign_key_list", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"foreign_keys", PLAIN_SHOW, VALUE_OF_SESSION, NULL, NULL},
    {"freelist_count", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"full_column_names", PLAIN_SHOW, VALUE_FIXED, "full_column_names" COLUMN_NAMES,
     SQL_PRAGMA_OFF},
    {"fullfsync", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"function_list", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"hard_heap_limit", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"ignore_check_constraints", PLAIN_SHOW, VALUE_OF_SESSION, NULL, NULL},
    {"incremental_vacuum", PLAIN_CHANGE, VALUE_CHANGE, NULL, NULL},
    {"index_info", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"index_list", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"index_xinfo", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"integrity_check", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"journal_mode", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"journal_size_limit", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"legacy_alter_table", PLAIN_SHOW, VALUE_OF_SESSION, NULL, NULL},
    {"legacy_file_format", PLAIN_NOTHING, VALUE_IGNORED, NULL, NULL},
    {"locking_mode", PLAIN_SHOW, VALUE_FIXED, "locking_mode" MANAGED, "normal"},
    {"max_page_count", PLAIN_SHOW, VALUE_FIXED,
     "max_page_count cannot be set: it would limit all clients; delete rows and run VACUUM to free "
     "space",
     NULL},
    {"mmap_size", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"module_list", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"optimize", PLAIN_OPTIMIZE, VALUE_OPTIMIZE, NULL, NULL},
    {"page_count", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"page_size", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"pragma_list", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"query_only", PLAIN_SHOW, VALUE_FIXED,
     "query_only cannot be set: use a transaction of mode read, or credentials that may only read",
     SQL_PRAGMA_OFF},
    {"quick_check", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"read_uncommitted", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"recursive_triggers", PLAIN_SHOW, VALUE_OF_SESSION, NULL, NULL},
    {"reverse_unordered_selects", PLAIN_SHOW, VALUE_OF_SESSION, NULL, NULL},
    {WIRE_SETTINGS_PRAGMA, PLAIN_SHOW, VALUE_CHANGE, NULL, NULL},
    {"schema_version", PLAIN_SHOW, VALUE_FIXED,
     "schema_version is counted by SQLite; use PRAGMA user_version for a version of your own",
     NULL},
    {"secure_delete", PLAIN_SHOW, VALUE_FIXED,
     "secure_delete cannot be set: the log and snapshots keep deleted rows for a while; "
     "encrypt the disk instead",
     SQL_PRAGMA_OFF},
    {"short_column_names", PLAIN_SHOW, VALUE_FIXED, "short_column_names" COLUMN_NAMES,
     SQL_PRAGMA_ON},
    {"shrink_memory", PLAIN_NOTHING, VALUE_IGNORED, NULL, NULL},
    {"soft_heap_limit", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"synchronous", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"table_info", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"table_list", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"table_xinfo", PLAIN_SHOW, VALUE_ARGUMENT, NULL, NULL},
    {"temp_store", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"temp_store_directory", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"threads", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"trusted_schema", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"user_version", PLAIN_SHOW, VALUE_CHANGE, NULL, NULL},
    {"wal_autocheckpoint", PLAIN_SHOW, VALUE_IGNORED, NULL, NULL},
    {"wal_checkpoint", PLAIN_CHANGE, VALUE_FIXED,
     "wal_checkpoint" MANAGED ", or send POST /snapshot", NULL},
    {"writable_schema", PLAIN_SHOW, VALUE_FIXED,
     "writable_schema cannot be set: a mistake would damage the database on all nodes; use ALTER "
     "TABLE, or change a copy and send it to /db/load",
     SQL_PRAGMA_OFF},
};

static const struct pragma_rule *rule_find(const char *name)
{
    static const struct pragma_rule unknown = {
        "", PLAIN_NOTHING, VALUE_FIXED,
        "no such PRAGMA: check its spelling, or leave this statement out", NULL};

    for (size_t i = 0; i < sizeof(pragma_rules) / sizeof(pragma_rules[0]); i++)
        if (sqlite3_stricmp(pragma_rules[i].name, name) == 0)
            return &pragma_rules[i];
    return &unknown;
}

static int refuse(const char **refusal, const char *text)
{
    *refusal = text;
    return SQLITE_DENY;
}

static bool is_named(const struct pragma_rule *rule, const char *name)
{
    return strcmp(rule->name, name) == 0;
}

static int fixed_check(const struct pragma_rule *rule, const char *value, const char **refusal)
{
    ASSERT(rule->refusal);
    if (rule->fixed && text_is_one_of(slice_str(value), rule->fixed))
        return SQLITE_IGNORE;
    return refuse(refusal, rule->refusal);
}

/* ---- values that are stored in the file ------------------------------------------------------ */

/* SQLite would store 0 for any other value. */
static bool is_32_bit_integer(const char *value)
{
    struct slice text = slice_str(value);
    uint64_t number;

    if (text_take(&text, "0x") || text_take(&text, "0X")) {
        const size_t digits = strspn(value + 2, "0123456789abcdefABCDEF");
        return digits == text.len && digits > 0 && (digits < 8 || (digits == 8 && value[2] < '8'));
    }
    const bool is_negative = text_take(&text, "-");
    return text_number(text, (uint64_t)INT32_MAX + is_negative, &number);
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
    return refuse(refusal, "auto_vacuum is NONE, FULL or INCREMENTAL");
}

static int change_check(struct db_authorizer *g, const struct pragma_rule *rule, const char *value,
                        const char **refusal)
{
    if (is_named(rule, WIRE_SETTINGS_PRAGMA)) /* see db_settings_change_is */
        return refuse(refusal, "send PRAGMA " WIRE_SETTINGS_PRAGMA
                               "='NAME=VALUE, ...' as a request of its own, outside a transaction");
    if (is_named(rule, "auto_vacuum"))
        return note_auto_vacuum(g, value, refusal);
    if (!is_32_bit_integer(value))
        return refuse(refusal, "the value of this PRAGMA must be a signed integer of 32 bits");
    return SQLITE_OK;
}

/* ---- settings of the session ----------------------------------------------------------------- */

/* Returns true for the settings of a session, except defer_foreign_keys, which SQLite resets at the
 * end of each transaction. */
static bool outlasts_transaction(const struct pragma_rule *rule)
{
    return rule->value == VALUE_OF_SESSION && !is_named(rule, "defer_foreign_keys");
}

static bool has_session(const struct db_authorizer *g)
{
    return g->mode == DB_AUTHORIZER_WRITER || g->own_settings;
}

/* The authorizer must not use its connection, so db_pragma_foreign_keys_apply does what SQLite cannot. */
static int foreign_keys_check(struct db_authorizer *g, bool on, const char **refusal)
{
    if (on == db_foreign_keys_are_on(g->conn) && !has_session(g))
        return SQLITE_IGNORE;
    if (!on && !has_session(g))
        return refuse(refusal,
                      "a query cannot switch foreign keys off: send this PRAGMA to /db/execute");
    /* OFF would end with this transaction, which the client has not begun itself. */
    if (!on && g->transaction && db_foreign_keys_are_on(g->conn)) {
        /* The transaction ends, because its next statement may rely on the PRAGMA. */
        db_exec_context()->sql_error =
            "foreign keys cannot be switched off in a transaction: first send this PRAGMA to "
            "/db/execute, without the parameter transaction";
        (void)db_context_failed(ERR_SQL);
        return refuse(refusal, db_exec_context()->sql_error);
    }
    if (has_session(g) && sqlite3_get_autocommit(g->conn)) {
        g->settings = true;
        return SQLITE_OK;
    }
    g->foreign_keys = on ? WIRE_SWITCH_ON : WIRE_SWITCH_OFF;
    return SQLITE_IGNORE;
}

int db_pragma_foreign_keys_apply(struct db_authorizer *g, struct err_text *why)
{
    struct db_steps s = {.conn = g->conn, .why = why};

    ASSERT(g->foreign_keys != 0);
    if (has_session(g)) {
        db_open_transaction_foreign_keys_set(g, g->foreign_keys == WIRE_SWITCH_ON);
        return SQLITE_OK;
    }
    /* Many programs send ON when they connect. A query must not change the setting for all clients. */
    db_steps_check(&s, "SELECT 'foreign keys are not enforced, and a query cannot switch them on:"
                       " send this PRAGMA to /db/execute, or start all nodes with -fk'"
                       " FROM sqlite_schema t, pragma_foreign_key_list(t.name, 'main')"
                       " WHERE t.type = 'table' AND t.sql LIKE '%%references%%'");
    return db_steps_end(&s);
}

static int session_check(struct db_authorizer *g, const struct pragma_rule *rule, const char *value,
                         const char **refusal)
{
    const bool on = text_is_one_of(slice_str(value), SQL_PRAGMA_ON);

    if (!on && !text_is_one_of(slice_str(value), SQL_PRAGMA_OFF))
        return refuse(refusal, SQL_PRAGMA_SWITCH_TEXT);
    if (is_named(rule, "foreign_keys"))
        return foreign_keys_check(g, on, refusal);
    if (on && outlasts_transaction(rule) && (!has_session(g) || g->ends_session))
        return refuse(refusal, "this setting would end with its request: send it to /db/execute or "
                               "/db/request, followed by the statements that need it");
    if (g->mode != DB_AUTHORIZER_WRITER && !(g->own_settings && outlasts_transaction(rule)))
        return SQLITE_IGNORE;
    g->settings = true;
    return SQLITE_OK;
}

/* ---- clients that are limited to some tables ------------------------------------------------- */

/* Such a client cannot weaken a constraint, or change the setting of other clients. */
static bool switch_is_for_limited(const struct db_authorizer *g, const struct pragma_rule *rule,
                                  const char *value)
{
    const bool on = text_is_one_of(slice_str(value), SQL_PRAGMA_ON);

    if (!is_named(rule, "foreign_keys"))
        return !on;
    return on == db_foreign_keys_are_on(g->conn) ||
           (on && db_exec_context()->privileges->has_session);
}

static bool is_for_limited(const struct db_authorizer *g, const struct pragma_rule *rule,
                           const char *value)
{
    if (text_is_one_of(slice_str(rule->name), "integrity_check quick_check foreign_key_check"))
        return false; /* they read all tables */
    if (!value)
        return rule->plain != PLAIN_CHANGE;
    if (rule->value == VALUE_OF_SESSION)
        return switch_is_for_limited(g, rule, value);
    return rule->value != VALUE_CHANGE;
}

/* ---- the decision ---------------------------------------------------------------------------- */

static const char query_changes_text[] = "attempt to change database via query operation";

static int plain_check(const struct db_authorizer *g, const struct pragma_rule *rule,
                       const char **refusal)
{
    const bool writes = g->mode == DB_AUTHORIZER_WRITER;

    switch (rule->plain) {
    case PLAIN_SHOW:
        return SQLITE_OK;
    case PLAIN_CHANGE:
        if (!writes)
            return refuse(refusal, query_changes_text);
        return rule->refusal ? refuse(refusal, rule->refusal) : SQLITE_OK;
    case PLAIN_OPTIMIZE:
        return writes ? SQLITE_OK : SQLITE_IGNORE;
    case PLAIN_NOTHING:
        break;
    }
    return SQLITE_IGNORE;
}

static int value_check(struct db_authorizer *g, const struct pragma_rule *rule, const char *value,
                       const char **refusal)
{
    const bool writes = g->mode == DB_AUTHORIZER_WRITER;

    switch (rule->value) {
    case VALUE_ARGUMENT:
        return SQLITE_OK;
    case VALUE_OF_SESSION:
        return session_check(g, rule, value, refusal);
    case VALUE_CHANGE:
        return writes ? change_check(g, rule, value, refusal) : refuse(refusal, query_changes_text);
    case VALUE_OPTIMIZE:
        return writes ? SQLITE_OK : SQLITE_IGNORE;
    case VALUE_ANALYSIS_LIMIT:
        g->analysis_limit |= writes;
        return writes ? SQLITE_OK : SQLITE_IGNORE;
    case VALUE_FIXED:
        if (!writes && is_named(rule, "query_only")) /* it is in effect */
            return SQLITE_IGNORE;
        return fixed_check(rule, value, refusal);
    case VALUE_IGNORED:
        break;
    }
    return SQLITE_IGNORE;
}

int db_pragma(struct db_authorizer *g, const char *name, const char *value, const char **refusal)
{
    const struct pragma_rule *rule = rule_find(name);

    ASSERT(g->mode != DB_AUTHORIZER_OFF);
    if (db_exec_context()->privileges && !is_for_limited(g, rule, value))
        return refuse(refusal, "not authorized: a client with permissions for tables may not send "
                               "this PRAGMA");
    if (db_exec_context()->privileges && rule->plain == PLAIN_OPTIMIZE)
        return SQLITE_IGNORE; /* libraries send it when they close a connection */
    return value ? value_check(g, rule, value, refusal) : plain_check(g, rule, refusal);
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
    if (rule->value == VALUE_FIXED)
        return !is_named(rule, "query_only");
    return rule->value == VALUE_ARGUMENT || rule->value == VALUE_IGNORED;
}

/* ---- PRAGMAs for which the whole request is refused ------------------------------------------ */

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
