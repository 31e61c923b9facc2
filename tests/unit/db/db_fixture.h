/* db_fixture.h — a node's database on a simulated disk, requests built from short texts, and a sink
 * that records all calls. A node that executes writes has a follower, which applies its entries and
 * must come to the same bytes. Shared by the db tests. All definitions are static. */
#ifndef DB_FIXTURE_H
#define DB_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "db_content.h"
#include "env/env_sim.h"
#include <rq/db.h>
#include <rq/limits.h>
#include <rq/util/crc.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define UNUSED __attribute__((unused))
/* Several texts, and how many. */
#define ARRAY(...)                                                                                 \
    ((const char *const[]){__VA_ARGS__}), sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *)
#define US "\x1f" /* between an SQL text and its parameters: "SELECT ?" US "i5" */

/* ---- the recording sink ---------------------------------------------------------------------- */

struct record {
    struct db_sink sink; /* first */
    char *text;
    size_t len, cap;
    size_t notes;      /* length of the prefix of text that a request error keeps */
    uint32_t rows_max; /* row() stops after this many rows; 0: never */
    uint32_t rows;
    struct env *tick; /* each row takes a millisecond; NULL: no time */
};

static void put(struct record *r, const char *bytes, size_t len)
{
    if (r->len + len + 1 > r->cap) {
        r->cap = (r->len + len + 1) * 2;
        r->text = realloc(r->text, r->cap);
    }
    memcpy(r->text + r->len, bytes, len);
    r->len += len;
    r->text[r->len] = '\0';
}

static void PRINTF_LIKE(2, 3) record_printf(struct record *r, const char *fmt, ...)
{
    char line[600];
    va_list ap;

    va_start(ap, fmt);
    int n = vsnprintf(line, sizeof(line), fmt, ap);
    va_end(ap);
    put(r, line, (size_t)n < sizeof(line) ? (size_t)n : sizeof(line) - 1);
}

static void on_reset(struct db_sink *s)
{
    struct record *r = (struct record *)s;
    r->len = 0;
    r->notes = 0;
    r->rows = 0;
    if (r->text)
        r->text[0] = '\0';
}

static void on_note(struct db_sink *s, enum db_note note, uint64_t index)
{
    static const char *const message[] = {"", "replayed", "key reused", "unmet", "expired"};
    struct record *r = (struct record *)s;

    assert_int_equal(r->len, r->notes); /* before all else */
    record_printf(r, "note %s %llu\n", message[note], (unsigned long long)index);
    r->notes = r->len;
}

static void on_blank(struct db_sink *s, bool as_query)
{
    record_printf((struct record *)s, "blank%s\n", as_query ? " query" : "");
}

static void on_write(struct db_sink *s, int64_t id, int64_t rows, uint64_t elapsed)
{
    (void)elapsed;
    record_printf((struct record *)s, "write %lld %lld\n", (long long)id, (long long)rows);
}

static void on_columns(struct db_sink *s, const struct db_columns *c)
{
    for (uint32_t i = 0; i < c->count; i++)
        record_printf((struct record *)s, "%s%.*s:%.*s", i ? "," : "columns ", (int)c->names[i].len,
                      (const char *)c->names[i].data, (int)c->decltypes[i].len,
                      c->decltypes[i].len ? (const char *)c->decltypes[i].data : "");
    record_printf((struct record *)s, "\n");
}

static int on_row(struct db_sink *s, const struct db_value *v, uint32_t count)
{
    struct record *r = (struct record *)s;

    for (uint32_t i = 0; i < count; i++) {
        record_printf(r, "%s", i ? "|" : "row ");
        if (v[i].type == DB_NULL)
            record_printf(r, "null");
        else if (v[i].type == DB_INTEGER)
            record_printf(r, "%lld", (long long)v[i].integer);
        else if (v[i].type == DB_REAL)
            record_printf(r, "%.17gr", v[i].real);
        else if (v[i].bytes.len)
            put(r, (const char *)v[i].bytes.data, v[i].bytes.len);
    }
    record_printf(r, "\n");
    if (r->tick)
        assert_true(env_sim_advance(r->tick, ENV_MS_NS));
    return r->rows_max && ++r->rows >= r->rows_max;
}

