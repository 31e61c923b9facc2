/* test_crash_store.c — crash tests of the log, snapshot and database of one node together. The
 * scripts apply entries, load chunks, take snapshots, compact the log and install a received
 * snapshot. They crash at every disk operation, with every outcome of the pending writes. After a
 * restart the node must have every acknowledged entry, and the database must match the last entry,
 * in memory and on disk.
 *
 * log_store/test_crash and snapshot_store/test_crash* test each module alone. This file tests the
 * invariants between them: the log reaches back to the stored snapshot, the stored snapshot is not
 * ahead of the log, and the database contains no leftovers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "crash_search.h"
#include "db_content.h"
#include "env/env_sim.h"

#include <cmocka.h>
#include <rq/db.h>
#include <rq/limits.h>
#include <rq/log_store.h>
#include <rq/snapshot_store.h>
#include <rq/util/crc.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>

#define DIR "n1"
#define MAIN DIR "/db.sqlite"

enum { ENTRIES = 14, STORE = 9, PIECE_BYTES = 4096 };

/* ---- the entries and their expected results -------------------------------------------------- */

struct payload {
    uint8_t *bytes;
    size_t len;
};
static struct {
    struct payload payload;
    uint64_t checksum, content; /* of the database after it */
} entry[ENTRIES + 1];           /* by index */

/* Copies and empties b. */
static struct payload payload_take(struct buf *b)
{
    struct payload p = {.bytes = malloc(buf_len(b)), .len = buf_len(b)};

    memcpy(p.bytes, buf_slice(b).data, p.len);
    buf_reset(b, 0);
    return p;
}

static struct db_config config_of(bool live)
{
    return (struct db_config){.path = MAIN,
                              .on_disk = live,
                              .live = live,
                              .cache_pages = 2000,
                              .wal_limit_bytes = 1 << 20};
}

static struct db_entry entry_of(uint64_t index)
{
    return (struct db_entry){.index = index,
                             .term = 1,
                             .kind = RAFT_ENTRY_NORMAL,
                             .payload =
                                 slice_of(entry[index].payload.bytes, entry[index].payload.len)};
}

/* ---- snapshots that another node sends ----------------------------------------------------------
 */

enum { SNAPSHOT_A = 9, SNAPSHOT_B = 13, CHUNKS_MAX = 32 };
static struct sent { /* built in advance: nothing else may be open during a crash */
    uint64_t index;
    struct payload chunk[CHUNKS_MAX];
    uint32_t count;
} sent[] = {{.index = SNAPSHOT_A}, {.index = SNAPSHOT_B}};
enum { SENT_COUNT = sizeof(sent) / sizeof(sent[0]) };

static int page_give(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    return snapshot_update_page(ctx, (enum snapshot_set)set, number, bytes);
}

/* The database as it is now, into the stored snapshot. *out: to be ended. */
static int snapshot_to_store(struct snapshot_store *store, struct db *d, struct db_snapshot **out)
{
    const struct snapshot_metadata *now = snapshot_store_now(store);
    const uint32_t known[DB_SET_COUNT] = {now->set[0].page_count, now->set[1].page_count, 0};
    struct err_text why;

    int rc = db_snapshot_begin(d, out, &why);
    if (rc)
        return rc;
    const struct db_snapshot_metadata *m = db_snapshot_metadata(*out);
    struct snapshot_metadata next = {.index = m->index, .term = m->term, .state = m->state};
    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        next.set[i].page_bytes = m->page_bytes[i];
        next.set[i].page_count = m->page_count[i];
    }
    rc = snapshot_update_begin(store, &next);
    if (rc == 0)
        snapshot_update_load(store, m->load_id, m->load_is_vacuum);
    rc = rc ? rc : db_snapshot_pages(*out, known, page_give, store);
    return rc ? rc : snapshot_update_seal(store);
}

