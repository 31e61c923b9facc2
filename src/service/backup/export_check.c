/* export_check.c — verifies the export (rq/backup/export_check.h).
 *
 *   note ─► state of the object ─► download ─► compare ─► after a finding: are both still the same?
 *
 * The note is stored after its export, and read before it. So the export is never older than the note,
 * unless the store has lost it or has accepted a delayed upload. */
#include <rq/backup/export_check.h>

#include "backup_note.h"
#include "export_file.h"
#include <rq/db.h>
#include <rq/env_room.h>
#include <rq/limits.h>
#include <rq/util/crc.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { ATTEMPTS = 3, NOTE_DELAY_MS = 500, STEP_BYTES = 256 * 1024 };
static const char note_name[] = "export.note";

struct attempt {
    struct export_check *check;
    struct export_note note;
    bool has_note;   /* it applies to this object */
    int64_t wall_ns; /* as for objstore_stat */
    struct objstore_found found;
    uint64_t bytes; /* of the download */
    uint32_t crc;
    bool may_be_foreign; /* nothing proves that the cluster has uploaded this object */
};

/* ---- the note -------------------------------------------------------------------------------- */

int export_note_store(const struct archive_access *a, const struct export_note *note,
                      struct err_text *why)
{
    struct json_writer w;
    struct buf text;

    buf_init(&text, BACKUP_NOTE_BYTES_MAX);
    json_writer_init(&w, &text, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "cluster", note->mark.cluster);
    json_put_text(&w, "id", note->mark.id);
    json_put_i64(&w, "stamp_s", note->stamp_s);
    json_put_u64(&w, "bytes", note->bytes);
    json_put_u64(&w, "crc", note->crc);
    json_put_u64(&w, "content_crc", note->content_crc);
    json_object_end(&w);
    const int rc = backup_note_store(a, note_name, &text, why);
    buf_fini(&text);
    return rc;
}

static int note_take(void *ctx, const struct json_value *json)
{
    struct attempt *t = ctx;
    struct export_note *note = &t->note;
    const uint64_t stamp_s = json_member_u64(json, "stamp_s");

    if (stamp_s > INT64_MAX / ENV_S_NS)
        return 0;
    (void)text_copy(note->mark.cluster, OBJSTORE_ID_MAX, json_member_text(json, "cluster"));
    (void)text_copy(note->mark.id, OBJSTORE_ID_MAX, json_member_text(json, "id"));
    note->stamp_s = (int64_t)stamp_s;
    note->bytes = json_member_u64(json, "bytes");
    note->crc = (uint32_t)json_member_u64(json, "crc");
    note->content_crc = (uint32_t)json_member_u64(json, "content_crc");
    if (t->check->has_timestamps && t->check->named_stamp_s == 0)
        t->wall_ns = note->stamp_s * (int64_t)ENV_S_NS;
    t->has_note = t->wall_ns != 0 || note->stamp_s == t->check->named_stamp_s;
    return 0;
}

/* ---- findings -------------------------------------------------------------------------------- */

enum { PROBLEM = 0, WARNING = 1, UPLOAD_AGAIN = 2 };

static bool has_mark(const struct attempt *t)
{
    return t->found.exists && t->found.mark.id[0] != '\0';
}

static const struct objstore_mark *mark_of(const struct attempt *t)
{
    return has_mark(t) || !t->has_note ? &t->found.mark : &t->note.mark;
}

static void finding_set(struct attempt *t, unsigned flags, const char *text)
{
    struct export_check *c = t->check;
    char time[ARCHIVE_TIME_MAX] = "";

    if (t->wall_ns != 0)
        (void)archive_time_text((uint64_t)t->wall_ns / ENV_MS_NS, time);
    c->finding.is_warning = flags & WARNING;
    (void)err_set(&c->finding.text, 0, "the export %.200s%s%s: %s",
                  objstore_destination(c->access->store), time[0] ? " of " : "", time, text);
    c->defect = (struct export_defect){flags & UPLOAD_AGAIN, t->found.fingerprint, *mark_of(t)};
}

static bool is_older_than_note(const struct attempt *t)
{
    return strcmp(t->found.mark.cluster, t->note.mark.cluster) == 0 &&
           strtoull(t->found.mark.id, NULL, 10) < strtoull(t->note.mark.id, NULL, 10);
}

