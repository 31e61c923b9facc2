/* db_idempotency_keys.c — stores idempotency keys with the outcomes of their requests. The table is
 * replicated, but clients must not access it, so it is in a second SQLite file. Entries and
 * snapshots contain its pages like those of the database.
 *
 *   seen(row, entry, wall, key, print, outcome)
 *     entry: index in the log; in the rows of the last transaction, its commit number
 *     wall: the latest time at which the key may have been stored
 *   keyless(began, print)
 *     the transactions that have committed without a key. A row is much cheaper than a key, and
 *     displaces none. began: an entry that was committed before the transaction began
 *   dropped(entry)
 *     one row: the highest entry of a key that was removed, or the one after the highest `began` that
 *     was removed; 0: none
 *
 * A key expires when the time is certainly more than DB_KEY_AGE_NS later, or when the limit of count
 * or size is reached. Rows are removed in their order. So after a key whose `wall` is too late,
 * expired keys stay in the file for longer, within those limits. */
#include "db_int.h"
#include <rq/util/clamp.h>

#define SELECT_KEY_SQL "SELECT row,wall,print,outcome,entry FROM seen "

enum { AGED_MAX = 8 };
enum { ROW_BYTES = 2 * (LIMIT_KEY_BYTES + 1) }; /* a key is in the table and in its index */

/* secure_delete would write zeros over deleted outcomes, which costs as much as writing them. */
static const char schema_sql[] =
    "PRAGMA secure_delete=OFF;"
    "CREATE TABLE IF NOT EXISTS seen(row INTEGER PRIMARY KEY, entry INTEGER NOT NULL,"
    " wall INTEGER NOT NULL,"
    " key BLOB NOT NULL UNIQUE, print INTEGER NOT NULL,"
    " outcome BLOB NOT NULL);"
    "CREATE TABLE IF NOT EXISTS dropped AS SELECT 0 AS entry;"
    "CREATE TRIGGER IF NOT EXISTS dropping AFTER DELETE ON seen"
    " BEGIN UPDATE dropped SET entry=max(entry,old.entry); END;"
    "CREATE TABLE IF NOT EXISTS keyless(began INTEGER, print INTEGER, PRIMARY KEY(began,print))"
    " WITHOUT ROWID;"
    "CREATE TRIGGER IF NOT EXISTS trimming AFTER DELETE ON keyless"
    " BEGIN UPDATE dropped SET entry=max(entry,old.began+1); END";

static int failed(int sqlite_rc)
{
    return db_exec_context()->machine_rc ? db_exec_context()->machine_rc
                                         : db_machine_code(sqlite_rc);
}

int db_idempotency_keys_run(struct db_idempotency_keys *k, enum db_keys_sql which)
{
    ASSERT(which < DB_KEYS_SQL_COUNT);
    ASSERT(k->sql[which]);
    (void)sqlite3_step(k->sql[which]);
    int rc = sqlite3_reset(k->sql[which]);

    return rc == SQLITE_OK && db_exec_context()->machine_rc == 0 ? 0 : failed(rc);
}

static int keys_prepare(struct db_idempotency_keys *k)
{
    static const char *const sql[DB_KEYS_SQL_COUNT] = {
        [DB_KEYS_BEGIN] = "BEGIN",
        [DB_KEYS_COMMIT] = "COMMIT",
        [DB_KEYS_FIND] = (SELECT_KEY_SQL "WHERE key=?1"),
        [DB_KEYS_PUT] = "INSERT INTO seen VALUES(NULL,?1,?2,?3,?4,?5)",
        [DB_KEYS_OLDEST] = "SELECT row,wall,length(outcome) FROM seen ORDER BY row LIMIT 1",
        [DB_KEYS_DROP] = "DELETE FROM seen WHERE row=?1",
        [DB_KEYS_DROPPED] = "SELECT entry FROM dropped",
        [DB_KEYS_RESOLVE] = ("UPDATE seen SET entry=?2 WHERE row>ifnull("
                             "(SELECT row FROM seen WHERE entry<?1 ORDER BY row DESC LIMIT 1),0)"),
        [DB_KEYS_KEYLESS_PUT] = "INSERT OR IGNORE INTO keyless VALUES(?1,?2)",
        [DB_KEYS_KEYLESS_FIND] = "SELECT 1 FROM keyless WHERE began=?1 AND print=?2",
        [DB_KEYS_KEYLESS_TRIM] =
            ("DELETE FROM keyless WHERE began<="
             "(SELECT began FROM keyless ORDER BY began DESC LIMIT 1 OFFSET ?1)"),
    };

    for (size_t i = 0; i < DB_KEYS_SQL_COUNT; i++)
        if (sqlite3_prepare_v3(k->conn, sql[i], -1, SQLITE_PREPARE_PERSISTENT, &k->sql[i], NULL))
            return ERR_NOMEM;
    return 0;
}

