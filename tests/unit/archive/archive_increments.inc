/* Part of test_archive.c: chains of images, bad objects and wrong clocks. */

static const struct archive_target latest = {.kind = ARCHIVE_TARGET_LATEST};

/* Gives the database a so many pages that a write changes few of them. */
static void increments_begin(int64_t retention_s)
{
    has_segments = false;
    tenants_begin(3, retention_s);
    t.writes = false;
    tenant_run((struct tenant_call){.database = "a", .sql = "UPDATE t SET other = 0"});
    tenant_run((struct tenant_call){.database = "a", .sql = "CREATE TABLE large AS SELECT zeroblob(900000)"});
    run_ms(4000); /* all nodes close it, with a snapshot of the same index */
    t.database = slice_str("a");
}

static void increment_store(void)
{
    tenant_run((struct tenant_call){.database = "a", .sql = "UPDATE t SET v = v + 1"});
    tenants.named[0].value++;
    backup_run();
}

static void check_latest(void)
{
    if (restore(latest) != 0)
        fail_msg("%s", t.why.text);
    assert_int_equal(value_of("data/out"), tenants.named[0].value);
}

static bool is_image_of_a(const struct object *o)
{
    return fields_of(o).kind == ARCHIVE_IMAGE && fields_of(o).database_id == tenants.named[0].id;
}

static void test_chains_are_bounded_and_continue_with_another_leader(void **state)
{
    unsigned full = 0, kept = 0;

    increments_begin(0);
    for (int i = 0; i < ARCHIVE_CHAIN_MAX + 8; i++) {
        t.failure_percent = i > 0 ? 5 : 0;
        increment_store();
        t.failure_percent = 0;
        if (i % 22 == 21) {
            isolate(leader());
            run_ms(1500);
            check_latest();
        }
    }
    increment_store();
    check_latest();
    for (const struct object *o = t.objects; o < t.objects + t.object_count; o++) {
        full += is_image_of_a(o) && fields_of(o).base == 0;
        kept += is_image_of_a(o) && o->visible;
    }
    assert_int_equal(full, 1);
    assert_in_range(kept, 2, 12);
    assert_int_equal(objects_count(".manifest", true), 1);
    tenants_end();
}

static void test_a_restore_reports_the_index_of_a_later_image(void **state)
{
    increments_begin(0);
    increment_store();
    sim_disk_file_put(host_disk(t.restorer), "data/object", "", 0);
    t.held = ".image";
    t.restoring = true;
    host_start(t.restorer, restore_boot, NULL);
    run_ms(2000);
    assert_true(t.is_waiting);
    const uint64_t planned = t.plan.manifest.last;
    tenant_run((struct tenant_call){.database = "a", .sql = "CREATE TABLE more AS SELECT zeroblob(1500000)"});
    increment_store(); /* a full image, which replaces the chain */
    t.held = NULL;
    run_ms(5000);
    assert_false(t.restoring);
    assert_int_equal(value_of("data/out"), tenants.named[0].value);
    assert_true(t.plan.manifest.last > planned);
    tenants_end();
}

static void bad_report(struct env *e, void *object)
{
    const struct archive_object bad = fields_of(object);
    archive_replace(leader()->archive, &bad);
}

static void test_each_bad_object_is_named_and_can_be_replaced(void **state)
{
    struct object *manifest = NULL, *full = NULL;
    char name[ARCHIVE_NAME_MAX];

    increments_begin(3600);
    for (int i = 0; i < 3; i++)
        increment_store();
    for (struct object *o = t.objects; o < t.objects + t.object_count; o++) {
        const struct archive_object fields = fields_of(o);
        if (fields.kind == ARCHIVE_MANIFEST)
            manifest = o;
        if (!is_image_of_a(o))
            continue;
        if (fields.base == 0)
            full = o;
        o->visible = false;
        check_refused(latest, ERR_NOT_FOUND, archive_object_pattern(&fields, name));
        o->visible = true;
        o->len--;
        check_refused(latest, ERR_CORRUPT, o->name);
        o->len++;
    }
    ASSERT(manifest != NULL);
    ASSERT(full != NULL);
    manifest->visible = false;
    check_refused(latest, ERR_NOT_FOUND, "the newest manifest is missing");
    backup_run();
    check_latest();

    full->bytes[full->len / 2] ^= 1;
    assert_true(host_call(leader()->host, bad_report, full));
    run_ms(3000);
    check_latest();
    tenants_end();
}

