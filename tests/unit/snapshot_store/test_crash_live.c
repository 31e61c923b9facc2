/* test_crash_live.c — like test_crash.c, for a snapshot that uses the file of a live database as
 * its main set. It crashes updates, receives and starts in the other mode at every disk operation,
 * with every outcome of the pending writes.
 *
 * A fake replaces the database. It creates its file if there is no snapshot. It writes some pages
 * of a sealed update, unordered and without a sync. The stored snapshot writes the other pages. */
#include "snapshot_crash.h"

#define MAIN "n1/db.sqlite"

enum op_kind { OP_END, OP_UPDATE, OP_RECEIVE, OP_OWN, OP_REPLACE, OP_VERSION_1 };
struct op {
    enum op_kind kind; /* OWN, first: this run keeps the pages in the stored snapshot's own file */
    uint32_t main, keys, stride, load;
};
#define OPS(...) ((const struct op[]){__VA_ARGS__, {.kind = OP_END}})

static const struct crash_second scripts[] = {
    {"update and change", OPS({OP_UPDATE, 2, 0, 1, 0}, {OP_UPDATE, 2, 1, 2, 0})},
    {"shrink and grow",
     OPS({OP_UPDATE, 3, 1, 1, 0}, {OP_UPDATE, 1, 0, 2, 0}, {OP_UPDATE, 3, 1, 2, 0})},
    {"receive first", OPS({OP_RECEIVE, 3, 1, 1, 0}, {OP_UPDATE, 3, 1, 2, 0})},
    {"receive over an update",
     OPS({OP_UPDATE, 2, 0, 1, 0}, {OP_RECEIVE, 3, 1, 1, 0}, {OP_UPDATE, 2, 0, 2, 0})},
    {"replace by a load",
     OPS({OP_UPDATE, 2, 1, 1, 3}, {OP_REPLACE, 0, 0, 0, 0}, {OP_UPDATE, 4, 1, 2, 0})},
    {"begin in the other mode",
     OPS({OP_OWN, 0, 0, 0, 0}, {OP_UPDATE, 2, 0, 1, 0}, {OP_UPDATE, 2, 1, 2, 0})},
    {"receive few pages", OPS({OP_UPDATE, 3, 0, 1, 0}, {OP_RECEIVE, 4, 0, 3, 0})},
    {"convert version 1",
     OPS({OP_UPDATE, 2, 1, 1, 0}, {OP_VERSION_1, 0, 0, 0, 0}, {OP_UPDATE, 2, 1, 2, 0})},
};
enum { SCRIPT_COUNT = sizeof(scripts) / sizeof(scripts[0]), SCRIPT_RECEIVE = 2, SCRIPT_OWN = 5 };
static const struct crash_second seconds[] = {
    {"one more update", OPS({OP_UPDATE, 3, 1, 2, 0})},
    {"in the other mode", OPS({OP_OWN, 0, 0, 0, 0}, {OP_UPDATE, 3, 1, 2, 0})},
};

/* ---- disabling syncs ------------------------------------------------------------------------- */

#define SITE_TABLE(X)                                                                              \
    X(NONE, "none")                                                                                \
    X(OPEN_JOURNAL, "journal while opening")                                                       \
    X(JOURNAL, "journal at the seal")                                                              \
    X(FIRST_NAMES, "names of the first generation")                                                \
    X(FIRST_MAIN, "name of the live file, before the first update")                                \
    X(UPDATE_MAIN, "the live file, in an update")                                                  \
    X(REDO_MAIN, "the live file, in an update that is done again")                                 \
    X(PLACE, "new name of a file that is moved")                                                   \
    X(RECEIVED_NAMES, "names of a received generation")                                            \
    X(REPLACE_NAMES, "names of the generation that another file makes")                            \
    X(RECORD_A, "record.a")                                                                        \
    X(RECORD_B, "record.b")
enum site {
#define SITE_ENUM(name, text) SITE_##name,
    SITE_TABLE(SITE_ENUM)
#undef SITE_ENUM
        SITE_COUNT
};
static const char *const site_text[] = {
#define SITE_TEXT(name, text) text,
    SITE_TABLE(SITE_TEXT)
#undef SITE_TEXT
};
static enum doing { DOING_OPEN, DOING_UPDATE, DOING_RECEIVE, DOING_PLACE, DOING_REPLACE } doing;

static int site_of_file(struct env_file *f, const char *name)
{
    (void)f;
    if (strcmp(name, "journal") == 0)
        return doing == DOING_OPEN ? SITE_OPEN_JOURNAL : SITE_JOURNAL;
    if (strcmp(name, "db.sqlite") == 0)
        return doing == DOING_OPEN ? SITE_REDO_MAIN : SITE_UPDATE_MAIN;
    if (doing == DOING_UPDATE && strncmp(name, "record", 6) == 0)
        return name[7] == 'a' ? SITE_RECORD_A : SITE_RECORD_B;
    return SITE_NONE;
}

