/* command_file.c — dot-commands that copy the database from or to a file. */
#include "command.h"

#include "committed.h"
#include "interrupt.h"
#include "notice.h"
#include "progress.h"
#include "query.h"
#include "reason.h"
#include "target.h"

#include <rq/http.h>
#include <rq/json/value.h>
#include <rq/limits.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/util/word.h>

#include <errno.h>
#include <openssl/evp.h>
#include <sys/stat.h>

static const char magic[] = "SQLite format"; /* 3\0 follows */

/* ---- download -------------------------------------------------------------------------------- */

/* Compares the size with the header (https://sqlite.org/fileformat2.html, section 1.3). */
static bool database_is_complete(const struct client_download *d)
{
    const uint8_t *h = d->first;
    uint64_t page_bytes = (uint64_t)h[16] << 8 | (uint64_t)h[17] << 16; /* 00 01 means 65536 */
    uint64_t pages = get_be32(h + 28);
    bool pages_valid = memcmp(h + 24, h + 92, 4) == 0;

    return memcmp(h, magic, sizeof(magic) - 1) == 0 && page_bytes > 0 &&
           d->size % page_bytes == 0 && (!pages_valid || d->size >= pages * page_bytes);
}

static bool dump_is_complete(const struct client_download *d)
{
    static const char end[] = "\nCOMMIT;\n";
    return memcmp(d->last + sizeof(d->last) - strlen(end), end, strlen(end)) == 0;
}

/* The file is replaced only by complete content. HTTP does not show that: a proxy that uses
 * HTTP/1.0 towards the node ends its response normally when the node fails. */
static bool download(struct session *s, const char *path, const char *file,
                     bool (*is_complete)(const struct client_download *))
{
    struct err_text why;
    struct target t;

    if (target_open(&t, file, &why) != 0) {
        session_error(s, "%s", why.text);
        return false;
    }
    const struct client_request r = {
        .method = "GET", .path = path, .download = t.file, .label = file};
    const struct client_reply *reply = session_fetch_or(s, &r, "server responded with: ", ", ");
    if (reply && is_complete(&reply->download)) {
        if (target_commit(&t, &why) == 0)
            return true;
        session_error(s, "%s", why.text);
        return false;
    }
    target_abort(&t);
    if (reply)
        session_error(s,
                      "the response of %llu bytes is not a complete backup, and %s was not "
                      "replaced: check the node and any proxy, and try again",
                      (unsigned long long)reply->download.size, file);
    return false;
}

bool command_file_save(struct session *s, const char *file, const char *path)
{
    return download(s, path, file, database_is_complete);
}

/* A user who has chosen no database may take the file for a backup of the whole cluster. Returns
 * false after printing a message if that is wrong, or cannot be known. */
static bool sole_database_check(struct session *s, const char *file)
{
    const struct client_request r = {
        .method = "GET", .path = "databases?limit=1", .never_waits = true};

    /* A server without idempotency keys is rqlite, which has one database. */
    if (client_database(s->client)[0] || !s->supports_keys)
        return true;
    const struct client_reply *reply = session_send(s, &r);
    if (reply && reply->status < 500 && !json_member(reply->json, "next"))
        return true;
    session_error(s,
                  "%s was written, but it has only one database, and the cluster %s more: save all "
                  "with .backup --all FOLDER, or choose one with -D NAME or .use NAME",
                  file, reply && reply->status == 200 ? "has" : "may have");
    return false;
}

void command_backup(struct session *s, const struct statement_words *w)
{
    if (strcmp(w->words[0], "--all") == 0)
        command_folder_save(s, w);
    else if (strcmp(w->all, "--now") == 0)
        command_archive_now(s);
    else if (command_file_save(s, w->all, "db/backup") && sole_database_check(s, w->all))
        (void)printf("backup file written successfully\n");
}

/* Appends the comma-separated names, without surrounding spaces, as one query parameter. */
static void put_tables(struct buf *path, const struct statement_words *w)
{
    bool has_name = false, after_comma = false;

    for (size_t i = 1; i < w->count; i++) {
        if (has_name && !after_comma && w->words[i][0] != ',')
            (void)buf_append_str(path, "%20"); /* a space within a name */
        for (const char *c = w->words[i]; *c != '\0'; c++) {
            if (*c == ',') {
                after_comma = true;
                continue;
            }
            if (!has_name)
                (void)buf_append_str(path, "&tables=");
            else if (after_comma)
                (void)buf_append_str(path, "%2C");
            has_name = true;
            after_comma = false;
            http_percent_encode(path, slice_of(c, 1), false);
        }
    }
}

static void table_refuse(struct session *s, const char *table)
{
    struct buf quoted;

    buf_init(&quoted, 1 << 20);
    word_put(&quoted, slice_str(table));
    const char *word = text_terminate(&quoted);
    session_error(s,
                  "%s is a table, but .dump takes a file first: enter .dump FILE %s, or ./%s for a "
                  "file of that name",
                  table, word, word);
    buf_fini(&quoted);
}