static void snapshot_make(struct env *e, struct db *d, struct sent *to)
{
    struct snapshot_store *store;
    struct snapshot_source *s;
    struct db_snapshot *c;
    struct err_text why;
    struct buf chunk;
    bool done = false, last = false;
    char dir[32];

    (void)snprintf(dir, sizeof(dir), "sent%u", (unsigned)to->index); /* each from nothing */
    assert_int_equal(snapshot_store_open(e, dir, &store, &why), 0);
    assert_int_equal(snapshot_to_store(store, d, &c), 0);
    db_snapshot_end(c, false);
    while (!done)
        assert_int_equal(snapshot_update_apply(store, UINT64_MAX, &done), 0);
    assert_int_equal(snapshot_source_begin(store, &s), 0);
    buf_init(&chunk, 1 << 20);
    while (!last) {
        assert_int_equal(snapshot_source_next(s, 4096, &chunk, &last, &why), 0);
        assert_true(to->count < CHUNKS_MAX);
        to->chunk[to->count++] = payload_take(&chunk);
    }
    buf_fini(&chunk);
    snapshot_source_end(s);
    snapshot_store_close(store);
}

/* ---- one process run ------------------------------------------------------------------------- */

enum op_kind { OP_END, OP_APPEND, OP_SNAPSHOT, OP_INSTALL };
struct op {
    enum op_kind kind;
    uint64_t count; /* APPEND: entries; SNAPSHOT: trailing entries; INSTALL: which snapshot */
};
#define OPS(...) ((const struct op[]){__VA_ARGS__, {.kind = OP_END}})

struct expectation {
    uint64_t sure, maybe; /* last entry */
};

static bool live_mode, receiving, replacing;
static struct node {
    struct env *env;
    struct log_store *log;
    struct snapshot_store *stored;
    struct db *db;
    uint64_t last, compacted;
    const char *objection;
} node;

static int entry_found(void *ctx, uint64_t index, const struct wire_entry *e)
{
    struct node *n = ctx;

    if (index > ENTRIES || e->payload.len != entry[index].payload.len ||
        memcmp(e->payload.data, entry[index].payload.bytes, e->payload.len) != 0)
        n->objection = "the log has an entry that was never written";
    return 0;
}

static int page_from(void *ctx, unsigned set, uint32_t number, void *dst)
{
    struct err_text why;
    return snapshot_page_read(ctx, (enum snapshot_set)set, number, dst, &why);
}

static int main_read(void *ctx, void *dst, size_t len, uint64_t offset, size_t *got)
{
    return db_main_read(ctx, dst, len, offset, got);
}

static int main_write(void *ctx, uint32_t number, const void *bytes, size_t len)
{
    return db_main_write(ctx, number, bytes, len);
}

static int main_settle(void *ctx, uint64_t size)
{
    return db_main_finalize(ctx, size);
}

static struct db_source source_of(struct node *n)
{
    const struct snapshot_metadata *m = snapshot_store_now(n->stored);
    struct db_source source = {.page = page_from,
                               .ctx = n->stored,
                               .main_sums =
                                   live_mode ? snapshot_sums(n->stored, SNAPSHOT_MAIN) : NULL,
                               .metadata = {.index = m->index, .term = m->term, .state = m->state}};

    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        source.metadata.page_bytes[i] = m->set[i].page_bytes;
        source.metadata.page_count[i] = m->set[i].page_count;
    }
    return source;
}

static void database_lend(struct node *n)
{
    const struct snapshot_live live = {
        .read = main_read, .write = main_write, .finalize = main_settle, .ctx = n->db};

    if (live_mode)
        snapshot_live_begin(n->stored, &live);
}

/* As snapshot_tasks.c. */
static int load_page(void *ctx, uint32_t number, void *dst, struct err_text *why)
{
    struct node *n = ctx;
    return snapshot_page_read(n->stored, SNAPSHOT_LOAD, number, dst, why);
}

static int main_replace(void *ctx, const struct db_snapshot_metadata *m, struct db_source *source,
                        struct err_text *why)
{
    struct node *n = ctx;
    const struct snapshot_metadata next = {.index = m->index, .term = m->term, .state = m->state};

    snapshot_live_end(n->stored);
    replacing = true;
    int rc = snapshot_replace(n->stored, &next);
    replacing = false;
    if (rc == 0 && live_mode)
        rc = snapshot_place_finalize(n->stored, why);
    *source = source_of(n);
    if (rc == 0)
        database_lend(n);
    return rc;
}

