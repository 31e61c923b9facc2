/* sim_script_migration.c — a tool migrates a fork while the application writes to the original.
 * The leader crashes around the switch. Random seeds have the other kind of online migration, in
 * which the leader executes the statements (sim_load_client.c). */
#include "sim_script_ask.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { USERS = 8, CHANGES = 40, SWITCH_MS = 60000, POLL_MS = 100 };

#define ORIGINAL "/databases/shop"
#define SWITCH                                                                                     \
    ORIGINAL "/db/migration?dropped=unused,users.age&renamed=users=people,users.name=full_name"

static const char schema[] =
    "[\"CREATE TABLE users(id INTEGER PRIMARY KEY, name TEXT UNIQUE, age, is_first)\","
    "\"CREATE TABLE notes(body, ids)\","
    "\"CREATE TABLE tags(k TEXT PRIMARY KEY, v) WITHOUT ROWID\","
    "\"CREATE TABLE unused(x)\","
    "\"CREATE VIRTUAL TABLE search USING fts5(body)\","
    "\"INSERT INTO users SELECT value, 'u'||value, 0, 1 FROM json_each('[1,2,3,4,5,6,7,8]')\","
    "\"INSERT INTO tags VALUES('first', 0), ('other', -1)\"]";

static const char migration[] = "[\"ALTER TABLE users RENAME TO people\","
                                "\"ALTER TABLE people RENAME COLUMN name TO full_name\","
                                "\"ALTER TABLE people DROP COLUMN age\","
                                "\"ALTER TABLE people ADD backfilled\","
                                "\"UPDATE people SET backfilled = 1\","
                                "\"DROP TABLE unused\","
                                "\"CREATE UNIQUE INDEX by_value ON tags(v)\","
                                "\"CREATE TABLE audit(body, ids)\","
                                "\"CREATE TRIGGER audited AFTER INSERT ON notes BEGIN INSERT INTO "
                                "audit SELECT new.body, sum(id) FROM people; END\"]";

/* Both queries have the same response if the switch has kept each row, if only the first users have the
 * backfill, and if the new trigger has fired once for each new note, with the users of that moment. */
#define CONTENT(users, name, is_first, audit)                                                      \
    "[\"SELECT id, " name " AS name, " is_first " AS is_first FROM " users " ORDER BY id\","       \
    "\"SELECT rowid, body FROM notes ORDER BY rowid\","                                            \
    "\"SELECT k, v FROM tags ORDER BY k\","                                                        \
    "\"SELECT body FROM search('word') ORDER BY rowid\","                                          \
    "\"SELECT body, ids FROM " audit " ORDER BY body\"]"

/* The caller frees the response. NULL: there was none in time. */
static char *ask(struct sim_script *g, struct sim_server *v, const char *method, const char *target,
                 const char *body, int *status)
{
    return sim_single_request(g->sim, v, method, target, body, SWITCH_MS * ENV_MS_NS, status);
}

static void require_success(struct sim_script *g, struct sim_server *v, const char *method,
                            const char *target, const char *body)
{
    int status = 0;
    char *answer = ask(g, v, method, target, body, &status);

    sim_evaluated(g->sim, SIM_L1);
    if (!answer || status / 100 != 2 || strstr(answer, "\"error\""))
        sim_violate(g->sim, SIM_L1, "%s %s has failed: %.300s", method, target,
                    answer ? answer : "no response in time");
    free(answer);
}

/* `creation` and `changes` are bodies of /db/execute. */
static void fork_migrate(struct sim_script *g, struct sim_server *leader, const char *creation,
                         const char *changes)
{
    require_success(g, leader, "PUT", ORIGINAL, "");
    require_success(g, leader, "POST", ORIGINAL "/db/execute", creation);
    require_success(g, leader, "PUT", "/databases/base", "{\"from\":\"shop\",\"exact\":true}");
    require_success(g, leader, "PUT", "/databases/fork", "{\"from\":\"base\",\"exact\":true}");
    require_success(g, leader, "PUT", ORIGINAL "/db/migration?base=base&fork=fork", "");
    require_success(g, leader, "POST", "/databases/fork/db/execute", changes);
}

