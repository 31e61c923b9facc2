/* The directory store on a simulated disk that is full, whose syncs fail, or that has two readers. */
#include "objstore_int.h"

#include "env/env_sim.h"
#include <rq/env_impl.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static const atomic_bool cancel = false;
static const char json[] =
    "{\"interval\":\"1s\",\"type\":\"file\",\"sub\":{\"dir\":\"/backups\",\"name\":\"db\"}}";

static struct env_file *file_create(struct env *env)
{
    struct env_file *f;

    assert_int_equal(env_file_open(env, "/from", ENV_FILE_CREATE, &f), 0);
    assert_int_equal(env_file_write(f, "data", 4, 0), 0);
    return f;
}

static void name_count(void *ctx, struct slice name)
{
    (void)name;
    ++*(int *)ctx;
}

/* Each of these two functions uploads a small file, and returns true if the store then has it.
 * *rc is the result of the upload. */
static bool backup_upload(struct objstore *s, int *rc)
{
    const struct objstore_mark mark = {"7", "c1"};
    struct objstore_found found = {.exists = false};
    const struct objstore_upload upload = {"/from", &mark, 0, &found};
    struct err_text why;

    env_file_close(file_create(s->env));
    *rc = objstore_put(s, &upload, &cancel, &why);
    if (objstore_stat(s, 0, 0, &found, &cancel, &why) != 0 || !found.exists)
        return false;
    /* Without its mark, no cluster could tell that the backup is its own, and replace it. */
    assert_string_equal(found.mark.id, mark.id);
    return true;
}

static bool segment_upload(struct objstore *s, int *rc)
{
    struct err_text why;
    struct env_file *from = file_create(s->env);
    int count = 0;

    *rc = objstore_archive_put(s, "segment", from, 4, &cancel, &why);
    env_file_close(from);
    return objstore_archive_list(s, (struct objstore_visitor){name_count, &count}, &cancel, &why) ==
               0 &&
           count > 0;
}

/* Lets each sync of the upload fail in turn. */
static void expect_durable_if_found(bool (*upload)(struct objstore *, int *), const char *path)
{
    int found_after_error = 0;

    for (uint64_t after = 0; after < 20; after++) {
        struct sim_disk_config disk_config;
        struct objstore_config config;
        struct objstore *s;
        struct err_text why;
        uint64_t bytes;
        int rc;

        sim_disk_config_default(&disk_config, 1);
        struct sim_disk *disk = sim_disk_create(&disk_config);
        struct env *env = env_sim_create(disk, 1);
        assert_int_equal(objstore_parse(env, slice_str(json), OBJSTORE_BACKUP, &config, &s, &why),
                         0);
        sim_disk_fail_once(disk, SIM_ONCE_SYNC_EIO, after);
        if (upload(s, &rc)) {
            assert_int_equal(sim_disk_durable_size(disk, path, &bytes), 0);
            found_after_error += rc != 0;
        }
        objstore_free(s);
        env_sim_destroy(env);
        sim_disk_destroy(disk);
    }
    assert_true(found_after_error > 0);
}

static void test_a_backup_that_is_found_is_durable(void **state)
{
    (void)state;
    expect_durable_if_found(backup_upload, "/backups/db");
}

static void test_a_segment_that_is_listed_is_durable(void **state)
{
    (void)state;
    expect_durable_if_found(segment_upload, "/backups/db.archive/segment");
}

static void test_a_full_disk_only_delays_the_first_backup(void **state)
{
    struct sim_disk_config disk_config;
    struct objstore_config config;
    struct objstore *s;
    struct err_text why;
    int rc;

    (void)state;
    sim_disk_config_default(&disk_config, 1);
    disk_config.quota_bytes = 1;
    struct sim_disk *disk = sim_disk_create(&disk_config);
    struct env *env = env_sim_create(disk, 1);
    assert_int_equal(objstore_parse(env, slice_str(json), OBJSTORE_BACKUP, &config, &s, &why), 0);
    sim_disk_config(disk)->quota_bytes = 0;
    assert_true(backup_upload(s, &rc));
    assert_true(rc == 0);
    objstore_free(s);
    env_sim_destroy(env);
    sim_disk_destroy(disk);
}

static const struct env_ops *real_ops;
static struct objstore *verifier;
static struct objstore_found found_by_verifier;

/* Lets the verifier look at the backup in the middle of the first read, as another thread could. */
static int read_beside_verifier(struct env_file *f, void *dst, size_t len, uint64_t offset,
                                size_t *got)
{
    struct err_text why;

    f->env->ops = real_ops;
    assert_int_equal(objstore_stat(verifier, 0, 0, &found_by_verifier, &cancel, &why), 0);
    return real_ops->file_read(f, dst, len, offset, got);
}

static void test_two_stores_can_read_the_version_at_once(void **state)
{
    struct sim_disk_config disk_config;
    struct objstore_config config;
    struct objstore_found found;
    struct objstore *uploader;
    struct err_text why;

    (void)state;
    sim_disk_config_default(&disk_config, 1);
    struct sim_disk *disk = sim_disk_create(&disk_config);
    struct env *env = env_sim_create(disk, 1);
    assert_int_equal(
        objstore_parse(env, slice_str(json), OBJSTORE_BACKUP, &config, &uploader, &why), 0);
    assert_int_equal(
        objstore_parse(env, slice_str(json), OBJSTORE_BACKUP, &config, &verifier, &why), 0);
    env_file_close(file_create(env));
    assert_int_equal(env_file_rename(env, "/from", "/backups/db"), 0);

    real_ops = env->ops;
    struct env_ops ops = *real_ops;
    ops.file_read = read_beside_verifier;
    env->ops = &ops;
    assert_int_equal(objstore_stat(uploader, 0, 0, &found, &cancel, &why), 0);
    assert_true(found_by_verifier.exists);
    assert_string_equal(found.version, found_by_verifier.version);
    objstore_free(verifier);
    objstore_free(uploader);
    env_sim_destroy(env);
    sim_disk_destroy(disk);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_backup_that_is_found_is_durable),
        cmocka_unit_test(test_a_segment_that_is_listed_is_durable),
        cmocka_unit_test(test_a_full_disk_only_delays_the_first_backup),
        cmocka_unit_test(test_two_stores_can_read_the_version_at_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
