/* sim_mount_program.c — a program that uses a mounted database through SQLite. It draws its
 * settings, and runs some transactions, which are recorded like those of sim_transaction_client.c.
 * A second connection holds long read transactions meanwhile. */
#include "sim_mount.h"
#include <rq/util/clamp.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <string.h>

enum { FIRST_PROCESS = 1 << 27, SMALL_COMMIT_PAGES = 8 };

struct row {
    int64_t value, position, last_write;
};

struct program {
    struct sim_program *process;
    struct sim_mount *mount;
    struct sim *sim;
    const char *vfs;
    sqlite3 *conn, *reader;
    struct row reader_row; /* of key 0, at the start of the long read */
    bool exclusive;
    char result[16]; /* the first value of the last row of execute() */
};

static uint64_t now_of(const struct program *p)
{
    return world_now_ns(p->sim->world);
}

static bool chance(struct program *p, uint32_t percent)
{
    return sim_mount_chance(p->mount, percent);
}

static void pause_up_to(struct program *p, uint64_t ns)
{
    sim_kernel_sleep(prng_range(&p->mount->rng, 1, ns));
}

/* ---- SQL ------------------------------------------------------------------------------------- */

static bool succeeded(struct program *p, sqlite3 *conn, const char *sql, int rc)
{
    const bool good = rc == SQLITE_OK || rc == SQLITE_ROW;

    world_trace(p->sim->world, "%s program %llu: SQL %.60s: %s", host_name(p->mount->host),
                (unsigned long long)p->process->owner, sql, good ? "ok" : sqlite3_errmsg(conn));
    if (!good && rc != SQLITE_BUSY && rc != SQLITE_LOCKED && rc != SQLITE_IOERR &&
        rc != SQLITE_FULL && rc != SQLITE_CANTOPEN && rc != SQLITE_PROTOCOL)
        sim_violate(p->sim, SIM_S3, "%.40s fails on a mount: %s", sql, sqlite3_errmsg(conn));
    if (!good)
        sim_election_failed(p->sim, sql, sqlite3_errmsg(conn));
    return good;
}

static int on_row(void *ctx, int count, char **values, char **names)
{
    struct program *p = ctx;

    (void)names;
    (void)snprintf(p->result, sizeof(p->result), "%s", count && values[0] ? values[0] : "");
    return 0;
}

static bool PRINTF_LIKE(3, 4) execute(struct program *p, sqlite3 *conn, const char *fmt, ...)
{
    char sql[2 * SIM_SQL_MAX];
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(sql, sizeof(sql), fmt, args);
    va_end(args);
    p->result[0] = '\0';
    return succeeded(p, conn, sql, sqlite3_exec(conn, sql, on_row, p, NULL));
}

static bool in_transaction(sqlite3 *conn)
{
    return conn && !sqlite3_get_autocommit(conn);
}

static void transaction_end(struct program *p, sqlite3 *conn)
{
    if (in_transaction(conn))
        (void)execute(p, conn, "ROLLBACK");
}

static bool row_read(struct program *p, sqlite3 *conn, uint32_t key, struct row *out)
{
    char sql[SIM_SQL_MAX];
    sqlite3_stmt *s = NULL;

    (void)snprintf(sql, sizeof(sql),
                   "SELECT " SIM_SQL_VALUE "," SIM_SQL_END "," SIM_SQL_DEFECTS ",%s", key,
                   chance(p, 25) ? "nullif((SELECT * FROM pragma_quick_check),'ok')" : "NULL");
    const int rc = sqlite3_prepare_v2(conn, sql, -1, &s, NULL);
    const bool good = succeeded(p, conn, sql, rc ? rc : sqlite3_step(s));
    if (good) {
        *out = (struct row){sqlite3_column_int64(s, 0), sqlite3_column_int64(s, 1),
                            sqlite3_column_int64(s, 2)};
        sim_outcome_check_defects(p->sim, (uint64_t)sqlite3_column_int64(s, 3));
        if (sqlite3_column_text(s, 4))
            sim_violate(p->sim, SIM_S3, "quick_check on a mount: %s", sqlite3_column_text(s, 4));
    }
    (void)sqlite3_finalize(s);
    return good;
}

/* Returns NULL after an error. It has no virtual tables: also with ordinary files, quick_check of
 * SQLite 3.54 reports damage in an FTS5 table that another connection has changed. */
