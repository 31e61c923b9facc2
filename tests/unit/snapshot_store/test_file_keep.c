/* test_file_keep.c — a foreign database keeps a durable name after an interrupted start. */
#include "snapshot_store_int.h"

#include "env/env_sim.h"
#include <rq/env_impl.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

static void file_create(struct env *e, const char *path)
{
    struct env_file *f;

    assert_int_equal(env_file_open(e, path, ENV_FILE_CREATE, &f), 0);
    assert_int_equal(env_file_write(f, "data", 4, 0), 0);
    assert_int_equal(env_file_write(f, "data", 4, 8188), 0);
    assert_int_equal(env_file_sync(f), 0);
    env_file_close(f);
}

static int link_refuse(struct env *e, const char *from, const char *to)
{
    (void)e;
    (void)from;
    (void)to;
    return ERR_NOT_SUPPORTED;
}

/* The earlier start has ended after it gave a new name to the file with that suffix. */
static void expect_kept_after(int (*name)(struct env *, const char *, const char *),
                              const char *suffix)
{
    struct sim_disk_config config;
    struct env_file_facts facts;
    struct err_text why;
    char from[64], to[64];
    uint64_t bytes;

    sim_disk_config_default(&config, 1);
    struct sim_disk *disk = sim_disk_create(&config);
    struct env *e = env_sim_create(disk, 1);
    const struct env_ops *original = e->ops;
    struct env_ops ops = *original;
    if (name == env_file_rename)
        ops.file_link = link_refuse;
    e->ops = &ops;
    assert_int_equal(env_dir_create(e, "d"), 0);
    file_create(e, "d/db");
    file_create(e, "d/db-wal");
    assert_int_equal(env_dir_sync(e, "d"), 0);
    assert_int_equal(env_file_stat(e, "d/db", &facts), 0);
    const unsigned long long inode = facts.inode;
    (void)snprintf(from, sizeof(from), "d/db%s", suffix);
    (void)snprintf(to, sizeof(to), "d/db.kept-%llu%s", inode, suffix);
    assert_int_equal(name(e, from, to), 0);

    assert_int_equal(snapshot_file_keep(e, "d/db", &why), 0);
    for (int i = 0; i < 2; i++) {
        (void)snprintf(to, sizeof(to), "d/db.kept-%llu%s", inode, i ? "-wal" : "");
        assert_int_equal(sim_disk_durable_size(disk, to, &bytes), 0);
    }
    e->ops = original;
    env_sim_destroy(e);
    sim_disk_destroy(disk);
}

static void test_a_link_of_an_earlier_start_is_completed_and_synced(void **state)
{
    (void)state;
    expect_kept_after(env_file_link, "-wal");
    expect_kept_after(env_file_link, "");
}

/* On a file system without hard links. */
static void test_a_wal_that_an_earlier_start_has_renamed_stays(void **state)
{
    (void)state;
    expect_kept_after(env_file_rename, "-wal");
}

/* A power failure has left the first page of a new node without its header. */
static void test_a_torn_first_page_is_no_foreign_database(void **state)
{
    struct sim_disk_config config;
    struct env_file_facts facts;
    struct env_file *f;
    struct err_text why;
    char kept[64];

    (void)state;
    sim_disk_config_default(&config, 1);
    struct sim_disk *disk = sim_disk_create(&config);
    struct env *e = env_sim_create(disk, 1);
    assert_int_equal(env_dir_create(e, "d"), 0);
    assert_int_equal(env_file_open(e, "d/db", ENV_FILE_CREATE, &f), 0);
    assert_int_equal(env_file_write(f, "data", 4, 4092), 0);
    env_file_close(f);
    assert_int_equal(env_file_stat(e, "d/db", &facts), 0);
    (void)snprintf(kept, sizeof(kept), "d/db.kept-%llu", (unsigned long long)facts.inode);

    assert_int_equal(snapshot_file_keep(e, "d/db", &why), 0);
    assert_int_equal(env_file_stat(e, kept, &facts), ERR_NOT_FOUND);
    env_sim_destroy(e);
    sim_disk_destroy(disk);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_link_of_an_earlier_start_is_completed_and_synced),
        cmocka_unit_test(test_a_wal_that_an_earlier_start_has_renamed_stays),
        cmocka_unit_test(test_a_torn_first_page_is_no_foreign_database),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