/* ---- reading --------------------------------------------------------------------------------- */

static int space_check(const struct attempt *t, struct err_text *why)
{
    struct env *e = t->check->access->env;
    const char *dir = t->check->node_dir;

    if (!dir || disk_room_spare_at(e, dir) >= t->note.bytes)
        return 0;
    return err_set(why, ERR_NOSPC, "%s has no space for the export of %" PRIu64 " bytes", dir,
                   t->note.bytes);
}

static int download_sum(struct attempt *t)
{
    const struct archive_access *a = t->check->access;
    uint8_t *step = mem_alloc(STEP_BYTES);
    struct env_file *f = NULL;
    int rc = step ? env_file_open(a->env, a->download_path, ENV_FILE_READONLY, &f) : ERR_NOMEM;
    size_t got = STEP_BYTES;

    for (uint64_t offset = 0; rc == 0 && got == STEP_BYTES; offset += got) {
        rc = atomic_load(a->cancel) ? ERR_CANCELED
                                    : env_file_read(f, step, STEP_BYTES, offset, &got);
        if (rc == 0)
            t->crc = crc32c(t->crc, step, got);
    }
    env_file_close(f);
    mem_free(step);
    return rc;
}

static int download_examine(struct attempt *t)
{
    struct export_check *c = t->check;
    struct export_content content;
    struct err_text reason = {""};
    const int rc = export_file_unpack(c->access, NULL, &content, &reason);
    const bool has_same_bytes = t->has_note && t->bytes == t->note.bytes && t->crc == t->note.crc;
    const bool has_same_content =
        rc == 0 && (content.is_packed ? content.crc : t->crc) == t->note.content_crc;

    if (rc != 0 && rc != ERR_DENIED && rc != ERR_INVALID && rc != ERR_CORRUPT)
        return rc;
    c->was_read = true;
    if (t->has_note && (has_same_content || rc != 0))
        c->noted_mark = t->note.mark;
    c->is_undecrypted = rc == ERR_DENIED && !c->requires_key;
    if (has_same_bytes && (has_same_content || c->is_undecrypted))
        return 0;
    t->may_be_foreign = !has_mark(t) && !has_same_bytes && !has_same_content;
    if (rc != 0 && !c->is_undecrypted)
        finding_set(t, PROBLEM | UPLOAD_AGAIN, text_or(reason.text, "it is damaged"));
    else if (!t->has_note)
        finding_set(t, WARNING | UPLOAD_AGAIN, "no note has the checksum of its upload");
    else if (has_same_content)
        finding_set(t, WARNING | UPLOAD_AGAIN, "its bytes were changed, but its content is intact");
    else if (rc == 0 && content.is_packed && t->may_be_foreign)
        finding_set(t, PROBLEM, "it was replaced by another backup");
    else
        finding_set(t, PROBLEM | UPLOAD_AGAIN, "it is damaged: its checksum has changed");
    return 0;
}

static int object_read(struct attempt *t, struct err_text *why)
{
    const struct archive_access *a = t->check->access;
    int rc = space_check(t, why);

    if (rc == 0)
        rc = objstore_get(a->store, t->wall_ns, a->download_path, a->timeout_ns, a->cancel,
                          &t->bytes, why);
    if (rc == ERR_NOT_FOUND) {
        finding_set(t, PROBLEM | UPLOAD_AGAIN, "it is listed, but the store cannot send it");
        return 0;
    }
    if (rc == ERR_CORRUPT) {
        t->check->was_read = true;
        if (t->has_note)
            t->check->noted_mark = t->note.mark;
        finding_set(t, PROBLEM | UPLOAD_AGAIN, why->text);
        return 0;
    }
    if (rc == 0)
        rc = download_sum(t);
    return rc ? rc : download_examine(t);
}