/* `number` is different in each call, and at least 1. */
static void original_change(struct sim_script *g, struct sim_server *leader, uint32_t number)
{
    const unsigned user = (unsigned)prng_range(&g->rng, 1, USERS);
    char body[400];

    switch (prng_below(&g->rng, 7)) {
    case 0: /* two rows exchange a value that becomes unique, so neither can be updated first */
        (void)snprintf(body, sizeof(body), "[\"UPDATE tags SET v = -1 - v WHERE v <= 0\"]");
        break;
    case 1:
        (void)snprintf(body, sizeof(body), "[\"UPDATE users SET age=%u WHERE id=%u\"]", number,
                       user);
        break;
    case 2: /* the name moves to a new row, which may take the id of another */
        (void)snprintf(body, sizeof(body), "[\"REPLACE INTO users VALUES(%u, 'u%u', 1, NULL)\"]",
                       number % (2 * USERS), user);
        break;
    case 3:
        (void)snprintf(body, sizeof(body), "[\"INSERT INTO notes SELECT %u, sum(id) FROM users\"]",
                       number);
        break;
    case 4:
        (void)snprintf(body, sizeof(body), "[\"REPLACE INTO tags VALUES('t%u', %u)\"]", user,
                       number);
        break;
    case 5:
        (void)snprintf(body, sizeof(body), "[\"INSERT INTO search VALUES('word %u')\"]", number);
        break;
    default:
        (void)snprintf(body, sizeof(body), "[\"INSERT INTO unused VALUES(%u)\"]", number);
    }
    require_success(g, leader, "POST", ORIGINAL "/db/execute", body);
}

/* A row that violates the new index fails the switch, and the migration stays open. */
static void conflict_play(struct sim_script *g, struct sim_server *leader)
{
    int status = 0;

    require_success(g, leader, "POST", ORIGINAL "/db/execute",
                    "[\"INSERT INTO tags VALUES('second', 0)\"]");
    sim_require_answer(g, ask(g, leader, "POST", SWITCH, "", &status),
                       "table tags, row with k = second", "a switch with a conflict");
    require_success(g, leader, "POST", ORIGINAL "/db/execute",
                    "[\"DELETE FROM tags WHERE k='second'\"]");
}

/* Returns true if the record of the migration says that a leader still has work to do. */
static bool is_running(struct sim_script *g, struct sim_server *v, bool *has_switched)
{
    int status = 0;
    char *answer = ask(g, v, "GET", "/migrations", "", &status);
    const bool runs = !answer || status != 200 || strstr(answer, "\"running\"");

    *has_switched = !runs && strstr(answer, "\"switched\"");
    free(answer);
    return runs;
}

/* Returns the next leader, or NULL after a violation. */
static struct sim_server *switch_with_a_crash(struct sim_script *g, struct sim_server *leader)
{
    bool has_switched = false;
    int status = 0;

    sim_ask_long(g->sim, leader, SWITCH, "");
    (void)sim_go(g->sim, prng_range(&g->rng, 1, ENV_MS_NS << prng_below(&g->rng, 7)),
                 sim_ask_long_done);
    if (!sim_ask_long_done(g->sim))
        sim_script_met(g);
    sim_script_kill(g, leader);
    free(sim_ask_long_end(g->sim, &status));
    sim_script_pass_ms(g, prng_below(&g->rng, 2000));
    sim_script_restart(g, leader);

    struct sim_server *next = sim_script_leader(g);
    if (!next)
        return NULL;
    for (int ms = 0; ms < SWITCH_MS && is_running(g, next, &has_switched); ms += POLL_MS)
        sim_script_pass_ms(g, POLL_MS);
    if (!has_switched) /* the request was lost */
        sim_require_answer(g, ask(g, next, "POST", SWITCH, "", &status), "\"switched\"",
                           "the repeated switch");
    return next;
}

/* Returns the next leader, or NULL after a violation. */
static struct sim_server *leader_crash(struct sim_script *g, struct sim_server *leader)
{
    sim_script_kill(g, leader);
    sim_script_restart(g, leader);
    return sim_script_leader(g);
}

static void play_fork(struct sim_script *g, struct sim_server *leader)
{
    static const char query[] = ORIGINAL "/db/query?level=linearizable";
    int status = 0;

    fork_migrate(g, leader, schema, migration);
    for (uint32_t i = 1; leader && i <= CHANGES; i++) {
        original_change(g, leader, i);
        if (prng_below(&g->rng, CHANGES) == 0)
            leader = leader_crash(g, leader);
    }
    if (!leader)
        return;
    if (prng_chance_ppm(&g->rng, 500000))
        conflict_play(g, leader);

    char *before =
        ask(g, leader, "POST", query, CONTENT("users", "name", "is_first", "notes"), &status);
    leader = switch_with_a_crash(g, leader);
    char *after = leader ? ask(g, leader, "POST", query,
                               CONTENT("people", "full_name", "backfilled", "audit"), &status)
                         : NULL;
    sim_evaluated(g->sim, SIM_C2);
    if (!before || !after || strstr(after, "\"error\"") || strcmp(before, after) != 0)
        sim_violate(g->sim, SIM_C2, "the switch has changed the rows %.300s to %.300s",
                    before ? before : "(no response)", after ? after : "(no response)");
    free(before);
    free(after);
}