static sqlite3 *connection_open(struct program *p)
{
    struct prng *r = &p->mount->rng;
    sqlite3 *conn = NULL;

    if (sqlite3_open_v2("/mount/db", &conn, SQLITE_OPEN_READWRITE, p->vfs) == SQLITE_OK &&
        sqlite3_drop_modules(conn, NULL) == SQLITE_OK &&
        sqlite3_busy_timeout(conn, (int)PICK(r, 0, 50, 500)) == SQLITE_OK &&
        (!p->exclusive || execute(p, conn, "PRAGMA locking_mode=EXCLUSIVE")) &&
        execute(p, conn, "PRAGMA temp_store=MEMORY; PRAGMA cache_size=%d",
                (int)PICK(r, 1, 8, 500)) &&
        execute(p, conn, "PRAGMA synchronous=%d", (int)prng_below(r, 3)) &&
        execute(p, conn, "PRAGMA wal_autocheckpoint=%d", (int)PICK(r, 5, 1000)) &&
        (chance(p, 80) || execute(p, conn, "PRAGMA journal_size_limit=%d", (int)PICK(r, 0, 9000))))
        return conn;
    (void)sqlite3_close(conn);
    return NULL;
}

/* ---- reads ----------------------------------------------------------------------------------- */

static struct sim_client_op op_begin(struct program *p, enum sim_client_op_kind kind, uint32_t key)
{
    return (struct sim_client_op){.kind = kind,
                                  .mount = p->mount->number,
                                  .number = sim_clients_number(p->sim),
                                  .invoke_ns = now_of(p),
                                  .key = key,
                                  .attempts = 1};
}

static uint32_t key_draw(struct program *p)
{
    return (uint32_t)prng_below(&p->mount->rng, p->sim->plan.key_count);
}

/* Begins a transaction with a read. A mount cannot see that if the process has the lock already. */
static bool transaction_begin(struct program *p, sqlite3 *conn, bool immediate, uint32_t key,
                              struct row *out)
{
    struct sim_client_op op = op_begin(p, SIM_CLIENT_OP_SNAPSHOT, key);
    const struct mount_config *config = &p->mount->config;
    const bool reads_locally = p->mount->active_ns && config->holder_reads_locally;
    const bool takes_lock = !p->exclusive && !in_transaction(p->reader);
    const uint64_t staleness_ns =
        takes_lock && !reads_locally ? config->staleness_ns : MOUNT_ANY_AGE;

    if (staleness_ns < op.invoke_ns)
        op.fresh_ns = op.invoke_ns - staleness_ns;
    op.fresh_ns = max_u64(op.fresh_ns, p->mount->active_ns);
    if (!execute(p, conn, "BEGIN %s", immediate ? "IMMEDIATE" : "") || !row_read(p, conn, key, out))
        return false;
    op.level = staleness_ns == 0 || (immediate && !p->exclusive) ? SIM_LINEARIZABLE : SIM_NONE;
    op.end = SIM_END_OK;
    op.return_ns = now_of(p);
    op.value = out->value;
    op.position = (uint64_t)out->position;
    op.last_write = (uint64_t)out->last_write;
    (void)sim_clients_record(p->sim, &op);
    return true;
}

static void read_short(struct program *p)
{
    struct row row;

    (void)transaction_begin(p, p->conn, false, key_draw(p), &row);
    transaction_end(p, p->conn);
}

static void read_long_begin(struct program *p)
{
    p->reader = p->reader ? p->reader : connection_open(p);
    if (p->reader && !transaction_begin(p, p->reader, false, 0, &p->reader_row))
        transaction_end(p, p->reader);
}

