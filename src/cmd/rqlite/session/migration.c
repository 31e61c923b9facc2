/* migration.c — turns a file into one request, and finds out what became of that request. */
#include "migration.h"

#include "batch.h"
#include "submit.h"

#include <limits.h>
#include <openssl/evp.h>
#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/util/assert.h>
#include <rq/util/hex.h>
#include <rq/util/lines.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <stdlib.h>
#include <unistd.h>

#define CUT_TEXT "it ends inside a quote, a comment or a trigger"

/* ---- foreign keys ---------------------------------------------------------------------------- */

/* PRAGMA foreign_keys has no effect inside a transaction, so a whole file gets one value. Prisma and
 * Drizzle switch foreign keys off only for a part of a file. Such a file runs without them, unless
 * that could change the result of its other parts:
 *
 *   INSERT, UPDATE, DROP TABLE   a skipped check or action leaves a row without its parent, which a check
 *                                at the end finds
 *   DELETE, REPLACE              the file is refused: if it inserts the parent again, nothing shows that
 *                                ON DELETE was skipped */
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

/* Chooses the PRAGMA for the whole file. Returns why the file is refused, or NULL. */
static const char *foreign_keys_end(const struct foreign_keys *k, struct slice *setting)
{
    *setting = k->varies ? k->off_pragma : k->first_pragma;
    if (k->varies && (k->deletes || k->off_pragma.len == 0))
        return "it runs as one transaction, and a part of it needs foreign keys: divide it, so "
               "that PRAGMA foreign_keys is at the start or end of a file";
    return NULL;
}

/* A check or an action that was skipped has left a row without its parent. */
static const char foreign_keys_check_sql[] =
    "CREATE TEMP TABLE rqlite_check(n CONSTRAINT \"rows would violate a foreign key, which is not "
    "enforced during this file\" CHECK(0));"
    "INSERT INTO temp.rqlite_check SELECT 1 FROM pragma_foreign_key_check;";

/* ---- the statements of the file -------------------------------------------------------------- */

struct survey {
    struct foreign_keys keys;
    struct slice setting; /* the PRAGMA foreign_keys that must precede BEGIN; may be empty */
    size_t count;         /* of the statements that are sent */
    bool awaits_commit;
};

static bool sets_foreign_keys(struct slice sql, struct sql_pragma *pragma)
{
    return sql_pragma_parse(sql, pragma) && pragma->has_value &&
           slice_equal_str_nocase(pragma->name, "foreign_keys");
}

static bool is_sent(struct slice sql)
{
    struct sql_pragma pragma;

    return !sql_controls_transaction(sql) && !sets_foreign_keys(sql, &pragma);
}

/* Returns why the statement is refused, or NULL. */
static const char *statement_survey(struct survey *v, struct slice sql)
{
    const enum sql_control_kind control = sql_control_parse(sql).kind;
    struct sql_pragma pragma;

    if (control == SQL_CONTROL_BEGIN || control == SQL_CONTROL_COMMIT) {
        v->awaits_commit = control == SQL_CONTROL_BEGIN;
    } else if (sql_controls_transaction(sql)) {
        return "it has a ROLLBACK, or an invalid BEGIN or COMMIT";
    } else if (sql_begins_with(sql, "VACUUM")) {
        return "a migration is one transaction, in which VACUUM cannot run: remove it, and run it "
               "afterwards";
    } else if (sets_foreign_keys(sql, &pragma)) {
        v->keys.pragma = sql;
        v->keys.is_off =
            text_is_one_of(sql_token_unquoted(sql_first_token(pragma.value)).text, SQL_PRAGMA_OFF);
    } else {
        v->count++;
        if (!sql_pragma_parse(sql, &pragma))
            foreign_keys_follow(&v->keys, sql);
    }
    return NULL;
}

static int refuse_at(struct slice text, const uint8_t *at, const char *reason, struct err_text *why)
{
    const uint64_t line = 1 + lines_count(slice_of(text.data, (size_t)(at - text.data)));

    return err_set(why, ERR_INVALID, "line %llu: %s", (unsigned long long)line, reason);
}

/* Returns 0, or ERR_INVALID with the reason why the file is refused. */
static int text_survey(struct slice text, bool may_be_empty, struct survey *v, struct err_text *why)
{
    struct slice rest = text, sql;
    const char *refusal;

    while (statement_next(&rest, &sql)) {
        const bool is_last = sql_classify(rest) == SQL_CLASS_EMPTY;
        refusal = is_last && statement_is_cut(sql) ? CUT_TEXT : statement_survey(v, sql);
        if (refusal)
            return refuse_at(text, sql.data, refusal, why);
    }
    if (statement_is_cut(rest))
        return refuse_at(text, slice_trim(rest).data, CUT_TEXT, why);
    if (v->awaits_commit)
        refusal = "it has a BEGIN without a COMMIT";
    else if (v->count == 0 && !may_be_empty)
        refusal = "it has no statement";
    else
        refusal = foreign_keys_end(&v->keys, &v->setting);
    return refusal ? err_set(why, ERR_INVALID, "%s", refusal) : 0;
}

