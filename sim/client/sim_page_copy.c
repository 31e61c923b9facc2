/* sim_page_copy.c — SQL on a copy of a snapshot, and its record (sim_page_copy.h). */
#include "sim_page_copy.h"
#include <rq/util/assert.h>
#include <string.h>

enum { FIRST_PROCESS = 1 << 28 };

sqlite3 *sim_page_copy_open(struct sim_page_copy *c)
{
    const sqlite3_int64 bytes = (sqlite3_int64)c->before.len;
    uint8_t *file = sqlite3_malloc64(c->before.len);
    sqlite3 *conn = NULL;

    ASSERT(file && sqlite3_open(":memory:", &conn) == SQLITE_OK);
    memcpy(file, c->before.data, c->before.len);
    file[18] = file[19] = 1; /* sqlite3_deserialize does not support the WAL format */
    (void)sqlite3_deserialize(conn, "main", file, bytes, bytes,
                              SQLITE_DESERIALIZE_FREEONCLOSE | SQLITE_DESERIALIZE_RESIZEABLE);
    return conn;
}

void sim_page_copy_close(struct sim_page_copy *c, sqlite3 *conn)
{
    sqlite3_int64 bytes = 0;
    const uint8_t *file = sqlite3_serialize(conn, "main", &bytes, SQLITE_SERIALIZE_NOCOPY);

    ASSERT(file);
    sim_text_truncate(&c->after, 0);
    sim_text_put(&c->after, slice_of(file, (size_t)bytes));
    c->after.data[18] = c->after.data[19] = 2;
    (void)sqlite3_close(conn);
}

bool sim_page_copy_differs(const struct sim_page_copy *c, uint32_t number)
{
    return number > sim_file_page_count(&c->before) ||
           memcmp(sim_file_page(&c->before, number), sim_file_page(&c->after, number),
                  WIRE_PAGE_BYTES) != 0;
}

void sim_page_copy_fini(struct sim_page_copy *c)
{
    sim_text_free(&c->before);
    sim_text_free(&c->after);
}

static void row_read(struct sim_page_copy *c, sqlite3 *conn, uint32_t key, int64_t row[3])
{
    char sql[SIM_SQL_MAX];
    sqlite3_stmt *s = NULL;

    (void)snprintf(sql, sizeof(sql),
                   "SELECT " SIM_SQL_VALUE "," SIM_SQL_END "," SIM_SQL_DEFECTS
                   " OR (SELECT * FROM pragma_quick_check) <> 'ok'",
                   key);
    const bool good =
        sqlite3_prepare_v2(conn, sql, -1, &s, NULL) == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW;
    for (int i = 0; i < 3; i++)
        row[i] = good ? sqlite3_column_int64(s, i) : 0;
    sim_outcome_check_defects(c->sim, !good || sqlite3_column_int64(s, 3));
    (void)sqlite3_finalize(s);
}

static void rows_write(struct sim_page_copy *c, sqlite3 *conn, struct prng *r)
{
    char sql[2 * SIM_SQL_MAX], bulk[SIM_SQL_MAX] = "";
    int64_t row[3];

    if (prng_below(r, 100) < 20)
        sim_sql_bulk(bulk, c->op.number, c->sim->plan.bulk_rows_max);
    (void)snprintf(
        sql, sizeof(sql),
        "INSERT INTO ledger(op,r,t) VALUES(%llu,0,''); REPLACE INTO kv VALUES(%u,%lld);%s%s",
        (unsigned long long)c->op.number, c->op.key, (long long)c->op.value,
        bulk[0] ? "DELETE FROM bulk;" : "", bulk);
    sim_outcome_check_defects(c->sim, sqlite3_exec(conn, sql, NULL, NULL, NULL) != SQLITE_OK);
    row_read(c, conn, c->op.key, row);
    c->op.position = (uint64_t)row[1];
}

void sim_page_copy_begin(struct sim_page_copy *c, struct prng *r, bool writes)
{
    struct sim *s = c->sim;

    c->commits = false;
    c->op =
        (struct sim_client_op){.kind = writes ? SIM_CLIENT_OP_TRANSACTION : SIM_CLIENT_OP_SNAPSHOT,
                               .level = SIM_LINEARIZABLE,
                               .number = sim_clients_number(s),
                               .invoke_ns = world_now_ns(s->world),
                               .value = sim_clients_value(s)};
    c->op.read_key = (uint32_t)prng_below(r, s->plan.key_count);
    c->op.key = writes ? (uint32_t)prng_below(r, s->plan.key_count) : c->op.read_key;
}

void sim_page_copy_run(struct sim_page_copy *c, struct prng *r)
{
    sqlite3 *conn = sim_page_copy_open(c);
    int64_t row[3];

    row_read(c, conn, c->op.read_key, row);
    if (c->op.kind == SIM_CLIENT_OP_TRANSACTION) {
        c->op.expected = row[0];
        rows_write(c, conn, r);
    } else {
        c->op.value = row[0];
        c->op.position = (uint64_t)row[1];
        c->op.last_write = (uint64_t)row[2];
    }
    sim_page_copy_close(c, conn);
}

void sim_page_copy_commit(struct sim_page_copy *c)
{
    struct sim *s = c->sim;
    struct sim_client_op unknown;

    c->commits = true;
    c->op.attempts = 1;
    c->op.invoke_ns = c->op.return_ns = world_now_ns(s->world);
    unknown = c->op;
    unknown.end = SIM_END_INFO;
    unknown.position = 0;
    c->op_at = sim_clients_record(s, &unknown);
    c->history_at = sim_history_begin(
        s->histories[c->op.key], &(struct sim_op){.kind = SIM_OP_WRITE,
                                                  .invoke_ns = c->op.invoke_ns,
                                                  .process = FIRST_PROCESS + (uint32_t)c->op.number,
                                                  .value = c->op.value});
}

void sim_page_copy_end(struct sim_page_copy *c, int rc)
{
    struct sim *s = c->sim;

    if (rc == 0)
        c->op.end = SIM_END_OK;
    else if (rc == ERR_TIMEOUT)
        c->op.end = SIM_END_INFO;
    else
        c->op.end = SIM_END_FAIL;
    c->op.return_ns = world_now_ns(s->world);
    c->op.position = rc == 0 ? c->op.position : 0;
    s->result->client_ops_ok[c->op.kind] += rc == 0;
    if (!c->commits) {
        (void)sim_clients_record(s, &c->op);
        return;
    }
    sim_clients_ops(s)->at[c->op_at] = c->op;
    sim_history_end(s->histories[c->op.key], c->history_at, c->op.end, c->op.return_ns, c->op.value,
                    false);
}