void command_dump(struct session *s, const struct statement_words *w)
{
    const bool names_tables = w->count > 1;
    struct buf path;

    /* In the sqlite3 program, the first argument is a table. */
    if (s->input.typed && query_has_table(s, w->words[0])) {
        table_refuse(s, w->words[0]);
        return;
    }
    buf_init(&path, 1 << 20);
    (void)buf_append_str(&path, "db/backup?fmt=sql");
    put_tables(&path, w);
    if (download(s, text_terminate(&path), w->words[0], dump_is_complete) &&
        (names_tables || sole_database_check(s, w->words[0])))
        (void)printf("SQL text file written successfully\n");
    buf_fini(&path);
}

/* ---- load ------------------------------------------------------------------------------------ */

enum source { SOURCE_TEXT, SOURCE_SQLITE, SOURCE_GZIP };

/* The beginnings of pg_dump's custom format, of its SQL, and of the SQL of pg_dumpall. */
static bool is_of_pg_dump(struct slice head)
{
    return slice_begins_with(head, "PGDMP") ||
           slice_begins_with(head, "--\n-- PostgreSQL database") ||
           slice_begins_with(head, "--\r\n-- PostgreSQL database");
}

static FILE *file_open(struct session *s, const char *path, enum source *kind)
{
    char head[32] = "";
    struct stat facts;
    FILE *f = session_open(s, path);
    if (!f)
        return NULL;
    if (fread(head, 1, sizeof(head), f) < sizeof(head) && ferror(f)) {
        session_error(s, "read %s: %s", path, reason_of(errno));
    } else if (fstat(fileno(f), &facts) != 0 || !S_ISREG(facts.st_mode)) {
        /* Its size is unknown, and its first bytes cannot be read again. */
        session_error(s, "%s is not a regular file: copy it to one, or run SQL with .read", path);
    } else if (is_of_pg_dump(slice_of(head, sizeof(head)))) {
        session_error(s,
                      "%s is a dump of PostgreSQL: copy the running database with .migrate "
                      "postgres://…, see docs/use/from-postgresql.md",
                      path);
    } else {
        if (memcmp(head, magic, sizeof(magic) - 1) == 0)
            *kind = SOURCE_SQLITE;
        else if (memcmp(head, "\x1f\x8b", 2) == 0)
            *kind = SOURCE_GZIP;
        else
            *kind = SOURCE_TEXT;
        return f;
    }
    (void)fclose(f);
    return NULL;
}

/* Opens the content to be loaded, and determines its kind. Returns NULL after printing a message. */
static FILE *source_open(struct session *s, const char *path, enum source *kind)
{
    FILE *f = file_open(s, path, kind);

    if (!f || *kind != SOURCE_SQLITE || !committed_needs_copy(path))
        return f;
    (void)fclose(f);
    return committed_copy(s, path);
}

/* Checks that the server is a node. Returns false after printing a message. */
static bool status_check(struct session *s)
{
    const struct client_request r = {.method = "GET", .path = "status"};

    if (client_database(s->client)[0]) /* a tenant may not read the status */
        return true;
    const struct client_reply *reply = session_fetch(s, &r);

    if (reply && json_member(reply->json, "store"))
        return true;
    if (reply)
        session_error(s, "unexpected server response: store status not found");
    return false;
}

/* Prints a number of a result. The server omits a number that is 0. */
static void number_print(const char *label, struct slice digits)
{
    if (digits.len == 0)
        digits = slice_str("0");
    notice_print(stdout, "%s: %.*s\n", label, (int)digits.len, (const char *)digits.data);
}

static void say_restored(struct session *s, const struct json_value *root, enum source kind)
{
    const struct json_value *results = json_member(root, "results"),
                            *top = json_member(root, "error");
    const struct json_value *first = json_first(results), *error = json_member(first, "error");
    const struct slice id = json_member_text(first, "last_insert_id");
    const struct slice rows = json_member_text(first, "rows_affected");
    if (top || error) {
        const struct slice text = top ? top->text : error->text;
        notice_print(s->errors, "%s%.*s\n", top ? "ERR! " : "Error: ", (int)text.len,
                     (const char *)text.data);
        session_fail(s, SESSION_FAILED);
    } else if (!results && kind != SOURCE_SQLITE) {
        session_error(s, "unexpected results length: 0");
    } else {
        if (first && kind != SOURCE_SQLITE) {
            number_print("last inserted ID", id);
            number_print("rows affected", rows);
        }
        (void)printf("Database restored successfully.\n");
    }
}

enum { DIGEST_TEXT_MAX = 64 };

/* Writes the value of Repr-Digest. Returns false for a small file, and after an error or Ctrl-C,
 * which the request then reports. */
