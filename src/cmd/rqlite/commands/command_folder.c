/* command_folder.c — `.backup --all` and `.restore --all`: copy databases to and from a folder
 * (internals/backups.md, "Manual backups of all databases"). The console writes and reads the same
 * files (backup.mjs).
 *
 *   NAME.sqlite      one for each database
 *   databases.json   {"databases":[{"name","size","limits","settings"} or {"name","missing":true}]}
 *
 * A list without the key "format" has format 1.
 *
 * The list is written last, so a folder without it is incomplete. Both commands continue after the
 * failure of one database, and fail at the end. */
#include "command.h"

#include "databases.h"
#include "reason.h"
#include "target.h"

#include <rq/http.h>
#include <rq/util/newer.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>
#include <rq/wire/delta.h>

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define LIST_FILE "databases.json"
enum { LIST_BYTES_MAX = 1 << 28, BODY_BYTES_MAX = 1 << 14, NAME_BYTES = WIRE_DATABASE_MAX + 1 };

struct folder {
    struct session *session;
    const char *dir, *pattern;
    char list_path[PATH_MAX];
    size_t done, failed; /* databases */
    /* The current database, which is also the chosen one of the client. */
    char name[NAME_BYTES], file[PATH_MAX], url[NAME_BYTES + 16];
};

/* name: valid. */
static void database_choose(struct folder *f, struct slice name)
{
    (void)text_copy(f->name, sizeof(f->name), name);
    const int len = (int)name.len;
    (void)snprintf(f->file, sizeof(f->file), "%s/%.*s.sqlite", f->dir, len,
                   (const char *)name.data);
    (void)snprintf(f->url, sizeof(f->url), "databases/%.*s", len, (const char *)name.data);
    client_set_database(f->session->client, f->name);
}

static void outcome_count(struct folder *f, bool succeeded, const char *verb)
{
    if (succeeded) {
        f->done++;
        return;
    }
    f->failed++;
    session_error(f->session, "the database %s is not %s", f->name, verb);
}

/* ---- backup ---------------------------------------------------------------------------------- */

struct listed {
    char name[NAME_BYTES]; /* first, for listed_compare */
    uint64_t id;
};

/* A database that is still being created has no acknowledged content. */
static void listed_put(struct buf *out, const struct json_value *database)
{
    struct listed l = {.id = json_member_u64(database, "id")};

    (void)text_copy(l.name, sizeof(l.name), json_member_text(database, "name"));
    if (!json_member_is_true(database, "incomplete"))
        (void)buf_append(out, &l, sizeof(l));
}

static size_t listed_count(const struct buf *all)
{
    return buf_len(all) / sizeof(struct listed);
}

static struct listed listed_at(const struct buf *all, size_t i)
{
    struct listed l;

    memcpy(&l, buf_slice(all).data + i * sizeof(l), sizeof(l));
    return l;
}

