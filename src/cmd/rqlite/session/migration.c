/* migration.c — turns a file into one request, and finds out what became of that request. */
#include "migration.h"

#include "submit.h"

#include <limits.h>
#include <openssl/evp.h>
#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>
#include <rq/util/utf8.h>
#include <stdlib.h>

/* ---- the request ----------------------------------------------------------------------------- */

/* PRAGMA foreign_keys has no effect inside a transaction, so a whole file gets one value. Prisma and
 * Drizzle switch foreign keys off only for a part of a file. Such a file runs without them, unless
 * that could change the result of its other parts. */
struct foreign_keys {
    struct slice pragma;       /* the last one so far; empty: none */
    bool is_off;               /* by that PRAGMA */
    bool has_statement;        /* other than a PRAGMA */
    struct slice first_pragma; /* in effect for the first such statement */
    struct slice off_pragma;   /* has switched them off for such a statement; empty: none has */
    bool varies;               /* a PRAGMA is between two such statements */
    bool deletes, changes;     /* rows, by a statement for which they were not switched off */
};

static bool deletes_rows(struct slice statement)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, statement);
    for (struct sql_token t = sql_tokens_next(&tokens), next; t.kind != SQL_TOKEN_END; t = next) {
        next = sql_tokens_next(&tokens);
        if (sql_token_is(t, "DELETE") ||
            (sql_token_is(t, "REPLACE") && !slice_equal_str(next.text, "(")))
            return true;
    }
    return false;
}

static void foreign_keys_follow(struct foreign_keys *k, struct slice statement)
{
    if (!k->has_statement)
        k->first_pragma = k->pragma;
    k->has_statement = true;
    k->varies |= k->pragma.data != k->first_pragma.data;
    if (k->is_off) {
        k->off_pragma = k->pragma;
    } else if (sql_begins_with(statement, "DROP")) {
        k->changes |= sql_has_word(statement, "TABLE");
    } else if (statement_changes_rows(statement)) {
        k->changes = true;
        k->deletes |= deletes_rows(statement);
    }
}

/* Chooses the PRAGMA for the whole file, and may append a check. Returns why the file is refused, or
 * NULL. */
static const char *foreign_keys_end(const struct foreign_keys *k, struct buf *out,
                                    struct slice *setting)
{
    *setting = k->varies ? k->off_pragma : k->first_pragma;
    if (k->varies && (k->deletes || k->off_pragma.len == 0))
        return "it runs as one transaction, and a part of it needs foreign keys: divide it, so "
               "that "
               "PRAGMA foreign_keys is at the start or end of a file";
    /* A check or an action that was skipped has left a row without its parent. */
    if (k->varies && k->changes)
        (void)buf_append_str(
            out, "CREATE TEMP TABLE rqlite_check(n CONSTRAINT \"rows would violate a foreign key, "
                 "which is not enforced "
                 "during this file\" CHECK(0));\n"
                 "INSERT INTO temp.rqlite_check SELECT 1 FROM pragma_foreign_key_check;\n");
    return NULL;
}

/* Appends the statements for the inside of the transaction. *setting: the PRAGMA foreign_keys that
 * must precede it. Returns why the file is refused, or NULL. */
static const char *statements_put(struct slice rest, bool may_be_empty, struct buf *out,
                                  struct slice *setting)
{
    struct foreign_keys keys = {.is_off = false};
    bool has_statement = false;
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
            keys.pragma = sql;
            keys.is_off = text_is_one_of(pragma.value, "OFF FALSE NO 0");
        } else {
            has_statement = true;
            if (!is_pragma)
                foreign_keys_follow(&keys, sql);
            (void)buf_append_slice(out, sql);
            (void)buf_append_str(out, statement_is_terminated(sql) ? "\n" : "\n;\n");
        }
    }
    if (awaits_commit)
        return "it has a BEGIN without a COMMIT";
    if (!has_statement && !may_be_empty)
        return "it has no statement";
    return foreign_keys_end(&keys, out, setting);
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

/* Fills the requests of m, except for the path, from its name and the content of the file. Returns
 * why the file is refused, or NULL. */