static const struct db_replacer replacer = {
    .ctx = &node, .load_page = load_page, .replace = main_replace};

static int database_open(struct node *n, struct err_text *why)
{
    struct db_config c = config_of(live_mode);
    struct db_source source = source_of(n);

    c.replacer = &replacer;
    int rc = db_open(n->env, &c, source.metadata.index ? &source : NULL, &n->db, why);
    if (rc == 0)
        database_lend(n);
    return rc;
}

#define FIRST_LOAD_ID (UINT64_MAX - 8)
static uint8_t first_file[3 * PIECE_BYTES];
static bool offering; /* this node has received that file */

/* As node_load_file.c. */
static int file_offer(struct node *n)
{
    struct env_file *f = NULL;
    char path[100];

    snapshot_load_offer_path(DIR "/snapshot", FIRST_LOAD_ID, path, sizeof(path));
    int rc = env_file_open(n->env, path, ENV_FILE_CREATE, &f);
    rc = rc ? rc : env_file_write(f, first_file, sizeof(first_file), 0);
    rc = rc ? rc : env_file_sync(f);
    env_file_close(f);
    return rc ? rc : env_dir_sync(n->env, DIR "/snapshot");
}

/* As snapshot_take.c, all but the log. */
static int update_snapshot(struct node *n)
{
    struct db_snapshot *c = NULL;
    bool done = false;

    int rc = offering && snapshot_store_now(n->stored)->index == 4 ? file_offer(n) : 0;
    rc = rc ? rc : snapshot_to_store(n->stored, n->db, &c);
    if (rc == 0 && live_mode)
        rc = db_snapshot_wait_readers(c);
    for (bool copied = !live_mode; rc == 0 && !copied;)
        rc = snapshot_update_write(n->stored, UINT64_MAX, &copied);
    if (rc == 0 && live_mode)
        rc = db_snapshot_copy(c);
    if (c)
        db_snapshot_end(c, rc == 0);
    while (rc == 0 && !done)
        rc = snapshot_update_apply(n->stored, 4096, &done);
    return rc;
}

/* As main_file_replace.c, where an entry puts another main file in place. */
static int apply_upto(struct node *n, uint64_t from, uint64_t to)
{
    struct err_text why;
    int rc = 0;

    for (uint64_t i = from; rc == 0 && i <= to; i++) {
        struct db_entry e = entry_of(i);
        rc = db_apply(n->db, &e, 1, &why);
        if (rc != DB_PREPARE)
            continue;
        e.prepared = true;
        rc = snapshot_store_now(n->stored)->index == i - 1 ? 0 : update_snapshot(n);
        rc = rc ? rc : db_apply(n->db, &e, 1, &why);
    }
    return rc;
}

static int node_begin(struct node *n, struct err_text *why)
{
    struct snapshot_place place = {.main_path = MAIN, .live = live_mode};
    struct log_store_config config = {.dir = DIR "/raft", .segment_bytes = 4096, .spare_count = 1};
    struct log_store_recovered found = {.last_index = 0};

    int rc = env_dir_create(n->env, DIR);
    rc = rc ? rc : snapshot_store_open_placed(n->env, DIR "/snapshot", &place, &n->stored, why);
    rc = rc ? rc : log_store_open(n->env, &config, STORE, entry_found, n, &found, &n->log, why);
    rc = rc ? rc : database_open(n, why);
    if (rc)
        return rc;
    uint64_t stored = snapshot_store_now(n->stored)->index;
    n->last = found.last_index;
    n->compacted = found.compacted_index;
    if (found.compacted_index > stored)
        n->objection = "log and snapshot do not meet";
    if (found.last_index < stored) { /* as node_open.c: it was received just before a crash */
        rc = log_store_reset(n->log, stored, 1);
        n->last = n->compacted = stored;
    }
    if (rc == 0 && !n->objection)
        rc = apply_upto(n, stored + 1, n->last);
    return rc;
}