/* ---- the request ----------------------------------------------------------------------------- */

/* Appends one statement to the body, and advances *position past it. line: in the file; 0 for the
 * shell's own statements. */
static void statement_put(struct migration *m, struct slice sql, uint64_t line, uint64_t *position)
{
    struct place place;

    place.file[0] = '\0';
    place.line = line;
    line_map_add(&m->lines, *position, &place);
    if (m->is_text) {
        *position += batch_text_append(&m->body, sql);
        return;
    }
    (void)buf_append_byte(&m->body, buf_len(&m->body) ? ',' : '[');
    print_json_string(&m->body, sql);
    ++*position;
}

static void own_statements_put(struct migration *m, struct slice text, uint64_t *position)
{
    for (struct slice sql; statement_next(&text, &sql);)
        statement_put(m, sql, 0, position);
}

/* record: the statements that add its row. A text begins its transaction itself, because PRAGMA
 * foreign_keys must precede that. */
static void body_put(struct migration *m, struct slice record, struct slice text,
                     const struct survey *v)
{
    const uint8_t *counted = text.data;
    uint64_t position = 1, line = 1;

    m->sets_foreign_keys = v->setting.len > 0;
    m->is_text = m->sets_foreign_keys || batch_is_large(v->count, text.len);
    own_statements_put(m, v->setting, &position);
    own_statements_put(m, slice_str(m->is_text ? "BEGIN;" : ""), &position);
    own_statements_put(m, record, &position);
    for (struct slice sql; statement_next(&text, &sql); counted = sql.data) {
        line += lines_count(slice_of(counted, (size_t)(sql.data - counted)));
        if (is_sent(sql))
            statement_put(m, sql, line, &position);
    }
    if (v->keys.varies && v->keys.changes)
        own_statements_put(m, slice_str(foreign_keys_check_sql), &position);
    if (m->is_text)
        own_statements_put(m, slice_str("COMMIT;"), &position);
    else
        (void)buf_append_byte(&m->body, ']');
}

/* Writes the statements that add the row of m to `sql`, and the query for that row to m->lookup. */
static void record_put(struct migration *m, struct buf *sql)
{
    const struct slice name = slice_str(m->name);

    (void)buf_append_str(sql, "CREATE TABLE IF NOT EXISTS rqlite_migrations(name TEXT PRIMARY KEY, "
                              "sha256 TEXT, applied TEXT) WITHOUT ROWID;");
    /* Earlier versions have recorded such a file without its folder. The INSERT must fail then too. */
    char former[160] = "0";
    if (strchr(m->name, '/')) {
        (void)snprintf(former, sizeof(former), "name = '" MIGRATION_FILE "' AND sha256 = '%s'",
                       m->sha256);
        (void)buf_printf(
            sql, "INSERT INTO rqlite_migrations SELECT * FROM rqlite_migrations WHERE %s;", former);
    }
    if (m->kind.role == MIGRATION_ROLE_REPEATABLE) {
        (void)buf_append_str(sql, "DELETE FROM rqlite_migrations WHERE name = ");
        text_quote(sql, name, '\'');
        (void)buf_printf(sql, " AND sha256 <> '%s';", m->sha256);
    }
    (void)buf_append_str(sql, "INSERT INTO rqlite_migrations VALUES(");
    text_quote(sql, name, '\'');
    (void)buf_printf(sql, ", '%s', datetime());", m->sha256);
    (void)buf_printf(&m->lookup, "[[\"SELECT sha256 FROM rqlite_migrations WHERE name = ? OR %s\",",
                     former);
    print_json_string(&m->lookup, name);
    (void)buf_append_str(&m->lookup, "]]");
}

/* Fills the requests of m, except for the path, or else its refusal. */
static void requests_make(struct migration *m, struct slice content, bool may_be_empty)
{
    struct survey survey = {};
    struct buf text, record;

    buf_init(&text, SIZE_MAX / 4);
    buf_init(&record, SIZE_MAX / 4);
    if (migration_text_read(content, &text, &m->kind.tool, &m->refusal) == 0 &&
        text_survey(buf_slice(&text), may_be_empty, &survey, &m->refusal) == 0) {
        record_put(m, &record);
        body_put(m, buf_slice(&record), buf_slice(&text), &survey);
    }
    if (record.failed || m->lookup.failed || m->body.failed)
        (void)err_set(&m->refusal, 0, "out of memory");
    buf_fini(&record);
    buf_fini(&text);
}

/* ---- the file -------------------------------------------------------------------------------- */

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

static bool sha256_set(struct migration *m, struct slice content)
{
    uint8_t digest[32];

    if (EVP_Digest(content.data, content.len, digest, NULL, EVP_sha256(), NULL) != 1)
        return false;
    *hex_write(slice_of(digest, sizeof(digest)), HEX_LOWER, m->sha256) = '\0';
    return true;
}