static const char *requests_make(struct migration *m, struct slice content, bool may_be_empty)
{
    const struct slice name = slice_str(m->name);
    struct slice setting = {0};
    uint8_t digest[32];
    struct buf sql;

    if (EVP_Digest(content.data, content.len, digest, NULL, EVP_sha256(), NULL) != 1)
        return "SHA-256 is not available";
    *hex_write(slice_of(digest, sizeof(digest)), HEX_LOWER, m->sha256) = '\0';
    buf_init(&sql, SIZE_MAX / 4);
    (void)buf_append_str(&sql,
                         "CREATE TABLE IF NOT EXISTS rqlite_migrations(name TEXT PRIMARY KEY, "
                         "sha256 TEXT, applied TEXT) WITHOUT ROWID;\n");
    /* Earlier versions have recorded such a file without its folder. The INSERT must fail then too. */
    char former[160] = "0";
    if (strchr(m->name, '/')) {
        (void)snprintf(former, sizeof(former), "name = '" MIGRATION_FILE "' AND sha256 = '%s'",
                       m->sha256);
        (void)buf_printf(
            &sql, "INSERT INTO rqlite_migrations SELECT * FROM rqlite_migrations WHERE %s;\n",
            former);
    }
    (void)buf_append_str(&sql, "INSERT INTO rqlite_migrations VALUES(");
    text_quote(&sql, name, '\'');
    (void)buf_printf(&sql, ", '%s', datetime());\n", m->sha256);
    const char *refusal = statements_put(content, may_be_empty, &sql, &setting);
    body_put(m, setting, buf_slice(&sql));
    (void)buf_printf(&m->lookup, "[[\"SELECT sha256 FROM rqlite_migrations WHERE name = ? OR %s\",",
                     former);
    print_json_string(&m->lookup, name);
    if (buf_append_str(&m->lookup, "]]") || m->body.failed || sql.failed)
        refusal = "out of memory";
    buf_fini(&sql);
    return refusal;
}

/* Returns true for the name of a folder of Prisma or Drizzle: "0_init", or a time with an optional
 * "_name". Any other folder may have another name at the next call. */
static bool is_numbered(const char *folder)
{
    const size_t digits = strspn(folder, "0123456789");

    return (digits > 0 && folder[digits] == '_') || digits == strlen("YYYYMMDDhhmmss");
}

/* Returns false if the name of the folder is needed and unknown. */
static bool name_set(struct migration *m, const char *file)
{
    const char *slash = strrchr(file, '/'), *base = slash ? slash + 1 : file;
    char given[PATH_MAX], resolved[PATH_MAX];

    (void)text_copy(m->name, sizeof(m->name), slice_str(base));
    if (strcmp(base, MIGRATION_FILE) != 0)
        return true;
    (void)snprintf(given, sizeof(given), "%.*s.", (int)(base - file), file);
    slash = realpath(given, resolved) ? strrchr(resolved, '/') : NULL;
    if (slash && is_numbered(slash + 1))
        (void)snprintf(m->name, sizeof(m->name), "%.255s/" MIGRATION_FILE, slash + 1);
    return slash != NULL;
}

/* Returns why the file is refused, or NULL. */
static const char *file_take(struct migration *m, const char *file, struct slice content,
                             bool is_of_folder)
{
    if (!name_set(m, file))
        return "the name of its folder cannot be determined";
    if (is_of_folder && strcmp(m->name, MIGRATION_FILE) == 0)
        return "the name of its folder must begin with a number, as in 0_init";
    if (is_of_folder && strstr(m->name, ".down."))
        return "it seems to undo a migration: apply the other files one by one";
    return requests_make(m, content, is_of_folder); /* the tools also generate empty files */
}

static void path_set(struct migration *m, const struct session *s,
                     const struct online_options *online)
{
    if (online) {
        (void)snprintf(m->path, sizeof(m->path), "db/execute?online%s%s",
                       m->is_text ? "" : "&transaction", online->query);
        return;
    }
    char *end = stpcpy(m->path, m->is_text ? "db/load?" : "db/execute?transaction&");
    if (s->requests.timeout_ms > 0)
        (void)snprintf(end, (size_t)(m->path + sizeof(m->path) - end), "timeout=%lldms",
                       (long long)s->requests.timeout_ms);
    else
        end[-1] = '\0'; /* no parameter follows the '?' or '&' */
}

