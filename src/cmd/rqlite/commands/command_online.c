/* command_online.c — .online and `rqlite online`: lets a tool migrate a fork of the chosen database, and then
 * switches to it (use/migrations.md, "Migrate without stopping the writes"). The cluster has the
 * state, so each step can be another call. */
#include "command.h"

#include "interrupt.h"
#include "online.h"
#include "reason.h"

#include <errno.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum { TABLE_BYTES_MAX = 1 << 20, NAME_BYTES = WIRE_DATABASE_MAX + 1, NOT_STARTED = 127 };

/* ---- the list -------------------------------------------------------------------------------- */

static void row_put(struct buf *json, const struct json_value *m)
{
    static const char *const keys[] = {"database", "state", "since", "fork", "error"};
    struct buf text;

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        (void)buf_append_byte(json, i ? ',' : '[');
        print_json_string(json, json_member_text(m, keys[i]));
    }
    buf_init(&text, TABLE_BYTES_MAX);
    online_progress_put(&text, m);
    (void)buf_append_byte(json, ',');
    print_json_string(json, buf_slice(&text));
    buf_truncate(&text, 0);
    (void)online_rows_put(&text, m);
    (void)buf_append_byte(json, ',');
    print_json_string(json, buf_slice(&text));
    (void)buf_append_str(json, m->next ? "]," : "]");
    buf_fini(&text);
}

static void migrations_show(struct session *s)
{
    const struct json_value *all = session_get(s, "migrations");
    struct buf json;

    if (!all)
        return;
    buf_init(&json, TABLE_BYTES_MAX);
    (void)buf_append_str(&json, "{\"columns\":[\"database\",\"state\",\"since\",\"fork\",\"error\","
                                "\"progress\",\"later rows\"],\"values\":[");
    for (const struct json_value *m = json_first(json_member(all, "migrations")); m; m = m->next)
        row_put(&json, m);
    (void)buf_append_str(&json, "]}");
    session_write_table(s, buf_slice(&json));
    buf_fini(&json);
}

/* ---- the steps ------------------------------------------------------------------------------- */

/* Sends a request that can take long. Returns the JSON of a success; NULL after printing a message. */
static const struct json_value *long_send(struct session *s, const char *method, const char *path,
                                          const char *body)
{
    const struct client_request r = {.method = method,
                                     .path = path,
                                     .body = slice_str(body),
                                     .content_type = "application/json",
                                     .once = true};
    struct err_text why;

    if (online_send(s->client, &r, &why))
        session_error(s, "%s", why.text);
    else if (client_reply(s->client)->status / 100 != 2 || !client_reply(s->client)->json)
        session_refused(s, "server responded with ", ": ");
    else
        return client_reply(s->client)->json;
    return NULL;
}

static bool fork_create(struct session *s, const char *name, const char *source)
{
    char path[sizeof("databases/") + NAME_BYTES], body[2 * NAME_BYTES];

    (void)snprintf(path, sizeof(path), "databases/%s", name);
    (void)snprintf(body, sizeof(body), "{\"from\":\"%s\",\"exact\":true}", source);
    return long_send(s, "PUT", path, body) != NULL;
}

static void fork_drop(struct session *s, const char *name)
{
    char path[sizeof("databases/") + NAME_BYTES];

    (void)snprintf(path, sizeof(path), "databases/%s", name);
    (void)long_send(s, "DELETE", path, "");
}

/* A migration that this command has opened. */
struct opened {
    char fork[NAME_BYTES];
    int64_t id;
};

/* The database is named in all further requests, because the user's default may not be `default`. */
static bool migration_open(struct session *s, struct opened *m)
{
    char base[NAME_BYTES], path[4 * NAME_BYTES];

    if (client_database(s->client)[0] == '\0')
        client_set_database(s->client, WIRE_DEFAULT_DATABASE);
    const char *database = client_database(s->client);
    (void)snprintf(base, sizeof(base), "%.53s-base", database);
    (void)snprintf(m->fork, sizeof(m->fork), "%.53s-migration", database);
    (void)snprintf(path, sizeof(path), "db/migration?base=%s&fork=%s", base, m->fork);
    (void)fprintf(stderr, "Copying the database %s to %s and %s.\n", database, base, m->fork);
    if (!fork_create(s, base, database)) {
        const int status = client_reply(s->client)->status;
        if (status == 409 || status == 0) /* without a reply, the copy may be another command's */
            (void)fputs(
                "If `rqlite online` shows an open migration, switch or cancel it. Otherwise "
                "remove what is left of these two with `.database drop`.\n",
                stderr);
        return false;
    }
    const bool has_fork = fork_create(s, m->fork, base);
    const struct json_value *reply = has_fork ? long_send(s, "PUT", path, "") : NULL;
    if (reply) {
        m->id = online_number_of(json_member(reply, "migration"), "id");
        return true;
    }
    interrupt_clear();
    if (has_fork)
        fork_drop(s, m->fork);
    fork_drop(s, base);
    return false;
}

