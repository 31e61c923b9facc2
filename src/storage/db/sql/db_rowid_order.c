/* db_rowid_order.c — finds the tables whose rowids a statement compares by order, as in
 * `id <= new.id`, in a window function, or by taking the first row of a table. A running balance or a rank of that kind is only right if rows are committed in the
 * order of their rowids (docs/decisions/0083).
 *
 * It reads the program of the statement, which includes its views and triggers
 * (https://sqlite.org/opcode.html). */
#include "db_int.h"

enum { ADDRESS, OPCODE, P1, P2, P3, P4 }; /* columns of EXPLAIN */
enum { CURSORS_MAX = 256, LOADS_MAX = 2, LOAD_DISTANCE = 8, TREES_MAX = 128 };

struct scan {
    sqlite3 *conn;
    int roots[CURSORS_MAX]; /* of the table or index of each cursor */
    int position;           /* number of instructions so far */
    struct rowid_load {
        int position, to_register, root;
    } loads[LOADS_MAX]; /* the latest first */
    int scanned_root;   /* of the last scan from the first row */
    bool has_order_by;
    bool has_trigger, has_early_trigger; /* so far; the second one precedes a stored row */
    /* Their tables are looked up after the scan, because no other SQL may run during an EXPLAIN. */
    struct tree {
        int root, key_columns;
    } trees[TREES_MAX];
    size_t tree_count;
    sqlite3_stmt *lookup;
    struct db_table_set *found;
};

uint32_t db_table_hash(const char *name)
{
    return (uint32_t)prng_hash(0, name, strlen(name));
}

bool db_table_set_has(const struct db_table_set *set, uint32_t table)
{
    for (uint32_t i = 0; i < set->count; i++)
        if (set->tables[i] == table)
            return true;
    return set->has_all;
}

void db_table_set_add(struct db_table_set *set, uint32_t table)
{
    if (db_table_set_has(set, table))
        return;
    if (set->count < DB_TABLE_SET_MAX)
        set->tables[set->count++] = table;
    else
        set->has_all = true;
}

/* Adds the table of a b-tree. key_columns: for an index, only if the last of so many columns is the
 * rowid; 0: always. */
static void table_add(struct scan *scan, int root, int key_columns)
{
    static const char sql[] =
        "SELECT tbl_name FROM main.sqlite_schema s WHERE rootpage=?1 AND (?2=0 OR type='table' OR"
        " (SELECT cid FROM pragma_index_xinfo(s.name) WHERE seqno=?2-1) IN (-1,"
        " (SELECT max(cid) FROM pragma_table_xinfo(s.tbl_name) c WHERE pk"
        " HAVING count(*)=1 AND upper(c.type)='INTEGER')))";

    int rc =
        scan->lookup ? SQLITE_OK : sqlite3_prepare_v2(scan->conn, sql, -1, &scan->lookup, NULL);
    if (rc == SQLITE_OK) {
        (void)sqlite3_bind_int(scan->lookup, 1, root);
        (void)sqlite3_bind_int(scan->lookup, 2, key_columns);
        rc = sqlite3_step(scan->lookup);
    }
    if (rc == SQLITE_ROW)
        db_table_set_add(scan->found, db_table_hash(text_or(
                                          (const char *)sqlite3_column_text(scan->lookup, 0), "")));
    else if (rc != SQLITE_DONE)
        scan->found->has_all = true;
    (void)sqlite3_reset(scan->lookup);
}

static void tree_note(struct scan *scan, int root, int key_columns)
{
    if (root == 0) /* the cursor is of a temporary table */
        return;
    for (size_t i = 0; i < scan->tree_count; i++)
        if (scan->trees[i].root == root && scan->trees[i].key_columns == key_columns)
            return;
    if (scan->tree_count < TREES_MAX)
        scan->trees[scan->tree_count++] = (struct tree){root, key_columns};
    else
        scan->found->has_all = true;
}

static void comparison_read(struct scan *scan, int left, int right)
{
    for (const struct rowid_load *l = scan->loads; l < scan->loads + LOADS_MAX; l++)
        if (scan->position - l->position <= LOAD_DISTANCE &&
            (l->to_register == left || l->to_register == right))
            tree_note(scan, l->root, 0);
}

static void register_overwritten(struct scan *scan, int number)
{
    for (struct rowid_load *l = scan->loads; l < scan->loads + LOADS_MAX; l++)
        if (l->to_register == number)
            l->root = 0;
}

/* Returns true for min(), and for the LIMIT of a statement with ORDER BY. */
static bool takes_first(const struct scan *scan, struct slice opcode, sqlite3_stmt *row)
{
    if (slice_equal_str(opcode, "AggStep"))
        return strcmp(text_or((const char *)sqlite3_column_text(row, P4), ""), "min(1)") == 0;
    return scan->has_order_by && slice_equal_str(opcode, "DecrJumpZero");
}