static void test_a_time_near_a_wrong_clock_is_refused(void **state)
{
    char words[64];

    tenants_begin(1, 3600);
    t.writes = false;
    const struct tenants before = tenants;
    run_ms(1000);
    tenant_write(1);
    clocks_jump(60);
    tenant_run((struct tenant_call){.database = "a", .sql = "UPDATE t SET other = 1"});
    clocks_jump(-60);
    (void)snprintf(words, sizeof(words), "a clock was wrong: index %" PRIu64 " ", tenants.index);
    tenants_write_for(5);
    (void)settle(1);
    check_refused((struct archive_target){.kind = ARCHIVE_TARGET_TIME, .ms = tenants.ms + 500}, ERR_INVALID, words);
    (void)snprintf(words, sizeof(words), "and index %" PRIu64, tenants.index);
    assert_non_null(strstr(t.why.text, words));
    check_tenants(&before);
    tenants_end();
}

static void test_nodes_that_start_with_a_wrong_clock_remove_nothing(void **state)
{
    begin(1, 3600, 10);
    run_ms(7000);
    clocks_jump(30 * 24 * 3600);
    (void)build_change(NULL);
    run_ms(4000);
    assert_true(objects_count(".manifest", true) > 3);
    assert_int_equal(objects_count(".manifest", false), 0);
    assert_int_equal(objects_count(".log", false), 0);
    end();
}

static void snapshot_taken(void *ctx, int rc, const char *why)
{
}

static void snapshot_request(struct env *e, void *node)
{
    (void)!node_snapshot(node, ENTRIES_MAX, snapshot_taken, NULL);
}

static void test_a_damaged_default_does_not_stop_the_backup_of_others(void **state)
{
    increments_begin(0); /* its seed has the databases on disk */
    for (int i = 0; i < NODES; i++) {
        assert_true(host_call(t.members[i].host, snapshot_request, t.members[i].node));
        run_ms(1000);
    }
    for (struct member *m = t.members; m < t.members + NODES; m++) {
        host_crash(m->host, HOST_CRASH_POWER); /* else it repairs the page from its memory */
        assert_int_equal(sim_disk_flip(host_disk(m->host), "data/db.sqlite", 5000, 0), 0);
        host_start(m->host, boot, m);
    }
    run_ms(3000);
    for (int i = 0; i < 2; i++) {
        tenant_write(0);
        assert_true(host_call(leader()->host, backup_begin, leader()->archive));
        run_ms(8000);
        assert_int_equal(backup_rc, 1);
    }
    check_latest();
    t.database.len = 0;
    check_refused(latest, ERR_NOT_FOUND, "the database default: the leader could not read it");
    tenants_end();
}

static void test_a_failed_restore_leaves_an_existing_file(void **state)
{
    char bytes[8];
    size_t len;

    increments_begin(0);
    increment_store();
    sim_disk_file_put(host_disk(t.restorer), "data/out", "mine", 4);
    keeps_target = true;
    const int rc = restore(latest);
    keeps_target = false;
    assert_int_not_equal(rc, 0);
    assert_int_equal(sim_disk_cache_read(host_disk(t.restorer), "data/out", bytes, sizeof(bytes), 0, &len), 0);
    assert_int_equal(len, 4);
    tenants_end();
}

static void test_an_unreadable_database_delays_the_retention_by_the_grace_period(void **state)
{
    grace_s = 3;
    unreadable_begin();
    t.writes = false;
    const uint64_t index = tenants.index;
    assert_true(host_call(leader()->host, bad_report, &t.objects[0]));
    run_ms(8000);
    const unsigned count = objects_count(".manifest", true) + objects_count(".manifest", false);
    run_ms(8000);
    assert_int_equal(objects_count(".manifest", true) + objects_count(".manifest", false), count);
    tenants_write_for(20);
    assert_true(settle(1).first > index);
    t.database = slice_str("c");
    check_refused(latest, ERR_NOT_FOUND, "could not read");
    t.database = slice_str("a");
    check_latest();
    tenants_end();
}

static void test_the_snapshot_before_a_drop_stays_for_the_grace_period(void **state)
{
    for (int is_meanwhile = 0; is_meanwhile < 2; is_meanwhile++) {
        grace_s = 60;
        increments_begin(0);
        increment_store();
        const struct tenants before = tenants;
        tenant_write(0);
        tenant_write(1);
        snapshots = SNAPSHOTS_WAIT;
        if (is_meanwhile)
            assert_true(host_call(leader()->host, backup_begin, leader()->archive));
        run_ms(500);
        tenant_change(WIRE_CATALOG_DROP, 1, 1);
        snapshots = SNAPSHOTS_PASS;
        run_ms(3000);
        for (int i = 0; i < 3; i++)
            increment_store();
        assert_int_equal(objects_count(".manifest", true), 2);
        for (int i = 0; i < TENANTS; i++) {
            t.database = slice_str(tenant_names[i]);
            assert_int_equal(restore(at_index(before.index)), 0);
            assert_int_equal(value_of("data/out"), before.named[i].value);
        }
        run_ms(65000);
        backup_run();
        assert_int_equal(objects_count(".manifest", true), 1);
        assert_int_equal(objects_count(".dropped", true), 0);
        tenants_end();
    }
}