int db_idempotency_keys_open(struct db_idempotency_keys *k, const struct db_config *config)
{
    if (k->conn)
        return 0;
    db_context_statement();
    int rc = db_conn_open(&k->files, config, DB_CONN_WRITER, &k->conn, NULL);
    if (rc == 0)
        rc = db_exec(k->conn, schema_sql, NULL);
    if (rc == 0)
        rc = keys_prepare(k);
    if (rc)
        db_idempotency_keys_close(k);
    return rc && db_exec_context()->machine_rc ? db_exec_context()->machine_rc : rc;
}

void db_idempotency_keys_close(struct db_idempotency_keys *k)
{
    for (size_t i = 0; i < DB_KEYS_SQL_COUNT; i++) {
        (void)sqlite3_finalize(k->sql[i]);
        k->sql[i] = NULL;
    }
    db_conn_close(k->conn);
    k->conn = NULL;
}

/* ---- keys ------------------------------------------------------------------------------------ */

static bool too_old(const struct db_idempotency_keys *k, int64_t wall_ns)
{
    const int64_t now_ns = k->earliest_ns;

    return now_ns > wall_ns && (uint64_t)now_ns - (uint64_t)wall_ns > (uint64_t)k->limit.age_ns;
}

/* Returns wall_ns, or the time that had certainly come at an earlier key if that is later. */
static int64_t clock_at(const struct db_idempotency_keys *k, int64_t wall_ns)
{
    return k->sum->wall_ns > wall_ns ? k->sum->wall_ns : wall_ns;
}

static void take_found(struct db_idempotency_keys *k, sqlite3_stmt *s, struct db_key *found)
{
    ASSERT(k->sum->count > 0);
    found->row = (uint64_t)sqlite3_column_int64(s, 0);
    found->index = (uint64_t)sqlite3_column_int64(s, 4);
    found->print = (uint64_t)sqlite3_column_int64(s, 2);
    found->bytes = (uint64_t)sqlite3_column_bytes(s, 3);
    found->known = !too_old(k, sqlite3_column_int64(s, 1));
}

/* Runs a query that begins with SELECT_KEY_SQL. */
static int search(struct db_idempotency_keys *k, sqlite3_stmt *s, struct db_key *found,
                  struct buf *outcome)
{
    memset(found, 0, sizeof(*found));
    if (sqlite3_step(s) == SQLITE_ROW) {
        take_found(k, s, found);
        if (outcome)
            buf_reset(outcome, LIMIT_KEY_OUTCOME_BYTES);
        if (outcome && found->known && buf_append(outcome, sqlite3_column_blob(s, 3), found->bytes))
            (void)db_context_failed(ERR_NOMEM);
    }
    int rc = sqlite3_reset(s);
    db_bindings_clear(s);
    return rc == SQLITE_OK && db_exec_context()->machine_rc == 0 ? 0 : failed(rc);
}

int db_idempotency_keys_find(struct db_idempotency_keys *k, struct slice key, struct db_key *found,
                             struct buf *outcome)
{
    sqlite3_stmt *s = k->sql[DB_KEYS_FIND];