static int site_of_dir(const char *path)
{
    bool beside = strcmp(path, "n1") == 0;

    if (doing == DOING_UPDATE)
        return beside ? SITE_FIRST_MAIN : SITE_FIRST_NAMES;
    if (doing == DOING_RECEIVE)
        return SITE_RECEIVED_NAMES;
    if (doing == DOING_REPLACE)
        return SITE_REPLACE_NAMES;
    return SITE_PLACE;
}

static struct crash_syncs syncs = {.site_of_file = site_of_file, .site_of_dir = site_of_dir};

/* ---- the database ---------------------------------------------------------------------------- */

static struct { /* state of the current run */
    struct env *env;
    struct env_file *file;
    bool copied[PAGES_MAX + 1];
} database;

static int db_read(void *ctx, void *dst, size_t len, uint64_t offset, size_t *got)
{
    (void)ctx;
    return env_file_read(database.file, dst, len, offset, got);
}

static int db_write(void *ctx, uint32_t number, const void *bytes, size_t len)
{
    (void)ctx;
    if (database.copied[number])
        return 0;
    return env_file_write(database.file, bytes, len, (uint64_t)(number - 1) * len);
}

static int db_settle(void *ctx, uint64_t size)
{
    uint64_t now;
    (void)ctx;
    int rc = env_file_size(database.file, &now);
    if (rc == 0 && now < size)
        rc = env_file_truncate(database.file, size);
    return rc ? rc : env_file_sync(database.file);
}

static int db_begin(struct snapshot_store *store)
{
    static const uint8_t first_page[512] = "made before there was a snapshot";
    const struct snapshot_live live = {.read = db_read, .write = db_write, .finalize = db_settle};
    bool fresh = snapshot_store_now(store)->index == 0;
    int rc = 0;

    if (fresh)
        rc = env_file_remove(database.env, MAIN);
    if (rc == ERR_NOT_FOUND)
        rc = 0;
    if (rc == 0)
        rc = env_file_open(database.env, MAIN, fresh ? ENV_FILE_CREATE : 0, &database.file);
    if (rc == 0 && fresh)
        rc = env_file_write(database.file, first_page, sizeof(first_page), 0);
    if (rc == 0)
        snapshot_live_begin(store, &live);
    return rc;
}

static void db_end(struct snapshot_store *store)
{
    snapshot_live_end(store);
    env_file_close(database.file);
    database.file = NULL;
}

/* A checkpoint: of the changed pages every second one, the last ones first. */
static int db_copy(const struct model *from, const struct model *to)
{
    static uint8_t page[SNAPSHOT_PAGE_MAX];
    uint32_t bytes = to->page_bytes[0];
    int rc = 0;

    memset(database.copied, 0, sizeof(database.copied));
    for (uint32_t n = to->count[0]; rc == 0 && n >= 1; n--) {
        if (n % 2 || (n <= from->count[0] && from->version[0][n - 1] == to->version[0][n - 1]))
            continue;
        page_make(page, 0, n, to->version[0][n - 1], bytes);
        rc = env_file_write(database.file, page, bytes, (uint64_t)(n - 1) * bytes);
        database.copied[n] = true;
    }
    return rc;
}

/* ---- one process run ------------------------------------------------------------------------- */

static bool flushes; /* a transfer syncs each chunk */

static int receive(struct snapshot_store *store, struct expectation *b)
{
    struct snapshot_sink *r = NULL;
    struct err_text why;
    struct buf summary;
    bool complete = false;

    doing = DOING_RECEIVE;
    model_receive(&b->new, &b->old, b->new.count[SNAPSHOT_MAIN] == 4);
    buf_init(&summary, 4096);
    assert_int_equal(snapshot_sink_resume(store, 512, true, &r), 0);
    int rc = snapshot_sink_describe(r, SIZE_MAX, &summary);
    chunks_make(&b->new, buf_slice(&summary));
    buf_fini(&summary);
    for (size_t i = 0; rc == 0 && i < chunk_count; i++) {
        rc = snapshot_sink_chunk(r, slice_of(chunks[i].bytes, chunks[i].len), &complete, &why);
        if (rc == 0 && flushes)
            rc = snapshot_sink_flush(r);
    }
    bool patch = rc == 0 && snapshot_sink_is_patch(r);
    assert_int_equal(patch, b->new.count[SNAPSHOT_MAIN] == 4);
    if (patch) {
        rc = snapshot_sink_seal(r, &why);
    } else {
        rc = rc ? rc : snapshot_sink_fill(r, UINT64_MAX, &complete, &why);
        rc = rc ? rc : snapshot_sink_finalize(r);
        rc = rc ? rc : snapshot_sink_install(r);
    }
    if (rc)
        return rc;
    b->old = b->new;
    doing = DOING_PLACE;
    db_end(store);
    if (patch)
        rc = snapshot_patch_apply(store);
    if (rc == 0)
        rc = snapshot_place_finalize(store, &why);
    return rc ? rc : db_begin(store);
}

