/* test_catalog.c — changes and copies of the catalog, and its files after crashes and damage. */
#include "env/env_sim.h"
#include <rq/catalog.h>
#include <rq/util/prng.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

static int change(struct catalog *c, enum wire_catalog_operation operation, const char *name,
                  const char *new_name, uint64_t id)
{
    const struct wire_catalog_change x = {.operation = operation,
                                          .name = slice_str(name),
                                          .new_name = slice_str(new_name),
                                          .id = id,
                                          .grant.token = id};
    struct err_text why;
    struct wire_cmd cmd;
    struct buf b;

    buf_init(&b, 1024);
    assert_int_equal(wire_cmd_catalog(&b, &x), 0);
    assert_int_equal(wire_cmd_open(buf_slice(&b), false, &cmd), 0);
    const int rc = catalog_apply(c, &cmd, c->index + 1, &why);
    buf_fini(&b);
    return rc;
}

static struct catalog_record *create(struct catalog *c, const char *name)
{
    assert_int_equal(change(c, WIRE_CATALOG_CREATE, name, "", 0), 0);
    return catalog_find(c, slice_str(name));
}

static struct buf encoded(const struct catalog *c, uint64_t since)
{
    struct buf b;

    buf_init(&b, CATALOG_BYTES_MAX);
    assert_int_equal(catalog_encode(c, since, &b), 0);
    return b;
}

static void test_an_id_stays_with_one_database(void **state)
{
    struct catalog c = {0};
    const struct catalog_record *first = create(&c, "ab");

    (void)state;
    assert_null(catalog_find(&c, slice_str("a")));
    assert_int_equal(create(&c, "a")->database.id, 2);
    assert_int_equal(change(&c, WIRE_CATALOG_DROP, "a", "", 2), 0);
    assert_int_equal(create(&c, "a")->database.id, 4);
    assert_int_equal(change(&c, WIRE_CATALOG_DROP, "a", "", 2), ERR_NO_DATABASE);
    assert_int_equal(change(&c, WIRE_CATALOG_CREATE, "a", "", 0), ERR_EXISTS);
    assert_int_equal(change(&c, WIRE_CATALOG_ALTER, "ab", "a", 0), ERR_EXISTS);
    assert_int_equal(change(&c, WIRE_CATALOG_ALTER, "ab", "default", 0), ERR_EXISTS);
    assert_int_equal(change(&c, WIRE_CATALOG_DROP, "default", "", 0), ERR_INVALID);
    assert_int_equal(change(&c, WIRE_CATALOG_ALTER, "ab", "0", 0), 0);
    assert_null(catalog_find(&c, slice_str("ab")));
    assert_ptr_equal(c.by_name[0], first);
    assert_ptr_equal(catalog_find_id(&c, 1), first);
    assert_int_equal(c.count, 2);
    assert_int_equal(c.first_index, 1);
    catalog_fini(&c);
}

static void test_a_merge_keeps_what_is_local_and_is_atomic(void **state)
{
    struct catalog c = {0}, other = {0};
    struct catalog_record *kept = create(&c, "kept"), *renamed = create(&c, "a");

    (void)state;
    (void)create(&c, "b");
    kept->database.local.stored_index = 2;
    create(&other, "kept")->database.local.stored_index = 3;
    (void)create(&other, "a");
    (void)create(&other, "b");
    assert_int_equal(change(&other, WIRE_CATALOG_DROP, "b", "", 0), 0);
    assert_int_equal(change(&other, WIRE_CATALOG_ALTER, "a", "b", 0), 0);
    create(&other, "a")->database.local.stored_index = 6;
    struct buf b = encoded(&other, c.index);
    for (size_t len = 0; len < buf_len(&b); len++)
        assert_int_equal(catalog_merge(&c, slice_of(b.data, len), false), ERR_PROTOCOL);
    assert_ptr_equal(catalog_find(&c, slice_str("a")), renamed);
    assert_int_equal(catalog_merge(&c, buf_slice(&b), false), 0);
    assert_ptr_equal(catalog_find(&c, slice_str("b")), renamed);
    assert_int_equal(kept->database.local.stored_index, 2);
    assert_int_equal(catalog_find_id(&c, 6)->database.local.stored_index, 0);
    assert_null(catalog_find_id(&c, 3));
    buf_fini(&b);
    catalog_fini(&c);
    catalog_fini(&other);
}