static void read_long_end(struct program *p)
{
    struct row row;

    (void)sqlite3_db_release_memory(p->reader); /* it must read its pages again */
    sim_evaluated(p->sim, SIM_C13);
    if (row_read(p, p->reader, 0, &row) && memcmp(&row, &p->reader_row, sizeof(row)) != 0)
        sim_violate(p->sim, SIM_C13, "a read transaction on a mount saw %lld rows, and then %lld",
                    (long long)p->reader_row.position, (long long)row.position);
    transaction_end(p, p->reader);
    if (chance(p, 70)) {
        (void)sqlite3_close(p->reader);
        p->reader = NULL;
    }
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* With an ordinary file, the process would lose its locks. */
static void file_inspect(struct program *p)
{
    struct sim_descriptor *d;

    if (sim_kernel_open(chance(p, 50) ? MOUNT_MAIN : MOUNT_SHM, &d) == 0)
        sim_kernel_close(d);
}

/* What the savepoint undoes would be a defect (S3). */
static bool rows_write(struct program *p, struct sim_client_op *op)
{
    char bulk[SIM_SQL_MAX];

    sim_sql_bulk(bulk, op->number, p->sim->plan.bulk_rows_max);
    if (!execute(p, p->conn, "INSERT INTO ledger(op,r,t) VALUES(%llu,0,'')",
                 (unsigned long long)op->number))
        return false;
    op->position = (uint64_t)sqlite3_last_insert_rowid(p->conn);
    if (chance(p, 10))
        file_inspect(p);
    if (chance(p, 5))
        pause_up_to(p, 2 * p->sim->plan.holder_ms * ENV_MS_NS);
    if (p->mount->active_ns && chance(p, 15)) /* the grant may end meanwhile */
        pause_up_to(p, ENV_S_NS);
    return (chance(p, 80) || execute(p, p->conn, "DELETE FROM bulk; %s", bulk)) &&
           (chance(p, 85) ||
            execute(p, p->conn, "SAVEPOINT s; UPDATE pick SET mark=0; %s; ROLLBACK TO s", bulk)) &&
           execute(p, p->conn, "REPLACE INTO kv VALUES(%u,%lld)", op->key, (long long)op->value);
}

/* Otherwise a grant would hardly ever end between the last write and the COMMIT. */
static void grant_end_await(struct program *p)
{
    const uint64_t until_ns = now_of(p) + 5 * ENV_S_NS;

    while (!p->mount->grant->end_index && !p->sim->stop_clients && now_of(p) < until_ns)
        pause_up_to(p, 20 * ENV_MS_NS);
}

/* The outcome is recorded as unknown at first, because the process may end at any time. */
static bool commit(struct program *p, struct sim_client_op *op, size_t op_at)
{
    struct sim *s = p->sim;
    const size_t history_at = sim_history_begin(
        s->histories[op->key], &(struct sim_op){.kind = SIM_OP_WRITE,
                                                .invoke_ns = op->invoke_ns,
                                                .process = FIRST_PROCESS + (uint32_t)op->number,
                                                .value = op->value});

    if (p->mount->active_ns && chance(p, 60))
        grant_end_await(p);
    sim_clients_ops(s)->at[op_at].end = SIM_END_INFO;
    if (s->disturbed && !s->faults_over && !p->process->kill_in && chance(p, 12))
        p->process->kill_in = prng_range(&p->mount->rng, 1, 40);
    else if (s->disturbed && !s->faults_over && chance(p, p->exclusive ? 30 : 4))
        sim_disk_fail_once(host_disk(p->mount->host), SIM_ONCE_WRITE_EIO,
                           prng_below(&p->mount->rng, 20));
    p->process->in_doubt = false;
    p->process->commits = true;
    const struct sim_grant *grant = p->mount->grant;
    const uint64_t began_ns = now_of(p);
    const bool is_fenced = grant && grant->end_index;
    const bool good = execute(p, p->conn, "COMMIT");
    p->process->commits = false;
    if (grant && good)
        sim_grants_check_write(s, grant, began_ns, 0);
    sim_probe(s, SIM_PROBE_LEASE_MOUNT_COMMIT, grant && good);
    sim_probe(s, SIM_PROBE_LEASE_MOUNT_FENCED, is_fenced && p->mount->active_ns);
    if (good)
        op->end = SIM_END_OK;
    else if (p->process->in_doubt)
        op->end = SIM_END_INFO;
    else
        op->end = SIM_END_FAIL;
    op->return_ns = now_of(p);
    op->position = good ? op->position : 0;
    sim_clients_ops(s)->at[op_at] = *op;
    sim_history_end(s->histories[op->key], history_at, op->end, op->return_ns, op->value, false);
    sim_probe(s, SIM_PROBE_MOUNT_UNKNOWN, op->end == SIM_END_INFO);
    sim_probe(s, SIM_PROBE_MOUNT_EXCLUSIVE_COMMIT, good && p->exclusive);
    if (good && execute(p, p->conn, "PRAGMA journal_mode"))
        sim_probe(s,
                  strcmp(p->result, "wal") == 0 ? SIM_PROBE_MOUNT_WAL_COMMIT
                                                : SIM_PROBE_MOUNT_JOURNAL_COMMIT,
                  true);
    return good;
}

/* Returns true if it has committed. */
static bool write_transaction(struct program *p)
{
    struct sim_client_op op = op_begin(p, SIM_CLIENT_OP_TRANSACTION, key_draw(p));
    struct row row;
    bool committed = false;

    op.read_key = key_draw(p);
    op.value = sim_clients_value(p->sim);
    op.end = SIM_END_FAIL;
    if (transaction_begin(p, p->conn, chance(p, 70), op.read_key, &row)) {
        op.expected = row.value;
        op.invoke_ns = op.return_ns = now_of(p);
        const size_t op_at = sim_clients_record(p->sim, &op);
        committed = rows_write(p, &op) && chance(p, 90) && commit(p, &op, op_at);
    }
    transaction_end(p, p->conn);
    return committed;
}

/* ---- programs -------------------------------------------------------------------------------- */

static void journal_change(struct program *p)
{
    static const char *const modes[] = {"WAL", "WAL", "DELETE", "DELETE", "TRUNCATE", "PERSIST"};
    const bool is_unsupported = chance(p, 6);

    p->process->may_be_refused |= is_unsupported;
    (void)execute(p, p->conn, "PRAGMA journal_mode=%s",
                  is_unsupported ? "MEMORY" : modes[prng_below(&p->mount->rng, 6)]);
}

static void step(struct program *p)
{
    static const char *const checkpoints[] = {"PASSIVE", "FULL", "RESTART", "TRUNCATE"};
    struct prng *r = &p->mount->rng;
    const uint64_t dice = prng_below(r, 100);

    if (in_transaction(p->reader) && chance(p, 25))
        read_long_end(p);
    else if (dice < 45 || (p->mount->active_ns && chance(p, 60))) /* most grants are short */
        (void)write_transaction(p);
    else if (dice < 53)
        journal_change(p);
    else if (dice < 57)
        (void)execute(p, p->conn, "PRAGMA wal_checkpoint(%s)", checkpoints[prng_below(r, 4)]);
    else if (dice < 58)
        (void)execute(p, p->conn, "VACUUM");
    else if (dice < 59)
        p->exclusive |= execute(p, p->conn, "PRAGMA locking_mode=EXCLUSIVE");
    else if (dice < 67 && p->exclusive) /* the locks may stay, so it still counts as exclusive */
        (void)execute(p, p->conn, "PRAGMA locking_mode=NORMAL");
    else if (dice < 67 && !in_transaction(p->reader))
        read_long_begin(p);
    else
        read_short(p);
}

static struct program program_start(struct sim_program *process, bool exclusive)
{
    struct program p = {.process = process,
                        .mount = process->mount,
                        .sim = process->mount->sim,
                        .vfs = sim_mount_vfs(process),
                        .exclusive = exclusive};

    /* From 3.55 on SQLite has that order itself. */
    process->page_first = chance(&p, 50) && sqlite3_libversion_number() < 3055000;
    p.conn = connection_open(&p);
    return p;
}

void sim_program_workload(struct sim_program *process)
{
    struct program p = program_start(process, sim_mount_chance(process->mount, 15));

    if (p.conn && chance(&p, 50))
        journal_change(&p);
    for (uint64_t steps = prng_range(&p.mount->rng, 1, p.exclusive ? 8 : 40);
         p.conn && steps > 0 && !p.sim->stop_clients; steps--) {
        step(&p);
        if (chance(&p, 40))
            pause_up_to(&p, 400 * ENV_MS_NS);
    }
    if (in_transaction(p.reader))
        read_long_end(&p);
    (void)sqlite3_close(p.reader);
    (void)sqlite3_close(p.conn);
}

void sim_program_alone(struct sim_program *process)
{
    struct program p = program_start(process, false);

    while (p.conn && sqlite3_busy_timeout(p.conn, 0) == SQLITE_OK && sim_election_continues(p.sim))
        (void)write_transaction(&p);
    (void)sqlite3_close(p.conn);
}

/* The WAL restarts with a write, so this writes until it is short. */
void sim_program_final(struct sim_program *process)
{
    struct program p = program_start(process, false);
    struct sim_mount *m = p.mount;
    uint64_t wal_bytes;

    while (p.conn && m->progress != SIM_MOUNT_SERVED) {
        pause_up_to(&p, 500 * ENV_MS_NS);
        if (m->progress == SIM_MOUNT_FINAL)
            m->progress = SIM_MOUNT_OPENED;
        if (m->progress == SIM_MOUNT_OPENED &&
            execute(&p, p.conn, "SELECT 1 FROM child WHERE id=" SIM_MOUNT_LAST_ROW) && p.result[0])
            m->progress = SIM_MOUNT_CAUGHT_UP;
        if (m->progress >= SIM_MOUNT_CAUGHT_UP && write_transaction(&p))
            m->progress = SIM_MOUNT_WROTE;
        (void)sim_kernel_size(MOUNT_WAL, &wal_bytes);
        if (m->progress == SIM_MOUNT_WROTE &&
            wal_bytes / SIM_PAGE_BYTES <= m->config.checkpoint_frames + SMALL_COMMIT_PAGES)
            m->progress = SIM_MOUNT_SERVED;
    }
    (void)sqlite3_close(p.conn);
}