static int listed_compare(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* After a success, appends the fields that follow the name to the list. */
static bool database_save(struct folder *f, uint64_t id, struct buf *list)
{
    struct session *s = f->session;

    /* A file in WAL mode cannot be opened in a read-only folder. */
    if (!command_file_save(s, f->file, "db/backup?fmt=delete"))
        return false;
    const uint64_t size = client_reply(s->client)->download.size;
    const struct json_value *d = session_get(s, f->url);
    const struct json_value *limits = json_member(d, "limits"),
                            *settings = json_member(d, "settings");
    if (!d)
        return false;
    if (json_member_u64(d, "id") != id) {
        session_error(s, "another database has got the name %s during the backup", f->name);
        return false;
    }
    if (!limits || !settings) {
        session_error(s, "the settings of %s cannot be read now", f->name);
        return false;
    }
    (void)buf_printf(list, "\"size\":%llu,\"limits\":", (unsigned long long)size);
    print_json_value(list, limits);
    (void)buf_append_str(list, ",\"settings\":");
    print_json_value(list, settings);
    if (json_member(d, "path")) {
        (void)buf_append_str(list, ",\"path\":");
        print_json_value(list, json_member(d, "path"));
    }
    return true;
}

/* The names arrive in pages, so a rename can hide a database. The new names of a second listing
 * are therefore appended. Returns false after printing a message. */
static bool names_fetch(struct folder *f, struct buf *all)
{
    struct buf again;

    buf_init(&again, LIST_BYTES_MAX);
    const bool ok = databases_list(f->session, f->pattern, listed_put, all) &&
                    databases_list(f->session, f->pattern, listed_put, &again);
    const size_t count = listed_count(all);
    for (size_t i = 0; count > 0 && i < listed_count(&again); i++) {
        const struct listed l = listed_at(&again, i);
        if (!bsearch(&l, buf_slice(all).data, count, sizeof(l), listed_compare))
            (void)buf_append(all, &l, sizeof(l));
    }
    buf_fini(&again);
    if (ok && all->failed)
        session_error(f->session, "out of memory");
    return ok && !all->failed;
}

static int list_write(const struct folder *f, const struct buf *list, struct err_text *why)
{
    struct target t;

    if (list->failed)
        return err_set(why, ERR_NOMEM, "out of memory");
    int rc = target_open(&t, f->list_path, why);
    if (rc)
        return rc;
    if (fwrite(buf_slice(list).data, 1, buf_len(list), t.file) != buf_len(list)) {
        rc = err_set(why, ERR_IO, "write %s/" LIST_FILE ": %s", f->dir, reason_of(errno));
        target_abort(&t);
        return rc;
    }
    rc = target_commit(&t, why);
    return rc ? rc : target_name_sync(f->dir, why);
}

static void listed_save(struct folder *f, const struct buf *all)
{
    struct err_text why;
    struct buf list;

    if (mkdir(f->dir, 0700) != 0) {
        session_error(f->session, "cannot create the new folder %s: %s", f->dir, reason_of(errno));
        return;
    }
    buf_init(&list, LIST_BYTES_MAX);
    (void)buf_append_str(&list, "{\"databases\":[");
    for (size_t i = 0; i < listed_count(all) && !f->session->interrupted; i++) {
        const struct listed l = listed_at(all, i);
        database_choose(f, slice_str(l.name));
        (void)buf_printf(&list, "%s\n{\"name\":\"%s\",", i > 0 ? "," : "", l.name);
        const bool saved = database_save(f, l.id, &list);
        (void)buf_append_str(&list, saved ? "}" : "\"missing\":true}");
        if (!saved)
            (void)unlink(f->file);
        outcome_count(f, saved, "saved");
    }
    (void)buf_append_str(&list, "\n]}\n");
    if (!f->session->interrupted && list_write(f, &list, &why) != 0)
        session_error(f->session, "%s", why.text);
    buf_fini(&list);
}

static void folder_save(struct folder *f)
{
    struct buf all;

    buf_init(&all, LIST_BYTES_MAX);
    if (names_fetch(f, &all) && listed_count(&all) > 0)
        listed_save(f, &all);
    buf_fini(&all);
}

/* ---- restore --------------------------------------------------------------------------------- */

/* Sends a JSON body, and frees it. */
static bool json_send(struct session *s, const char *method, const char *path, struct buf *body)
{
    const struct client_request r = {.method = method,
                                     .path = path,
                                     .body = buf_slice(body),
                                     .content_type = "application/json"};
    const struct client_reply *reply = body->failed ? NULL : session_fetch(s, &r);

    if (body->failed)
        session_error(s, "the limits or settings in " LIST_FILE " are too long");
    buf_fini(body);
    if (!reply)
        return false;
    const struct json_value *result = json_first(json_member(reply->json, "results"));
    const struct slice error = json_member_text(result ? result : reply->json, "error");
    if (error.len > 0)
        session_error(s, "%.*s", (int)error.len, (const char *)error.data);
    return error.len == 0;
}

/* Returns true if the object has a member with the key and the scalar value of v. */
static bool has_member(const struct json_value *object, const struct json_value *v)
{
    for (const struct json_value *m = json_first(object); m; m = m->next)
        if (slice_equal(m->key, v->key))
            return m->kind == v->kind && slice_equal(m->text, v->text);
    return false;
}

/* Sends nothing if the limits are equal, because a tenant may not change them. */
static bool limits_restore(struct folder *f, const struct json_value *wanted)
{
    static const char *const keys[] = {"size", "statement_timeout", "transactions", "requests"};
    const struct json_value *d = session_get(f->session, f->url), *now = json_member(d, "limits");
    struct buf body;

    if (!d || !wanted)
        return d != NULL;
    buf_init(&body, BODY_BYTES_MAX);
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        const struct json_value *v = json_member(wanted, keys[i]);
        if (slice_equal(json_member_text(now, keys[i]), json_member_text(wanted, keys[i])))
            continue;
        (void)buf_printf(&body, "%s\"%s\":", buf_len(&body) ? "," : "{\"limits\":{", keys[i]);
        print_json_value(&body, v ? v : &(struct json_value){.kind = JSON_VALUE_NULL});
    }
    if (buf_len(&body) == 0 && !body.failed)
        return true;
    (void)buf_append_str(&body, "}}");
    if (json_send(f->session, "PATCH", f->url, &body))
        return true;
    session_error(f->session, "the limits of %s are not those of the backup", f->name);
    return false;
}

