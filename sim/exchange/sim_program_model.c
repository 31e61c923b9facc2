/* sim_program_model.c — the rules of docs/reference/programs.md, one after the other. Like
 * sim_page_client.c, a program runs the logic of rq/client_pages.h, and executes SQL on a copy of its
 * pages. A backup is the model for those pages. */
#include "sim_api_model.h"
#include "sim_model.h"
#include <rq/client_pages.h>
#include <rq/util/assert.h>
#include <rq/wire/sqlite_file.h>
#include <stdlib.h>

enum { PAGE = WIRE_PAGE_BYTES };

struct program {
    struct sim_player *player;
    struct client_pages *remote;
    struct sim_text file;         /* the pages that it has read last */
    const char *before_last_part; /* lines of an exchange, run once, with @last.part; NULL: none */
    char target[128];
};

static uint64_t now(const struct program *g)
{
    return world_now_ns(g->player->sim->world);
}

/* Returns the path in the player's database. It is valid until the next call. */
static const char *target_of(struct program *g, const char *path)
{
    const char *name = sim_text_str(&g->player->database);

    (void)snprintf(g->target, sizeof(g->target), "%s%s%s", *name ? "/databases/" : "", name, path);
    return g->target;
}

/* Sends the requests of an operation to any nodes, and compares its result. */
static void finish(struct program *g, int rc, int expected, const char *what)
{
    struct sim *s = g->player->sim;

    while (rc == CLIENT_PAGES_PENDING && !s->result->violated) {
        const struct client_pages_request *q = client_pages_request(g->remote);
        int status = 0;
        (void)sim_go(s, q->delay_ns, NULL);
        if (g->before_last_part && q->body.data[WIRE_PAGES_OPERATION_AT] == WIRE_PAGES_COMMIT) {
            sim_names_set(&g->player->names, slice_str("last.part"), q->body);
            sim_player_run(g->player, "%s", g->before_last_part);
            g->before_last_part = NULL;
        }
        char *body = sim_single_request_bytes(s, sim_player_server(g->player, "self"), "POST",
                                              target_of(g, q->path), q->body, SIM_RESPONSE_LIMIT_NS,
                                              &status);
        rc = client_pages_replied(
            g->remote, now(g), body ? status : CLIENT_PAGES_NO_RESPONSE, WIRE_OUTCOME_UNKNOWN,
            body ? slice_of(body, sim_single_request_len(s)) : slice_str("broken"));
        free(body);
    }
    sim_evaluated(s, SIM_C18);
    if (rc != expected)
        sim_player_fail(g->player, what, err_text_of(expected),
                        rc ? client_pages_error(g->remote) : "success");
}

static bool continues(const struct program *g)
{
    return !g->player->failed && !g->player->sim->result->violated;
}

/* After a difference the program is in no known state, so it makes no further call. */
#define EXPECT(g, expected, call) (continues(g) ? finish(g, call, expected, #call) : (void)0)

static void begin(struct program *g, bool for_writing)
{
    EXPECT(g, 0, client_pages_end(g->remote, now(g)));
    EXPECT(g, 0, client_pages_begin(g->remote, now(g), for_writing));
}

static void backup_keep(struct program *g)
{
    sim_player_run(g->player, "GET /db/backup\n200\nkeep backup");
}

/* Reads all pages, which must be those of the last backup. */
static void pages_check(struct program *g)
{
    const struct sim_text *backup = sim_names_get(&g->player->names, slice_str("backup"));

    sim_text_truncate(&g->file, 0);
    for (uint32_t i = 1; i <= client_pages_count(g->remote) && continues(g); i++) {
        if (!client_pages_read(g->remote, i))
            EXPECT(g, 0, client_pages_fetch(g->remote, now(g), i));
        if (continues(g))
            sim_text_put(&g->file, slice_of(client_pages_read(g->remote, i), PAGE));
        EXPECT(g, 0, client_pages_fetch_ahead(g->remote, now(g), i));
    }
    if (continues(g) &&
        (g->file.len != backup->len ||
         memcmp(sim_text_str(&g->file) + FILE_HEADER_BYTES, backup->data + FILE_HEADER_BYTES,
                backup->len - FILE_HEADER_BYTES) != 0))
        sim_player_fail(g->player, "the pages of a program", "those of the backup", "others");
}

/* ---- commits --------------------------------------------------------------------------------- */

#define END_PROGRAM                                                                                \
    "GET /db/writers\n200\nhas \"id\":\"<16 bytes:id>\",<flat>\"kind\":\"program\"\n"              \
    "DELETE /db/writers/{id}\n200\n"

