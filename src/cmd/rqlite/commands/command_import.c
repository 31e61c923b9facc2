/* command_import.c — .import sends a file to /db/import, shows the progress, and reports how far the
 * import has come. The node reads the file. */
#include "command.h"

#include "interrupt.h"
#include "progress.h"
#include "target.h"

#include <rq/http.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>
#include <rq/util/word.h>

#include <sys/stat.h>

struct import {
    struct session *session;
    const char *path, *table;
    const char *key; /* Idempotency-Key */
    struct buf url;
    bool has_null, is_dry_run;
    uint64_t after;
    uint64_t imported; /* rows that a node has confirmed, including `after` */
    struct progress progress;
    bool is_inserting;
    bool was_sent; /* a node may have the whole file */
    bool is_interrupted, is_canceled;
};

/* ---- options --------------------------------------------------------------------------------- */

static void parameter_add(struct import *m, const char *key, const char *value)
{
    (void)buf_printf(&m->url, "&%s=", key);
    http_percent_encode(&m->url, slice_str(value), false);
}

static bool switch_take(struct import *m, const char *name)
{
    static const struct {
        const char *name, *parameter;
    } switches[] = {{"create", "create"},    {"csv", "format=csv"},     {"tsv", "separator=tab"},
                    {"json", "format=json"}, {"jsonl", "format=json"},  {"raw", "raw"},
                    {"dry-run", "dry_run"},  {"keep-text", "keep_text"}};

    m->is_dry_run |= strcmp(name, "dry-run") == 0;
    for (size_t i = 0; i < sizeof(switches) / sizeof(switches[0]); i++) {
        if (strcmp(name, switches[i].name) == 0) {
            (void)buf_printf(&m->url, "&%s", switches[i].parameter);
            return true;
        }
    }
    return false;
}

/* The node checks the value. Returns false after printing a message. */
static bool option_take(struct import *m, const char *name, const char *value)
{
    /* In the sqlite3 program it skips the header, so either meaning could lose or double a row. */
    if (strcmp(name, "skip") == 0) {
        session_error(m->session,
                      "omit --skip: the header is not imported. --header LINE says where "
                      "it is, and --after ROWS continues an import");
        return false;
    }
    if (!value ||
        !text_is_one_of(slice_str(name), "after batch columns dates decimal encoding header "
                                         "key null quotes separator")) {
        session_error(m->session, "'--%s' is not supported here, or its value is missing", name);
        return false;
    }
    m->has_null |= strcmp(name, "null") == 0;
    if (strcmp(name, "key") == 0) {
        m->key = value;
    } else if (strcmp(name, "after") != 0) {
        parameter_add(m, name, value);
    } else if (!text_number(slice_str(value), INT64_MAX, &m->after)) {
        session_error(m->session, "the option after takes a number");
        return false;
    }
    return true;
}

/* Builds the URL. Returns false after printing a message. */
static bool words_take(struct import *m, const struct statement_words *w)
{
    (void)buf_append_str(&m->url, "db/import?progress");
    for (size_t i = 0; i < w->count; i++) {
        const char *word = w->words[i];
        if (strncmp(word, "--", 2) == 0) {
            if (!switch_take(m, word + 2) && !option_take(m, word + 2, w->words[++i]))
                return false;
        } else if (m->table) {
            session_error(m->session, "'%s' is not supported here: quote a name with spaces", word);
            return false;
        } else {
            *(m->path ? &m->table : &m->path) = word;
        }
    }
    if (!m->table) {
        session_error(m->session, "please specify a file and a table: .import FILE TABLE");
        return false;
    }
    const char *slash = strrchr(m->path, '/');
    parameter_add(m, "table", m->table);
    parameter_add(m, "name", slash ? slash + 1 : m->path);
    if (!m->has_null)
        parameter_add(m, "null", m->session->null_text);
    return true;
}

/* ---- while the node works -------------------------------------------------------------------- */