/* ---- files ----------------------------------------------------------------------------------- */

enum { PER_VERSION = 10 }; /* databases: each version adds more than a sector */

/* One start of a process: it loads the catalog, and stores further versions. */
struct process {
    struct sim_disk *disk;
    struct env *env;
    unsigned versions;
    uint64_t stored, begun; /* saved indexes */
    int rc;
};

static struct process process_new(uint64_t seed)
{
    struct sim_disk_config config;

    sim_disk_config_default(&config, seed);
    config.profile = (enum sim_disk_profile)(seed % SIM_DISK_PROFILE_COUNT);
    config.unsafe_overwrite = true;
    config.faults.sync_eio_mode = seed % 3 ? SIM_SYNC_EIO_CLEAN : SIM_SYNC_EIO_REVERT;
    struct process p = {.disk = sim_disk_create(&config)};
    p.env = env_sim_create(p.disk, seed);
    return p;
}

static void process_free(struct process *p)
{
    env_sim_destroy(p->env);
    sim_disk_destroy(p->disk);
}

static void process_main(void *ctx)
{
    struct process *p = ctx;
    struct catalog_files files = {.env = p->env, .data_dir = "data"};
    struct catalog c = {0};
    struct err_text why;
    struct catalog_position saved;
    char name[16];

    p->rc = catalog_files_load(&files, &c, &saved, &why);
    if (p->rc == 0) {
        assert_in_range(saved.index, p->stored, p->begun);
        assert_int_equal(c.count, saved.index);
        assert_int_equal(saved.term, 2 * saved.index);
    }
    for (unsigned i = 0; p->rc == 0 && i < p->versions; i++) {
        for (unsigned k = 0; k < PER_VERSION; k++) {
            (void)snprintf(name, sizeof(name), "d%u", c.count);
            (void)create(&c, name);
        }
        struct buf b = encoded(&c, 0);
        p->begun = c.index > p->begun ? c.index : p->begun;
        saved =
            (struct catalog_position){.index = c.index, .term = 2 * c.index, .conf.cluster_id = 1};
        p->rc = catalog_files_store(&files, buf_slice(&b), &saved);
        p->stored = p->rc ? p->stored : c.index;
        buf_fini(&b);
    }
    catalog_fini(&c);
}

/* Returns false if it has crashed. */
static bool process_run(struct process *p, unsigned versions, uint64_t crash_at)
{
    p->versions = versions;
    env_sim_crash_at_op(p->env, crash_at);
    return env_sim_run(p->env, process_main, p);
}

enum { VARIANTS = 8 };
enum first_fault { POWER, CRASH, FAILED_SYNC, FAILED_WRITE, FIRST_FAULTS };

static void faults_play(enum first_fault fault, unsigned variant, uint64_t first, uint64_t second)
{
    struct process p = process_new(prng_mix(first * 101 + second, variant));

    assert_true(process_run(&p, variant % 2, 0));
    if (fault >= FAILED_SYNC)
        sim_disk_fail_once(p.disk, fault == FAILED_SYNC ? SIM_ONCE_SYNC_EIO : SIM_ONCE_WRITE_EIO,
                           first / 3);
    (void)process_run(&p, 2, fault >= FAILED_SYNC ? 0 : first);
    sim_disk_cancel_failures(p.disk);
    if (fault == POWER)
        sim_disk_power_cut(p.disk);
    (void)process_run(&p, 1, second);
    sim_disk_power_cut(p.disk);
    assert_true(process_run(&p, 1, 0));
    if (p.rc)
        fail_msg("fault %d at %d, then power loss at %d", (int)fault, (int)first, (int)second);
    process_free(&p);
}

static void test_two_faults_at_any_steps_lose_no_version(void **state)
{
    struct process p = process_new(1);

    (void)state;
    assert_true(process_run(&p, 2, 0));
    const uint64_t steps = sim_disk_ops(p.disk) + 1;
    for (unsigned fault = 0; fault < VARIANTS * FIRST_FAULTS; fault++)
        for (uint64_t first = 1; first <= steps; first++)
            for (uint64_t second = 1; second <= steps; second++)
                faults_play((enum first_fault)(fault / VARIANTS), fault % VARIANTS, first, second);
    process_free(&p);
}

