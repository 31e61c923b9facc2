/* session.c — prints results and messages, and sends requests for the commands. */
#include "session.h"

#include <openssl/rand.h>
#include <rq/util/text.h>

#include "interrupt.h"
#include "pager.h"
#include "reason.h"
#include "target.h"
#include "terminal.h"

#include <rq/shell_text/statement.h>
#include <rq/util/hex.h>
#include <rq/util/mem.h>

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

void session_init(struct session *s)
{
    *s = (struct session){
        .writetime = true, .out = stdout, .errors = stdout, .level = "linearizable"};
    s->input.confirm = true;
    (void)strcpy(s->null_text, "NULL");
    s->style =
        (struct print_style){.mode = PRINT_COLUMN, .null_text = s->null_text, .headers = true};
    s->out_name = mem_strdup("stdout");
    s->load_tail = "";
    buf_init(&s->transaction.batch.json, SIZE_MAX / 4);
    buf_init(&s->transaction.batch.kinds, SIZE_MAX / 4);
    buf_init(&s->transaction.batch.text, SIZE_MAX / 4);
    buf_init(&s->texts.generated, SIZE_MAX / 4);
    buf_init(&s->last, SIZE_MAX / 4);
    buf_init(&s->text, SIZE_MAX / 4);
    params_init(&s->params);
}

void session_fini(struct session *s)
{
    if (s->out != stdout)
        (void)fclose(s->out);
    if (s->log)
        (void)fclose(s->log);
    mem_free(s->out_name);
    buf_fini(&s->transaction.batch.json);
    buf_fini(&s->transaction.batch.kinds);
    buf_fini(&s->transaction.batch.text);
    buf_fini(&s->texts.generated);
    buf_fini(&s->last);
    buf_fini(&s->text);
    mem_free(s->storage);
    params_fini(&s->params);
}

/* ---- messages -------------------------------------------------------------------------------- */

void session_fail(struct session *s, enum session_outcome outcome)
{
    if (s->outcome == SESSION_GOOD)
        s->outcome = outcome;
    s->input.stopped = s->input.stopped || s->bail;
    s->failures++;
    if (s->scripted && s->transaction.state == SESSION_TRANSACTION_COLLECTING)
        s->transaction.state = SESSION_TRANSACTION_FAILED;
}

bool session_continues(const struct session *s)
{
    return !s->leaving && !s->input.stopped;
}

void session_log(struct session *s, struct slice message)
{
    struct buf line;

    if (!s->log)
        return;
    buf_init(&line, SIZE_MAX / 4);
    print_escaped(&line, message);
    if (buf_append_byte(&line, '\n') != 0 ||
        fwrite(buf_slice(&line).data, buf_len(&line), 1, s->log) != 1 || fflush(s->log) != 0)
        (void)fputs("the file of .log cannot be written\n", stderr);
    buf_fini(&line);
}

void session_error(struct session *s, const char *format, ...)
{
    struct buf text;
    /* Longer messages are truncated; the body of a response is appended by the caller. */
    char words[2048];
    va_list list;

    va_start(list, format);
    (void)vsnprintf(words, sizeof(words), format, list);
    va_end(list);
    buf_init(&text, 1 << 20);
    print_escaped(&text, slice_trim(slice_str(words)));
    (void)fflush(stdout);
    (void)fprintf(s->errors, "%sERR!%s %s\n", s->color ? "\x1b[31m" : "", s->color ? "\x1b[0m" : "",
                  text_terminate(&text));
    session_log(s, buf_slice(&text));
    buf_fini(&text);
    session_fail(s, SESSION_FAILED);
}

static void text_escape(struct buf *text)
{
    struct buf escaped;

    buf_init(&escaped, text->max_bytes);
    print_escaped(&escaped, buf_slice(text));
    if (text->failed)
        escaped.failed = text->failed;
    buf_fini(text);
    *text = escaped;
}

static void text_write(struct session *s, FILE *f, bool paged)
{
    if (isatty(fileno(f)))
        text_escape(&s->text);
    const struct slice text = buf_slice(&s->text);
    if (s->text.failed)
        session_error(s, "out of memory: the result is not shown completely");
    if (text.len > 0 && !(paged && pager_show(text)))
        (void)fwrite(text.data, 1, text.len, f);
    buf_reset(&s->text, 1 << 16);
}

void session_write(struct session *s)
{
    text_write(s, s->out, s->out == stdout && s->pager);
    if (fflush(s->out) == 0 && !ferror(s->out))
        return;
    if (s->out == stdout) { /* the reader of a pipe has closed it */
        s->leaving = true;
        session_fail(s, SESSION_FAILED);
    } else {
        session_error(s, "write %s: %s", s->out_name, reason_of(errno));
    }
    clearerr(s->out);
}

bool session_put_rows(struct session *s, const struct json_value *result)
{
    struct print_style style = s->style;
    struct stat target;

    if (s->omits_empty && !json_first(json_member(result, "values")))
        return true;
    style.blob_array = s->blobarray;
    style.generated = buf_slice(&s->texts.generated);
    style.escape = isatty(fileno(s->out));
    style.guards = !s->raw.all && !s->raw.out && fstat(fileno(s->out), &target) == 0 &&
                   S_ISREG(target.st_mode);
    if (s->on_screen && s->out == stdout)
        style.screen_columns = terminal_columns();
    return print_result(&s->text, result, &style);
}