/* id: 0 for whichever migration is open. */
static void migration_switch(struct session *s, int64_t id, const struct online_options *o)
{
    char path[ONLINE_QUERY_BYTES + 64];

    (void)snprintf(path, sizeof(path), "db/migration?id=%lld%s", (long long)id, o->query);
    const struct json_value *reply = long_send(s, "POST", path, "");
    if (reply)
        online_outcome_print(json_member(reply, "migration"));
    if (reply ? o->rehearses : client_reply(s->client)->status == 409)
        (void)fputs(
            "Continue with `rqlite online switch [--dropped LIST] [--renamed LIST]`, or end "
            "the migration with `rqlite online cancel`.\n",
            stderr);
}

static void migration_cancel(struct session *s, int64_t id)
{
    char path[64];

    (void)snprintf(path, sizeof(path), "db/migration?id=%lld", (long long)id);
    const struct json_value *reply = long_send(s, "DELETE", path, "");
    if (!reply)
        return;
    if (slice_equal_str(json_member_text(json_member(reply, "migration"), "state"), "switched"))
        session_error(s, "it was too late: the database is migrated");
    else
        (void)puts("The migration is canceled, and the database is unchanged.");
}

static void migration_begin(struct session *s)
{
    struct opened m;

    if (migration_open(s, &m))
        (void)printf("Migrate the database %s, at %s/databases/%s/\n"
                     "Then use `rqlite online switch` or `rqlite online cancel`.\n",
                     m.fork, client_address(s->client), m.fork);
}

/* Returns false unless the words from `at` on are options. */
static bool options_take(struct online_options *o, const char *const *words, size_t count,
                         size_t at)
{
    while (at < count)
        if (!online_option_take(o, words, count, &at))
            return false;
    return true;
}

/* Returns false if the words are no step. */
static bool step_run(struct session *s, const char *const *words, size_t count)
{
    struct online_options o = {.rehearses = false};

    if (count == 0)
        migrations_show(s);
    else if (count == 1 && strcmp(words[0], "begin") == 0)
        migration_begin(s);
    else if (count == 1 && strcmp(words[0], "cancel") == 0)
        migration_cancel(s, 0);
    else if (strcmp(words[0], "switch") == 0 && options_take(&o, words, count, 1))
        migration_switch(s, 0, &o);
    else
        return false;
    return true;
}

void command_online(struct session *s, const struct statement_words *w)
{
    if (!step_run(s, w->words, w->count))
        session_error(s, "use .online [begin | cancel | switch [--dropped LIST] [--renamed LIST] "
                         "[--rehearse]]");
}

/* ---- running a tool -------------------------------------------------------------------------- */

struct tool {
    struct online_options options;
    const char *variable; /* gets the URL of the fork; NULL: none */
    const char *file;     /* stands for the fork; NULL: none */
    const char *const *program;
    size_t program_count;
};

/* Returns the text of the buffer, or NULL. */
static const char *text_of(struct buf *b)
{
    return buf_append_byte(b, '\0') ? NULL : (const char *)buf_slice(b).data;
}

/* Sets the arguments of `rqlite run`, up to the program, and returns their number; 0: out of memory. The
 * password is in the environment, where `ps` does not show it. */
static size_t run_words_set(const struct client_settings *c, const char *file, const char *fork,
                            const char **words)
{
    struct buf rule, user;
    size_t count = 0;

    buf_init(&rule, TABLE_BYTES_MAX);
    buf_init(&user, TABLE_BYTES_MAX);
    (void)buf_printf(&rule, "%s=", file);
    for (struct slice hosts = slice_str(c->hosts); hosts.len > 0;) {
        const struct slice host = text_cut(&hosts, ',');
        (void)buf_printf(&rule, "%s://%.*s/databases/%s%s", c->scheme, (int)host.len,
                         (const char *)host.data, fork, hosts.len > 0 ? "," : "");
    }
    (void)buf_printf(&user, "%s:%s", c->user, c->password);
    const char *rule_text = text_of(&rule), *user_text = text_of(&user);
    if (!rule_text || !user_text || (c->user[0] && setenv("RQLITE_USER", user_text, 1)))
        return 0;
    words[count++] = "rqlite";
    words[count++] = "run";
    words[count++] = "--db";
    words[count++] = rule_text;
    if (c->ca_cert[0]) {
        words[count++] = "--ca-cert";
        words[count++] = c->ca_cert;
    }
    words[count++] = "--";
    return count;
}

/* In the child, so nothing is freed. */
[[noreturn]] static void tool_exec(struct session *s, const struct tool *t, const char *fork)
{
    enum { RUN_WORDS_MAX = 7 };
    const char **words =
        mem_must_zalloc(mem_array_bytes(RUN_WORDS_MAX + t->program_count + 1, sizeof(char *)));
    size_t count = t->file ? run_words_set(client_settings_of(s->client), t->file, fork, words) : 0;
    char url[1024];

    (void)signal(SIGPIPE, SIG_DFL);
    (void)signal(SIGQUIT, SIG_DFL);
    (void)snprintf(url, sizeof(url), "%s/databases/%s/", client_address(s->client), fork);
    if (t->file ? count == 0 : setenv(t->variable, url, 1) != 0)
        _exit(NOT_STARTED);
    for (size_t i = 0; i < t->program_count; i++)
        words[count++] = t->program[i];
    (void)execvp(t->file ? "/proc/self/exe" : words[0], (char *const *)(void *)words);
    (void)fprintf(stderr, "%s: %s\n", words[0], reason_of(errno));
    _exit(NOT_STARTED);
}