static void test_one_damaged_copy_is_replaced_and_two_are_reported(void **state)
{
    static const char *const paths[] = {"data/databases/catalog.a", "data/databases/catalog.b"};

    (void)state;
    for (uint64_t i = 0; i < 160; i++) {
        struct process p = process_new(i);
        assert_true(process_run(&p, 1, 0));
        for (unsigned k = 0; k < 3; k++) {
            assert_int_equal(sim_disk_flip(p.disk, paths[(i + k) % 2], i / 2, 0), 0);
            assert_true(process_run(&p, k == 0, 0));
            assert_int_equal(p.rc, k == 2 ? ERR_CORRUPT : 0);
        }
        process_free(&p);
    }
}

static void prune(void *ctx)
{
    const struct process *p = ctx;
    const struct catalog_files files = {.env = p->env, .data_dir = "data", .number = 1};

    assert_int_equal(catalog_files_prune(&files, (const uint64_t[]){2}, 1, 3), 0);
}

static void test_only_dropped_directories_are_removed_also_after_a_crash(void **state)
{
    struct env_file_facts facts;
    char dir[64], path[96];
    bool complete = false;

    (void)state;
    for (uint64_t step = 1; !complete; step++) {
        struct process p = process_new(step);
        for (uint64_t id = 1; id <= 4; id++) {
            catalog_database_dir("data", id, dir, sizeof(dir));
            (void)snprintf(path, sizeof(path), "%s/snapshot", dir);
            assert_int_equal(env_dir_create(p.env, path), 0);
            (void)snprintf(path, sizeof(path), "%s/snapshot/record.a", dir);
            sim_disk_file_put(p.disk, path, "x", 1);
        }
        sim_disk_file_put(p.disk, "data/databases/1", "x", 1);
        env_sim_crash_at_op(p.env, step);
        complete = env_sim_run(p.env, prune, &p);
        env_sim_crash_at_op(p.env, 0);
        sim_disk_power_cut(p.disk);
        assert_true(env_sim_run(p.env, prune, &p));
        for (uint64_t id = 1; id <= 4; id++) {
            catalog_database_dir("data", id, dir, sizeof(dir));
            (void)snprintf(path, sizeof(path), "%s/snapshot/record.a", dir);
            assert_int_equal(env_file_stat(p.env, dir, &facts), id % 2 ? ERR_NOT_FOUND : 0);
            assert_int_equal(sim_disk_inode(p.disk, path) == 0, id % 2);
        }
        assert_int_not_equal(sim_disk_inode(p.disk, "data/databases/1"), 0);
        process_free(&p);
    }
}

static void test_a_merge_has_all_leases_or_none(void **state)
{
    static const char *const names[] = {"b", "ab", "default", "a", "ab"};
    struct catalog c = {0}, copy = {0};

    (void)state;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        assert_int_equal(change(&c, WIRE_CATALOG_GRANT, names[i], "", 10 + i), 0);
    assert_int_equal(change(&c, WIRE_CATALOG_REVOKE, "b", "", 0), 0);
    struct buf b = encoded(&c, 0);
    for (size_t len = 0; len < buf_len(&b); len++)
        assert_int_equal(catalog_merge(&copy, slice_of(b.data, len), false), ERR_PROTOCOL);
    assert_int_equal(copy.leases.count, 0);
    assert_int_equal(catalog_merge(&copy, buf_slice(&b), false), 0);
    assert_int_equal(copy.count, 0);
    assert_int_equal(copy.leases.count, 3);
    assert_int_equal(catalog_leases_find(&copy.leases, slice_str("a"))->stored.index, 4);
    assert_string_equal(catalog_leases_find_token(&copy.leases, 14)->stored.name, "ab");
    assert_null(catalog_leases_find_token(&copy.leases, 11));
    assert_null(catalog_leases_find(&copy.leases, slice_str("b")));
    buf_fini(&b);
    catalog_fini(&c);
    catalog_fini(&copy);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_id_stays_with_one_database),
        cmocka_unit_test(test_a_merge_keeps_what_is_local_and_is_atomic),
        cmocka_unit_test(test_a_merge_has_all_leases_or_none),
        cmocka_unit_test(test_two_faults_at_any_steps_lose_no_version),
        cmocka_unit_test(test_one_damaged_copy_is_replaced_and_two_are_reported),
        cmocka_unit_test(test_only_dropped_directories_are_removed_also_after_a_crash),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