static bool digest_make(FILE *f, enum source kind, char out[DIGEST_TEXT_MAX])
{
    enum { SMALL_BYTES = 1 << 20 };
    static uint8_t bytes[1 << 16];
    uint8_t digest[32], text[45];
    struct progress progress;
    struct stat facts;

    if (fstat(fileno(f), &facts) != 0 ||
        facts.st_size <= (kind == SOURCE_TEXT ? (off_t)LIMIT_LOAD_TEXT_BYTES : (off_t)SMALL_BYTES))
        return false;
    EVP_MD_CTX *md = EVP_MD_CTX_new();
    bool ok = md && EVP_DigestInit(md, EVP_sha256()) == 1 && fseeko(f, 0, SEEK_SET) == 0;
    progress_begin(&progress, "checksum", (uint64_t)facts.st_size);
    for (uint64_t done = 0; ok && !feof(f);) {
        const size_t len = fread(bytes, 1, sizeof(bytes), f);
        ok = !ferror(f) && !interrupt_pending() && EVP_DigestUpdate(md, bytes, len) == 1;
        done += len;
        progress_at(&progress, done);
    }
    progress_end(&progress);
    ok = ok && EVP_DigestFinal(md, digest, NULL) == 1 &&
         EVP_EncodeBlock(text, digest, sizeof(digest)) > 0;
    EVP_MD_CTX_free(md);
    if (ok)
        (void)snprintf(out, DIGEST_TEXT_MAX, "sha-256=:%s:", (const char *)text);
    return ok;
}

static bool file_load(struct session *s, const char *file, const char *path)
{
    const unsigned failures = s->failures;
    enum source kind = SOURCE_TEXT;
    char digest[DIGEST_TEXT_MAX];

    FILE *f = status_check(s) ? source_open(s, file, &kind) : NULL;
    if (!f)
        return false;
    const struct client_request r = {
        .method = "POST",
        .path = path,
        .file = f,
        /* A server without idempotency keys is rqlite, which cannot continue a load. */
        .digest = s->supports_keys && digest_make(f, kind, digest) ? digest : NULL,
        .body = slice_str(kind == SOURCE_TEXT ? s->load_tail : ""),
        .content_type = kind == SOURCE_TEXT ? "text/plain" : "application/octet-stream",
        .once = true,
        .label = file};
    const struct client_reply *reply = session_fetch_or(s, &r, "server responded with: ", ", ");
    if (reply)
        say_restored(s, reply->json, kind);
    (void)fclose(f);
    return s->failures == failures;
}

bool command_file_load(struct session *s, const char *file)
{
    return file_load(s, file, "db/load");
}

bool command_file_send_database(struct session *s, const char *file, const char *method,
                                const char *path)
{
    const unsigned failures = s->failures;
    const struct client_reply *reply = NULL;
    enum source kind = SOURCE_TEXT;
    char digest[DIGEST_TEXT_MAX];

    FILE *f = source_open(s, file, &kind);
    if (!f)
        return false;
    const bool is_resumable = strcmp(method, "POST") == 0 && digest_make(f, kind, digest);
    const struct client_request r = {.method = method,
                                     .path = path,
                                     .file = f,
                                     .digest = is_resumable ? digest : NULL,
                                     .content_type = "application/octet-stream",
                                     .once = true,
                                     .label = file};
    if (kind == SOURCE_SQLITE)
        reply = session_send(s, &r);
    else
        session_error(s, "%s is not a SQLite file", file);
    if (reply && (reply->status / 100 != 2 || json_member(reply->json, "error")))
        session_refused(s, "server responded with: ", ", ");
    (void)fclose(f);
    return s->failures == failures;
}

static void restore_if_unchanged(struct session *s, const struct statement_words *w)
{
    char path[64];
    uint64_t index;

    if (w->count != 3 || !text_number(slice_str(w->words[1]), UINT64_MAX, &index)) {
        session_error(s, "usage: .restore --if-index INDEX FILE");
        return;
    }
    (void)snprintf(path, sizeof(path), "db/load?if_index=%llu", (unsigned long long)index);
    (void)file_load(s, w->words[2], path);
}

void command_restore(struct session *s, const struct statement_words *w)
{
    if (strcmp(w->all, "--list") == 0)
        command_archive_list(s);
    else if (strcmp(w->words[0], "--all") == 0)
        command_folder_restore(s, w);
    else if (strcmp(w->words[0], "--if-index") == 0)
        restore_if_unchanged(s, w);
    else if (strcmp(w->words[0], "--no-integrity-check") != 0)
        (void)command_file_load(s, w->all);
    else if (w->count == 2)
        (void)file_load(s, w->words[1], "db/load?no_integrity_check");
    else
        session_error(s, "usage: .restore --no-integrity-check FILE");
}

void command_boot(struct session *s, const struct statement_words *w)
{
    enum source kind = SOURCE_TEXT;

    FILE *f = status_check(s) ? source_open(s, w->all, &kind) : NULL;
    if (!f)
        return;
    const struct client_request r = {.method = "POST",
                                     .path = "boot",
                                     .file = f,
                                     .chunked = true,
                                     .once = true,
                                     .label = w->all};
    if (session_fetch_or(s, &r, "boot failed, status code: ", ", "))
        (void)printf("Node booted successfully.\n");
    (void)fclose(f);
}
