/* node_databases.h — requests to further databases in the cluster of node_client.h. All definitions
 * are static. */
#ifndef NODE_DATABASES_H
#define NODE_DATABASES_H

#include "node_client.h"

static struct server *const all[] = {&t.a, &t.b, &t.c};

static UNUSED int change(struct server *at, enum wire_catalog_operation operation, const char *name,
                         const char *new_name)
{
    const struct wire_catalog_change body = {
        .operation = operation, .name = slice_str(name), .new_name = slice_str(new_name)};
    struct call c = {.change = &body};

    submit(&c, at, NULL);
    return await(&c);
}

static UNUSED int write_to(struct server *at, const char *name, const char *sql)
{
    struct call c = {.database = name};

    submit(&c, at, sql);
    return await(&c);
}

/* Returns the number of rows, or an error. */
static UNUSED int64_t rows_of(struct server *at, const char *name)
{
    struct call c = {.database = name, .is_query = true};

    submit(&c, at, "SELECT count(*) FROM t");
    return await(&c) ? c.reply.rc : c.reply.value;
}

static UNUSED void rows_add(const char *name, int count)
{
    for (int i = 0; i < count; i++)
        assert_int_equal(write_to(&t.a, name, "INSERT INTO t VALUES(randomblob(20000))"), 0);
}

static UNUSED void create(const char *name, int rows)
{
    assert_int_equal(change(&t.a, WIRE_CATALOG_CREATE, name, ""), 0);
    assert_int_equal(write_to(&t.b, name, "CREATE TABLE t(x)"), 0);
    rows_add(name, rows);
}

static bool on_disk;
static void configure(struct node_config *c); /* each test file defines it */

static UNUSED int set_up(void **state)
{
    (void)state;
    cluster_begin(3, on_disk, configure);
    create("one", 1);
    create("two", 2);
    run_ms(200);
    return 0;
}

static UNUSED void expect_rows(const char *name, int64_t count)
{
    run_ms(1000);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(rows_of(all[i], name), count);
        node_check(all[i]->node);
    }
}

static UNUSED void all_restart(void)
{
    for (int i = 0; i < 3; i++)
        host_crash(all[i]->host, HOST_CRASH_POWER);
    for (int i = 0; i < 3; i++)
        host_start(all[i]->host, boot, all[i]);
    run_ms(8000);
}

static UNUSED void log_delete(void)
{
    const uint64_t index = t.a.node->view.last_index;

    run_ms(100);
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    RUN_UNTIL(t.a.node->view.snapshot_index >= index);
}

#endif
