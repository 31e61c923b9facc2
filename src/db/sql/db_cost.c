/* db_cost.c — determines if the form of a statement limits its cost. It reads the program into
 * which SQLite compiles the statement (https://sqlite.org/opcode.html). The cost is limited if no
 * loop depends on the number of rows of a table.
 *
 *   limited                                       not limited
 *   INSERT … VALUES                               INSERT … SELECT
 *   UPDATE, DELETE by rowid or a whole unique key … by other columns, or of all rows
 *   a trigger with such statements                a trigger with other statements, or many of them
 *   lookup of a parent key                        search for the children of a foreign key
 *   SELECT by rowid or a whole unique key         every other SELECT
 *   a row of a full-text table                    a command of such a table, such as 'rebuild'
 *   most built-in functions                       functions and virtual tables of extensions
 *
 * An instruction that is not in the table below counts as unlimited. A wrong result can therefore
 * cost time, but never change an outcome. EXPLAIN runs on a separate connection, because on the
 * writer it would change the value of changes(). */
#include "db_int.h"

enum { CURSORS_MAX = 64, PROGRAMS_MAX = 8 };
/* OWN: filled by the statement itself. */
enum cursor { CURSOR_TABLE, CURSOR_OWN, CURSOR_SEQUENCE };

struct program {
    uint8_t cursors[CURSORS_MAX];
    /* Root page of sqlite_sequence, which has one row for each AUTOINCREMENT table; 0: no such
     * table. */
    int sequence_root;
    int last_addr;
    bool inner; /* program of a trigger */
    uint32_t own_loops, returned_rows, programs;
    uint32_t yields; /* jumps back to a coroutine, which returns the rows of VALUES */
    bool recursive;  /* triggers may fire themselves */
    bool command;    /* the current statement has the syntax of a full-text command */
};

/* Instructions whose time is constant or depends on the size of one row. */
static const char *const plain[] = {
    "Add",       "AddImm",     "Affinity",     "And",           "BeginSubrtn", "BitAnd",
    "BitNot",    "BitOr",      "Blob",         "Cast",          "Close",       "ClrSubtype",
    "CollSeq",   "Column",     "Concat",       "Copy",          "CursorHint",  "DeferredSeek",
    "Delete",    "Divide",     "ElseEq",       "EndCoroutine",  "Eq",          "FinishSeek",
    "FkCheck",   "FkCounter",  "FkIfZero",     "Found",         "Ge",          "GetSubtype",
    "Gosub",     "Gt",         "Halt",         "HaltIfNull",    "IdxDelete",   "IdxGE",
    "IdxGT",     "IdxInsert",  "IdxLE",        "IdxLT",         "IdxRowid",    "If",
    "IfNot",     "IfNullRow",  "Init",         "InitCoroutine", "Insert",      "Int64",
    "IntCopy",   "Integer",    "IsNull",       "IsTrue",        "IsType",      "Le",
    "Lt",        "MakeRecord", "MemMax",       "Move",          "Multiply",    "MustBeInt",
    "Ne",        "NewRowid",   "NoConflict",   "Noop",          "Not",         "NotExists",
    "NotFound",  "NotNull",    "Null",         "NullRow",       "Once",        "Or",
    "Param",     "Real",       "RealAffinity", "ReleaseReg",    "Remainder",   "ResetCount",
    "Return",    "Rewind",     "RowData",      "Rowid",         "SCopy",       "SeekGE",
    "SeekGT",    "SeekHit",    "SeekLE",       "SeekLT",        "SeekRowid",   "SetSubtype",
    "ShiftLeft", "ShiftRight", "SoftNull",     "String",        "String8",     "Subtract",
    "TableLock", "Trace",      "Transaction",  "TypeCheck",     "VBegin",      "Variable",
    "Yield",     "ZeroOrNull",
};

static bool is_plain(const char *opcode)
{
    for (size_t i = 0; i < sizeof(plain) / sizeof(plain[0]); i++)
        if (strcmp(opcode, plain[i]) == 0)
            return true;
    return false;
}

/* call: "name(number of arguments)". constants: a bit for each constant argument. sql_form() has
 * checked the calls in the statement; triggers, constraints, indexes and generated columns add
 * others. */