static int put_in_place(struct snapshot_store *store, struct expectation *b)
{
    struct err_text why;

    model_replace(&b->new, b->new.index + 1);
    db_end(store);
    doing = DOING_REPLACE;
    int rc = replace(store, &b->new);
    if (rc)
        return rc;
    b->old = b->new;
    doing = DOING_PLACE;
    rc = snapshot_place_finalize(store, &why);
    return rc ? rc : db_begin(store);
}

static int cut(struct snapshot_store *store, struct expectation *b, bool live)
{
    static struct model from;

    doing = DOING_UPDATE;
    from = b->old;
    int rc = update_seal(store, &from, &b->new);
    if (rc)
        return rc;
    b->old = b->new; /* sealed: it survives a crash */
    if (live)
        rc = db_copy(&from, &b->new);
    return rc ? rc : update_apply(store, 600);
}

static int version_1_restart(struct crash_run *l, const struct snapshot_place *place,
                             struct snapshot_store **store)
{
    struct expectation *b = l->expectation;
    struct err_text why;

    db_end(*store);
    snapshot_store_close(*store);
    version_1_make(l->disk, &b->old);
    b->old.tracked_from = b->new.tracked_from = b->old.index;
    b->old.earlier_to = b->new.earlier_to = 0;
    doing = DOING_OPEN;
    const int rc = snapshot_store_open_placed(l->env, DIR, place, store, &why);
    return rc ? rc : db_begin(*store);
}

static bool lazy;

static void process_run(struct crash_run *l)
{
    struct expectation *b = l->expectation;
    struct err_text why = {""};
    struct snapshot_store *store = NULL;
    const struct op *op = l->ops;
    struct snapshot_place place = {.main_path = MAIN,
                                   .live = !op || op->kind != OP_OWN,
                                   .lazy = lazy,
                                   .durable_index = b->old.index};

    doing = DOING_OPEN;
    memset(&database, 0, sizeof(database));
    database.env = l->env;
    int rc = snapshot_store_open_placed(l->env, DIR, &place, &store, &why);
    if (rc == 0 && place.live)
        rc = db_begin(store);
    crash_halt_if_failed(l, rc);
    if (rc) {
        crash_violation(l, "cannot be opened: %s: %.200s", err_name_of(rc), why.text);
        return;
    }
    expectation_settle(l, store);
    for (op = op && op->kind == OP_OWN ? op + 1 : op; op && !l->violation[0] && op->kind != OP_END;
         op++) {
        if (op->kind == OP_REPLACE) {
            rc = put_in_place(store, b);
        } else if (op->kind == OP_VERSION_1) {
            rc = version_1_restart(l, &place, &store);
        } else {
            const uint32_t count[SNAPSHOT_SET_COUNT] = {op->main, op->keys, op->load};
            model_step_all(&b->new, b->new.index + 1, count, op->stride);
            rc = op->kind == OP_RECEIVE ? receive(store, b) : cut(store, b, place.live);
        }
        crash_halt_if_failed(l, rc);
        const char *differs = rc ? err_name_of(rc) : model_differs(store, &b->old);
        if (differs) {
            crash_violation(l, "operation failed: %s", differs);
            return;
        }
    }
    if (place.live)
        db_end(store);
    snapshot_store_close(store);
}

/* ---- the search ------------------------------------------------------------------------------ */

static const struct expectation empty = {.old.state_bytes = 30, .new.state_bytes = 30};
static const struct crash_search search_begin = {.live = process_run,
                                                 .expectation_bytes = sizeof(struct expectation),
                                                 .expectation_first = &empty,
                                                 .syncs = &syncs};

/* broad: a full search at some crash points, and a sample at all others. */
static void script_search(struct crash_search *s, size_t i, uint64_t first, bool broad)
{
    struct crash_plan plan = {.name = scripts[i].name, .ops = scripts[i].ops, .first = first};

    plan.cut = broad ? (struct crash_effort){256, 4096} : (struct crash_effort){81, 1296};
    plan.cut_rest = (struct crash_effort){9, 144};
    plan.cut_every = broad ? 6 : 1;
    plan.seconds[0] = seconds[0];
    plan.seconds[1] = seconds[1];
    plan.second_every = broad ? 5 : 2;
    plan.second_cut = broad ? (struct crash_effort){2, 32} : (struct crash_effort){27, 432};
    crash_script_search(s, &plan);
}