static void on_end(struct db_sink *s, uint64_t elapsed)
{
    (void)elapsed;
    record_printf((struct record *)s, "end\n");
}

static void on_error(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text)
{
    (void)sqlite_rc;
    record_printf((struct record *)s, "error%s %.*s\n", as_query ? " query" : "", (int)text.len,
                  (const char *)text.data);
}

static void on_request_error(struct db_sink *s, struct slice text)
{
    struct record *r = (struct record *)s;

    r->len = r->notes;
    record_printf(r, "request error %.*s\n", (int)text.len, (const char *)text.data);
}

static UNUSED void record_init(struct record *r)
{
    static const struct db_sink_ops ops = {.reset = on_reset,
                                           .note = on_note,
                                           .blank = on_blank,
                                           .write = on_write,
                                           .columns = on_columns,
                                           .row = on_row,
                                           .end = on_end,
                                           .error = on_error,
                                           .request_error = on_request_error};
    memset(r, 0, sizeof(*r));
    r->sink.ops = &ops;
    put(r, "", 0);
}

static UNUSED void record_fini(struct record *r)
{
    free(r->text);
}

/* ---- payloads -------------------------------------------------------------------------------- */

struct payload {
    uint8_t *bytes;
    size_t len;
};

/* Frees the buffer. */
static struct payload payload_take(struct buf *b)
{
    struct payload p = {malloc(buf_len(b)), buf_len(b)};

    memcpy(p.bytes, buf_slice(b).data, p.len);
    buf_fini(b);
    return p;
}

static void add_param(struct buf *b, char *text)
{
    struct wire_param p;
    char *equals = text[0] == '$' ? strchr(text, '=') : NULL;

    memset(&p, 0, sizeof(p));
    if (equals) {
        p.name = slice_of(text + 1, (size_t)(equals - text) - 1);
        text = equals + 1;
    }
    switch (text[0]) {
    case 'i':
        p.type = WIRE_INTEGER;
        p.integer = strtoll(text + 1, NULL, 10);
        break;
    case 'r':
        p.type = WIRE_REAL;
        p.real = strtod(text + 1, NULL);
        break;
    case 't':
    case 'b':
        p.type = text[0] == 't' ? WIRE_TEXT : WIRE_BLOB;
        p.bytes = slice_str(text + 1);
        break;
    default:
        p.type = WIRE_NULL;
    }
    wire_cmd_param(b, &p);
}

static void add_statement(struct buf *b, const char *text)
{
    char *copy = strdup(text), *next = strchr(copy, US[0]);
    size_t len = next ? (size_t)(next - copy) : strlen(copy);

    wire_cmd_statement(b, slice_of(copy, len));
    while (next) {
        char *at = next + 1;
        next = strchr(at, US[0]);
        if (next)
            *next = '\0';
        add_param(b, at);
    }
    free(copy);
}

/* kind: 'e' execute, 'r' request, 'q' query, 'u' the leader's own, 'l' SQL text of a load; a
 * capital letter: with the transaction flag. */
static UNUSED struct payload payload_make_keyed(char kind, struct slice key, const char *const *sql,
                                                size_t count)
{
    struct buf b;
    char lower = (char)(kind | 0x20);
    enum wire_cmd_kind command = WIRE_CMD_EXECUTE;
    uint16_t flags = 0;

    if (lower == 'q')
        command = WIRE_CMD_QUERY;
    else if (lower == 'r')
        command = WIRE_CMD_REQUEST;
    if (kind != lower)
        flags = WIRE_CMD_TRANSACTION;
    else if (kind == 'u')
        flags = WIRE_CMD_MAINTENANCE;
    else if (kind == 'l')
        flags = WIRE_CMD_LOAD_TEXT;
    buf_init(&b, 16 * 1024 * 1024);
    wire_cmd_begin(&b, command, flags, key);
    for (size_t i = 0; i < count; i++)
        add_statement(&b, sql[i]);
    assert_int_equal(wire_cmd_finish(&b), 0);
    return payload_take(&b);
}