/* The programs of triggers follow that of the statement, and their addresses begin at 0 again. Only an
 * insert into a user's table has its name. */
static void trigger_order_read(struct scan *scan, struct slice opcode, sqlite3_stmt *row)
{
    if (sqlite3_column_int(row, ADDRESS) != scan->position)
        return;
    if (slice_equal_str(opcode, "Program"))
        scan->has_trigger = true;
    else if (slice_equal_str(opcode, "IdxInsert") ||
             (slice_equal_str(opcode, "Insert") && sqlite3_column_bytes(row, P4) > 0))
        scan->has_early_trigger |= scan->has_trigger;
}

static void instruction_read(struct scan *scan, sqlite3_stmt *row)
{
    const struct slice opcode =
        slice_str(text_or((const char *)sqlite3_column_text(row, OPCODE), ""));
    const int p1 = sqlite3_column_int(row, P1), p2 = sqlite3_column_int(row, P2);
    const int p3 = sqlite3_column_int(row, P3);
    int *root = &scan->roots[(unsigned)p1 % CURSORS_MAX];

    trigger_order_read(scan, opcode, row);
    scan->position++;
    if (text_is_one_of(opcode, "OpenRead OpenWrite ReopenIdx")) {
        *root = p3 == 0 ? p2 : 0;
    } else if (text_is_one_of(opcode, "OpenEphemeral OpenAutoindex OpenDup VOpen")) {
        *root = 0;
    } else if (text_is_one_of(opcode, "SeekLT SeekLE SeekGE SeekGT IdxLT IdxLE IdxGE IdxGT")) {
        tree_note(scan, *root, sqlite3_column_int(row, P4));
    } else if (text_is_one_of(opcode, "Rowid IdxRowid")) {
        scan->loads[1] = scan->loads[0];
        scan->loads[0] = (struct rowid_load){scan->position, p2, *root};
    } else if (text_is_one_of(opcode, "Lt Le Ge Gt")) {
        comparison_read(scan, p1, p3);
    } else if (text_is_one_of(opcode, "Column Function")) {
        register_overwritten(scan, p3);
    } else if (text_is_one_of(opcode, "Param Variable")) {
        register_overwritten(scan, p2);
    } else if (slice_equal_str(opcode, "Rewind")) {
        scan->scanned_root = *root;
    } else if (takes_first(scan, opcode, row)) {
        tree_note(scan, scan->scanned_root, 1);
    } else if (text_is_one_of(opcode, "AggValue AggInverse")) { /* a window function */
        for (size_t i = 0; i < CURSORS_MAX; i++)
            tree_note(scan, scan->roots[i], 0);
    }
}

static void program_read(sqlite3 *conn, struct db_stmt *s)
{
    struct scan scan = {.conn = conn,
                        .found = &s->ordered,
                        .has_order_by = sql_has_word(slice_str(sqlite3_sql(s->stmt)), "ORDER")};
    sqlite3_stmt *program = NULL;
    int rc = db_stmt_explain(s, &program);

    if (rc == SQLITE_OK)
        while ((rc = sqlite3_step(program)) == SQLITE_ROW)
            instruction_read(&scan, program);
    s->ordered.has_all |= rc != SQLITE_DONE;
    s->has_early_trigger = scan.has_early_trigger || rc != SQLITE_DONE;
    (void)sqlite3_finalize(program);
    for (size_t i = 0; i < scan.tree_count; i++)
        table_add(&scan, scan.trees[i].root, scan.trees[i].key_columns);
    (void)sqlite3_finalize(scan.lookup);
}

static bool may_use_order(const char *sql)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, slice_str(sql));
    for (struct sql_token t; (t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END;)
        if (text_is_one_of(t.text, "BETWEEN MIN ORDER OVER"))
            return true;
    return strchr(sql, '<') || strchr(sql, '>');
}

/* A change of the schema empties the writer's cache, so the result stays valid with its statement. */
void db_rowid_order_find(const struct db_run *r)
{
    struct db_stmt *s = r->at.stmt;

    if (!s->plain || s->is_explain)
        return;
    if (!s->has_ordered) {
        s->ordered = (struct db_table_set){0};
        if (s->triggers || s->trigger_selects || may_use_order(sqlite3_sql(s->stmt)))
            program_read(r->conn, s);
        s->has_ordered = !s->ordered.has_all; /* it may have been interrupted */
    }
    r->ordered->has_all |= s->ordered.has_all;
    for (uint32_t i = 0; i < s->ordered.count; i++)
        db_table_set_add(r->ordered, s->ordered.tables[i]);
}