/* The cluster keeps only the latest keys, so a repetition must not begin with the first batch. */
static void position_put(void *import, struct buf *url)
{
    const struct import *m = import;

    (void)buf_printf(url, "&after=%llu", (unsigned long long)m->imported);
}

/* The connection of the import stays open, because its response says how far it has come. */
static void cancel_send(struct import *m)
{
    enum { CANCEL_MS = 2000 };
    struct client *own = m->session->client, *second;
    struct client_settings settings = *client_settings_of(own);
    const struct client_request r = {
        .method = "DELETE", .path = "db/import", .key = m->key, .never_waits = true};
    struct err_text why;

    settings.hosts = client_host(own);
    settings.timeout_ms = CANCEL_MS;
    if (client_create(&second, &settings, &why))
        return;
    client_set_database(second, client_database(own));
    m->is_canceled = client_send(second, &r, &why) == 0 && client_reply(second)->status == 200;
    client_destroy(second);
}

static bool on_interrupt(void *import, bool was_sent)
{
    struct import *m = import;

    m->was_sent = was_sent;
    if (m->is_interrupted || !was_sent)
        return false;
    m->is_interrupted = true;
    interrupt_clear();
    cancel_send(m);
    return true;
}

static void on_line(void *import, const struct json_value *line)
{
    struct import *m = import;
    const bool is_inserting = slice_equal_str(json_member_text(line, "phase"), "inserting");
    const uint64_t done = json_member_u64(line, "done");

    m->imported = max_u64(m->imported, json_member_u64(line, "imported"));
    if (!json_member(line, "phase"))
        return;
    if (!m->progress.label || is_inserting != m->is_inserting)
        progress_begin(&m->progress, is_inserting ? "inserting" : "checking",
                       json_member_u64(line, "total"));
    m->is_inserting = is_inserting;
    m->progress.rows = is_inserting ? done : 0;
    progress_at(&m->progress, done);
    if (m->is_interrupted && !m->is_canceled)
        cancel_send(m);
}

/* ---- the result ------------------------------------------------------------------------------ */

static void success_print(const struct import *m, const struct json_value *result, double seconds)
{
    const unsigned long long ignored = json_member_u64(result, "ignored");
    const unsigned long long rows = json_member_u64(result, "rows") - m->after - ignored;
    const unsigned long long header = json_member_u64(result, "header");
    const struct slice create = json_member_text(result, "create");

    if (header > 1)
        (void)printf("the header is in line %llu; the lines above it are left out\n", header);
    if (ignored > 0)
        (void)printf("a constraint or a trigger of the table has ignored %llu rows\n", ignored);
    if (m->is_interrupted) {
        session_interrupted(m->session, false);
        (void)printf("it was too late to stop the import\n");
    }
    if (!m->is_dry_run) {
        (void)printf("%llu rows imported in %.1f s (%.0f rows/s)\n", rows, seconds,
                     (double)rows / seconds);
        return;
    }
    print_escaped(&m->session->text, create);
    (void)buf_printf(&m->session->text, "%s%llu rows were checked, and none was imported\n",
                     create.len > 0 ? "\n" : "", rows);
    session_say(m->session);
}

static void remains_print(const struct import *m, bool is_in_doubt)
{
    const unsigned long long imported = m->imported;
    [[gnu::cleanup(buf_fini)]] struct buf key;

    buf_init(&key, SIZE_MAX / 4);
    word_put(&key, slice_str(m->key));
    if (is_in_doubt)
        (void)printf(
            "%llu rows are imported, and further ones may be: to continue without doubling "
            "any, repeat the command with --after %llu --key %s\n",
            imported, imported, text_terminate(&key));
    else if (m->imported > m->after)
        (void)printf("%llu rows are imported: to continue, repeat the command with --after %llu\n",
                     imported, imported);
    else
        (void)printf("nothing was imported\n");
}

