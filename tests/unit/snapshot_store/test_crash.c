/* test_crash.c — crashes short scripts of updates, receives and replacements at every disk
 * operation, with every outcome of the pending writes (crash_search.h), also after a restart.
 *
 * The stored snapshot must open, and every page must verify. The whole snapshot must have one
 * state: that of the last seal, receive or replacement that returned, or that of the interrupted
 * one.
 *
 * The second half disables each sync in turn and requires that the search finds a violation. This
 * shows that each sync is needed (one only for full disks), and that the search can fail. */
#include "snapshot_crash.h"

enum op_kind { OP_END, OP_UPDATE, OP_RECEIVE, OP_REPLACE };
struct op {
    enum op_kind kind;
    uint32_t main, keys, stride, load;
};
#define OPS(...) ((const struct op[]){__VA_ARGS__, {.kind = OP_END}})

static const struct crash_second scripts[] = {
    {"update and change", OPS({OP_UPDATE, 2, 0, 1, 0}, {OP_UPDATE, 2, 1, 2, 0})},
    {"shrink and grow",
     OPS({OP_UPDATE, 3, 1, 1, 0}, {OP_UPDATE, 1, 0, 2, 0}, {OP_UPDATE, 3, 1, 2, 0})},
    {"receive first", OPS({OP_RECEIVE, 3, 1, 1, 0}, {OP_UPDATE, 3, 1, 2, 0})},
    {"receive over an update", OPS({OP_UPDATE, 2, 0, 1, 0}, {OP_RECEIVE, 3, 1, 1, 0},
                                   {OP_RECEIVE, 1, 0, 1, 2}, {OP_UPDATE, 2, 0, 2, 0})},
    {"replace by a load", OPS({OP_UPDATE, 2, 1, 1, 1}, {OP_UPDATE, 2, 1, 2, 3},
                              {OP_REPLACE, 0, 0, 0, 0}, {OP_UPDATE, 2, 1, 2, 0})},
};
enum {
    SCRIPT_COUNT = sizeof(scripts) / sizeof(scripts[0]),
    SCRIPT_RECEIVE = 2,
    SCRIPT_REPLACE = 4
};
static const struct crash_second second = {"one more update", OPS({OP_UPDATE, 3, 1, 2, 0})};

/* ---- disabling syncs ------------------------------------------------------------------------- */

#define SITE_TABLE(X)                                                                              \
    X(NONE, "none")                                                                                \
    X(PREPARE_A, "record.a before its first use")                                                  \
    X(PREPARE_B, "record.b before its first use")                                                  \
    X(OPEN_JOURNAL, "journal while opening")                                                       \
    X(JOURNAL, "journal at the seal")                                                              \
    X(FIRST_NAMES, "names of the first generation")                                                \
    X(INSTALL_NAMES, "names of a received generation")                                             \
    X(UPDATE_MAIN, "pages of an update")                                                           \
    X(UPDATE_TABLE, "checksums of an update")                                                      \
    X(UPDATE_KEYS, "pages of the second set of an update")                                         \
    X(RECEIVE_MAIN, "pages received")                                                              \
    X(RECEIVE_TABLE, "checksums of pages received")                                                \
    X(UPDATE_LOAD, "pages of a load")                                                              \
    X(REPLACE_NAMES, "names of the generation of a load")                                          \
    X(RECORD_A, "record.a")                                                                        \
    X(RECORD_B, "record.b")                                                                        \
    X(OPEN_A, "record.a while opening")                                                            \
    X(OPEN_B, "record.b while opening")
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
static enum doing { DOING_OPEN, DOING_UPDATE, DOING_RECEIVE, DOING_REPLACE } doing;

static uint64_t size_of(struct env_file *f)
{
    uint64_t size = 0;
    assert_int_equal(env_file_size(f, &size), 0);
    return size;
}

static enum site site_of_record(struct env_file *f, bool a)
{
    uint8_t magic[8];
    size_t got;
    assert_true(size_of(f) > 0);
    if (doing != DOING_OPEN)
        return a ? SITE_RECORD_A : SITE_RECORD_B;
    assert_int_equal(env_file_read(f, magic, sizeof(magic), 0, &got), 0);
    if (magic[0] == 0)
        return a ? SITE_PREPARE_A : SITE_PREPARE_B;
    return a ? SITE_OPEN_A : SITE_OPEN_B;
}