static UNUSED struct payload payload_make(char kind, const char *const *sql, size_t count)
{
    return payload_make_keyed(kind, slice_of(NULL, 0), sql, count);
}

/* ---- database files -------------------------------------------------------------------------- */

static int file_reserve_bytes; /* of each page, of the next files */

/* A file of the given page size, made by SQL; free() it. */
static UNUSED struct payload file_make(int page_bytes, const char *sql)
{
    struct payload p;
    sqlite3 *conn;
    sqlite3_int64 len;
    char page[64];

    assert_int_equal(sqlite3_open(":memory:", &conn), SQLITE_OK);
    snprintf(page, sizeof(page), "PRAGMA page_size=%d;", page_bytes);
    assert_int_equal(sqlite3_exec(conn, page, NULL, NULL, NULL), SQLITE_OK);
    int reserve = file_reserve_bytes;
    if (reserve)
        assert_int_equal(sqlite3_file_control(conn, "main", SQLITE_FCNTL_RESERVE_BYTES, &reserve),
                         0);
    if (sqlite3_exec(conn, sql, NULL, NULL, NULL))
        fail_msg("%s: %s", sql, sqlite3_errmsg(conn));
    unsigned char *bytes = sqlite3_serialize(conn, "main", &len, 0);
    assert_non_null(bytes);
    p.len = (size_t)len;
    p.bytes = malloc(p.len);
    memcpy(p.bytes, bytes, p.len);
    p.bytes[18] = p.bytes[19] = 2; /* as a load has it */
    sqlite3_free(bytes);
    assert_int_equal(sqlite3_close(conn), SQLITE_OK);
    return p;
}

/* Returns the entry that installs the file. */
static UNUSED struct wire_load install_of(const struct payload *file, uint64_t id)
{
    struct db_checksum c = {0};

    db_checksum_add(&c, slice_of(file->bytes, file->len));
    return (struct wire_load){
        .id = id, .at = file->len, .digest = crc32c(0, file->bytes, file->len), .sum = c.sum};
}

static UNUSED struct payload load_make(enum wire_cmd_kind kind, const struct wire_load *l)
{
    struct buf b;

    buf_init(&b, 16 * 1024 * 1024);
    assert_int_equal(wire_cmd_load(&b, kind, l), 0);
    wire_cmd_seal(b.data + b.start, buf_len(&b), 1700000000000000000, 0);
    return payload_take(&b);
}

/* ---- a node ---------------------------------------------------------------------------------- */

struct logged {
    struct db_entry entry; /* owns its payload */
    uint64_t checksum;     /* of its leader after it */
};

struct node_db {
    struct sim_disk *disk;
    struct env *env;
    struct db *db;
    struct db_config config;
    struct record last;
    struct err_text why;
    /* Replaces db_apply; NULL: it is called directly. */
    int (*apply)(struct node_db *n, struct db_entry *entries, uint32_t count);
    /* As a leader. log[i] has index i + 1; the entries from applied + 1 on are not committed. */
    struct logged *log;
    uint64_t log_count, applied, next, term;
    struct db_batch batch; /* of the last write */
    bool alone;            /* it has no follower */
    struct node_db *follower;
};

static UNUSED struct db_state state_of(struct node_db *n)
{
    struct db_state s;

    db_state(n->db, &s);
    return s;
}

static int page_hash(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    uint64_t *hash = ctx;

    if (set != DB_SET_LOAD)
        *hash = prng_hash(prng_mix(*hash, number), bytes, 4096);
    return 0;
}