static const char *database_differs(struct node *n)
{
    struct err_text why;
    struct db_state s;
    uint64_t content = 0;

    if (n->objection || n->last == 0)
        return n->objection;
    db_state(n->db, &s);
    if (s.applied_index != n->last || s.checksum != entry[n->last].checksum)
        return "another checksum";
    if (db_content_hash(n->db, &content) || content != entry[n->last].content)
        return "another content";
    return db_integrity_check(n->db, &why) ? "SQLite finds damage" : NULL;
}

static int append(struct node *n, uint64_t count, struct expectation *b)
{
    struct wire_entry e[ENTRIES];

    if (n->last + count > ENTRIES)
        count = ENTRIES - n->last;
    if (count == 0)
        return 0;
    for (uint64_t i = 0; i < count; i++) {
        const struct payload *p = &entry[n->last + 1 + i].payload;
        e[i] = (struct wire_entry){
            .term = 1, .kind = RAFT_ENTRY_NORMAL, .payload = slice_of(p->bytes, p->len)};
    }
    b->maybe = n->last + count;
    int rc = log_store_append(n->log, n->last + 1, e, (uint32_t)count);
    if (rc)
        return rc;
    b->sure = b->maybe;
    n->last += count;
    return apply_upto(n, n->last - count + 1, n->last);
}

/* As snapshot_take.c. */
static int take_snapshot(struct node *n, uint64_t trailing)
{
    if (n->last == snapshot_store_now(n->stored)->index)
        return 0;
    int rc = update_snapshot(n);
    uint64_t upto = n->last > trailing ? n->last - trailing : 0;
    return rc || upto <= n->compacted
               ? rc
               : log_store_compact(n->log, n->compacted = upto, 1, UINT32_MAX);
}

static int receive(struct node *n, const struct sent *from)
{
    struct snapshot_sink *r = NULL;
    struct err_text why;
    bool complete = false;

    int rc = snapshot_sink_begin(n->stored, &r);
    for (uint32_t i = 0; rc == 0 && i < from->count; i++)
        rc = snapshot_sink_chunk(r, slice_of(from->chunk[i].bytes, from->chunk[i].len), &complete,
                                 &why);
    receiving = true;
    if (rc == 0)
        rc = snapshot_sink_finalize(r);
    receiving = false;
    return rc ? rc : snapshot_sink_install(r);
}

/* As snapshot_install.c: the log is kept if it matches the stored snapshot and continues after it.
 */
static int install(struct node *n, const struct sent *from, struct expectation *b)
{
    struct err_text why;

    if (from->index <= snapshot_store_now(n->stored)->index)
        return 0;
    if (from->index > n->last)
        b->maybe = from->index;
    int rc = receive(n, from);
    if (rc)
        return rc;
    b->sure = b->maybe;
    snapshot_live_end(n->stored);
    db_close(n->db);
    if (live_mode)
        rc = snapshot_place_finalize(n->stored, &why);
    rc = rc ? rc : database_open(n, &why);
    if (rc == 0 && from->index > n->last) {
        rc = log_store_reset(n->log, from->index, 1);
        n->last = n->compacted = from->index;
    }
    return rc ? rc : apply_upto(n, from->index + 1, n->last);
}

static int op_run(struct node *n, const struct op *op, struct expectation *b)
{
    switch (op->kind) {
    case OP_APPEND:
        return append(n, op->count, b);
    case OP_SNAPSHOT:
        return take_snapshot(n, op->count);
    case OP_INSTALL:
        return install(n, &sent[op->count], b);
    case OP_END:
        break;
    }
    return ERR_INVALID;
}

static void node_end(struct node *n)
{
    snapshot_live_end(n->stored);
    db_close(n->db);
    log_store_close(n->log);
    snapshot_store_close(n->stored);
}