static bool call_is_limited(const char *call, int constants)
{
    enum { NEVER = -1 };
    static const struct {
        const char *start;
        int constants; /* the arguments that determine the cost */
    } costly[] = {
        {"randomblob(", 1},   {"zeroblob(", 1},       {"like(", 1},       {"glob(", 1},
        {"replace(", 2 | 4},  {"printf(", NEVER},     {"format(", NEVER}, {"instr(", NEVER},
        {"trim(2", NEVER},    {"ltrim(2", NEVER},     {"rtrim(2", NEVER}, {"unhex(2", NEVER},
        {"optimize(", NEVER}, {"rtreecheck(", NEVER},
    };

    for (size_t i = 0; call && i < sizeof(costly) / sizeof(costly[0]); i++)
        if (strncmp(call, costly[i].start, strlen(costly[i].start)) == 0)
            return costly[i].constants != NEVER && (costly[i].constants & ~constants) == 0;
    return call != NULL;
}

static struct slice unquoted(struct sql_token t)
{
    bool quoted = t.kind == SQL_TOKEN_QUOTED || t.kind == SQL_TOKEN_STRING;

    return quoted ? slice_of(t.text.data + 1, t.text.len - 2) : t.text;
}

/* Returns true for INSERT INTO f(f, …): a column has the name of the table. */
static bool is_command(struct slice sql)
{
    struct slice table = slice_of(NULL, 0);
    struct sql_tokens tokens;
    struct sql_token t;

    sql_tokens_init(&tokens, sql);
    while ((t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END && !sql_token_is(t, "VALUES")) {
        struct slice name = unquoted(t);
        if (sql_token_is(t, "INTO") || (table.data && sql_token_is(t, ".")))
            table = unquoted(sql_tokens_next(&tokens));
        else if (table.data && name.len == table.len &&
                 sqlite3_strnicmp((const char *)name.data, (const char *)table.data,
                                  (int)name.len) == 0)
            return true;
    }
    return false;
}

static bool open_cursor(struct program *p, int cursor, enum cursor kind)
{
    if (cursor < 0 || cursor >= CURSORS_MAX)
        return false;
    p->cursors[cursor] = (uint8_t)kind;
    return true;
}

/* Returns true for a loop over rows that the statement itself created, or over sqlite_sequence. */
static bool loop_is_limited(struct program *p, int cursor)
{
    if (p->inner || cursor < 0 || cursor >= CURSORS_MAX || p->cursors[cursor] == CURSOR_TABLE)
        return false;
    p->own_loops += p->cursors[cursor] == CURSOR_OWN;
    return true;
}

/* Each program ends with a jump back to its start. Other backward jumps lead to a coroutine. */
static bool jump_is_limited(int addr, int to)
{
    return to > addr || to <= 1;
}

/* Records the cursors in a first pass: the main program can open a cursor after the loop that uses
 * it. */
static bool find_cursors(struct program *p, sqlite3_stmt *s)
{
    const char *opcode = (const char *)sqlite3_column_text(s, 1);
    int addr = sqlite3_column_int(s, 0), p1 = sqlite3_column_int(s, 2),
        p2 = sqlite3_column_int(s, 3);

    p->inner |= addr <= p->last_addr;
    p->last_addr = addr;
    if (!opcode || p->inner)
        return opcode != NULL;
    if (strcmp(opcode, "OpenEphemeral") == 0)
        return open_cursor(p, p1, CURSOR_OWN);
    if (strcmp(opcode, "OpenRead") == 0 || strcmp(opcode, "OpenWrite") == 0)
        return open_cursor(p, p1, p2 == p->sequence_root ? CURSOR_SEQUENCE : CURSOR_TABLE);
    return true;
}

static bool inspect(struct program *p, sqlite3_stmt *s)
{
    const char *opcode = (const char *)sqlite3_column_text(s, 1);
    int addr = sqlite3_column_int(s, 0), p1 = sqlite3_column_int(s, 2),
        p2 = sqlite3_column_int(s, 3);

    if (!opcode)
        return false;
    if (addr <= p->last_addr) { /* the next program; it can contain a SELECT */
        p->inner = true;
        memset(p->cursors, CURSOR_TABLE, sizeof(p->cursors));
    }
    p->last_addr = addr;
    if (strncmp(opcode, "Open", 4) == 0) /* recorded by record_cursors() */
        return strcmp(opcode, "OpenEphemeral") == 0 || strcmp(opcode, "OpenRead") == 0 ||
               strcmp(opcode, "OpenWrite") == 0;
    if (strcmp(opcode, "Next") == 0)
        return loop_is_limited(p, p1);
    if (strcmp(opcode, "Goto") == 0) {
        p->yields += !jump_is_limited(addr, p2);
        return !p->inner || p->yields == 0 || p2 > addr;
    }
    if (strcmp(opcode, "ResultRow") == 0) {
        p->returned_rows++;
        return true;
    }
    if (strcmp(opcode, "Program") == 0)
        return !p->recursive && ++p->programs <= PROGRAMS_MAX;
    const char *p4 = (const char *)sqlite3_column_text(s, 5);
    /* In a trigger, SQLite also marks new.x and old.x as constant. */
    if (strcmp(opcode, "Function") == 0 || strcmp(opcode, "PureFunc") == 0)
        return call_is_limited(p4, p->inner ? 0 : p1) &&
               !db_extensions_may_define(sqlite3_db_handle(s), p4);
    /* The program does not show the module of a virtual table. */
    if (strcmp(opcode, "VUpdate") == 0 && db_extensions()->count > 0)
        return false;
    /* Trace has the text of the next statement of a trigger. 'delete' changes one row. */
    if (strcmp(opcode, "Trace") == 0 && p4 && strncmp(p4, "-- ", 3) == 0)
        p->command = is_command(slice_str(p4 + 3)) && !strstr(p4, "'delete'");
    return strcmp(opcode, "VUpdate") == 0 ? !p->command : is_plain(opcode);
}

static bool each_instruction(struct program *p, sqlite3_stmt *s,
                             bool (*one)(struct program *p, sqlite3_stmt *s))
{
    int step;

    while ((step = sqlite3_step(s)) == SQLITE_ROW)
        if (!one(p, s))
            return false;
    return step == SQLITE_DONE && sqlite3_reset(s) == SQLITE_OK;
}

static bool begins_with(struct slice sql, const char *word)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    return sql_token_is(sql_tokens_next(&tokens), word);
}