static int attempt_run(struct attempt *t, struct err_text *why)
{
    const struct export_check *c = t->check;
    const struct archive_access *a = c->access;
    int rc = backup_note_load(a, note_name, note_take, t, why);

    if (rc == 0)
        rc = objstore_stat(a->store, t->wall_ns, a->timeout_ns, &t->found, a->cancel, why);
    if (rc != 0)
        return rc;
    const bool has_other_mark = has_mark(t) && !objstore_mark_equal(&t->found.mark, &t->note.mark);
    const bool is_unknown = !t->found.exists && !t->has_note && c->named_stamp_s == 0;
    if (t->found.hidden) {
        finding_set(t, WARNING, "the account may not read it");
    } else if (is_unknown) {
        finding_set(t, WARNING | UPLOAD_AGAIN, "there is none yet, or it was lost with its note");
    } else if (c->cluster_id != 0 && strtoull(mark_of(t)->cluster, NULL, 16) != c->cluster_id) {
        finding_set(t, WARNING, "it belongs to another cluster or program");
    } else if (!t->found.exists) {
        finding_set(t, PROBLEM | UPLOAD_AGAIN, "it is missing");
    } else if (t->has_note && has_other_mark && is_older_than_note(t)) {
        finding_set(t, PROBLEM | UPLOAD_AGAIN, "it was replaced by an older export");
    } else {
        t->has_note &= !has_other_mark;
        rc = object_read(t, why);
    }
    return rc;
}

/* An upload may have replaced the object since the attempt began, or may be about to store its note. */
static int replacement_find(const struct attempt *t, bool *was_replaced, struct err_text *why)
{
    const struct archive_access *a = t->check->access;
    struct archive_access for_note = *a; /* the download of the export must stay */
    struct attempt now = {.check = t->check};
    char path[DB_PATH_MAX + sizeof(ARCHIVE_DOWNLOAD_SUFFIX)];

    (void)snprintf(path, sizeof(path), "%s" ARCHIVE_DOWNLOAD_SUFFIX, a->download_path);
    for_note.download_path = path;
    if (has_mark(t) && !env_job_sleep(a->env, NOTE_DELAY_MS * ENV_MS_NS, a->cancel))
        return ERR_CANCELED;
    int rc = backup_note_load(&for_note, note_name, note_take, &now, why);
    if (rc == 0)
        rc = objstore_stat(a->store, t->wall_ns, a->timeout_ns, &now.found, a->cancel, why);
    *was_replaced = now.found.fingerprint != t->found.fingerprint || now.note.crc != t->note.crc;
    return rc;
}

/* Damage can remove the mark of an object, which then looks like a file that an operator has put there.
 * The repair must not destroy such a file. */
static int download_keep(const struct attempt *t, struct err_text *why)
{
    const struct archive_access *a = t->check->access;
    char name[ARCHIVE_NAME_MAX];
    struct env_file *f = NULL;
    int rc = env_file_open(a->env, a->download_path, ENV_FILE_READONLY, &f);

    (void)snprintf(name, sizeof(name), "export-%016" PRIx64 ".replaced", t->found.fingerprint);
    if (rc == 0)
        rc = objstore_archive_put(a->store, name, f, t->bytes, a->cancel, why);
    env_file_close(f);
    if (rc == 0)
        env_warn(a->env, "archive",
                 "the damaged export is kept as %s in the folder .archive, until you remove it",
                 name);
    return rc;
}

int export_check_run(struct export_check *c, struct err_text *why)
{
    const struct archive_access *a = c->access;
    bool was_replaced = true;
    struct attempt t;
    int rc = 0;

    for (int i = 0; rc == 0 && was_replaced && i < ATTEMPTS; i++) {
        t = (struct attempt){.check = c};
        c->finding = (struct archive_finding){.object.kind = ARCHIVE_KINDS};
        c->noted_mark = (struct objstore_mark){.id = ""};
        c->defect.exists = c->was_read = c->is_undecrypted = false;
        rc = attempt_run(&t, why);
        was_replaced = false;
        if (rc == 0 && c->finding.text.text[0] != '\0')
            rc = replacement_find(&t, &was_replaced, why);
    }
    if (rc == 0 && was_replaced)
        finding_set(&t, WARNING, "it is replaced faster than it can be read");
    if (rc == 0 && c->cluster_id != 0 && c->defect.exists && t.may_be_foreign && t.bytes > 0)
        rc = download_keep(&t, why);
    (void)!env_file_remove(a->env, a->download_path);
    return rc;
}
