/* Part of test_archive.c: databases other than `default`. One request at a time changes them, so the
 * replies give their state at each index. */

struct tenants {
    uint64_t index, ms;
    struct tenant {
        uint64_t id; /* 0: the name is free */
        uint64_t limit;
        int64_t value;
    } named[TENANTS];
};
static const char *const tenant_names[TENANTS] = {"a", "b", "c", "d"};
static struct tenants tenants;

struct tenant_call {
    struct member *at;
    const char *database, *sql;
    struct wire_catalog_change change;
    bool done;
};

static void tenant_answered(void *ctx, const struct node_answer *a)
{
    struct tenant_call *c = ctx;
    assert_int_equal(a->rc, 0);
    tenants.index = a->raft_index;
    tenants.ms = archive_ms(env_wall_ns(host_env(c->at->host)));
    c->done = true;
}

static void tenant_submit(struct env *e, void *ctx)
{
    struct tenant_call *c = ctx;
    struct buf b;
    buf_init(&b, 4096);
    if (c->sql) {
        wire_cmd_begin(&b, WIRE_CMD_EXECUTE, 0, slice_str(""));
        wire_cmd_statement(&b, slice_str(c->sql));
    }
    assert_int_equal(c->sql ? wire_cmd_finish(&b) : wire_cmd_catalog(&b, &c->change), 0);
    const struct node_request r = {.f = {.kind = WIRE_EXECUTE, .database = slice_str(c->sql ? c->database : ""),
                                         .timeout_ms = 10000, .payload = buf_slice(&b)}};
    assert_int_equal(node_submit(c->at->node, &r, tenant_answered, c, NULL), 0);
    buf_fini(&b);
}

static void tenant_run(struct tenant_call c)
{
    c.at = leader();
    assert_true(host_call(c.at->host, tenant_submit, &c));
    while (!c.done)
        run_ms(5);
}

static void tenant_change(enum wire_catalog_operation operation, uint64_t i, uint64_t to)
{
    struct tenant now = tenants.named[i];
    now.limit = prng_range(&t.rng, 10, 1000);
    tenant_run((struct tenant_call){.change = {.operation = operation, .name = slice_str(tenant_names[i]),
        .new_name = slice_str(to == i ? "" : tenant_names[to]),
        .given = operation == WIRE_CATALOG_DROP ? 0 : 1U << WIRE_DATABASE_REQUESTS,
        .settings[WIRE_DATABASE_REQUESTS] = now.limit}});
    now.id = now.id ? now.id : tenants.index;
    tenants.named[i] = (struct tenant){.id = 0};
    if (operation != WIRE_CATALOG_DROP)
        tenants.named[to] = now;
}

static void tenant_write(uint64_t i)
{
    const unsigned step = (unsigned)prng_range(&t.rng, 1, PRIME);
    char sql[128];
    (void)snprintf(sql, sizeof(sql), "UPDATE t SET v = v + %u, other = randomblob(9000)", step);
    if (tenants.named[i].value == 0 || chance(15))
        tenant_run((struct tenant_call){.database = tenant_names[i], .sql = tenants.named[i].value ? "VACUUM" : schema});
    tenant_run((struct tenant_call){.database = tenant_names[i], .sql = sql});
    tenants.named[i].value += step;
}

static void tenants_begin(uint64_t seed, int64_t retention_s)
{
    has_tenants = true;
    tenants = (struct tenants){.index = 0};
    begin(seed, retention_s, ENTRIES_MAX);
    for (uint64_t i = 0; i < TENANTS; i++) {
        tenant_change(WIRE_CATALOG_CREATE, i, i);
        tenant_write(i);
    }
}

static void tenants_end(void)
{
    has_tenants = false;
    grace_s = 0;
    piece_bytes = UINT64_MAX;
    has_segments = true;
    end();
}

/* All at the index, and one at the time. */
static void check_tenants(const struct tenants *m)
{
    char path[DB_PATH_MAX];
    uint32_t count = 0;
    check_restore(at_index(m->index), m->index);
    for (size_t i = 0; i < TENANTS; i++)
        count += m->named[i].id != 0;
    assert_int_equal(t.others.count, count);
    for (const struct wire_database *d = t.records; d < t.records + count; d++) {
        const struct tenant *expected = &m->named[d->name[0] - 'a'];
        archive_restore_path("data", d->id, path, sizeof(path));
        assert_int_equal(d->id, expected->id);
        assert_int_equal(d->settings[WIRE_DATABASE_REQUESTS], expected->limit);
        assert_int_equal(d->last_index ? value_of(path) : 0, expected->value);
    }
    const uint64_t i = prng_below(&t.rng, TENANTS);
    t.database = slice_str(tenant_names[i]);
    assert_int_equal(restore((struct archive_target){.kind = ARCHIVE_TARGET_TIME, .ms = m->ms}),
                     m->named[i].id ? 0 : ERR_NO_DATABASE);
    assert_int_equal(t.rc ? 0 : value_of("data/out"), m->named[i].value);
    t.database.len = 0;
}