static void process_run(struct crash_run *l)
{
    struct expectation *b = l->expectation;
    struct err_text why = {""};

    node = (struct node){.env = l->env};
    receiving = replacing = false;
    int rc = node_begin(&node, &why);
    if (rc) {
        crash_violation(l, "cannot be opened: %s: %.200s", err_name_of(rc), why.text);
        return;
    }
    const char *differs = database_differs(&node);
    if (differs || (node.last != b->sure && node.last != b->maybe)) {
        crash_violation(l, "starts with entry %llu, wanted %llu or %llu%s%s",
                        (unsigned long long)node.last, (unsigned long long)b->sure,
                        (unsigned long long)b->maybe, differs ? ": " : "", differs ? differs : "");
        return;
    }
    b->sure = b->maybe = node.last; /* a recovered state must persist */
    for (const struct op *op = l->ops; op && op->kind != OP_END; op++) {
        rc = op_run(&node, op, b);
        differs = rc ? err_name_of(rc) : database_differs(&node);
        if (differs) {
            crash_violation(l, "operation failed: %s", differs);
            return;
        }
    }
    node_end(&node);
}

/* ---- a leader makes the entries -------------------------------------------------------------- */

/* b: the next entry, sealed; it is emptied. */
static void entry_add(struct buf *b)
{
    uint64_t index = ++node.last;
    struct db_state s;

    assert_true(index <= ENTRIES);
    entry[index].payload = payload_take(b);
    assert_int_equal(apply_upto(&node, index, index), 0);
    db_state(node.db, &s);
    entry[index].checksum = s.checksum;
    assert_int_equal(db_content_hash(node.db, &entry[index].content), 0);
    for (unsigned k = 0; k < SENT_COUNT; k++)
        if (sent[k].index == index)
            snapshot_make(node.env, node.db, &sent[k]);
}

static void on_write(struct db_sink *s, int64_t id, int64_t rows, uint64_t ns)
{
    (void)s;
    (void)id;
    (void)rows;
    (void)ns;
}

static void write_add(struct buf *b, const char *sql)
{
    static const struct db_sink_ops ops = {.write = on_write};
    static uint64_t proposed_index;
    struct err_text why;

    wire_cmd_begin(b, WIRE_CMD_EXECUTE, 0, slice_of(NULL, 0));
    wire_cmd_statement(b, slice_str(sql));
    assert_int_equal(wire_cmd_finish(b), 0);
    struct db_write w = {.payload = buf_slice(b), .sink = &(struct db_sink){.ops = &ops}};
    struct db_batch batch = {.term = 1, .proposed_index = proposed_index, .writes = &w, .count = 1};
    assert_int_equal(db_write(node.db, &batch, &why), 0);
    buf_reset(b, 0);
    assert_int_equal(db_write_entry(node.db, b, &why), 0);
    proposed_index = node.last + 1;
    entry_add(b);
}

static void load_add(struct buf *b, enum wire_cmd_kind kind, const struct wire_load *l)
{
    assert_int_equal(wire_cmd_load(b, kind, l), 0);
    wire_cmd_seal(b->data, buf_len(b), 1, 0);
    entry_add(b);
}

static void file_add(struct buf *b, uint64_t id, const char *sql)
{
    struct db_checksum sum = {0};
    sqlite3_int64 len;
    sqlite3 *conn;

    assert_int_equal(sqlite3_open(":memory:", &conn), SQLITE_OK);
    assert_int_equal(sqlite3_exec(conn, sql, NULL, NULL, NULL), SQLITE_OK);
    uint8_t *bytes = sqlite3_serialize(conn, "main", &len, 0);
    const struct slice file = slice_of(bytes, (size_t)len);
    db_import_prepare(bytes, file.len);
    if (id == FIRST_LOAD_ID)
        memcpy(first_file, bytes, sizeof(first_file));
    db_checksum_add(&sum, file);
    for (size_t at = 0; at < file.len; at += PIECE_BYTES)
        load_add(
            b, WIRE_CMD_LOAD_CHUNK,
            &(struct wire_load){.id = id, .at = at, .bytes = slice_of(bytes + at, PIECE_BYTES)});
    load_add(b, WIRE_CMD_LOAD_INSTALL,
             &(struct wire_load){
                 .id = id, .at = file.len, .digest = crc32c(0, bytes, file.len), .sum = sum.sum});
    sqlite3_free(bytes);
    assert_int_equal(sqlite3_close(conn), SQLITE_OK);
}