/* Returns a hash of all published pages. No snapshot may be open. */
static UNUSED uint64_t bytes_of(struct node_db *n)
{
    static const uint32_t none[DB_SET_COUNT];
    struct db_snapshot *c;
    uint64_t hash = 0;

    assert_int_equal(db_snapshot_begin(n->db, &c, &n->why), 0);
    assert_int_equal(db_snapshot_pages(c, none, page_hash, &hash), 0);
    db_snapshot_end(c, false);
    return hash;
}

static UNUSED uint64_t content_of(struct node_db *n)
{
    uint64_t hash;

    assert_int_equal(db_content_hash(n->db, &hash), 0);
    return hash;
}

static UNUSED void expect_intact(struct node_db *n)
{
    if (db_integrity_check(n->db, &n->why))
        fail_msg("%s", n->why.text);
}

static UNUSED void expect_equal_nodes(struct node_db *a, struct node_db *b)
{
    assert_int_equal(state_of(a).checksum, state_of(b).checksum);
    assert_int_equal(bytes_of(a), bytes_of(b));
}

static void node_db_fini(struct node_db *n);

static UNUSED void follower_drop(struct node_db *n)
{
    if (n->follower)
        node_db_fini(n->follower);
    free(n->follower);
    n->follower = NULL;
    n->alone = true;
}

static void log_truncate(struct node_db *n, uint64_t index)
{
    for (; n->log_count > index; n->log_count--)
        free((void *)(uintptr_t)n->log[n->log_count - 1].entry.payload.data);
    n->next = index + 1;
}

/* Opens the database. The node forgets the entries after the source, and then also its follower. */
static UNUSED void node_db_open_source(struct node_db *n, const struct db_source *source)
{
    uint64_t index = source ? source->metadata.index : 0;

    n->db = NULL;
    if (db_open(n->env, &n->config, source, &n->db, &n->why))
        fail_msg("db_open: %s", n->why.text);
    if (index < n->applied)
        follower_drop(n);
    log_truncate(n, index);
    n->applied = index;
}

static UNUSED void node_db_open(struct node_db *n)
{
    node_db_open_source(n, NULL);
}

static UNUSED void node_db_init(struct node_db *n, uint64_t seed, const struct db_config *config)
{
    struct sim_disk_config disk;

    memset(n, 0, sizeof(*n));
    sim_disk_config_default(&disk, seed);
    n->disk = sim_disk_create(&disk);
    n->env = env_sim_create(n->disk, seed);
    env_sim_wall_set(n->env, 1700000000000000000 + (int64_t)seed * 86400 * 1000000007);
    n->config = *config;
    char folder[100];
    snprintf(folder, sizeof(folder), "%s", config->path);
    if (strrchr(folder, '/')) {
        *strrchr(folder, '/') = '\0';
        assert_int_equal(env_dir_create(n->env, folder), 0);
    }
    record_init(&n->last);
    node_db_open(n);
}

static UNUSED void node_db_fini(struct node_db *n)
{
    if (n->db && n->follower)
        expect_equal_nodes(n, n->follower);
    follower_drop(n);
    if (n->db)
        db_close(n->db);
    env_sim_destroy(n->env);
    sim_disk_destroy(n->disk);
    record_fini(&n->last);
    log_truncate(n, 0);
    free(n->log);
}

static UNUSED struct db_config config_default(void)
{
    return (struct db_config){.path = "n/db.sqlite",
                              .statement_cache = 100,
                              .cache_pages = 2000,
                              .wal_limit_bytes = 1 << 20};
}

/* ---- entries --------------------------------------------------------------------------------- */

static int entries_apply(struct node_db *n, struct db_entry *entries, uint32_t count)
{
    return n->apply ? n->apply(n, entries, count) : db_apply(n->db, entries, count, &n->why);
}

/* Applies the next entry of a leader on another node. */
static UNUSED int follow_one(struct node_db *n, const struct node_db *leader)
{
    struct db_entry e = leader->log[state_of(n).applied_index].entry;

    e.prepared = false;
    return entries_apply(n, &e, 1);
}