static unsigned objects_count(const char *extension, bool visible)
{
    unsigned count = 0;
    for (size_t i = 0; i < t.object_count; i++)
        count += t.objects[i].visible == visible && strstr(t.objects[i].name, extension);
    return count;
}

static void test_all_databases_equal_the_model_after_faults(void **state)
{
    static struct tenants past[STEPS];
    for (uint64_t seed = first_seed; (seed - first_seed) * RESTORES_PER_SEED <= restores; seed++) {
        print_message("seed %" PRIu64 "\n", seed);
        piece_bytes = seed % 3 == 1 ? 8000 : UINT64_MAX;
        tenants_begin(seed + 1, seed % 4 < 2 ? 15 : 3600);
        t.failure_percent = 5;
        for (int step = 0; step < STEPS; step++) {
            const uint64_t i = prng_below(&t.rng, TENANTS), to = prng_below(&t.rng, TENANTS);
            if (tenants.named[i].id == 0)
                tenant_change(WIRE_CATALOG_CREATE, i, i);
            else if (tenants.named[to].id == 0)
                tenant_change(WIRE_CATALOG_ALTER, i, to);
            else if (chance(20))
                tenant_change(WIRE_CATALOG_DROP, i, i);
            else
                tenant_write(i);
            past[step] = tenants;
            run_ms(prng_range(&t.rng, 5, 500));
            if (step % 20 == 19)
                disturb_leader();
        }
        const uint64_t since_ms = settle(1).last_ms + 1000 - (uint64_t)t.retention_s * 1000;
        assert_true(objects_count(".image", t.retention_s == 3600) > 0);
        for (int step = STEPS - 1; step >= 0 && past[step].ms >= since_ms; step -= 3)
            check_tenants(&past[step]);
        tenants_end();
    }
}

static void clocks_jump(int64_t seconds)
{
    t.has_wrong_clock = true;
    for (int i = 0; i < NODES; i++)
        host_wall_jump(t.members[i].host, seconds * (int64_t)ENV_S_NS);
}

static void newest_manifest_backdate(void)
{
    struct object *o = &t.objects[t.object_count - 1];

    assert_true(objects_count(".manifest", true) > 1);
    while (!strstr(o->name, ".manifest"))
        o--;
    struct archive_object fields = fields_of(o);
    fields.ms /= 2;
    (void)archive_object_name(&fields, o->name);
}

static void tenants_write_for(int seconds)
{
    for (int i = 0; i < seconds; i++, run_ms(1000))
        tenant_write(0);
}

/* A manifest from a clock that was behind looks older than the retention period. */
static void test_a_wrong_clock_expires_nothing_early(void **state)
{
    static const char *const extensions[] = {".manifest", ".log", ".image"};

    tenants_begin(1, 30);
    t.writes = false;
    tenants_write_for(8);
    newest_manifest_backdate();
    tenants_write_for(14);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(objects_count(extensions[i], false), 0);
    tenants_write_for(25);
    for (size_t i = 0; i < 3; i++)
        assert_true(objects_count(extensions[i], false) > 0);
    tenants_end();
}

static bool is_image_of_tenant(const struct object *o)
{
    return o->visible && fields_of(o).kind == ARCHIVE_IMAGE && fields_of(o).database_id != 0;
}

/* Returns the number of full ones. */
static unsigned tenant_images_lose(void)
{
    unsigned count = 0;
    for (struct object *o = t.objects; o < t.objects + t.object_count; o++) {
        count += is_image_of_tenant(o) && fields_of(o).base == 0;
        o->visible &= !is_image_of_tenant(o);
    }
    t.may_omit = true;
    return count;
}

static void test_only_changed_databases_are_copied(void **state)
{
    tenants_begin(1, 6);
    run_ms(6000);
    const uint64_t opened_count = leader()->node->counters.databases.opened;
    assert_int_equal(leader()->node->databases.count, 0);
    tenant_change(WIRE_CATALOG_DROP, 1, 1);
    run_ms(15000);
    assert_int_equal(leader()->node->counters.databases.opened, opened_count);
    assert_int_equal(objects_count(".dropped", true), 0);
    tenant_change(WIRE_CATALOG_ALTER, 0, 1);
    assert_true(settle(1).first > 100);
    check_tenants(&tenants);
    assert_int_equal(tenant_images_lose(), TENANTS - 1);
    check_restore(at_index(tenants.index), tenants.index);
    assert_int_equal(t.records[0].settings[WIRE_DATABASE_INCOMPLETE], WIRE_NOT_RESTORED);
    t.database = slice_str("b");
    check_refused(at_index(tenants.index), ERR_NOT_FOUND, ".image: the image is missing");
    t.database.len = 0;
    for (size_t i = 0; i < t.object_count; i++)
        t.objects[i].visible &= !strstr(t.objects[i].name, ".manifest");
    check_refused(at_index(tenants.index), ERR_NOT_FOUND, "the manifest is missing");
    tenants_end();
}