bool migration_read(struct session *s, const char *file, bool is_of_folder,
                    const struct online_options *online, struct migration *m)
{
    struct buf content;

    *m = (struct migration){.is_online = online != NULL};
    buf_init(&m->body, SIZE_MAX / 4);
    buf_init(&m->lookup, SIZE_MAX / 4);
    buf_init(&content, SUBMIT_FILE_BYTES_MAX);
    const bool loaded = submit_load(s, file, &content);
    const char *refusal = loaded ? file_take(m, file, buf_slice(&content), is_of_folder) : NULL;
    buf_fini(&content);
    if (refusal)
        session_error(s, "%s was not applied: %s", file, refusal);
    path_set(m, s, online);
    return loaded && !refusal;
}

void migration_fini(struct migration *m)
{
    buf_fini(&m->body);
    buf_fini(&m->lookup);
}

/* ---- one database ---------------------------------------------------------------------------- */

#define MAY_BE_APPLIED "; it may or may not have been applied"

/* Returns 0, or ERR_SQL with the first error in the response. */
static int error_of(const struct client_reply *reply, struct err_text *why)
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
    return err_set(why, ERR_SQL, "%.*s", (int)error.len, (const char *)error.data);
}

/* Returns the hash that the lookup has found, or NULL. */
static const struct json_value *stored_of(const struct client_reply *reply)
{
    const struct json_value *result = json_first(json_member(reply->json, "results"));

    return json_first(json_first(json_member(result, "values")));
}

static bool is_recorded(const struct migration *m, const struct client_reply *reply)
{
    return stored_of(reply) && slice_equal_str(stored_of(reply)->text, m->sha256);
}

/* The write needs no idempotency key: a second execution fails at its row in rqlite_migrations. */
int migration_apply(const struct migration *m, struct client *c, struct err_text *why)
{
    const struct client_request write = {.method = "POST",
                                         .path = m->path,
                                         .body = buf_slice(&m->body),
                                         .content_type = m->is_text ? "text/plain" : NULL,
                                         .once = true,
                                         .detects_repetition = true};
    const struct client_request lookup = {
        .method = "POST", .path = "db/query?level=linearizable", .body = buf_slice(&m->lookup)};
    const struct client_reply *reply = client_reply(c);
    struct err_text other;

    /* An online migration would copy the database before it fails at that row. */
    if (m->is_online && client_send(c, &lookup, &other) == 0 && is_recorded(m, reply))
        return ERR_EXISTS;
    const int send_rc = m->is_online ? online_send(c, &write, why) : client_send(c, &write, why);
    if (send_rc == ERR_CANCELED || send_rc == ERR_UNREACHABLE)
        return send_rc;
    if (send_rc == 0 && error_of(reply, why) == 0) {
        if (m->is_online)
            online_outcome_print(json_member(reply->json, "migration"));
        return 0;
    }
    /* If an attempt of this call may have written the row, it does not count as applied before. */
    const bool may_be_own = send_rc != 0 || reply->follows_lost_attempt ||
                            (reply->failure.rc != 0 && reply->failure.rc != ERR_SQL &&
                             !wire_changed_nothing(reply->failure.outcome));
    const int lookup_rc = client_send(c, &lookup, &other);
    if (lookup_rc)
        return err_set(why, lookup_rc == ERR_CANCELED ? lookup_rc : ERR_UNREACHABLE, "%s%s",
                       other.text, may_be_own ? MAY_BE_APPLIED : "");
    if (is_recorded(m, reply))
        return may_be_own ? 0 : ERR_EXISTS;
    if (stored_of(reply))
        return err_set(why, ERR_SQL, "a different file with this name was applied before");
    if (may_be_own && reply->failure.rc != 0) {
        const struct err_text cause = *why;
        return err_set(why, ERR_SQL, "%s" MAY_BE_APPLIED, cause.text);
    }
    return ERR_SQL;
}