static void test_a_snapshot_has_the_time_of_its_start(void **state)
{
    increments_begin(0);
    snapshots = SNAPSHOTS_WAIT;
    assert_true(host_call(leader()->host, backup_begin, leader()->archive));
    run_ms(1000);
    tenant_write(1);
    run_ms(1000);
    snapshots = SNAPSHOTS_PASS;
    run_ms(4000);
    const struct archive_counters c = archive_counters(leader()->archive);
    assert_in_range(c.newest_ms, tenants.ms - 2000, tenants.ms - 500);
    assert_true(c.newest_index < tenants.index);
    assert_int_equal(restore((struct archive_target){.kind = ARCHIVE_TARGET_TIME, .ms = c.newest_ms}), 0);
    assert_int_equal(restore(at_index(c.newest_index)), 0);
    tenants_end();
}

static void test_an_image_that_takes_longer_than_any_term_is_completed(void **state)
{
    struct object *piece = NULL;
    uint64_t bytes = 0;
    int terms = 0;

    piece_bytes = 100000;
    increments_begin(0);
    tenant_run((struct tenant_call){.database = "a", .sql = "CREATE TABLE noise AS SELECT randomblob(900000)"});
    t.ns_per_byte = 10000; /* 9 s for the image */
    for (; objects_count(".manifest", true) == 0; terms++) {
        struct member *m = leader();
        assert_true(terms < 10);
        tenant_run((struct tenant_call){.database = "a", .sql = "UPDATE t SET v = v + 1"});
        tenants.named[0].value++;
        assert_true(host_call(m->host, backup_begin, m->archive));
        run_ms(3000);
        host_crash(m->host, HOST_CRASH_POWER);
        host_start(m->host, boot, m);
        run_ms(2000);
    }
    t.ns_per_byte = 0;
    assert_true(terms >= 3);
    backup_run();
    check_latest();
    for (struct object *o = t.objects; o < t.objects + t.object_count; o++) {
        bytes += o->len;
        if (is_image_of_a(o) && fields_of(o).end_page != 0 && fields_of(o).end_page < 100)
            piece = o;
    }
    assert_true(bytes < 1100000);
    ASSERT(piece != NULL);
    piece->visible = false;
    check_refused(latest, ERR_NOT_FOUND, "the piece is missing");
    piece->visible = true;
    piece->len--;
    check_refused(latest, ERR_CORRUPT, piece->name);
    assert_true(host_call(leader()->host, bad_report, piece));
    run_ms(5000);
    increment_store();
    check_latest();
    assert_false(piece->visible);
    tenants_end();
}

static void test_entries_after_a_gap_count_as_lag_until_a_snapshot(void **state)
{
    backlog_bytes = 4096;
    begin(2, 3600, 10);
    backlog_bytes = UINT32_MAX;
    run_ms(1500);
    const struct archive_counters before = archive_counters(leader()->archive);
    t.failure_percent = 100;
    run_ms(6000);
    t.failure_percent = 0;
    snapshots = SNAPSHOTS_WAIT;
    run_ms(4000);
    const struct archive_counters c = archive_counters(leader()->archive);
    snapshots = SNAPSHOTS_PASS;
    assert_true(c.index > c.newest_index + 100);
    assert_true(c.lag > 100);
    assert_true(c.newest_ms + interval_ms >= before.newest_ms); /* the idle time of the end marker is gone */
    end();
}

static void test_a_backlog_is_stored_in_several_segments(void **state)
{
    piece_bytes = 4096;
    begin(2, 3600, 10);
    piece_bytes = UINT64_MAX;
    t.failure_percent = 100;
    t.writes = false;
    for (int i = 0; i < 10; i++)
        tenant_run((struct tenant_call){.database = "", .sql = "UPDATE t SET other = randomblob(250000)"});
    check_restore(latest, settle(1).last);
    for (size_t i = 0; i < t.object_count; i++)
        assert_true(t.objects[i].len < 2000000);
    end();
}

static void test_the_last_complete_snapshot_stays_while_images_are_refused(void **state)
{
    increments_begin(0);
    increment_store();
    const struct tenants before = tenants;
    t.refuses_images = true;
    for (int i = 0; i < 4; i++) {
        tenant_write(0);
        assert_true(host_call(leader()->host, backup_begin, leader()->archive));
        run_ms(3000);
    }
    assert_int_equal(objects_count(".manifest", true), 2);
    assert_int_equal(archive_counters(leader()->archive).complete_index, before.index);
    check_refused(latest, ERR_NOT_FOUND, "choose an earlier listed moment");
    assert_int_equal(restore(at_index(before.index)), 0);
    assert_int_equal(value_of("data/out"), before.named[0].value);
    tenants_end();
}
