/* migration.c — turns a file into one request, and finds out what became of that request. */
#include "migration.h"

#include "progress.h"
#include "repeat.h"
#include "submit.h"

#include <openssl/evp.h>
#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>
#include <rq/util/utf8.h>

enum { REPEAT_MS = 20 * 1000, PAUSE_MS = 500, REFUSALS_MAX = 3 };

/* ---- the request ----------------------------------------------------------------------------- */

/* Appends the statements for the inside of the transaction. *setting: the PRAGMA foreign_keys that
 * precedes them. Returns why the file is refused, or NULL. */
static const char *statements_put(struct slice rest, struct buf *out, struct slice *setting)
{
    bool has_statement = false;
    bool has_non_pragma = false;
    bool has_final_setting = false; /* a PRAGMA foreign_keys has followed such a statement */
    bool awaits_commit = false;
    struct slice sql;

    (void)text_take(&rest, "\xef\xbb\xbf"); /* a byte order mark */
    if (rest.len > 0 && (!utf8_valid(rest) || memchr(rest.data, '\0', rest.len)))
        return "it is not a text in UTF-8";
    if (statement_is_cut(rest))
        return "it ends inside a quote, a comment or a trigger";
    while (statement_next(&rest, &sql)) {
        const enum sql_control_kind control = sql_control_parse(sql).kind;
        struct sql_pragma pragma;
        const bool is_pragma = sql_pragma_parse(sql, &pragma);
        if (control == SQL_CONTROL_BEGIN || control == SQL_CONTROL_COMMIT) {
            awaits_commit = control == SQL_CONTROL_BEGIN;
        } else if (control < SQL_CONTROL_SAVEPOINT && sql_controls_transaction(sql)) {
            return "it has a ROLLBACK, or an invalid BEGIN or COMMIT";
        } else if (is_pragma && pragma.has_value &&
                   slice_equal_str_nocase(pragma.name, "foreign_keys")) {
            if (has_non_pragma)
                has_final_setting = true;
            else
                *setting = sql;
        } else if (has_final_setting && !is_pragma) {
            return "it runs as one transaction, so PRAGMA foreign_keys must be at its start or end";
        } else {
            has_statement = true;
            has_non_pragma = has_non_pragma || !is_pragma;
            (void)buf_append_slice(out, sql);
            (void)buf_append_str(out, statement_is_terminated(sql) ? "\n" : "\n;\n");
        }
    }
    if (awaits_commit)
        return "it has a BEGIN without a COMMIT";
    if (!has_statement)
        return "it has no statement";
    return NULL;
}

/* Writes the body as SQL text if there is a PRAGMA foreign_keys (`setting`), which has no effect
 * inside a transaction and so must precede BEGIN. Otherwise the body is a JSON array. */
static void body_put(struct migration *m, struct slice setting, struct slice statements)
{
    struct slice sql;

    m->is_text = setting.len > 0;
    if (m->is_text) {
        (void)buf_append_slice(&m->body, setting);
        (void)buf_append_str(&m->body, "\n;\nBEGIN;\n");
        (void)buf_append_slice(&m->body, statements);
        (void)buf_append_str(&m->body, "COMMIT;");
        return;
    }
    while (statement_next(&statements, &sql)) {
        (void)buf_append_byte(&m->body, buf_len(&m->body) ? ',' : '[');
        print_json_string(&m->body, sql);
    }
    (void)buf_append_byte(&m->body, ']');
}

/* Fills m, except for its path, from the name and content of the file. Returns why the file is
 * refused, or NULL. */
static const char *requests_make(struct migration *m, struct slice name, struct slice content)
{
    struct slice setting = {0};
    uint8_t digest[32];
    struct buf sql;

    if (EVP_Digest(content.data, content.len, digest, NULL, EVP_sha256(), NULL) != 1)
        return "SHA-256 is not available";
    *hex_write(slice_of(digest, sizeof(digest)), HEX_LOWER, m->sha256) = '\0';
    buf_init(&sql, SIZE_MAX / 4);
    (void)buf_append_str(&sql,
                         "CREATE TABLE IF NOT EXISTS rqlite_migrations(name TEXT PRIMARY KEY, "
                         "sha256 TEXT, applied TEXT) WITHOUT ROWID;\n"
                         "INSERT INTO rqlite_migrations VALUES(");
    text_quote(&sql, name, '\'');
    (void)buf_printf(&sql, ", '%s', datetime());\n", m->sha256);
    const char *refusal = statements_put(content, &sql, &setting);
    body_put(m, setting, buf_slice(&sql));
    (void)buf_append_str(&m->lookup, "[[\"SELECT sha256 FROM rqlite_migrations WHERE name = ?\",");
    print_json_string(&m->lookup, name);
    if (buf_append_str(&m->lookup, "]]") || m->body.failed || sql.failed)
        refusal = "out of memory";
    buf_fini(&sql);
    return refusal;
}

