/* Part of test_archive.c: what the verification reports while snapshots expire. */

static struct {
    uint64_t cluster_id;
    uint64_t problems, warnings;
    bool is_running;
} verification;

static void verification_run(struct env_job *job)
{
    static const atomic_bool cancel = false;
    struct archive_access access = {.env = host_env(t.restorer), .download_path = "data/object", .cancel = &cancel};
    struct archive_verifier verifier = {.access = &access, .cluster_id = verification.cluster_id};
    struct archive_report report = {.ranges = NULL};

    t.rc = env_dir_create(access.env, "data");
    if (t.rc == 0)
        t.rc = archive_verify(&verifier, &report, &t.why);
    verification.problems = report.problems;
    verification.warnings = report.warnings;
    archive_report_fini(&report);
    archive_verifier_reset(&verifier);
}

static void verification_done(struct env_job *job)
{
    verification.is_running = false;
}

static void verification_boot(struct env *e, void *ctx)
{
    t.job = (struct env_job){.run = verification_run, .done = verification_done};
    env_job_submit(e, ENV_LANE_APPLY, &t.job);
}

static uint64_t problems_count(void)
{
    verification.cluster_id = fields_of(t.objects).cluster_id;
    verification.is_running = true;
    host_start(t.restorer, verification_boot, NULL);
    while (verification.is_running)
        run_ms(100);
    host_crash(t.restorer, HOST_CRASH_PROCESS);
    assert_int_equal(t.rc, 0);
    return verification.problems;
}

static struct object *newest_of(const char *extension)
{
    struct object *newest = NULL;

    for (struct object *o = t.objects; o < t.objects + t.object_count; o++)
        if (strstr(o->name, extension))
            newest = o;
    ASSERT(newest != NULL);
    return newest;
}

static void leader_restart(void)
{
    struct member *m = leader();

    host_crash(m->host, HOST_CRASH_PROCESS);
    host_start(m->host, boot, m);
    run_ms(3000);
}

static void cluster_stop(void)
{
    t.writes = false;
    run_ms(5000);
    for (int i = 0; i < NODES; i++)
        host_crash(t.members[i].host, HOST_CRASH_POWER);
}

/* The request of the former leader is executed after the next leader has removed the objects that this
 * manifest needs. */
static void test_a_late_manifest_of_a_former_leader_is_no_problem(void **state)
{
    for (int64_t retention_s = 0; retention_s <= 4; retention_s += 4) {
        has_segments = retention_s > 0;
        begin(4, retention_s, ENTRIES_MAX);
        backup_run();
        run_ms(500);
        backup_run();
        struct object *late = newest_of(".manifest");
        late->visible = false;
        leader_restart();
        for (int i = 0; i < 70 || objects_count(".image", false) < 2; i++) {
            assert_true(i < 1000);
            if (!has_segments)
                backup_run();
            run_ms(300);
        }
        cluster_stop();
        assert_int_equal(problems_count(), 0);

        late->visible = true;
        assert_int_equal(problems_count(), 0);
        assert_int_equal(verification.warnings, 1);
        newest_of(".image")->visible = false;
        assert_true(problems_count() > 0);
        tenants_end();
    }
}

/* The next leader does not refer to the earlier manifest, but it keeps it. */
static void test_a_manifest_is_verified_after_the_retention_was_omitted(void **state)
{
    has_segments = false;
    begin(4, 3600, ENTRIES_MAX);
    backup_run();
    struct object *image = newest_of(".image");
    t.retention_s = 0;
    t.omits_retention = true;
    (void)build_change(NULL);
    backup_run();
    cluster_stop();
    assert_int_equal(objects_count(".manifest", true), 2);
    assert_int_equal(problems_count(), 0);
    assert_int_equal(verification.warnings, 0);
    image->visible = false;
    assert_true(problems_count() > 0);
    tenants_end();
}

