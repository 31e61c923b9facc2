/* sim_application_sql.c — what a transaction of an application executes, and what it must see.
 *
 *   default               the ledger, like all clients
 *   SIM_COUNTER_DATABASE  a counter; applications create this database, and no other client uses it
 *   that of a tenant      its rows (T1, T2) and a counter, while the tenant may rename or drop it */
#include "env/sim_mem.h"
#include "sim_application.h"
#include "sim_epoch.h"
#include <stdlib.h>

enum { WEAK_AGE_MS = 1100 }; /* a second on a slow clock */

static struct raft_view view_of(const struct sim_server *v)
{
    struct raft_view view = {.role = RAFT_FOLLOWER};

    if (v->node && v->open)
        raft_view_get(node_raft(v->node), &view);
    return view;
}

void sim_thread_op_begin(struct sim_thread *t, bool writes, enum local_level level)
{
    struct sim_application *a = t->app;
    struct sim_client_op *op = &t->copy.op;
    const struct raft_view view = view_of(a->server);

    sim_page_copy_begin(&t->copy, &a->rng, writes);
    if (level == LOCAL_LEVEL_NONE)
        op->level = SIM_NONE;
    else if (level == LOCAL_LEVEL_WEAK)
        op->level = SIM_WEAK;
    else
        op->level = SIM_LINEARIZABLE;
    op->mount = (uint32_t)a->incarnation * 100 + a->server->at + 1;
    op->leader_index = sim_applied_index(a->server);
    if (level == LOCAL_LEVEL_WEAK && op->invoke_ns > WEAK_AGE_MS * ENV_MS_NS)
        op->fresh_ns = op->invoke_ns - WEAK_AGE_MS * ENV_MS_NS;
    t->led = view.role == RAFT_LEADER;
    t->counter_of_all = a->sim->programs.applications->counter;
    t->counter_of_app = a->counter;
    if (t->uses == SIM_USES_TENANT)
        t->visit.rows = t->visit.database->rows;
}

static int on_row(void *ctx, int count, char **values, char **names)
{
    (void)names;
    sim_text_add(ctx, "%s ", count > 0 && values[0] ? values[0] : "");
    return 0;
}

static void named_run(struct sim_thread *t)
{
    struct sim *s = t->app->sim;
    sqlite3 *conn = sim_page_copy_open(&t->copy);
    char sql[SIM_SQL_MAX];

    sim_text_truncate(&t->rows, 0);
    (void)sqlite3_exec(conn, "PRAGMA user_version; PRAGMA quick_check; SELECT mark FROM ledger",
                       on_row, &t->rows, NULL);
    sim_outcome_check_defects(s, !strstr(sim_text_str(&t->rows), " ok "));
    t->counter = strtoll(sim_text_str(&t->rows), NULL, 10);
    (void)snprintf(sql, sizeof(sql),
                   "PRAGMA user_version=%lld; CREATE TABLE IF NOT EXISTS pad(b);"
                   "REPLACE INTO pad(rowid,b) VALUES(1,zeroblob(%u))",
                   (long long)t->counter + 1, (unsigned)PICK(&t->app->rng, 1, 300, 20000));
    if (t->copy.op.kind == SIM_CLIENT_OP_TRANSACTION) {
        sim_outcome_check_defects(s, sqlite3_exec(conn, sql, NULL, NULL, NULL) != SQLITE_OK);
        t->counter++;
    }
    sim_page_copy_close(&t->copy, conn);
}

/* Without a new number, SQLite might keep the schema of the replaced database. */
static void replacements_check(struct sim_thread *t)
{
    const uint64_t epoch = t->copy.op.position / SIM_EPOCH_ROWS;

    if (t->epoch != UINT64_MAX && t->epoch != epoch &&
        t->replacements == local_replacements(t->conn))
        sim_violate(t->app->sim, SIM_C20, "a connection on %s has not noticed a load",
                    t->app->server->name);
    t->epoch = epoch;
    t->replacements = local_replacements(t->conn);
}

void sim_thread_op_run(struct sim_thread *t)
{
    struct sim_client_op *op = &t->copy.op;
    struct sim_pool *pool = sim_pool_switch(NULL); /* only allocations of the node fail */

    if (op->level == SIM_WEAK && !t->led && t->app->server->led_ns < op->invoke_ns)
        op->level = SIM_LINEARIZABLE;
    if (t->uses == SIM_USES_DEFAULT)
        sim_page_copy_run(&t->copy, &t->app->rng);
    else
        named_run(t);
    (void)sim_pool_switch(pool);
    if (t->uses == SIM_USES_DEFAULT)
        replacements_check(t);
}

void sim_thread_op_commit(struct sim_thread *t)
{
    if (t->uses == SIM_USES_DEFAULT)
        sim_page_copy_commit(&t->copy);
    t->copy.commits = true;
    t->counter_of_all = t->app->sim->programs.applications->counter;
    t->app->sim->programs.applications->counter_max += t->uses == SIM_USES_COUNTER;
}

static void counter_check(struct sim_thread *t)
{
    struct sim_application *a = t->app;
    struct sim_applications *all = a->sim->programs.applications;
    int64_t least = t->counter_of_app;
    if (t->copy.commits)
        least = t->counter_of_all + 1;
    else if (t->copy.op.level == SIM_LINEARIZABLE)
        least = t->counter_of_all;

    sim_evaluated(a->sim, SIM_T1);
    if (t->counter < least || t->counter > all->counter_max)
        sim_violate(a->sim, SIM_T1,
                    "transaction %llu on %s shows the counter %lld, not %lld to %lld",
                    (unsigned long long)t->copy.op.number, a->server->name, (long long)t->counter,
                    (long long)least, (long long)all->counter_max);
    a->counter = t->counter > a->counter ? t->counter : a->counter;
    all->counter = t->counter > all->counter ? t->counter : all->counter;
}

static void tenant_check(struct sim_thread *t)
{
    struct sim_visit visit = t->visit;

    visit.may_be_stale = !t->copy.commits && t->copy.op.level != SIM_LINEARIZABLE;
    sim_visit_check_rows(t->app->sim, &visit, sim_text_str(&t->rows));
}

void sim_thread_op_end(struct sim_thread *t, int rc)
{
    if (t->uses == SIM_USES_DEFAULT)
        sim_page_copy_end(&t->copy, rc);
    else if (t->uses == SIM_USES_TENANT && rc == 0)
        tenant_check(t);
    else if (rc == 0)
        counter_check(t);
    else if (t->uses == SIM_USES_COUNTER && t->copy.commits && rc != ERR_TIMEOUT)
        t->app->sim->programs.applications->counter_max--;
}