static void test_entries_stay_while_images_fail(void **state)
{
    grace_s = 3600;
    tenants_begin(2, 6);
    run_ms(4000);
    t.refuses_images = true;
    tenant_write(2);
    run_ms(15000);
    tenant_write(3);
    assert_non_null(strstr(archive_error(leader()->archive), "the database c: "));
    (void)settle(1);
    check_tenants(&tenants);
    tenants_end();
}

static void unreadable_begin(void)
{
    char dir[64], path[128];
    tenants_begin(2, 6);
    run_ms(15000); /* the image of c becomes older than all segments */
    t.refuses_images = true;
    tenant_write(2);
    snapshots = SNAPSHOTS_WAIT;
    for (int i = 0; i < NODES; i++) {
        run_ms(50);
        while (t.members[i].node->databases.count > 0)
            run_ms(10);
    }
    catalog_database_dir("data", tenants.named[2].id, dir, sizeof(dir));
    for (int i = 0; i < 2 * NODES; i++) {
        (void)snprintf(path, sizeof(path), "%s/snapshot/record.%c", dir, 'a' + i % 2);
        assert_int_equal(sim_disk_flip(host_disk(t.members[i / 2].host), path, 20, 5), 0);
    }
    tenant_write(3);
    t.refuses_images = false;
    snapshots = SNAPSHOTS_PASS;
}

static void test_an_unreadable_database_is_restored_from_older_objects(void **state)
{
    grace_s = 3600;
    unreadable_begin();
    run_ms(20000);
    tenant_write(0);
    assert_non_null(strstr(archive_error(leader()->archive), "the database c: cannot read"));
    assert_true(settle(1).first > 100);
    assert_in_range(objects_count(".manifest", true), 3, 12);
    check_tenants(&tenants);

    /* Without the older objects, the others remain. */
    for (size_t i = 0; i < t.object_count; i++)
        t.objects[i].visible &= !strstr(t.objects[i].name, ".manifest") || fields_of(&t.objects[i]).flags;
    t.database = slice_str("c");
    check_refused(at_index(tenants.index), ERR_NOT_FOUND, "could not read");
    t.database = slice_str("d");
    assert_int_equal(restore(at_index(tenants.index)), 0);
    assert_int_equal(value_of("data/out"), tenants.named[3].value);
    tenants_end();
}

static int backup_rc; /* -1: it is running */

static void backup_done(void *ctx, int rc)
{
    backup_rc = rc != 0;
}

static void backup_begin(struct env *e, void *archive)
{
    archive_update(archive, true, backup_done, NULL);
}

/* A load or a VACUUM cancels a running backup (internals/storage.md, "Loads"), and the workload has
 * both. */
static void backup_run(void)
{
    for (int attempt = 0; attempt < 100; attempt++) {
        const unsigned installed_before = t.installed_files;
        backup_rc = -1;
        assert_true(host_call(leader()->host, backup_begin, leader()->archive));
        for (int i = 0; backup_rc < 0; i++, run_ms(20))
            assert_true(i < 1000);
        if (backup_rc == 0)
            return;
        const char *why = archive_error(leader()->archive);
        const bool is_canceled = t.installed_files > installed_before && strstr(why, "canceled");
        if (!is_canceled && t.failure_percent == 0)
            fail_msg("the backup failed: %s", why);
    }
    fail_msg("no backup succeeded");
}

static void test_a_database_is_dropped_during_a_restore(void **state)
{
    enum { AT_IMAGE, AT_MANIFEST, IMAGES_LOST, CASES };
    char path[DB_PATH_MAX];
    for (int c = 0; c < CASES; c++) {
        has_segments = false;
        tenants_begin(1, 0);
        t.may_omit = true;
        t.writes = false;
        run_ms(5000);
        backup_run();
        sim_disk_file_put(host_disk(t.restorer), "data/object", "", 0);
        t.held = c == AT_MANIFEST ? ".manifest" : ".image";
        t.restoring = true;
        host_start(t.restorer, restore_boot, NULL);
        while (!t.is_waiting)
            run_ms(10);
        tenant_change(WIRE_CATALOG_DROP, 1, 1);
        backup_run();
        if (c == IMAGES_LOST)
            (void)tenant_images_lose();
        for (t.held = NULL; t.restoring;)
            run_ms(100);
        assert_int_equal(t.rc, 0);
        assert_int_equal(t.others.count, TENANTS - (c == AT_MANIFEST));
        for (const struct wire_database *d = t.records; d < t.records + t.others.count; d++) {
            const uint64_t of_others = c == IMAGES_LOST ? WIRE_NOT_RESTORED : 0;
            assert_int_equal(d->settings[WIRE_DATABASE_INCOMPLETE], d->name[0] == 'b' ? WIRE_DROPPED_MEANWHILE : of_others);
            archive_restore_path("data", d->id, path, sizeof(path));
            if (!d->settings[WIRE_DATABASE_INCOMPLETE])
                assert_int_equal(value_of(path), tenants.named[d->name[0] - 'a'].value);
        }
        tenants_end();
    }
}