/* In NAME.sql.conf, Flyway finds the encoding of a file, and whether it is to run at all. */
static bool has_flyway_configuration(const struct migration *m)
{
    char path[PATH_MAX + 8];

    (void)snprintf(path, sizeof(path), "%s.conf", m->file);
    return m->kind.tool == MIGRATION_TOOL_FLYWAY && access(path, F_OK) == 0;
}

/* Returns why the file is refused, whatever its text is, or NULL. */
static const char *file_take(struct migration *m, struct slice content, bool is_of_folder)
{
    const bool has_name = name_set(m, m->file);

    m->kind = migration_name_parse(slice_str(m->name));
    if (!has_name)
        return "the name of its folder cannot be determined";
    if (!sha256_set(m, content))
        return "SHA-256 is not available";
    if (has_flyway_configuration(m))
        return "the settings in its .conf file are not supported: remove that file if it only "
               "sets executeInTransaction";
    if (!is_of_folder)
        return NULL;
    if (strcmp(m->name, MIGRATION_FILE) == 0)
        return "the name of its folder must begin with a number, as in 0_init";
    if (m->kind.role == MIGRATION_ROLE_PROGRAM)
        return "only SQL can be applied: write it as NAME.sql, or move it out of the folder if it "
               "is no migration";
    if (m->kind.role == MIGRATION_ROLE_BASELINE)
        return "baseline migrations are not supported: move it out of the folder if that has all "
               "versions up to it, or else make it the first V file";
    return NULL;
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

struct migration *migration_read(struct session *s, const char *file, bool is_of_folder,
                                 const struct online_options *online)
{
    struct buf content;

    buf_init(&content, SIZE_MAX / 4);
    if (!submit_load(s, file, &content)) {
        buf_fini(&content);
        return NULL;
    }
    struct migration *m = mem_must_zalloc(sizeof(*m));
    m->file = mem_must_strdup(file);
    m->is_online = online != NULL;
    buf_init(&m->body, SIZE_MAX / 4);
    buf_init(&m->lookup, SIZE_MAX / 4);
    line_map_init(&m->lines);
    const char *refusal = file_take(m, buf_slice(&content), is_of_folder);
    if (refusal)
        (void)err_set(&m->refusal, 0, "%s", refusal);
    else
        requests_make(m, buf_slice(&content), is_of_folder); /* tools also generate empty files */
    buf_fini(&content);
    path_set(m, s, online);
    return m;
}

void migration_destroy(struct migration *m)
{
    buf_fini(&m->body);
    buf_fini(&m->lookup);
    line_map_fini(&m->lines);
    mem_free(m->file);
    mem_free(m);
}

/* ---- one database ---------------------------------------------------------------------------- */

#define MAY_BE_APPLIED "; it may or may not have been applied"

struct slice migration_request_error(const struct client_reply *reply)
{
    struct slice error = json_member_text(reply->json, "error");

    if (error.len > 0 || (reply->status == 200 && json_first(json_member(reply->json, "results"))))
        return error;
    error = slice_trim(buf_slice(&reply->body));
    return error.len ? error : slice_str(reply->status_text);
}

/* Returns 0, or ERR_SQL with the first error in the response, and its line in the file. */
static int error_of(const struct migration *m, const struct client_reply *reply,
                    struct err_text *why)
{
    struct slice error = json_member_text(reply->json, "error");
    struct place place = {.line = 0};
    uint64_t position = 0, index = 1;

    for (const struct json_value *r = json_first(json_member(reply->json, "results"));
         r && error.len == 0; r = r->next, index++) {
        error = json_member_text(r, "error");
        position = error.len > 0 && !m->is_online ? index : 0; /* that has only one result */
    }
    if (error.len == 0)
        error = migration_request_error(reply);
    if (error.len == 0)
        return 0;
    if (m->is_text)
        position = line_map_take_line(&error);
    if (!line_map_find(&m->lines, position, &place) || place.line == 0)
        return err_set(why, ERR_SQL, "%.*s", (int)error.len, (const char *)error.data);
    return err_set(why, ERR_SQL, "line %llu: %.*s", (unsigned long long)place.line, (int)error.len,
                   (const char *)error.data);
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

    ASSERT(m->refusal.text[0] == '\0');
    const int send_rc = m->is_online ? online_send(c, &write, why) : client_send(c, &write, why);
    if (send_rc == ERR_CANCELED || send_rc == ERR_UNREACHABLE)
        return send_rc;
    if (send_rc == 0 && error_of(m, reply, why) == 0) {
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
    if (stored_of(reply) && m->kind.role != MIGRATION_ROLE_REPEATABLE)
        return err_set(why, ERR_SQL, MIGRATION_CHANGED_TEXT);
    if (may_be_own && reply->failure.rc != 0) {
        const struct err_text cause = *why;
        return err_set(why, ERR_SQL, "%s" MAY_BE_APPLIED, cause.text);
    }
    return ERR_SQL;
}