static const struct commit {
    const char *sql;
    const char *meanwhile; /* lines of an exchange, before the commit */
    const char *then;      /* and after it */
    const char *before_last_part;
    int result;
    uint8_t header_at, header_value; /* a byte that the program changes; 0: none */
} commits[] = {
    {"CREATE TABLE p(v); CREATE INDEX computed ON p(abs(v)); INSERT INTO p VALUES(1)",
     .then = "{read SELECT v FROM p}\n{rows [1]}\n{write INSERT INTO p VALUES(2)}\n{done}\ntakes "
             "0s 1s"},
    {"INSERT INTO p VALUES(-3)", .result = ERR_INVALID},
    {"UPDATE p SET v=-1 WHERE v=1", .result = ERR_INVALID},
    {"CREATE INDEX another ON p(abs(-v))", .result = ERR_INVALID},
    {"CREATE INDEX partial ON p(v) WHERE abs(-v)>0", .result = ERR_INVALID},
    {"PRAGMA writable_schema=1; UPDATE sqlite_schema SET sql='CREATE TABLE p(' WHERE name='p'",
     .result = ERR_INVALID},
    {"DELETE FROM p", .result = ERR_INVALID, .header_at = FILE_READ_VERSION_AT, .header_value = 1},
    {"DELETE FROM p", .result = ERR_INVALID, .header_at = FILE_ENCODING_AT + 3, .header_value = 2},
    {"DELETE FROM p", .result = ERR_INVALID, .header_at = FILE_PAGE_COUNT_AT + 2,
     .header_value = 9},
    {"DELETE FROM p", .result = ERR_ABORTED,
     .meanwhile = "{write INSERT INTO p VALUES(3)}\n{done}\ntakes 1s 3s"},
    {"INSERT INTO p VALUES(4)", .meanwhile = "elect third",
     .then = "{read SELECT sum(v) FROM p}\n{rows [10]}"},
    {"ALTER TABLE p ADD w; UPDATE p SET w=printf('%30000d',v)",
     .then = "{read SELECT sum(w+0) FROM p}\n{rows [10]}\nsettle\n"
             "GET /db/history?limit=1\n200\nhas \"index\":<int:index>\n"
             "GET /db/changes?nofollow&tables=p&after={index-1}\n200\nhas \"op\":\"SCHEMA\"\n"
             "has \"op\":\"INSERT\",\"table\":\"p\""},
    {"UPDATE p SET w=printf('%30000d',2*v)", .before_last_part = "elect leader",
     .then = "{read SELECT sum(w+0) FROM p}\n{rows [20]}"},
    {"UPDATE p SET w=printf('%30000d',3*v)", .result = ERR_ABORTED,
     .before_last_part = "{write INSERT INTO first VALUES(1)}\n{done}",
     .then = "{read SELECT sum(w+0) FROM p}\n{rows [20]}"},
    /* No other client writes, so only the operator prevents these commits. */
    {"DELETE FROM p", .result = ERR_INVALID, .meanwhile = END_PROGRAM},
    {"DELETE FROM p", .result = ERR_INVALID, .meanwhile = END_PROGRAM "elect third"},
    {"UPDATE p SET w=printf('%30000d',4*v)", .result = ERR_INVALID, .before_last_part = END_PROGRAM,
     .then = "elect leader\n{read SELECT sum(w+0) FROM p}\n{rows [20]}"},
    {"UPDATE p SET w=NULL WHERE v>1; VACUUM",
     .then = "{read PRAGMA integrity_check}\n{rows [\"ok\"]}"},
    /* 0x2e0000 is a version of SQLite before 3.31. */
    {"UPDATE p SET v=v+1", .header_at = FILE_PROGRAM_VERSION_AT + 1, .header_value = 0x2e,
     .then = "{write SELECT 1; CREATE TABLE newer(a INT) STRICT}\n200\nhas needs SQLite 3.37\n"
             "{write CREATE VIEW newer AS SELECT 1_000}\n200\nhas needs SQLite 3.46\n"
             "{write UPDATE p SET v=v+1_000}\n{done}\n{write VACUUM}\n{done}\n"
             "{write CREATE VIEW newer AS SELECT 1_000}\n{done}"},
};

/* The program's abs() differs from that of the nodes for negative numbers. */
static void identity(sqlite3_context *c, int count, sqlite3_value **values)
{
    (void)count;
    sqlite3_result_value(c, values[0]);
}