/* This snapshot also precedes all that the end marker refers to, but it has not expired. */
static void test_the_snapshot_before_a_drop_is_verified_in_a_later_term(void **state)
{
    grace_s = 600;
    increments_begin(0);
    increment_store();
    struct object *image = newest_of(".image");
    tenant_change(WIRE_CATALOG_DROP, 1, 1);
    leader_restart();
    increment_store();
    increment_store();
    cluster_stop();
    assert_int_equal(objects_count(".manifest", true), 2);
    assert_int_equal(problems_count(), 0);
    assert_int_equal(verification.warnings, 0);
    image->visible = false;
    assert_true(problems_count() > 0);
    tenants_end();
}

static const struct env_ops *real_ops;

static int open_without_space(struct env *e, const char *path, unsigned flags, struct env_file **out)
{
    return strstr(path, "backup-temp") ? ERR_NOSPC : real_ops->file_open(e, path, flags, out);
}

/* The leader cannot prepare a segment, or the end marker that announces a removal. A directory may be on the same disk,
 * so there the removal must not wait. */
static void test_a_full_disk_of_the_leader_is_not_taken_for_a_full_store(void **state)
{
    for (int i = 0; i < 4; i++) {
        const bool is_directory = i % 2 == 1, has_unarchived_entries = i >= 2;
        store_is_directory = is_directory;
        begin(4, 10, ENTRIES_MAX);
        run_ms(6000);
        t.writes = false;
        run_ms(1000);
        assert_int_equal(objects_count(".manifest", false), 0);
        struct env *e = host_env(leader()->host);
        struct env_ops ops = *(real_ops = e->ops);
        ops.file_open = open_without_space;
        e->ops = &ops;
        t.writes = has_unarchived_entries;
        run_ms(30000);
        e->ops = real_ops;
        if (is_directory)
            assert_true(objects_count(".manifest", false) > 0);
        else
            assert_int_equal(objects_count(".manifest", false), 0);
        store_is_directory = false;
        end();
    }
}

static void end_marker_report(struct env *, void *member)
{
    const struct archive_object bad = fields_of(newest_of(".end"));

    archive_replace(((struct member *)member)->archive, &bad);
}

static void test_a_damaged_end_marker_is_replaced_although_an_upload_fails(void **state)
{
    begin(4, 3600, ENTRIES_MAX);
    run_ms(3000);
    t.writes = false;
    run_ms(300000); /* from now on, markers are rare */
    struct object *marker = newest_of(".end");
    marker->bytes[marker->len / 2] ^= 1;
    struct env *e = host_env(leader()->host);
    struct env_ops ops = *(real_ops = e->ops);
    ops.file_open = open_without_space;
    e->ops = &ops;
    assert_true(host_call(leader()->host, end_marker_report, leader()));
    run_ms(200);
    e->ops = real_ops;
    cluster_stop();
    assert_int_equal(problems_count(), 0);
    assert_int_equal(verification.warnings, 0);
    end();
}

static void load_timer_expired(struct env_timer *timer)
{
    load_begin(NULL, timer->ctx);
}

static void load_begin_in_a_second(struct env *e, void *member)
{
    static struct env_timer timer;

    env_timer_init(&timer, e, load_timer_expired, member);
    env_timer_arm(&timer, ENV_S_NS);
}

static void test_the_backup_after_one_that_a_load_has_canceled_is_complete(void **state)
{
    has_segments = false;
    piece_bytes = 100000;
    begin(1, 0, ENTRIES_MAX);
    t.writes = false;
    run_ms(2000);
    tenant_run((struct tenant_call){.database = "default", .sql = "CREATE TABLE noise AS SELECT randomblob(500000); UPDATE t SET v = -1"});
    t.ns_per_byte = 10000; /* 5 s for the image */
    assert_true(host_call(leader()->host, load_begin_in_a_second, leader()));
    backup_run();
    assert_int_equal(archive_counters(leader()->archive).failures, 1);
    cluster_stop();
    assert_int_equal(problems_count(), 0);
    assert_int_equal(restore(at_index(t.last)), 0);
    assert_int_equal(value_of("data/out"), LOADED);
    tenants_end();
}