/* The file has brought the settings that were not "auto". The others are set only if their effect
 * differs now. The PRAGMA needs only the permissions that a tenant has. */
static bool settings_restore(struct folder *f, const struct json_value *wanted)
{
    const struct json_value *d = session_get(f->session, f->url);
    struct wire_settings change = {0};
    struct err_text why;
    struct buf body;

    if (!d)
        return false;
    for (const struct json_value *v = json_first(wanted); v; v = v->next) {
        struct slice text = v->text;
        if (v->kind == JSON_VALUE_TRUE || v->kind == JSON_VALUE_FALSE)
            text = slice_str(v->kind == JSON_VALUE_TRUE ? "true" : "false");
        if (!has_member(json_member(d, "settings"), v) &&
            wire_settings_set(&change, v->key, text, &why) != 0) {
            session_error(f->session, LIST_FILE ": %s", why.text);
            return false;
        }
    }
    if (wire_settings_pack(change) == 0)
        return true;
    buf_init(&body, BODY_BYTES_MAX);
    (void)buf_append_str(&body, "[\"");
    wire_settings_pragma_put(&body, change);
    (void)buf_append_str(&body, "\"]");
    return json_send(f->session, "POST", "db/execute", &body);
}

static bool path_restore(struct folder *f, struct slice wanted)
{
    struct buf url;

    if (wanted.len == 0)
        return true;
    const struct json_value *present = session_get(f->session, f->url);
    if (!present)
        return false;
    if (slice_equal(wanted, json_member_text(present, "path")))
        return true;
    buf_init(&url, BODY_BYTES_MAX);
    (void)buf_printf(&url, "%s?path=", f->url);
    http_percent_encode(&url, wanted, true);
    const struct client_request r = {
        .method = "PATCH", .path = text_terminate(&url), .body = slice_str("{}")};
    const bool restored = !url.failed && session_fetch(f->session, &r);
    buf_fini(&url);
    return restored;
}

static bool size_limit_set(struct folder *f, uint64_t bytes)
{
    struct buf body;

    buf_init(&body, BODY_BYTES_MAX);
    (void)buf_printf(&body, "{\"limits\":{\"size\":%llu}}", (unsigned long long)bytes);
    return json_send(f->session, "PATCH", f->url, &body);
}

/* Creates the database from its file, or replaces its content. */
static bool content_restore(struct folder *f, uint64_t size)
{
    struct session *s = f->session;
    const struct client_reply *reply =
        session_send(s, &(struct client_request){.method = "GET", .path = f->url});

    if (!reply)
        return false;
    if (reply->status == 404)
        return command_file_send_database(s, f->file, "PUT", f->url);
    /* A database can be larger than its limit, which a load would not accept. */
    const uint64_t limit = json_member_u64(json_member(reply->json, "limits"), "size");
    const bool exceeds = limit > 0 && size >= limit + WIRE_PAGE_BYTES;
    if (exceeds && !size_limit_set(f, size))
        return false;
    const bool loaded = command_file_send_database(s, f->file, "POST", "db/load");
    const bool interrupted = s->interrupted;
    const bool has_limit = !exceeds || size_limit_set(f, limit);
    s->interrupted |= interrupted;
    return loaded && has_limit;
}