static const struct sim_scenario in_a_fork = {
    .name = "migration_in_a_fork",
    .text = "a tool renames, drops and backfills in a fork, the original changes, and the leader "
            "crashes; the result is that of migrating first",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_fork,
};

/* ---- the rules of the merge (reference/migrations.md) ---------------------------------------- */

#define SQL(text) "[\"" text "\"]"
#define TABLE(rule)                                                                                \
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v " rule "); INSERT INTO t VALUES(1, 'a'), (2, 'b');"
#define CHILD(name, rule) "CREATE TABLE " name "(id INTEGER PRIMARY KEY, parent " rule ");"
#define CASCADE "REFERENCES t ON DELETE CASCADE"
#define LOG_TRIGGER(name, value)                                                                   \
    "CREATE TRIGGER " name " AFTER UPDATE ON t WHEN new.id > 0 BEGIN "                             \
    "INSERT INTO log VALUES(" value "); END;"
#define NEW_DEFAULT                                                                                \
    "CREATE TABLE n(id INTEGER PRIMARY KEY, v DEFAULT 'new'); INSERT INTO n SELECT * FROM t;"      \
    "DROP TABLE t; ALTER TABLE n RENAME TO t"

struct merge_case {
    const char *schema, *migration;
    const char *change;       /* of the original, while the migration is open */
    const char *refusal;      /* a part of the error of the switch; NULL: it succeeds */
    const char *query, *rows; /* afterwards; a refusal leaves the original with its change */
};