/* Returns the number of pages afterwards. */
static uint32_t pages_change(struct program *g, const struct commit *c)
{
    sqlite3 *conn = sim_model_open();
    sqlite3_int64 len = (sqlite3_int64)g->file.len;
    uint8_t *file = sqlite3_malloc64(g->file.len);

    ASSERT(file);
    memcpy(file, sim_text_str(&g->file), g->file.len);
    file[FILE_WRITE_VERSION_AT] = file[FILE_READ_VERSION_AT] = 1; /* no WAL in memory */
    (void)sqlite3_deserialize(conn, "main", file, len, len,
                              SQLITE_DESERIALIZE_FREEONCLOSE | SQLITE_DESERIALIZE_RESIZEABLE);
    (void)sqlite3_create_function(conn, "abs", 1,
                                  SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS, NULL,
                                  identity, NULL, NULL);
    if (sqlite3_exec(conn, c->sql, NULL, NULL, NULL) != SQLITE_OK)
        sim_player_fail(g->player, c->sql, "success", sqlite3_errmsg(conn));
    file = sqlite3_serialize(conn, "main", &len, 0);
    ASSERT(file);
    file[FILE_WRITE_VERSION_AT] = file[FILE_READ_VERSION_AT] = 2;
    /* In WAL mode these do not change. If they did, the leader would check the whole schema. */
    memcpy(file + FILE_CHANGE_COUNTER_AT, sim_text_str(&g->file) + FILE_CHANGE_COUNTER_AT, 4);
    memcpy(file + FILE_VALID_FOR_AT, sim_text_str(&g->file) + FILE_VALID_FOR_AT, 8);
    if (c->header_at)
        file[c->header_at] = c->header_value;
    for (size_t at = 0; at < (size_t)len; at += PAGE)
        if (at >= g->file.len || memcmp(file + at, sim_text_str(&g->file) + at, PAGE) != 0)
            EXPECT(g, 0, client_pages_write(g->remote, (uint32_t)(at / PAGE + 1), file + at));
    sqlite3_free(file);
    (void)sqlite3_close(conn);
    return (uint32_t)(len / PAGE);
}

static void commit_check(struct program *g, const struct commit *c)
{
    backup_keep(g);
    begin(g, true);
    pages_check(g);
    const uint32_t page_count = continues(g) ? pages_change(g, c) : 0;
    sim_player_run(g->player, "%s", c->meanwhile ? c->meanwhile : "");
    g->before_last_part = c->before_last_part;
    if (continues(g))
        finish(g, client_pages_commit(g->remote, now(g), page_count), c->result, c->sql);
    sim_player_run(g->player, "%s", c->then ? c->then : "");
}

/* A COMMIT is delayed until its program has given up, and has read with the writer. */
static void late_commit_check(struct program *g)
{
    struct sim_text late = {0};
    int status = 0;

    backup_keep(g);
    begin(g, true);
    pages_check(g);
    if (!continues(g))
        return;
    const uint32_t page_count = pages_change(g, &(struct commit){.sql = "PRAGMA user_version=7"});
    ASSERT(client_pages_commit(g->remote, now(g), page_count) == CLIENT_PAGES_PENDING);
    sim_text_put(&late, client_pages_request(g->remote)->body);
    sim_player_run(g->player, "wait 11s");
    EXPECT(g, ERR_TIMEOUT,
           client_pages_replied(g->remote, now(g), CLIENT_PAGES_NO_RESPONSE, WIRE_OUTCOME_UNKNOWN,
                                slice_str("")));
    begin(g, true);
    EXPECT(g, 0, client_pages_end(g->remote, now(g)));
    free(sim_single_request_bytes(g->player->sim, sim_player_server(g->player, "self"), "POST",
                                  target_of(g, "/db/pages/write"), sim_text_slice(&late),
                                  SIM_RESPONSE_LIMIT_NS, &status));
    sim_player_run(g->player, "{read PRAGMA user_version}\n{rows [0]}");
    sim_text_free(&late);
}

/* A lease is released while the leader verifies an index in a COMMIT of its holder. That commit must
 * precede the end of the grant. */
static void released_commit_check(struct program *g)
{
    static const struct commit slow = {
        .sql = "CREATE TABLE long AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c "
               "LIMIT 300) SELECT i FROM c; CREATE INDEX verified ON long(abs(i))"};

    sim_player_run(g->player,
                   "lease acquire app one\n200 | lease granted token=<text:a> index=<any>");
    backup_keep(g);
    begin(g, true);
    pages_check(g);
    if (!continues(g))
        return;
    const int rc = client_pages_commit(g->remote, now(g), pages_change(g, &slow));
    g->before_last_part = "connection 1\nto leader\nPOST /db/pages/write | @last.part\n"
                          "X-Rqlite-Lease: {a}\nsilent 0.01s\n"
                          "lease release app one\n200 | lease ended <any>\n"
                          "{read SELECT count(*) FROM long}\n{rows [300]}\nconnection 1\n200";
    finish(g, rc, 0, "the repeated COMMIT");
}