static void model_make(void)
{
    struct sim_disk_config config;
    struct err_text why;
    struct buf b;

    assert_int_equal(db_library_init(true), 0);
    sim_disk_config_default(&config, 1);
    struct sim_disk *disk = sim_disk_create(&config);
    node = (struct node){.env = env_sim_create(disk, 1)};
    assert_int_equal(node_begin(&node, &why), 0);
    buf_init(&b, LIMIT_ENTRY_BYTES);
    load_add(&b, WIRE_CMD_LOAD_DROP, &(struct wire_load){.id = 1}); /* it begins the term */
    write_add(&b, "CREATE TABLE t(id INTEGER PRIMARY KEY, v);"
                  "INSERT INTO t(v) VALUES(zeroblob(3000)),(1),(2)");
    write_add(&b, "INSERT INTO t(v) VALUES(zeroblob(6000))");
    write_add(&b, "UPDATE t SET v=random() WHERE id<3");
    file_add(&b, FIRST_LOAD_ID,
             "CREATE TABLE t(id INTEGER PRIMARY KEY, v);"
             "INSERT INTO t(v) VALUES('loaded'),(zeroblob(5000))");
    assert_int_equal(node.last, 8);
    write_add(&b, "INSERT INTO t(v) VALUES('behind the load')");
    write_add(&b, "DELETE FROM t WHERE id=2");
    file_add(&b, 8, "CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
    write_add(&b, "INSERT INTO t(v) VALUES('last')");
    assert_int_equal(node.last, ENTRIES);
    buf_fini(&b);
    node_end(&node);
    env_sim_destroy(node.env);
    sim_disk_destroy(disk);
}

/* ---- the search ------------------------------------------------------------------------------ */

static const struct crash_second scripts[] = {
    {"apply and snapshot", OPS({OP_APPEND, 1}, {OP_APPEND, 2}, {OP_SNAPSHOT, 1}, {OP_APPEND, 1})},
    {"a load, a snapshot between its chunks",
     OPS({OP_APPEND, 4}, {OP_APPEND, 2}, {OP_SNAPSHOT, 100}, {OP_APPEND, 1}, {OP_APPEND, 1},
         {OP_SNAPSHOT, 1})},
    {"a boot: a load, and a snapshot that compacts the whole log",
     OPS({OP_APPEND, 8}, {OP_SNAPSHOT, 1}, {OP_APPEND, 2})},
    {"a snapshot that lies ahead",
     OPS({OP_APPEND, 2}, {OP_SNAPSHOT, 1}, {OP_APPEND, 1}, {OP_INSTALL, 0}, {OP_APPEND, 1},
         {OP_SNAPSHOT, 1}, {OP_INSTALL, 1}, {OP_APPEND, 1})},
    {"a snapshot within the log", OPS({OP_APPEND, 10}, {OP_INSTALL, 0}, {OP_APPEND, 1})},
    {"two loads",
     OPS({OP_APPEND, 10}, {OP_SNAPSHOT, 1}, {OP_APPEND, 3}, {OP_SNAPSHOT, 1}, {OP_APPEND, 1})},
    {"a load whose file is offered",
     OPS({OP_APPEND, 4}, {OP_SNAPSHOT, 100}, {OP_APPEND, 1}, {OP_SNAPSHOT, 100}, {OP_APPEND, 3})},
};
enum { SCRIPT_COUNT = sizeof(scripts) / sizeof(scripts[0]) };
static const struct crash_second second = {"more",
                                           OPS({OP_APPEND, 2}, {OP_SNAPSHOT, 1}, {OP_APPEND, 1})};

#define SITE_TABLE(X)                                                                              \
    X(NONE, "none")                                                                                \
    X(LOG, "segments of the log")                                                                  \
    X(LOG_NAMES, "names of segments")                                                              \
    X(JOURNAL, "the stored snapshot's journal")                                                    \
    X(MAIN, "pages of the database")                                                               \
    X(KEYS, "pages of the keys")                                                                   \
    X(RECORD, "the first record")                                                                  \
    X(RECEIVED_NAMES, "names of a received snapshot's files")                                      \
    X(LOAD, "pages of a load")                                                                     \
    X(REPLACED_NAMES, "names of the files where a load becomes the database")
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

static bool ends_in(const char *name, const char *end)
{
    size_t n = strlen(name), m = strlen(end);
    return n >= m && strcmp(name + n - m, end) == 0;
}

static int site_of_file(struct env_file *f, const char *name)
{
    (void)f;
    if (ends_in(name, ".seg"))
        return SITE_LOG;
    if (strcmp(name, "journal") == 0)
        return SITE_JOURNAL;
    if (ends_in(name, ".main") || ends_in(name, "db.sqlite"))
        return SITE_MAIN;
    if (ends_in(name, ".keys"))
        return SITE_KEYS;
    if (ends_in(name, ".load"))
        return SITE_LOAD;
    return strcmp(name, "record.a") == 0 ? SITE_RECORD : SITE_NONE;
}

static int site_of_dir(const char *path)
{
    if (ends_in(path, "/raft"))
        return SITE_LOG_NAMES;
    if (receiving)
        return SITE_RECEIVED_NAMES;
    if (replacing)
        return SITE_REPLACED_NAMES;
    return SITE_NONE;
}

static struct crash_syncs syncs = {.site_of_file = site_of_file, .site_of_dir = site_of_dir};
static const struct crash_search search_begin = {
    .live = process_run, .expectation_bytes = sizeof(struct expectation), .syncs = &syncs};

static void script_search(struct crash_search *s, size_t i, uint64_t first)
{
    struct crash_plan plan = {.name = scripts[i].name,
                              .ops = scripts[i].ops,
                              .first = first,
                              .cut = {27, live_mode ? 256 : 4096},
                              .cut_rest = {live_mode ? 3 : 9, live_mode ? 16 : 64},
                              .cut_every = 12,
                              .seconds = {second},
                              .second_every = live_mode ? 60 : 25,
                              .second_cut = {3, 8}};
    offering = strstr(plan.name, "offered") != NULL;
    crash_script_search(s, &plan);
}

/* On disk the WAL is never synced, so that at most points more is pending than can be tried out. */
static void search_all(bool live, uint64_t points, uint64_t cuts, uint64_t exhaustive)
{
    struct crash_search s = search_begin;

    live_mode = live;
    uint64_t created = crash_creation_ops(&s);
    for (size_t i = 0; i < SCRIPT_COUNT && !s.found; i++)
        script_search(&s, i, i ? created : 1);
    crash_search_check(&s, points, cuts, exhaustive);
}

static void test_in_memory_every_crash_leaves_what_was_acknowledged(void **state)
{
    (void)state;
    search_all(false, 1200, 10000, 500);
}

static void test_on_disk_every_crash_leaves_what_was_acknowledged(void **state)
{
    (void)state;
    search_all(true, 2000, 6000, 15);
}

static bool site_exempt(int site)
{
    (void)site;
    return false;
}

static void search_without(struct crash_search *s, int site)
{
    (void)site;
    uint64_t created = crash_creation_ops(s);
    for (size_t i = 0; i < SCRIPT_COUNT && !s->found; i++)
        script_search(s, i, created);
}

static void test_every_sync_is_needed(void **state)
{
    (void)state;
    for (int live = 0; live < 2; live++) {
        struct crash_search s = search_begin;
        live_mode = live != 0;
        crash_syncs_check(&s, site_text, SITE_COUNT, site_exempt, search_without);
    }
}

static int set_up(void **state)
{
    (void)state;
    model_make();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    for (uint64_t i = 1; i <= ENTRIES; i++)
        free(entry[i].payload.bytes);
    for (unsigned k = 0; k < SENT_COUNT; k++)
        for (uint32_t i = 0; i < sent[k].count; i++)
            free(sent[k].chunk[i].bytes);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_in_memory_every_crash_leaves_what_was_acknowledged),
        cmocka_unit_test(test_on_disk_every_crash_leaves_what_was_acknowledged),
        cmocka_unit_test(test_every_sync_is_needed),
    };
    setvbuf(stdout, NULL, _IOLBF, 0);
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