static const struct merge_case merge_cases[] = {
    {.schema = SQL(TABLE("")),
     .migration = SQL("UPDATE t SET v = upper(v)"),
     .change = SQL("UPDATE t SET v = 'x' WHERE id = 1"),
     .refusal = "the migration has changed its column v",
     .query = SQL("SELECT v FROM t"),
     .rows = "[[\"x\"],[\"b\"]]"},
    {.schema = SQL(TABLE("")),
     .migration = SQL("DELETE FROM t WHERE id = 1"),
     .change = SQL("UPDATE t SET v = 'x' WHERE id = 1"),
     .refusal = "the migration has removed it",
     .query = SQL("SELECT v FROM t"),
     .rows = "[[\"x\"],[\"b\"]]"},
    {.schema = SQL("CREATE TABLE t(v, w); INSERT INTO t VALUES('a', 1)"),
     .migration = SQL("UPDATE t SET w = 2"),
     .change = SQL("UPDATE t SET v = 'x'"),
     .refusal = "so it may be another row",
     .query = SQL("SELECT v, w FROM t"),
     .rows = "[[\"x\",1]]"},
    {.schema = SQL(TABLE("DEFAULT 'old'")),
     .migration = SQL(NEW_DEFAULT),
     .change = SQL("INSERT INTO t(id) VALUES(3)"),
     .refusal = "may have got the default",
     .query = SQL("SELECT v FROM t WHERE id = 3"),
     .rows = "[[\"old\"]]"},
    {.schema = SQL(TABLE("DEFAULT old")),
     .migration = SQL(NEW_DEFAULT),
     .change = SQL("INSERT INTO t VALUES(3, 'c')"),
     .query = SQL("SELECT v, dflt_value FROM t, pragma_table_info('t') WHERE id = 3 AND cid = 1"),
     .rows = "[[\"c\",\"'new'\"]]"},
    {.schema = SQL(TABLE("") "CREATE TABLE log(v);" LOG_TRIGGER("logged", "new.v")),
     .migration = SQL("DROP TRIGGER logged"),
     .change = SQL("UPDATE t SET v = 'x' WHERE id = 1"),
     .refusal = "the trigger logged may have written it",
     .query = SQL("SELECT v FROM log"),
     .rows = "[[\"x\"]]"},
    {.schema = SQL(TABLE("") "CREATE TABLE log(v); CREATE VIEW one AS SELECT 1;" LOG_TRIGGER(
         "logged", "(SELECT * FROM one)")),
     .migration = SQL("DROP VIEW one; CREATE VIEW one AS SELECT 2"),
     .change = SQL("UPDATE t SET v = 'x' WHERE id = 1"),
     .refusal = "the trigger logged is new or changed, and writes to log",
     .query = SQL("SELECT v FROM log"),
     .rows = "[[1]]"},
    {.schema = SQL(TABLE("")),
     .migration = SQL("CREATE TABLE log(v);" LOG_TRIGGER("first", "1") LOG_TRIGGER("second", "2")),
     .change = SQL("UPDATE t SET v = 'x' WHERE id = 1"),
     .refusal = "fires together with another new one",
     .query = SQL("SELECT name FROM sqlite_schema"),
     .rows = "[[\"t\"]]"},
    {.schema = SQL(TABLE("") CHILD("child", CASCADE) "INSERT INTO child VALUES(1, 1), (2, 2)"),
     .migration = SQL("ALTER TABLE child ADD w; UPDATE child SET w = 7"),
     .change = SQL("DELETE FROM t WHERE id = 1"),
     .query = SQL("SELECT * FROM child"),
     .rows = "[[2,2,7]]"},
    {.schema = SQL(TABLE("") CHILD("child", CASCADE) "INSERT INTO child VALUES(1, 1), (2, 2)"),
     .migration = SQL(CHILD("n", "") "INSERT INTO n SELECT * FROM child; DROP TABLE child;"
                                     "ALTER TABLE n RENAME TO child"),
     .change = SQL("DELETE FROM t WHERE id = 1"),
     .refusal = "a cascade of its column parent may have written it",
     .query = SQL("SELECT * FROM child"),
     .rows = "[[2,2]]"},
    {.schema = SQL(TABLE("")),
     .migration = SQL(CHILD("child", CASCADE) "INSERT INTO child VALUES(1, 1)"),
     .change = SQL("DELETE FROM t WHERE id = 1"),
     .refusal = "FOREIGN KEY constraint failed",
     .query = SQL("SELECT * FROM t"),
     .rows = "[[2,\"b\"]]"},
    {.schema = SQL(TABLE("") CHILD("child", CASCADE)),
     .migration = SQL("INSERT INTO child VALUES(1, 1)"),
     .change = SQL("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES(1, 'x')"),
     .refusal = "may have given that key of t to another row",
     .query = SQL("SELECT v, (SELECT count(*) FROM child) FROM t WHERE id = 1"),
     .rows = "[[\"x\",0]]"},
    {.schema = SQL(TABLE("") CHILD("child", CASCADE) "INSERT INTO child VALUES(1, 1)"),
     .migration = SQL("ALTER TABLE t ADD w DEFAULT 7"),
     .change = SQL("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES(1, 'x');"
                   "INSERT INTO child VALUES(2, 1)"),
     .query = SQL("SELECT child.id, v, w FROM child JOIN t ON t.id = parent"),
     .rows = "[[2,\"x\",7]]"},
};

/* Returns the next leader, or NULL after a violation. */
static struct sim_server *merge_case_play(struct sim_script *g, struct sim_server *leader,
                                          const struct merge_case *c)
{
    int status = 0;

    fork_migrate(g, leader, c->schema, c->migration);
    require_success(g, leader, "POST", ORIGINAL "/db/execute", c->change);
    if (prng_below(&g->rng, 4) == 0)
        leader = leader_crash(g, leader);
    if (!leader)
        return NULL;
    sim_require_answer(g, ask(g, leader, "POST", ORIGINAL "/db/migration", "", &status),
                       c->refusal ? c->refusal : "\"switched\"", c->migration);
    if (c->refusal)
        require_success(g, leader, "DELETE", ORIGINAL "/db/migration", "");
    sim_require_answer(g, ask(g, leader, "POST", ORIGINAL "/db/query", c->query, &status), c->rows,
                       c->migration);
    require_success(g, leader, "DELETE", ORIGINAL, "");
    return g->sim->result->violated ? NULL : leader;
}

static void play_merge_cases(struct sim_script *g, struct sim_server *leader)
{
    for (size_t i = 0; leader && i < sizeof(merge_cases) / sizeof(*merge_cases); i++)
        leader = merge_case_play(g, leader, &merge_cases[i]);
    sim_script_met(g);
}

static const struct sim_scenario with_conflicts = {
    .name = "migration_meets_conflicts",
    .text = "a change meets a backfill, a default, a trigger or a foreign key of the migration; a "
            "new leader refuses it too, unless its result is known",
    .nodes = 3,
    .plan = sim_plan_alone,
    .play = play_merge_cases,
};

const struct sim_scenario *const sim_scripts_of_migrations[] = {&in_a_fork, &with_conflicts, NULL};