    ASSERT(key.len > 0);
    db_context_statement();
    (void)sqlite3_bind_blob(s, 1, key.data, (int)key.len, SQLITE_STATIC);
    return search(k, s, found, outcome);
}

/* This search is rare, so it has no index and no prepared statement. */
int db_idempotency_keys_find_print(struct db_idempotency_keys *k, uint64_t print, uint64_t after,
                                   uint64_t newest_number, struct db_key *found,
                                   struct buf *outcome)
{
    static const char sql[] = SELECT_KEY_SQL
        "WHERE print=?1 AND row>ifnull("
        "(SELECT row FROM seen WHERE entry<=?2 AND entry!=?3 ORDER BY row DESC LIMIT 1),0)";
    sqlite3_stmt *s = NULL;

    db_context_statement();
    int rc = sqlite3_prepare_v2(k->conn, sql, -1, &s, NULL);
    if (rc != SQLITE_OK)
        return failed(rc);
    (void)sqlite3_bind_int64(s, 1, (sqlite3_int64)print);
    (void)sqlite3_bind_int64(s, 2, (sqlite3_int64)after);
    (void)sqlite3_bind_int64(s, 3, (sqlite3_int64)newest_number);
    rc = search(k, s, found, outcome);
    (void)sqlite3_finalize(s);
    return rc;
}

int db_idempotency_keys_dropped(struct db_idempotency_keys *k, uint64_t *index)
{
    sqlite3_stmt *s = k->sql[DB_KEYS_DROPPED];

    *index = sqlite3_step(s) == SQLITE_ROW ? (uint64_t)sqlite3_column_int64(s, 0) : UINT64_MAX;
    int rc = sqlite3_reset(s);
    return rc == SQLITE_OK && db_exec_context()->machine_rc == 0 ? 0 : failed(rc);
}

int db_idempotency_keys_resolve(struct db_idempotency_keys *k, uint64_t number, uint64_t index)
{
    ASSERT(!sqlite3_get_autocommit(k->conn));
    (void)sqlite3_bind_int64(k->sql[DB_KEYS_RESOLVE], 1, (sqlite3_int64)number);
    (void)sqlite3_bind_int64(k->sql[DB_KEYS_RESOLVE], 2, (sqlite3_int64)index);
    return db_idempotency_keys_run(k, DB_KEYS_RESOLVE);
}

static int drop(struct db_idempotency_keys *k, uint64_t row, uint64_t bytes)
{
    ASSERT(k->sum->count > 0 && k->sum->bytes >= bytes);
    k->sum->count--;
    k->sum->bytes -= bytes;
    (void)sqlite3_bind_int64(k->sql[DB_KEYS_DROP], 1, (sqlite3_int64)row);
    return db_idempotency_keys_run(k, DB_KEYS_DROP);
}

/* Drops the oldest key if it has expired or the limit is reached. */
static int drop_oldest(struct db_idempotency_keys *k, bool over_limit, bool *dropped)
{
    sqlite3_stmt *s = k->sql[DB_KEYS_OLDEST];

    *dropped = false;
    if (k->sum->count == 0)
        return 0;
    int step = sqlite3_step(s);
    uint64_t row = (uint64_t)sqlite3_column_int64(s, 0);
    uint64_t bytes = (uint64_t)sqlite3_column_int64(s, 2);
    int64_t wall_ns = sqlite3_column_int64(s, 1);
    int rc = sqlite3_reset(s);
    if (step != SQLITE_ROW || db_exec_context()->machine_rc)
        return failed(rc);
    *dropped = over_limit || too_old(k, wall_ns);
    return *dropped ? drop(k, row, bytes) : 0;
}

/* Drops keys until the new one fits. Drops only a few expired keys at a time, so that one entry
 * does not wait for the keys of a whole day. The same applies beyond the share, which can be lowered. */