bool migration_read(struct session *s, const char *file, struct migration *m)
{
    const char *slash = strrchr(file, '/');
    struct buf content;

    *m = (struct migration){.is_text = false};
    buf_init(&m->body, SIZE_MAX / 4);
    buf_init(&m->lookup, SIZE_MAX / 4);
    buf_init(&content, SUBMIT_FILE_BYTES_MAX);
    const bool loaded = submit_load(s, file, &content);
    const struct slice name = slice_str(slash ? slash + 1 : file);
    const char *refusal = loaded ? requests_make(m, name, buf_slice(&content)) : NULL;
    buf_fini(&content);
    if (refusal)
        session_error(s, "%s was not applied: %s", file, refusal);
    char *end = stpcpy(m->path, m->is_text ? "db/load?" : "db/execute?transaction&");
    if (s->requests.timeout_ms > 0)
        (void)snprintf(end, (size_t)(m->path + sizeof(m->path) - end), "timeout=%lldms",
                       (long long)s->requests.timeout_ms);
    else
        end[-1] = '\0'; /* no parameter follows the '?' or '&' */
    return loaded && !refusal;
}

void migration_fini(struct migration *m)
{
    buf_fini(&m->body);
    buf_fini(&m->lookup);
}

/* ---- one database ---------------------------------------------------------------------------- */

/* Returns 0; ERR_SQL: a repetition would fail too; ERR_BUSY: it may succeed. */
static int outcome_of(const struct client_reply *reply, struct err_text *why)
{
    const struct json_value *first = json_first(json_member(reply->json, "results"));
    struct slice error = json_member_text(reply->json, "error");
    const int status = reply->status;

    for (const struct json_value *r = first; r && error.len == 0; r = r->next) {
        const struct json_value *e = json_member(r, "error");
        if (e)
            return err_set(why, ERR_SQL, "%.*s", (int)e->text.len, (const char *)e->text.data);
    }
    if (status == 200 && first && error.len == 0)
        return 0;
    error = error.len ? error : slice_trim(buf_slice(&reply->body));
    error = error.len ? error : slice_str(reply->status_text);
    const bool is_temporary = status == 429 || status / 100 != 4;
    return err_set(why, is_temporary ? ERR_BUSY : ERR_SQL, "%.*s", (int)error.len,
                   (const char *)error.data);
}

/* Sends the migration once and, if that fails, looks for its row in rqlite_migrations. Returns as
 * migration_apply, or a reason for another attempt: ERR_NOT_READY if the lookup has failed too, as
 * during an election; ERR_BUSY if only the write has failed. */
static int attempt(const struct migration *m, struct client *c, struct err_text *why)
{
    const struct client_request write = {.method = "POST",
                                         .path = m->path,
                                         .body = buf_slice(&m->body),
                                         .content_type = m->is_text ? "text/plain" : NULL};
    const struct client_request lookup = {
        .method = "POST", .path = "db/query?level=linearizable", .body = buf_slice(&m->lookup)};
    const struct client_reply *reply = client_reply(c);
    struct err_text other;

    const int rc = client_send(c, &write, why)
                       ? err_set(why, ERR_BUSY, "no response; .timeout sets the time limit")
                       : outcome_of(reply, why);
    if (rc == 0)
        return 0;
    /* The write also fails if the migration was applied before, or its response may be lost. */
    const int lookup_rc = client_send(c, &lookup, &other);
    if (lookup_rc)
        return err_set(why, lookup_rc == ERR_CANCELED ? lookup_rc : ERR_UNREACHABLE, "%s",
                       other.text);
    const struct json_value *result = json_first(json_member(reply->json, "results"));
    const struct json_value *stored = json_first(json_first(json_member(result, "values")));
    if (stored && slice_equal_str(stored->text, m->sha256))
        return ERR_EXISTS;
    if (stored)
        return err_set(why, ERR_SQL, "a different file with this name was applied before");
    if (outcome_of(reply, &other) == ERR_BUSY)
        return err_set(why, ERR_NOT_READY, "%s", other.text);
    return rc;
}

int migration_apply(const struct migration *m, struct client *c, struct err_text *why)
{
    const int64_t until_ms = progress_clock_ms() + REPEAT_MS;

    for (int refusals = 0;;) {
        const int rc = attempt(m, c, why);
        if (rc != ERR_BUSY && rc != ERR_NOT_READY && rc != ERR_UNREACHABLE)
            return rc;
        refusals += rc == ERR_BUSY;
        if (refusals == REFUSALS_MAX || progress_clock_ms() >= until_ms)
            return rc == ERR_UNREACHABLE ? rc : ERR_SQL;
        repeat_pause_until(progress_clock_ms() + PAUSE_MS);
    }
}