/* ---- keeping the writer ---------------------------------------------------------------------- */

static void hold_check(struct program *g)
{
    static const struct {
        bool disconnects;
        const char *wait;
    } cases[] = {{false, "24s 26s"}, {true, "0s 1s"}};
    struct sim *s = g->player->sim;
    int status = 0;

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        begin(g, true);
        if (!continues(g))
            return;
        const struct client_pages_request *q = client_pages_hold_request(g->remote);
        sim_ask_long_bytes(s, sim_player_server(g->player, "self"), target_of(g, q->path), q->body);
        sim_player_run(g->player, "wait 5s");
        if (cases[i].disconnects)
            free(sim_ask_long_end(s, &status));
        sim_player_run(g->player, "{write DELETE FROM first}\n{done}\ntakes %s\nwait 1s",
                       cases[i].wait);
        if (!cases[i].disconnects)
            free(sim_ask_long_end(s, &status));
        if (!cases[i].disconnects && status != 200)
            sim_player_fail(g->player, "HOLD without the writer", "its end", "none");
    }
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static void snapshots_check(struct program *g)
{
    static const char change[] =
        "{write UPDATE p SET w=randomblob(20000)}\n{done}\ntakes 0s 1s\nsettle";

    /* A snapshot keeps its pages, and cannot write after another client. */
    sim_player_run(g->player, "%s\nwait 2s", change);
    backup_keep(g);
    begin(g, false);
    sim_player_run(g->player, "%s\n%s", change, change);
    pages_check(g);
    EXPECT(g, ERR_ABORTED, client_pages_lock(g->remote, now(g)));
    /* A snapshot is used again only within the staleness. */
    sim_player_run(g->player, "wait 1.1s");
    backup_keep(g);
    begin(g, false);
    sim_player_run(g->player, "%s", change);
    begin(g, false);
    pages_check(g);
    /* A rollback frees the writer at once, and no cached page survives a load. */
    begin(g, true);
    EXPECT(g, 0, client_pages_end(g->remote, now(g)));
    sim_player_run(g->player, "%s\nPOST /db/load | @blank\n{empty}\nwait 1.1s", change);
    backup_keep(g);
    begin(g, false);
    pages_check(g);
}

/* The node that gave a snapshot keeps it beyond limits.former_pages, but not for ever. */
static void lease_check(struct program *g)
{
    static const char change[] = "{write UPDATE first SET a=randomblob(200000)}\n{done}\n";

    g->player->self = sim_player_server(g->player, "self");
    sim_player_run(g->player, "{write INSERT INTO first VALUES(0)}\n{done}\n%swait 1.1s", change);
    for (int expires = 0; expires < 2; expires++) {
        backup_keep(g);
        begin(g, false);
        sim_player_run(g->player, "%s%s%s%ssettle\nPOST /snapshot\n200\nwait %s", change, change,
                       change, change, expires ? "315s" : "65s");
        if (expires)
            EXPECT(g, ERR_STALE, client_pages_fetch(g->remote, now(g), 10));
        else
            pages_check(g);
    }
    g->player->self = NULL;
}

void sim_program_model_run(struct sim_player *p)
{
    const struct client_pages_config config = {
        .node_count = p->sim->plan.node_count,
        .cache_pages = p->sim->plan.seed % 2 ? 1000 : CLIENT_PAGES_CACHE_PAGES_MIN,
        .staleness_ns = ENV_S_NS,
        .timeout_ns = 10 * ENV_S_NS,
        .part_bytes = p->sim->plan.seed % 3 != 0};
    struct program g = {.player = p, .remote = client_pages_create(&config, prng_u64(&p->rng))};

    ASSERT(g.remote);
    sim_player_run(p, "{write CREATE TABLE first(a)}\n{done}\nGET /db/backup\n200\nkeep blank");
    for (size_t i = 0; i < sizeof(commits) / sizeof(commits[0]); i++)
        commit_check(&g, &commits[i]);
    late_commit_check(&g);
    released_commit_check(&g);
    hold_check(&g);
    snapshots_check(&g);
    lease_check(&g);
    client_pages_destroy(g.remote);
    sim_text_free(&g.file);
}
