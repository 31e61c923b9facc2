/* Part of test_archive.c: the removal of a log that has grown while the store failed. */

/* When the store works again, the nodes remove all the segments of the log that they have kept for it.
 * Returns the size of the leader's log before that. */
static uint64_t long_log_release(uint64_t seed, uint64_t sync_ms)
{
    begin(seed, 3600, 10);
    t.failure_percent = 100;
    run_ms(20000);
    for (const struct member *m = t.members; m < t.members + NODES; m++)
        sim_disk_config(host_disk(m->host))->sync_ns = sync_ms * ENV_MS_NS;
    t.failure_percent = 0;
    return leader()->node->replication->log.stat.disk_bytes;
}

/* With syncs of 30 ms, one job of the log can outlast the heartbeat timeout of these nodes, and the
 * leader is replaced (docs/internals/defects.md). */
static void test_a_leader_stays_while_it_removes_a_long_log(void **state)
{
    for (uint64_t seed = 1; seed <= 2; seed++) { /* on disk and in memory */
        const uint64_t kept_bytes = long_log_release(seed, 20);
        const uint64_t term = leader()->node->view.hard.term;
        for (int i = 0; i < 100; i++, run_ms(200)) /* the removals must not count as a slow sync */
            assert_in_range(leader()->node->speed->report.log.least_ms, 0, 99);
        assert_int_equal(leader()->node->view.hard.term, term);
        assert_true(leader()->node->replication->log.stat.disk_bytes < kept_bytes / 4);
        end();
    }
}

static unsigned stopped_count;

static void part_stopped(void *ctx)
{
    stopped_count++;
}

static void stop_begin(struct env *e, void *ctx)
{
    struct member *m = ctx;
    env_timer_disarm(&m->timer);
    archive_stop(m->archive, part_stopped, NULL);
    node_stop(m->node, part_stopped, NULL);
}

/* Stops the leader when it has begun to remove its long log. */
static const struct node *stop_during_removal(uint64_t kept_bytes, bool transfers)
{
    struct member *m = leader();
    for (int i = 0; m->node->replication->log.stat.disk_bytes > kept_bytes - 8 * 4096;
         i++, run_ms(20))
        assert_true(i < 1000);
    stopped_count = 0;
    m->node->config.no_shutdown_transfer = !transfers;
    assert_true(host_call(m->host, stop_begin, m));
    return m->node;
}

/* After the next start, an idle node would keep the segments until its next snapshot. */
static void test_a_stop_completes_the_removal_of_a_long_log(void **state)
{
    const uint64_t kept_bytes = long_log_release(3, 30);
    const struct archive *archive = leader()->archive;
    const struct node *n = stop_during_removal(kept_bytes, true);
    run_ms(20000);
    assert_int_equal(stopped_count, 2);
    /* The log keeps what the stopped uploader has not seen in the store, however much the successor adds. */
    const uint64_t needless_index = min_u64(n->view.snapshot_index, archive_counters(archive).index);
    assert_true(needless_index > 400);
    assert_in_range(needless_index + 1 - n->replication->log.stat.first_index, 0, 40);
    end();
}

static void test_a_long_log_does_not_keep_a_stopping_leader_in_office(void **state)
{
    (void)stop_during_removal(long_log_release(3, 30), false);
    run_ms(2000);
    assert_int_equal(stopped_count, 2);
    end();
}

static void waits_skip(struct env *e, void *ctx)
{
    const struct member *m = ctx;
    node_stop_skip_waits(m->node);
}

static void test_a_second_signal_ends_the_wait_for_the_removal(void **state)
{
    const uint64_t kept_bytes = long_log_release(3, 30);
    struct member *m = leader();
    const struct node *n = stop_during_removal(kept_bytes, true);
    run_ms(2000);
    assert_true(stopped_count < 2);
    assert_true(host_call(m->host, waits_skip, m));
    run_ms(1000);
    assert_int_equal(stopped_count, 2);
    assert_true(n->replication->log.stat.disk_bytes > kept_bytes / 4);
    end();
}