static int make_room(struct db_idempotency_keys *k, uint64_t bytes)
{
    bool dropped = true;
    int rc = 0;

    for (int aged = 0; rc == 0 && dropped;) {
        bool over_limit = k->sum->count >= k->limit.count || k->sum->bytes + bytes > k->limit.bytes;
        if (!over_limit && aged++ == AGED_MAX)
            return 0;
        const bool over_share =
            k->sum->count >= k->share_bytes / ROW_BYTES || k->sum->bytes + bytes > k->share_bytes;
        rc = drop_oldest(k, over_limit || over_share, &dropped);
    }
    return rc;
}

static int insert(struct db_idempotency_keys *k, struct slice key, const struct db_key *seen,
                  struct slice outcome)
{
    sqlite3_stmt *s = k->sql[DB_KEYS_PUT];

    ASSERT(!sqlite3_get_autocommit(k->conn));
    ASSERT(outcome.len <= LIMIT_KEY_OUTCOME_BYTES);
    (void)sqlite3_bind_int64(s, 1, (sqlite3_int64)seen->index);
    (void)sqlite3_bind_int64(s, 2, clock_at(k, k->latest_ns));
    (void)sqlite3_bind_blob(s, 3, key.data, (int)key.len, SQLITE_STATIC);
    (void)sqlite3_bind_int64(s, 4, (sqlite3_int64)seen->print);
    (void)sqlite3_bind_blob(s, 5, outcome.data, (int)outcome.len, SQLITE_STATIC);
    int rc = db_idempotency_keys_run(k, DB_KEYS_PUT);
    db_bindings_clear(s);
    return rc;
}

int db_idempotency_keys_put(struct db_idempotency_keys *k, struct slice key,
                            const struct db_key *seen, struct slice outcome)
{
    struct db_key expired = {.row = 0};

    ASSERT(seen->index > 0);
    /* Another key of this entry may have removed it. */
    int rc = seen->row ? db_idempotency_keys_find(k, key, &expired, NULL) : 0;
    if (rc == 0 && expired.row)
        rc = drop(k, expired.row, expired.bytes);
    if (rc == 0)
        rc = make_room(k, outcome.len);
    k->sum->wall_ns = clock_at(k, k->earliest_ns);
    k->sum->count++;
    k->sum->bytes += outcome.len;
    ASSERT(rc || (k->sum->count <= k->limit.count && k->sum->bytes <= k->limit.bytes));
    return rc ? rc : insert(k, key, seen, outcome);
}

/* ---- commits without a key ------------------------------------------------------------------- */

static void keyless_bind(sqlite3_stmt *s, uint64_t began, uint64_t print)
{
    db_context_statement();
    (void)sqlite3_bind_int64(s, 1, (sqlite3_int64)began);
    (void)sqlite3_bind_int64(s, 2, (sqlite3_int64)print);
}

/* Trimming reads all rows. So only few commits do it, which their random fingerprint selects. */
int db_idempotency_keys_keyless_put(struct db_idempotency_keys *k, uint64_t began, uint64_t print)
{
    enum { KEYS_PER_ROW = 4, TRIMS_PER_RENEWAL = 16 };
    const uint64_t kept = min_u64(k->limit.count, k->share_bytes / ROW_BYTES) / KEYS_PER_ROW;

    keyless_bind(k->sql[DB_KEYS_KEYLESS_PUT], began, print);
    const int rc = db_idempotency_keys_run(k, DB_KEYS_KEYLESS_PUT);
    if (rc || print % (kept / TRIMS_PER_RENEWAL + 1) != 0)
        return rc;
    (void)sqlite3_bind_int64(k->sql[DB_KEYS_KEYLESS_TRIM], 1, (sqlite3_int64)kept);
    return db_idempotency_keys_run(k, DB_KEYS_KEYLESS_TRIM);
}

int db_idempotency_keys_keyless_find(struct db_idempotency_keys *k, uint64_t began, uint64_t print,
                                     bool *found)
{
    sqlite3_stmt *s = k->sql[DB_KEYS_KEYLESS_FIND];

    keyless_bind(s, began, print);
    *found = sqlite3_step(s) == SQLITE_ROW;
    const int rc = sqlite3_reset(s);
    return rc == SQLITE_OK && db_exec_context()->machine_rc == 0 ? 0 : failed(rc);
}