static int site_of_file(struct env_file *f, const char *name)
{
    if (strncmp(name, "record", 6) == 0)
        return (int)site_of_record(f, name[7] == 'a');
    if (strcmp(name, "journal") == 0)
        return (int)(doing == DOING_OPEN ? SITE_OPEN_JOURNAL : SITE_JOURNAL);
    bool table = strstr(name, ".sums") != NULL, main = strstr(name, ".main") != NULL;
    if (doing == DOING_RECEIVE)
        return table ? SITE_RECEIVE_TABLE : SITE_RECEIVE_MAIN;
    if (strstr(name, ".load"))
        return SITE_UPDATE_LOAD;
    if (table)
        return SITE_UPDATE_TABLE;
    return main ? SITE_UPDATE_MAIN : SITE_UPDATE_KEYS;
}

static int site_of_dir(const char *path)
{
    (void)path;
    if (doing == DOING_RECEIVE)
        return SITE_INSTALL_NAMES;
    if (doing == DOING_REPLACE)
        return SITE_REPLACE_NAMES;
    return SITE_FIRST_NAMES;
}

static struct crash_syncs syncs = {.site_of_file = site_of_file, .site_of_dir = site_of_dir};

/* ---- one process run ------------------------------------------------------------------------- */

static int receive(struct snapshot_store *store, const struct model *m)
{
    struct snapshot_sink *r = NULL;
    struct err_text why;
    bool complete = false;

    chunks_make(m, slice_of(NULL, 0));
    int rc = snapshot_sink_begin(store, &r);
    for (size_t i = 0; rc == 0 && i < chunk_count; i++)
        rc = snapshot_sink_chunk(r, slice_of(chunks[i].bytes, chunks[i].len), &complete, &why);
    if (rc == 0)
        rc = snapshot_sink_finalize(r);
    return rc ? rc : snapshot_sink_install(r);
}

static int op_run(struct snapshot_store *store, const struct op *op, struct expectation *b)
{
    static struct model from;

    from = b->old;
    if (op->kind == OP_REPLACE) {
        doing = DOING_REPLACE;
        model_replace(&b->new, b->new.index + 1);
        int rc = replace(store, &b->new);
        b->old = b->new;
        return rc;
    }
    const uint32_t count[SNAPSHOT_SET_COUNT] = {op->main, op->keys, op->load};
    model_step_all(&b->new, b->new.index + 1, count, op->stride);
    if (op->kind == OP_RECEIVE) {
        doing = DOING_RECEIVE;
        b->new.tracked_from = b->new.index;
        int rc = receive(store, &b->new);
        b->old = b->new;
        return rc;
    }
    doing = DOING_UPDATE;
    int rc = update_seal(store, &from, &b->new);
    if (rc == 0) {
        b->old = b->new; /* sealed: it survives a crash */
        rc = update_apply(store, 600);
    }
    return rc;
}

static void process_run(struct crash_run *l)
{
    struct expectation *b = l->expectation;
    struct err_text why = {""};
    struct snapshot_store *store = NULL;

    doing = DOING_OPEN;
    int rc = snapshot_store_open(l->env, DIR, &store, &why);
    if (rc) {
        crash_violation(l, "cannot be opened: %s: %.200s", err_name_of(rc), why.text);
        return;
    }
    expectation_settle(l, store);
    for (const struct op *op = l->ops; op && !l->violation[0] && op->kind != OP_END; op++) {
        rc = op_run(store, op, b);
        const char *differs = rc ? err_name_of(rc) : model_differs(store, &b->old);
        if (differs) {
            crash_violation(l, "operation failed: %s", differs);
            return;
        }
    }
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
    plan.cut_every = broad ? 4 : 1;
    plan.seconds[0] = second;
    plan.second_every = broad ? 3 : 1;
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
    crash_search_check(&s, 2000, 15000, 1000);
}

static bool site_exempt(int site)
{
    return site == SITE_PREPARE_B; /* it reserves space: a full disk shows up there */
}

/* Where the sync matters most comes first. */
static void search_without(struct crash_search *s, int site)
{
    uint64_t created = crash_creation_ops(s);
    bool cut = site == SITE_OPEN_JOURNAL || site == SITE_JOURNAL || site == SITE_FIRST_NAMES ||
               (site >= SITE_UPDATE_MAIN && site <= SITE_UPDATE_KEYS) || site >= SITE_RECORD_A;

    bool replaces = site >= SITE_UPDATE_LOAD && site <= SITE_REPLACE_NAMES;
    size_t first = SCRIPT_RECEIVE;

    if (replaces)
        first = SCRIPT_REPLACE;
    else if (cut)
        first = 0;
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
        cmocka_unit_test(test_every_sync_is_needed),
    };
    setvbuf(stdout, NULL, _IOLBF, 0);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