void session_write_table(struct session *s, struct slice json)
{
    struct arena arena;

    arena_init(&arena, SIZE_MAX / 4);
    const struct json_value *table = json_value_parse(json, &arena);
    if (table && session_put_rows(s, table))
        session_write(s);
    else
        session_error(s, "out of memory");
    arena_fini(&arena);
}

void session_say(struct session *s)
{
    text_write(s, stdout, false);
    (void)fflush(stdout);
}

/* ---- target of results ----------------------------------------------------------------------- */

static FILE *opened(struct session *s, FILE *f, const char *path)
{
    if (!f)
        session_error(s, "open %s: %s", path, reason_of(errno));
    return f;
}

FILE *session_open(struct session *s, const char *path)
{
    return opened(s, fopen(path, "rb"), path);
}

FILE *session_create(struct session *s, const char *path, bool append)
{
    return opened(s, target_direct(path, append), path);
}

bool session_output(struct session *s, const char *path, bool append)
{
    bool standard = !path || path[0] == '\0' || strcmp(path, "stdout") == 0;
    FILE *target = standard ? stdout : session_create(s, path, append);

    if (!target)
        return false;
    if (s->out != stdout && fclose(s->out) != 0)
        session_error(s, "write %s: not everything could be written", s->out_name);
    mem_free(s->out_name);
    s->out = target;
    s->out_name = mem_must_strdup(standard ? "stdout" : path);
    s->raw.out = false;
    return true;
}

/* ---- requests -------------------------------------------------------------------------------- */

bool session_key_make(char key[SESSION_KEY_MAX])
{
    uint8_t random[16];
    if (RAND_bytes(random, sizeof(random)) != 1)
        return false;
    (void)strcpy(key, "rqlite-");
    *hex_write(slice_of(random, sizeof(random)), HEX_LOWER, key + strlen(key)) = '\0';
    return true;
}

void session_interrupted(struct session *s, bool writes)
{
    s->interrupted = true;
    if (s->interactive && !s->batch)
        (void)printf("\n"); /* after the ^C that the terminal prints */
    session_error(s, "interrupted%s",
                  writes ? ", the request may or may not have been applied" : "");
    s->outcome = SESSION_INTERRUPTED;
    s->input.stopped = true;
    interrupt_clear();
}

const struct client_reply *session_send(struct session *s, const struct client_request *r)
{
    struct err_text why;
    int rc = client_send(s->client, r, &why);

    if (r->once) /* it may have inserted rows */
        s->requests.counters = (struct session_counters){.has_written = true};
    s->interrupted = rc == ERR_CANCELED;
    if (rc == ERR_CANCELED)
        session_interrupted(s, r->once);
    else if (rc != 0)
        session_error(s, "%s", why.text);
    return rc ? NULL : client_reply(s->client);
}

/* The error has rqlite's text, which scripts search for. So the advice goes to standard error. */
static void unauthorized_report(struct session *s)
{
    const char *user = client_settings_of(s->client)->user;

    session_error(s, "unauthorized");
    (void)fflush(s->errors);
    if (!user[0]) {
        (void)fputs("Give a user and password with -u or RQLITE_USER.\n", stderr);
        return;
    }
    (void)fprintf(stderr, "The password is wrong, or the user %s lacks a permission.%s\n", user,
                  client_database(s->client)[0] ? "" : " To choose a database, use -D or .use.");
}

void session_refused(struct session *s, const char *lead, const char *joint)
{
    const struct client_reply *reply = client_reply(s->client);
    const bool has_only_error = json_member(reply->json, "error") && reply->json->count == 1;
    const struct slice body = has_only_error ? json_member_text(reply->json, "error")
                                             : slice_trim(buf_slice(&reply->body));

    if (reply->status == 401) {
        enum session_outcome before = s->outcome;
        const char *user = client_settings_of(s->client)->user;
        if (s->permission_hint)
            session_error(s, "unauthorized at %s %s%s: %s", client_address(s->client),
                          user[0] ? "as user " : "without credentials", user, s->permission_hint);
        else
            unauthorized_report(s);
        s->outcome = before == SESSION_GOOD ? SESSION_UNAUTHORIZED : before;
        return;
    }
    session_error(s, "%s%s%s%.*s", lead, reply->status_text, body.len ? joint : "", (int)body.len,
                  body.len ? (const char *)body.data : "");
}

const struct client_reply *session_fetch_or(struct session *s, const struct client_request *r,
                                            const char *lead, const char *joint)
{
    const struct client_reply *reply = session_send(s, r);

    if (!reply || reply->status == 200 || (reply->status == 204 && r->accepts_204))
        return reply;
    session_refused(s, lead, joint);
    return NULL;
}

const struct client_reply *session_fetch(struct session *s, const struct client_request *r)
{
    return session_fetch_or(s, r, "server responded with ", ": ");
}

const struct json_value *session_get(struct session *s, const char *path)
{
    const struct client_request r = {.method = "GET", .path = path};
    const struct client_reply *reply = session_fetch(s, &r);

    if (reply && reply->json && reply->json->kind == JSON_VALUE_OBJECT)
        return reply->json;
    if (reply)
        session_error(s, "the response is not one of rqlite's: is %s a node?",
                      client_address(s->client));
    return NULL;
}