static bool program_is_limited(sqlite3 *conn, struct slice sql, struct program p)
{
    sqlite3_stmt *s = NULL;
    struct sql_form form;

    /* The result is used for all constants, but only some of them match a partial index. */
    if (!begins_with(sql, "INSERT") && !begins_with(sql, "REPLACE") && sql_form(sql, &form))
        sql = slice_of(form.text, form.len);
    p.command = is_command(sql);
    char *text = sqlite3_mprintf("EXPLAIN %.*s", (int)sql.len, (const char *)sql.data);
    int rc = text ? sqlite3_prepare_v2(conn, text, -1, &s, NULL) : SQLITE_NOMEM;
    bool limited = rc == SQLITE_OK && each_instruction(&p, s, find_cursors);
    p.inner = false;
    p.last_addr = -1;
    limited = limited && each_instruction(&p, s, inspect);
    (void)sqlite3_finalize(s);
    sqlite3_free(text);
    if (!limited)
        return false;
    if (begins_with(sql, "SELECT")) /* a recursive query would look like the loops below */
        return p.own_loops == 0 && p.yields == 0;
    /* Allowed loops: one list after IN, the rows of RETURNING, and the rows of VALUES. */
    return p.own_loops <= 1 + (p.returned_rows > 0) && p.yields <= 1;
}

/* ---- the connection -------------------------------------------------------------------------- */

static int number_of(sqlite3 *conn, const char *sql)
{
    sqlite3_stmt *s = NULL;
    int number = 0;

    if (sqlite3_prepare_v2(conn, sql, -1, &s, NULL) == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        number = sqlite3_column_int(s, 0);
    (void)sqlite3_finalize(s);
    return number;
}

static void classify(struct db *d, sqlite3 *conn, const struct slice *sql, uint32_t count,
                     bool *limited)
{
    enum db_authorizer_mode mode = d->authorizer.mode;
    struct program p = {.last_addr = -1};
    int enforced = 0;

    d->authorizer.mode = DB_AUTHORIZER_OFF;
    p.recursive = number_of(d->writer, "PRAGMA recursive_triggers") != 0;
    d->authorizer.mode = mode;
    (void)sqlite3_db_config(d->writer, SQLITE_DBCONFIG_ENABLE_FKEY, -1, &enforced);
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_FKEY, enforced, NULL);
    p.sequence_root =
        number_of(conn, "SELECT rootpage FROM sqlite_schema WHERE name='sqlite_sequence'");
    for (uint32_t i = 0; i < count; i++)
        limited[i] = program_is_limited(conn, sql[i], p);
}

void db_cost_classify(struct db *d, const struct slice *sql, uint32_t count, bool *limited)
{
    sqlite3 *conn = NULL;

    memset(limited, 0, count * sizeof(*limited));
    if (d->held.on && d->schema.touched) /* other connections do not see its schema yet */
        return;
    db_context_query(0, 0);
    if (db_conn_open_with_checks(&d->files, &d->config, &conn, NULL) == 0)
        classify(d, conn, sql, count, limited);
    (void)sqlite3_close(conn);
    db_context_idle();
}