static bool database_restore(struct folder *f, const struct json_value *d)
{
    const uint64_t size = json_member_u64(d, "size");
    struct stat facts;

    if (json_member_is_true(d, "missing"))
        session_error(f->session, "%s could not be saved when this backup was made", f->name);
    else if (stat(f->file, &facts) != 0)
        session_error(f->session, "open %s: %s", f->file, reason_of(errno));
    else if ((uint64_t)facts.st_size != size)
        session_error(f->session, "%s has %llu bytes, but " LIST_FILE " says %llu", f->file,
                      (unsigned long long)facts.st_size, (unsigned long long)size);
    else
        return content_restore(f, size) && path_restore(f, json_member_text(d, "path")) &&
               limits_restore(f, json_member(d, "limits")) &&
               settings_restore(f, json_member(d, "settings"));
    return false;
}

/* Returns the array of databases, whose names are valid; NULL after printing a message. */
static const struct json_value *list_read(struct folder *f, struct buf *text, struct arena *arena)
{
    FILE *file = fopen(f->list_path, "rb");
    char part[4096];

    if (!file) {
        session_error(f->session, "%s is not the folder of a complete backup: " LIST_FILE ": %s",
                      f->dir, reason_of(errno));
        return NULL;
    }
    while (!feof(file) && !ferror(file) && !text->failed)
        (void)buf_append(text, part, fread(part, 1, sizeof(part), file));
    (void)fclose(file);
    const struct json_value *root = json_value_parse(buf_slice(text), arena);
    if (json_member_u64(root, "format") > 1) {
        session_error(f->session, "%s " NEWER_TEXT "; nothing was restored", f->list_path);
        return NULL;
    }
    const struct json_value *list = json_member(root, "databases");
    const struct json_value *d = json_first(list);
    while (d && wire_database_name_is_valid(json_member_text(d, "name")))
        d = d->next;
    if (list && !d)
        return list;
    session_error(f->session, "%s is damaged, and nothing was restored", f->list_path);
    return NULL;
}

static void list_restore(struct folder *f, const struct json_value *list, bool of_default)
{
    for (const struct json_value *d = json_first(list); d && !f->session->interrupted;
         d = d->next) {
        database_choose(f, json_member_text(d, "name"));
        const bool is_default = strcmp(f->name, WIRE_DEFAULT_DATABASE) == 0;
        if (is_default == of_default && fnmatch(f->pattern, f->name, 0) == 0)
            outcome_count(f, database_restore(f, d), "restored");
    }
}

static void folder_restore(struct folder *f)
{
    struct arena arena;
    struct buf text;

    buf_init(&text, LIST_BYTES_MAX);
    arena_init(&arena, LIST_BYTES_MAX);
    const struct json_value *list = list_read(f, &text, &arena);
    /* `default` is last, because a node cannot close it to get memory for another database. */
    list_restore(f, list, false);
    list_restore(f, list, true);
    arena_fini(&arena);
    buf_fini(&text);
}

/* ---- the commands ---------------------------------------------------------------------------- */

static void folder_run(struct session *s, const struct statement_words *w,
                       void (*run)(struct folder *f), const char *verb)
{
    const unsigned failures = s->failures;
    char chosen[NAME_BYTES];

    if (w->count < 2 || w->count > 3 || strlen(w->words[1]) > PATH_MAX - 2 * NAME_BYTES) {
        session_error(s, "--all needs a folder, and optionally a pattern for the names");
        return;
    }
    struct folder f = {.session = s, .dir = w->words[1], .pattern = text_or(w->words[2], "*")};
    (void)snprintf(f.list_path, sizeof(f.list_path), "%s/" LIST_FILE, f.dir);
    (void)text_copy(chosen, sizeof(chosen), slice_str(client_database(s->client)));
    s->interrupted = false;
    run(&f);
    client_set_database(s->client, chosen);
    if (f.failed > 0)
        session_error(s, "%s: %zu %s, %zu failed", f.dir, f.done, verb, f.failed);
    if (s->failures != failures)
        return;
    if (f.done == 0)
        session_error(s, "no database matches '%s'", f.pattern);
    else
        (void)printf("%s: %zu database%s %s\n", f.dir, f.done, f.done == 1 ? "" : "s", verb);
}

void command_folder_save(struct session *s, const struct statement_words *w)
{
    folder_run(s, w, folder_save, "saved");
}

void command_folder_restore(struct session *s, const struct statement_words *w)
{
    folder_run(s, w, folder_restore, "restored");
}