/* The same for all committed entries. */
static UNUSED void follow(struct node_db *n, const struct node_db *leader)
{
    for (uint64_t i = state_of(n).applied_index; i < leader->applied; i++) {
        if (follow_one(n, leader))
            fail_msg("follower: %s", n->why.text);
        assert_int_equal(state_of(n).checksum, leader->log[i].checksum);
    }
}

/* Takes the payload. One without bytes is a NOOP. */
static void propose(struct node_db *n, struct payload p)
{
    assert_int_equal(n->next, n->log_count + 1);
    if (n->log_count % 256 == 0)
        n->log = realloc(n->log, (n->log_count + 256) * sizeof(*n->log));
    n->log[n->log_count++] =
        (struct logged){.entry = {.index = n->next++,
                                  .term = n->term,
                                  .kind = p.bytes ? RAFT_ENTRY_NORMAL : RAFT_ENTRY_NOOP,
                                  .payload = slice_of(p.bytes, p.len)}};
}

/* Applies the next proposed entry on the leader, by turns with db_publish, and on its follower. */
static int commit_one(struct node_db *n)
{
    struct logged *l = &n->log[n->applied];
    struct db_state s;
    bool busy;

    if (n->applied % 2 && db_publish(n->db, &l->entry, 1, &s, &busy)) {
        (void)db_capture_flush(n->db);
    } else {
        int rc = entries_apply(n, &l->entry, 1);
        if (rc)
            return rc;
    }
    n->applied++;
    l->checksum = state_of(n).checksum;
    if (n->follower)
        follow(n->follower, n);
    return 0;
}

static void commit_to(struct node_db *n, uint64_t index)
{
    while (n->applied < index)
        if (commit_one(n))
            fail_msg("%s", n->why.text);
}

static void commit_all(struct node_db *n)
{
    commit_to(n, n->next - 1);
}

