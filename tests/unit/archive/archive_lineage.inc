/* Part of test_archive.c: a cluster that starts from older copies of its disks. */

/* disks: transferred; NULL: the nodes keep theirs. */
static void cluster_restart(struct sim_disk **disks)
{
    for (int i = 0; i < NODES; i++)
        host_crash(t.members[i].host, HOST_CRASH_PROCESS);
    for (int i = 0; i < NODES; i++) {
        if (disks)
            sim_disk_destroy(host_disk_swap(t.members[i].host, disks[i]));
        host_start(t.members[i].host, boot, &t.members[i]);
    }
    run_ms(3000);
}

static void take_over_now(struct env *e, void *ctx)
{
    const struct member *m = ctx;

    archive_take_over(m->archive, archive_counters(m->archive).rival_id);
}

static void copies_check(bool in_same_term)
{
    struct sim_disk *copies[NODES];

    increments_begin(0);
    grace_s = 3600; /* for the abandoned branch */
    increment_store();
    const int64_t shared = tenants.named[0].value;
    const uint64_t cluster_id = leader()->node->cluster_id;
    for (int i = 0; i < NODES; i++)
        copies[i] = sim_disk_clone(host_disk(t.members[i].host), 1);
    if (!in_same_term)
        cluster_restart(NULL);
    increment_store();
    assert_int_equal(archive_counters(leader()->archive).branch_id, cluster_id);

    /* The copies pass the index of the archive, and begin another term, before they see the store. */
    cluster_restart(copies);
    for (int i = 0; i < 5; i++)
        tenant_run(
            (struct tenant_call){.database = i ? "b" : "a", .sql = "UPDATE t SET v = v + 7"});
    tenants.named[0].value = shared + 7;
    const size_t object_count = t.object_count;
    cluster_restart(NULL);
    assert_true(host_call(leader()->host, backup_begin, leader()->archive));
    run_ms(3000);
    assert_int_equal(archive_counters(leader()->archive).rival_id, cluster_id);
    assert_int_equal(t.object_count, object_count);
    assert_int_equal(restore((struct archive_target){.cluster_id = 0}), ERR_INVALID);
    host_post(leader()->host, 0, take_over_now, leader());
    backup_run();
    check_latest();

    isolate(leader());
    run_ms(1500);
    increment_store();
    assert_int_equal(archive_counters(leader()->archive).branch_id, cluster_id + 1);
    check_latest();
    assert_int_equal(restore((struct archive_target){.cluster_id = cluster_id}), 0);
    assert_int_equal(value_of("data/out"), shared + 1);
    tenants_end();
}

static void test_a_cluster_from_older_copies_uploads_only_when_it_is_chosen(void **state)
{
    copies_check(true);
    copies_check(false);
}

static void test_the_newest_stretches_survive_encoding(void **state)
{
    enum { LAST = CATALOG_STRETCHES_MAX + 1 };
    struct archive_lineage l = {.cluster_id = 7, .index = LAST, .term = LAST};
    struct archive_object o = {.cluster_id = 7, .kind = ARCHIVE_MANIFEST, .last = 2};
    const struct archive_listing c = {.at = &o, .count = 1};
    struct catalog_lineage noted = {.count = 0}, refused = {.count = 0};
    struct buf b;

    for (uint64_t i = 1; i <= LAST; i++)
        catalog_lineage_note(&noted, i, i, RAFT_ENTRY_NOOP, slice_str(""));
    buf_init(&b, CATALOG_BYTES_MAX);
    catalog_lineage_put(&b, &noted);
    assert_int_equal(catalog_lineage_get(buf_slice(&b), LAST - 1, &refused), ERR_PROTOCOL);
    assert_int_equal(catalog_lineage_get(buf_slice(&b), LAST, &l.log), 0);
    buf_fini(&b);

    o.stretch_id = catalog_lineage_at(&noted, o.last);
    assert_int_equal(archive_lineage_branch(&c, &l), 7);
    o.last = 1; /* too old for a proof */
    assert_int_equal(archive_lineage_branch(&c, &l), 8);
    l.branch_id = 7;
    assert_true(archive_lineage_needs_manifest(&c, &l));
    o.last = LAST;
    assert_false(archive_lineage_needs_manifest(&c, &l));
}

/* command: of the previous term; NULL: it is in a snapshot of 1.1. */
static uint64_t branch_after_election(const char *command, struct archive_object *o)
{
    struct archive_lineage l = {.cluster_id = 7, .index = 4, .term = 4};

    if (command) {
        catalog_lineage_note(&l.log, 1, 2, RAFT_ENTRY_NOOP, slice_str(""));
        catalog_lineage_note(&l.log, 2, 2, RAFT_ENTRY_NORMAL, slice_str(command));
    }
    for (uint64_t i = 3; i <= l.index; i++)
        catalog_lineage_note(&l.log, i, i, RAFT_ENTRY_NOOP, slice_str(""));
    if (o->stretch_id == 0) /* the first caller uploads it */
        o->stretch_id = catalog_lineage_at(&l.log, o->last);
    return archive_lineage_branch(&(struct archive_listing){.at = o, .count = 1}, &l);
}

static void test_upgraded_nodes_with_different_snapshots_share_a_branch(void **state)
{
    struct archive_object o = {.cluster_id = 7, .kind = ARCHIVE_MANIFEST, .last = 4};

    assert_int_equal(branch_after_election("write", &o), 7);
    assert_int_equal(branch_after_election(NULL, &o), 7);
    assert_int_equal(branch_after_election("write of a copy", &o), 8);
    o.stretch_id = 0;
    assert_int_equal(branch_after_election(NULL, &o), 7);
    assert_int_equal(branch_after_election("write", &o), 7);
}
