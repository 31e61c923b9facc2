/* online.c — requests that run an online migration. The response comes when the migration has ended, so a
 * second client asks for its progress. */
#include "online.h"

#include <poll.h>
#include <pthread.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>
#include <stdatomic.h>
#include <unistd.h>

enum { LINE_BYTES = 200, PAUSE_MS = 50, PAUSES_PER_LINE = 20 };

static bool parameter_add(struct online_options *o, const char *name, const char *value)
{
    size_t len = strlen(o->query);

    if (len + strlen(name) + 3 * strlen(value) + sizeof("&=") > sizeof(o->query))
        return false;
    len += (size_t)snprintf(o->query + len, sizeof(o->query) - len, "&%s=", name);
    for (; *value; value++)
        len += (size_t)snprintf(o->query + len, sizeof(o->query) - len, "%%%02X", (uint8_t)*value);
    return true;
}

bool online_option_take(struct online_options *o, const char *const *words, size_t count,
                        size_t *at)
{
    const char *word = words[*at];

    if (strcmp(word, "--rehearse") == 0) {
        o->rehearses = true;
        *at += 1;
        return parameter_add(o, "rehearse", "");
    }
    if (*at + 1 == count || (strcmp(word, "--dropped") != 0 && strcmp(word, "--renamed") != 0))
        return false;
    *at += 2;
    return parameter_add(o, word + strlen("--"), words[*at - 1]);
}

/* ---- texts ----------------------------------------------------------------------------------- */

long long online_number_of(const struct json_value *object, const char *key)
{
    const struct json_value *v = json_member(object, key);
    int64_t number = 0;

    return v && json_value_i64(v, &number) ? number : 0;
}

bool online_rows_put(struct buf *out, const struct json_value *migration)
{
    const struct json_value *rows = json_member(migration, "rows");

    if (rows)
        (void)buf_printf(out, "%lld inserted, %lld updated, %lld deleted",
                         online_number_of(rows, "inserted"), online_number_of(rows, "updated"),
                         online_number_of(rows, "deleted"));
    return rows != NULL;
}

void online_progress_put(struct buf *out, const struct json_value *migration)
{
    const struct slice phase = json_member_text(migration, "phase");
    const long long done = online_number_of(migration, "done"),
                    total = online_number_of(migration, "total");

    for (size_t i = 0; i < phase.len; i++) /* it may reach a terminal */
        (void)buf_append_byte(out,
                              phase.data[i] >= 'a' && phase.data[i] <= 'z' ? phase.data[i] : ' ');
    if (slice_equal_str(phase, "executing") && total > 0)
        (void)buf_printf(out, ", statement %lld of %lld", done + 1, total);
    else if (slice_equal_str(phase, "catching up"))
        (void)buf_printf(out, ", round %lld", online_number_of(migration, "rounds"));
    else if (done < total)
        (void)buf_printf(out, ", %lld of %lld MB", done >> 20, total >> 20);
}

void online_outcome_print(const struct json_value *migration)
{
    const bool has_switched = slice_equal_str(json_member_text(migration, "state"), "switched");
    struct buf rows;

    (void)puts(has_switched ? "The database is migrated."
                            : "The rehearsal has succeeded, and the database is unchanged.");
    buf_init(&rows, LINE_BYTES);
    if (online_rows_put(&rows, migration))
        (void)printf(
            "Rows that the application has written meanwhile, which no backfill has reached: "
            "%.*s.\n",
            (int)buf_len(&rows), (const char *)buf_slice(&rows).data);
    else
        (void)puts(
            "A backfill has not reached the rows that the application has written meanwhile.");
    buf_fini(&rows);
}

/* ---- the request ----------------------------------------------------------------------------- */

struct watcher {
    struct client *client;
    const char *database;
    atomic_bool has_ended;
};

static void progress_show(const struct watcher *w)
{
    const struct client_request r = {.method = "GET", .path = "migrations", .never_waits = true};
    struct err_text why;
    struct buf line;

    if (client_send(w->client, &r, &why))
        return;
    buf_init(&line, LINE_BYTES);
    const struct json_value *all = json_member(client_reply(w->client)->json, "migrations");
    for (const struct json_value *m = json_first(all); m; m = m->next)
        if (slice_equal_str(json_member_text(m, "database"), w->database))
            online_progress_put(&line, m);
    if (buf_len(&line) > 0)
        (void)fprintf(stderr, "\r\033[K%s: %.*s", w->database, (int)buf_len(&line),
                      (const char *)buf_slice(&line).data);
    buf_fini(&line);
}

static void *watcher_run(void *ctx)
{
    const struct watcher *w = ctx;

    for (unsigned pauses = 1; !w->has_ended; pauses++) {
        (void)poll(NULL, 0, PAUSE_MS);
        if (pauses % PAUSES_PER_LINE == 0)
            progress_show(w);
    }
    (void)fputs("\r\033[K", stderr);
    return NULL;
}

int online_send(struct client *c, const struct client_request *r, struct err_text *why)
{
    const struct client_settings settings = *client_settings_of(c);
    const char *database = client_database(c);
    struct watcher w = {.database = database[0] ? database : WIRE_DEFAULT_DATABASE};
    pthread_t thread;

    const bool watches = isatty(STDERR_FILENO) && client_create(&w.client, &settings, why) == 0 &&
                         pthread_create(&thread, NULL, watcher_run, &w) == 0;
    client_set_timeout(c, 0);
    const int rc = client_send(c, r, why);
    client_set_timeout(c, settings.timeout_ms);
    w.has_ended = true;
    if (watches)
        (void)pthread_join(thread, NULL);
    client_destroy(w.client);
    if (rc == ERR_CANCELED || rc == ERR_RESET)
        return err_set(
            why, rc,
            "the migration may still be running: `.online` shows it, and `.online cancel` "
            "ends it");
    return rc;
}