static void failure_print(struct import *m, int rc, const struct err_text *why)
{
    const struct client_reply *reply = client_reply(m->session->client);
    const struct json_value *result = rc == 0 || rc == ERR_RESET ? reply->json : NULL;
    const struct slice error = json_member_text(result, "error");
    const bool was_lost = rc == ERR_RESET || (rc == ERR_CANCELED && m->was_sent);

    if (m->is_interrupted || rc == ERR_CANCELED)
        session_interrupted(m->session, false);
    else if (json_member(result, "imported"))
        session_error(m->session, "%s: %.*s", m->path, (int)error.len, (const char *)error.data);
    else if (rc)
        session_error(m->session, "%s", why->text);
    else if (reply->status == 404 && error.len == 0)
        session_error(m->session, "this server cannot import files: that needs rqlited 1.4");
    else
        session_refused(m->session, "server responded with ", ": ");
    remains_print(
        m, !m->is_dry_run &&
               (was_lost || reply->follows_lost_attempt || json_member(result, "in_doubt") ||
                (rc == 0 && !reply->has_code && !wire_changed_nothing(reply->failure.outcome))));
}

static void import_send(struct import *m, FILE *file)
{
    const struct client_watch watch = {position_put, on_line, on_interrupt, m};
    const struct client_request r = {.method = "POST",
                                     .path = text_terminate(&m->url),
                                     .content_type = "application/octet-stream",
                                     .key = m->key,
                                     .once = true,
                                     .file = file,
                                     .label = m->path,
                                     .watch = &watch};
    const int64_t begun_ms = progress_clock_ms();
    struct err_text why;

    m->imported = m->after;
    const int rc = client_send(m->session->client, &r, &why);
    const struct client_reply *reply = client_reply(m->session->client);
    progress_end(&m->progress);
    m->session->requests.counters = (struct session_counters){.has_written = true};
    if (rc == 0 && reply->failure.rc == 0 && json_member(reply->json, "rows"))
        success_print(m, reply->json, (double)(progress_clock_ms() - begun_ms + 1) / 1000);
    else
        failure_print(m, rc, &why);
}

/* ---- the command ----------------------------------------------------------------------------- */

/* Returns a temporary copy of a pipe, which can be sent again after a failure; NULL if that fails. */
static FILE *pipe_copy(FILE *pipe)
{
    FILE *copy = target_temporary(NULL);
    char chunk[BUFSIZ];
    size_t got = 1;

    while (copy && got > 0 && !ferror(copy) && !interrupt_pending()) {
        got = fread(chunk, 1, sizeof(chunk), pipe);
        (void)fwrite(chunk, 1, got, copy);
    }
    if (!copy || (got == 0 && !ferror(pipe) && fflush(copy) == 0))
        return copy;
    (void)fclose(copy);
    return NULL;
}

/* Returns NULL after printing a message. */
static FILE *file_open(const struct import *m)
{
    FILE *file = session_open(m->session, m->path);
    struct stat facts;

    if (!file || (fstat(fileno(file), &facts) == 0 && S_ISREG(facts.st_mode)))
        return file;
    FILE *copy = pipe_copy(file);
    if (!copy)
        session_error(m->session,
                      ferror(file) ? "%s cannot be read"
                                   : "%s cannot be copied to a temporary file in TMPDIR",
                      m->path);
    (void)fclose(file);
    return copy;
}

void command_import(struct session *s, const struct statement_words *w)
{
    char key[SESSION_KEY_MAX];
    struct import m = {.session = s, .key = key};

    if (!session_key_make(key)) {
        session_error(s, "the system gives no random numbers");
        return;
    }
    buf_init(&m.url, 1 << 20);
    FILE *file = words_take(&m, w) ? file_open(&m) : NULL;
    if (file) {
        import_send(&m, file);
        (void)fclose(file);
    }
    buf_fini(&m.url);
}