static void test_every_crash_leaves_one_consistent_state(void **state)
{
    struct crash_search s = search_begin;

    (void)state;
    uint64_t created = crash_creation_ops(&s);
    for (size_t i = 0; i < SCRIPT_COUNT && !s.found; i++)
        script_search(&s, i, i ? created : 1, true);
    crash_search_check(&s, 1000, 6000, 300);
}

static void test_so_does_every_crash_of_a_lazy_store(void **state)
{
    struct crash_search s = search_begin;

    (void)state;
    lazy = true;
    for (size_t i = 0; i < SCRIPT_COUNT && !s.found; i++)
        script_search(&s, i, 1, true);
    lazy = false;
    crash_search_check(&s, 1000, 6000, 300);
}

/* The main file has two names for only one operation, which a sample of crash points can miss. */
static void test_the_mode_can_change_after_every_crash(void **state)
{
    struct crash_search s = search_begin;

    (void)state;
    uint64_t created = crash_creation_ops(&s);
    for (size_t i = SCRIPT_RECEIVE; i < SCRIPT_COUNT && !s.found; i++) {
        const struct crash_plan plan = {.name = scripts[i].name,
                                        .ops = scripts[i].ops,
                                        .first = created,
                                        .seconds = {{"start", OPS({OP_OWN, 0, 0, 0, 0})}},
                                        .second_cut = {16, 32}};
        crash_script_search(&s, &plan);
    }
    crash_search_check(&s, 1000, 6000, 300);
}

static void test_a_power_failure_may_follow_a_failed_sync(void **state)
{
    struct crash_search s = search_begin;

    (void)state;
    for (size_t i = 0; i < 2 * SCRIPT_COUNT && !s.found; i++) {
        struct crash_plan plan = {.name = scripts[i / 2].name,
                                  .ops = scripts[i / 2].ops,
                                  .seconds = {seconds[0]},
                                  .second_cut = {2, 4},
                                  .fails_sync = true};
        lazy = i % 2;
        crash_script_search(&s, &plan);
        plan.is_killed = true;
        crash_script_search(&s, &plan);
    }
    lazy = false;
    crash_search_check(&s, 1000, 6000, 300);
}

/* The next process finds the pages of the failed sync in the page cache, and is not sent them again. */
static void test_a_transfer_may_continue_after_a_failed_sync(void **state)
{
    struct crash_search s = search_begin;
    const struct crash_second transfer = {"receive", OPS({OP_RECEIVE, 3, 1, 1, 0})};
    const struct crash_plan plan = {.name = transfer.name,
                                    .ops = transfer.ops,
                                    .seconds = {transfer},
                                    .second_cut = {2, 4},
                                    .fails_sync = true};

    (void)state;
    flushes = true;
    crash_script_search(&s, &plan);
    flushes = false;
    crash_search_check(&s, 100, 300, 30);
}

static void test_a_repair_keeps_the_only_valid_record(void **state)
{
    struct crash_search s = search_begin;
    const struct crash_plan plan = {.name = scripts[0].name,
                                    .ops = scripts[0].ops,
                                    .seconds = {{"only a start", NULL}},
                                    .second_cut = {9, 9}};

    (void)state;
    crash_damage_search(&s, &plan, DIR "/record.a", 40);
    crash_damage_search(&s, &plan, DIR "/record.b", 40);
    crash_search_check(&s, 100, 100, 100);
}

static bool site_exempt(int site)
{
    (void)site;
    return false;
}

/* Where the sync matters most comes first. */
static void search_without(struct crash_search *s, int site)
{
    uint64_t created = crash_creation_ops(s);
    size_t first = 0;

    if (site == SITE_RECEIVED_NAMES)
        first = SCRIPT_RECEIVE;
    else if (site == SITE_PLACE)
        first = SCRIPT_OWN;
    script_search(s, first, created, false);
    for (size_t i = 0; i < SCRIPT_COUNT && !s->found; i++)
        script_search(s, i, created, false);
}

static void test_every_sync_is_needed(void **state)
{
    struct crash_search s = search_begin;

    (void)state;
    crash_syncs_check(&s, site_text, SITE_COUNT, site_exempt, search_without);
    chunks_drop();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_crash_leaves_one_consistent_state),
        cmocka_unit_test(test_so_does_every_crash_of_a_lazy_store),
        cmocka_unit_test(test_the_mode_can_change_after_every_crash),
        cmocka_unit_test(test_a_power_failure_may_follow_a_failed_sync),
        cmocka_unit_test(test_a_transfer_may_continue_after_a_failed_sync),
        cmocka_unit_test(test_a_repair_keeps_the_only_valid_record),
        cmocka_unit_test(test_every_sync_is_needed),
    };
    setvbuf(stdout, NULL, _IOLBF, 0);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
