/* command_statements.c — `.statements`: lists the costliest statements of the cluster from
 * GET /db/statements, each with its plan (docs/use/slow-requests.md). */
#include "command.h"

#include <rq/http.h>
#include <rq/json/value.h>
#include <rq/shell_text/plan.h>
#include <rq/shell_text/print.h>
#include <rq/sql.h>
#include <rq/util/text.h>

#include <string.h>

enum { BYTES_MAX = 1 << 26 };

/* Appends the options to path; the node checks their values. */
static bool arguments_parse(const struct statement_words *w, struct buf *path, bool *resets)
{
    bool has_limit = false;

    for (size_t i = 0; i < w->count; i++) {
        const char *word = w->words[i];
        if (strcmp(word, "--reset") == 0) {
            *resets = true;
        } else if (strcmp(word, "--all") == 0) {
            (void)buf_append_str(path, "all&");
        } else if ((strcmp(word, "--order") == 0 || strcmp(word, "--limit") == 0) &&
                   i + 1 < w->count) {
            has_limit |= strcmp(word, "--limit") == 0;
            (void)buf_printf(path, "%s=", word + 2);
            http_percent_encode(path, slice_str(w->words[++i]), false);
            (void)buf_append_byte(path, '&');
        } else {
            return false;
        }
    }
    if (!has_limit)
        (void)buf_append_str(path, "limit=10");
    return true;
}

static void plan_request_put(struct buf *body, struct slice sql)
{
    struct sql_tokens tokens;
    struct json_writer w;
    struct buf text;

    buf_init(&text, BYTES_MAX);
    (void)buf_append_str(&text, "EXPLAIN QUERY PLAN ");
    (void)buf_append_slice(&text, sql);
    json_writer_init(&w, body, false, 0);
    json_array_begin(&w);
    json_array_begin(&w);
    json_string(&w, buf_slice(&text));
    sql_tokens_init(&tokens, sql);
    for (struct sql_token t; (t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END;)
        if (t.kind == SQL_TOKEN_VARIABLE)
            json_null(&w);
    json_array_end(&w);
    json_array_end(&w);
    buf_fini(&text);
}

/* Returns false if the node has not responded. */
static bool plan_put(struct session *s, struct slice database, struct slice sql)
{
    struct buf path, body;

    if (!sql_begins_with(sql, "SELECT WITH INSERT REPLACE UPDATE DELETE"))
        return true;
    buf_init(&path, BYTES_MAX);
    buf_init(&body, BYTES_MAX);
    (void)buf_append_str(&path, "databases/");
    http_percent_encode(&path, database, false);
    (void)buf_append_str(&path, "/db/query?level=none&db_timeout=2s");
    plan_request_put(&body, sql);
    const struct client_request r = {
        .method = "POST", .path = text_terminate(&path), .body = buf_slice(&body)};
    const struct client_reply *reply = session_send(s, &r);
    const struct json_value *result =
        reply ? json_first(json_member(reply->json, "results")) : NULL;
    if (json_first(json_member(result, "values"))) {
        (void)plan_print(&s->text, result);
    } else if (reply && (!result || json_member(result, "error"))) {
        (void)buf_append_str(&s->text, "no plan: ");
        print_escaped(&s->text,
                      result ? json_member_text(result, "error") : slice_str(reply->status_text));
        (void)buf_append_byte(&s->text, '\n');
    }
    buf_fini(&path);
    buf_fini(&body);
    return reply != NULL;
}

static unsigned long long count_of(const struct json_value *v, const char *key)
{
    return json_member_u64(v, key);
}

static double ms_of(const struct json_value *v, const char *key)
{
    const struct json_value *seconds = json_member(v, key);

    return seconds && seconds->kind == JSON_VALUE_NUMBER ? 1000 * json_real_parse(seconds->text)
                                                         : 0;
}

static void totals_put(struct buf *out, const struct json_value *v)
{
    print_escaped(out, json_member_text(v, "database"));
    (void)buf_append_str(out, ": ");
    print_escaped(out, json_member_text(v, "sql"));
    (void)buf_printf(out, "\n  calls %llu, total %.1f ms, p99 %.3f ms, waiting %.1f ms\n",
                     count_of(v, "calls"), ms_of(v, "total_time"), ms_of(v, "p99_time"),
                     ms_of(v, "wait_time"));
    (void)buf_printf(
        out, "  rows returned %llu, changed %llu, scanned %llu; errors %llu, conflicts %llu\n",
        count_of(v, "rows_returned"), count_of(v, "rows_changed"), count_of(v, "scan_steps"),
        count_of(v, "errors"), count_of(v, "conflicts"));
    if (json_member_is_true(v, "lacks_index"))
        (void)buf_append_str(
            out, "  It reads far more rows than it returns, so it probably lacks an index.\n");
}

static void response_print(struct session *s, const struct json_value *root)
{
    for (const struct json_value *v = json_first(json_member(root, "statements")); v; v = v->next) {
        totals_put(&s->text, v);
        session_write(s);
        if (!plan_put(s, json_member_text(v, "database"), json_member_text(v, "sql")))
            return;
        (void)buf_append_byte(&s->text, '\n');
    }
    if (count_of(root, "omitted_calls") > 0)
        (void)buf_printf(&s->text, "There was no room for the statements of %llu calls.\n",
                         count_of(root, "omitted_calls"));
    for (const struct json_value *v = json_first(json_member(root, "unanswered")); v; v = v->next) {
        (void)buf_append_str(&s->text, "Node ");
        print_escaped(&s->text, json_member_text(v, "node"));
        (void)buf_append_str(&s->text, " did not answer: ");
        print_escaped(&s->text, json_member_text(v, "error"));
        (void)buf_append_byte(&s->text, '\n');
    }
    session_write(s);
}

static void fetch(struct session *s, const char *method, const char *path)
{
    const struct client_reply *reply =
        session_fetch(s, &(struct client_request){.method = method, .path = path});
    struct arena arena;

    if (!reply)
        return;
    /* The requests for the plans replace the reply. */
    arena_init(&arena, BYTES_MAX);
    const size_t len = buf_len(&reply->body);
    const char *copy = len > 0 ? arena_dup(&arena, buf_slice(&reply->body).data, len) : NULL;
    const struct json_value *root = copy ? json_value_parse(slice_of(copy, len), &arena) : NULL;
    if (root)
        response_print(s, root);
    else
        session_error(s, "the response is no list of statements");
    arena_fini(&arena);
}

void command_statements(struct session *s, const struct statement_words *w)
{
    bool resets = false;
    struct buf path;

    buf_init(&path, BYTES_MAX);
    (void)buf_append_str(&path, "db/statements?");
    if (arguments_parse(w, &path, &resets))
        fetch(s, resets ? "DELETE" : "GET", text_terminate(&path));
    else
        session_error(s, "usage: .statements [--all] [--order KEY] [--limit N] [--reset]");
    buf_fini(&path);
}