/* Starts a term with a NOOP. Entries that are not committed are lost. */
static void term_begin(struct node_db *n)
{
    if (!n->follower && !n->alone && !n->config.replacer) {
        struct db_config c = config_default();
        c.wal_limit_bytes = 200 * 1024;
        n->follower = malloc(sizeof(*n->follower));
        node_db_init(n->follower, 99, &c);
    }
    log_truncate(n, n->applied);
    n->term++;
    propose(n, (struct payload){NULL, 0});
    commit_all(n);
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* The first write of a node follows a NOOP, so it has index 2. */
static void lead(struct node_db *n)
{
    if (n->applied == 0)
        term_begin(n);
}

/* Calls db_write_entry once, and proposes the entry. Returns its result. */
static int entry_make(struct node_db *n)
{
    struct buf b;

    buf_init(&b, LIMIT_ENTRY_BYTES);
    int rc = db_write_entry(n->db, &b, &n->why);
    if (rc == 0)
        n->batch.proposed_index = n->next;
    if (rc == 0 || rc == DB_MORE)
        propose(n, payload_take(&b));
    else
        buf_fini(&b);
    return rc;
}

/* Only calls db_write. The results are in n->batch. */
static int batch_execute(struct node_db *n, struct db_write *writes, uint32_t count)
{
    lead(n);
    for (uint32_t i = 0; i < count; i++)
        on_reset(writes[i].sink);
    n->batch = (struct db_batch){.term = n->term,
                                 .proposed_index = n->batch.proposed_index,
                                 .writes = writes,
                                 .count = count};
    return db_write(n->db, &n->batch, &n->why);
}

/* Executes a batch and proposes its entries, which are not committed yet. */
static int batch_propose(struct node_db *n, struct db_write *writes, uint32_t count)
{
    int rc = batch_execute(n, writes, count);

    while (rc == 0 && n->batch.has_entry && (rc = entry_make(n)) == DB_MORE) {
        rc = 0;
        if (n->next - n->applied >= DB_UNPUBLISHED_MAX)
            commit_to(n, n->applied + 1);
    }
    return rc;
}

/* The same for one write with the options of w. Frees the payload. n->last gets the results. */
static UNUSED int write_with(struct node_db *n, struct payload p, struct db_write *w)
{
    w->payload = slice_of(p.bytes, p.len);
    w->sink = &n->last.sink;
    int rc = batch_propose(n, w, 1);
    free(p.bytes);
    return rc;
}

/* Executes a write, and leaves its entries uncommitted. Returns the text that its sink recorded. */
static UNUSED const char *write_ahead(struct node_db *n, const char *sql)
{
    if (write_with(n, payload_make('r', &sql, 1), &(struct db_write){.sink = NULL}))
        fail_msg("%s: %s", sql, n->why.text);
    return n->last.text;
}

/* Executes and commits a write, and frees the payload. Returns the text that its sink recorded. */
static UNUSED const char *apply_payload(struct node_db *n, struct payload p, bool qualify)
{
    if (write_with(n, p, &(struct db_write){.qualify_columns = qualify}))
        fail_msg("%s", n->why.text);
    commit_all(n);
    return n->last.text;
}

static UNUSED const char *apply_many(struct node_db *n, char kind, const char *const *sql,
                                     size_t count)
{
    return apply_payload(n, payload_make(kind, sql, count), false);
}

static UNUSED const char *apply(struct node_db *n, char kind, const char *sql)
{
    return apply_many(n, kind, &sql, 1);
}

/* Executes and commits the payloads, of which at_once wait for each batch. reported[i] records the
 * results of each. Frees the payloads. */
static UNUSED void apply_in_batches(struct node_db *n, struct payload *p, uint32_t count,
                                    uint32_t at_once, struct record *reported)
{
    struct db_write *writes = calloc(count, sizeof(*writes));

    assert_non_null(writes);
    for (uint32_t i = 0; i < count; i++) {
        record_init(&reported[i]);
        writes[i] =
            (struct db_write){.payload = slice_of(p[i].bytes, p[i].len), .sink = &reported[i].sink};
    }
    for (uint32_t i = 0; i < count; i += n->batch.done) {
        if (batch_propose(n, writes + i, count - i < at_once ? count - i : at_once))
            fail_msg("%s", n->why.text);
        commit_all(n);
    }
    for (uint32_t i = 0; i < count; i++)
        free(p[i].bytes);
    free(writes);
}

/* Compares two recorded texts, except for the index in a note: batches change it. */
static UNUSED bool results_equal(const char *a, const char *b)
{
    if (strncmp(a, "note ", 5) != 0 || strncmp(a, b, strcspn(a, "0123456789")) != 0)
        return strcmp(a, b) == 0;
    return strcmp(strchr(a, '\n'), strchr(b, '\n')) == 0;
}

/* ---- reads ----------------------------------------------------------------------------------- */

static UNUSED const char *query(struct db_reader *r, struct record *out, char kind, const char *sql)
{
    struct payload p = payload_make(kind, &sql, 1);
    struct db_query q = {
        .payload = slice_of(p.bytes, p.len), .transaction = kind < 'a', .sink = &out->sink};
    struct err_text why;

    on_reset(&out->sink);
    assert_int_equal(db_query(r, &q, &why), 0);
    free(p.bytes);
    return out->text;
}

/* Executes a query on a new connection. Returns its first row, or else the recorded text. */
static UNUSED const char *row_of(struct node_db *n, const char *sql)
{
    struct db_reader *r;

    assert_int_equal(db_reader_open(n->db, &r, &n->why), 0);
    char *row = strstr(query(r, &n->last, 'q', sql), "row ");
    db_reader_close(r);
    if (!row)
        return n->last.text;
    *strchr(row, '\n') = '\0';
    return row + 4;
}

static UNUSED void library_once(void)
{
    static bool done;
    if (!done)
        assert_int_equal(db_library_init(true), 0);
    done = true;
}

#endif