/* Returns true if the tool has succeeded; false after a message. */
static bool tool_run(struct session *s, const struct tool *t, const char *fork_name)
{
    int status = 0;

    (void)fflush(NULL);
    pid_t child = fork();
    if (child == 0)
        tool_exec(s, t, fork_name);
    while (child > 0 && waitpid(child, &status, 0) < 0) {
        if (errno != EINTR)
            child = -1;
        else if (interrupt_pending())
            (void)kill(child, SIGTERM);
    }
    if (child < 0)
        session_error(s, "%s: %s", t->program[0], reason_of(errno));
    else if (interrupt_pending() || !WIFEXITED(status))
        session_error(s, "%s was interrupted", t->program[0]);
    else if (WEXITSTATUS(status) != 0)
        session_error(s, "%s has failed with status %d", t->program[0], WEXITSTATUS(status));
    else
        return true;
    interrupt_clear();
    return false;
}

/* Drops the fork, and returns true, if nothing was written to it since the migration was opened. */
static bool fork_drop_if_unchanged(struct session *s, const struct opened *m)
{
    char path[NAME_BYTES + 64];
    const struct client_request r = {.method = "DELETE", .path = path, .once = true};
    struct err_text why;

    (void)snprintf(path, sizeof(path), "databases/%s?if_index=%lld", m->fork, (long long)m->id);
    return client_send(s->client, &r, &why) == 0 && client_reply(s->client)->status / 100 == 2;
}

static void tool_migrate(struct session *s, const struct tool *t)
{
    struct opened m;

    interrupt_terminations();
    if (!migration_open(s, &m))
        return;
    if (!tool_run(s, t, m.fork)) {
        migration_cancel(s, m.id);
    } else if (fork_drop_if_unchanged(s, &m)) {
        (void)printf("%s has not changed the fork. If it had work to do, check that it uses %s.\n",
                     t->program[0], text_or(t->file, t->variable));
        migration_cancel(s, m.id);
    } else {
        migration_switch(s, m.id, &t->options);
    }
}

/* words: those after "run". Returns NULL, or what is wrong with them. */
static const char *tool_parse(struct tool *t, const char *const *words, size_t count)
{
    size_t at = 0;

    while (at + 1 < count && strcmp(words[at], "--") != 0) {
        const bool is_variable = strcmp(words[at], "--url-variable") == 0;
        if (is_variable || strcmp(words[at], "--file") == 0) {
            *(is_variable ? &t->variable : &t->file) = words[at + 1];
            at += 2;
        } else if (!online_option_take(&t->options, words, count, &at)) {
            return "an option is unknown, or -- is missing before the program";
        }
    }
    if (at + 1 >= count)
        return "give the program after --";
    t->program = words + at + 1;
    t->program_count = count - at - 1;
    return !t->variable == !t->file ? "give either --url-variable or --file" : NULL;
}

static const char usage[] =
    "Migrates a database while its application keeps writing.\n\n"
    "Usage: rqlite [OPTIONS] online run (--url-variable NAME | --file PATH) [CHANGES] -- "
    "PROGRAM...\n"
    "       rqlite [OPTIONS] online [begin | switch [CHANGES] | cancel]\n\n"
    "`run` forks the database, runs the program on the fork, gives the fork the rows that have\n"
    "changed meanwhile, and switches to it. `begin` and `switch` are these steps one by one.\n"
    "Without a step, it lists the migrations. OPTIONS choose the cluster and the database, as in\n"
    "rqlite -h.\n\n"
    "  --url-variable NAME  the program finds the URL of the fork in this environment variable\n"
    "  --file PATH          the program finds the fork as this SQLite file, as with rqlite run\n\n"
    "CHANGES:\n"
    "  --dropped LIST       the tables and columns that it drops: old_table,users.age\n"
    "  --renamed LIST       those that it renames: users=people,users.name=full_name\n"
    "  --rehearse           do everything but the switch, and keep the fork\n\n"
    "Example: rqlite -D shop online run --file db.sqlite3 -- python manage.py migrate\n";

const char *command_online_usage(void)
{
    return usage;
}

void command_online_main(struct session *s, const char *const *words, size_t count)
{
    struct tool t = {.variable = NULL};
    const char *mistake = NULL;

    if (count > 0 && strcmp(words[0], "run") == 0)
        mistake = tool_parse(&t, words + 1, count - 1);
    else if (step_run(s, words, count))
        return;
    else
        mistake = "the step or one of its options is unknown";
    if (!mistake) {
        tool_migrate(s, &t);
        return;
    }
    (void)fprintf(stderr, "ERR! %s: see rqlite online -h\n", mistake);
    session_fail(s, SESSION_USAGE);
}
