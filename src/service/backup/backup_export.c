/* backup_export.c — uploads `default` as one SQLite file, which is what rqlite calls its backup.
 * backup_export_run has the order.
 *
 * The comparison reads the state of the stored object and decides if it may be replaced
 * (reference/backups.md, "The export"). The upload succeeds only if the object still has that state.
 *
 * The identifier of an export is the index of the last entry that changed the database *before* the copy is
 * created: a change in the meantime causes another upload, and never a missing one. It includes the keys, so
 * a change of them causes an upload too. It also says if the cluster has other databases, so a restore cannot
 * overlook them. */
#include "backup_export.h"

#include "export_copy.h"
#include <rq/archive/lineage.h>
#include <rq/catalog.h>
#include <rq/node/export.h>
#include <rq/objstore.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdlib.h>

enum { COPY_ATTEMPTS = 10, COPY_PAUSE_MS = 500 };

/* The state of the leader at the last check. */
struct backup_source {
    struct objstore_mark mark;
    uint64_t index; /* the index in mark */
    uint64_t cluster_id, term, term_start_index;
    uint64_t origin; /* see struct db_state */
    bool has_others; /* the cluster has had further databases */
    int64_t wall_ns; /* for the name of the object; 0: none */
    struct export_defect defect;
};

struct backup_export {
    struct backup_export_config config;
    struct export_defect defect;    /* that is not repaired yet */
    uint64_t last_index, last_term; /* of the last upload; 0: none by this process */

    /* Of the current or last export. Its jobs use them too. */
    struct backup_export_folder folder;
    struct backup_source source;
    struct objstore_found stored;
    uint64_t accepted_term; /* in which the stored object was found to be replaceable */
};

/* ---- the comparison, in the lane ------------------------------------------------------------- */

static int refuse(const struct backup_export *b, const char *reason, struct err_text *why)
{
    return err_set(
        why, ERR_EXISTS,
        "%s, and is not replaced. To keep it, configure another name. To replace it, add "
        "\"replace\": \"%016llx\" to the file of -auto-backup and restart the nodes",
        reason, (unsigned long long)b->stored.fingerprint);
}

/* A store can keep the version of an object although its bytes have changed, so the mark counts too. */
static bool has_defect(const struct backup_export *b)
{
    const struct export_defect *d = &b->source.defect;

    return d->exists && (!b->stored.exists || b->stored.fingerprint == d->fingerprint ||
                         (d->fingerprint != 0 && objstore_mark_equal(&b->stored.mark, &d->mark)));
}

/* The export may be of an earlier branch of that cluster. */
static bool is_of_former_owner(const struct backup_export *b, uint64_t branch_id)
{
    for (size_t i = 0; i < ARCHIVE_PARENTS_MAX; i++)
        if (archive_is_branch_of(b->folder.parents.ids[i], branch_id))
            return true;
    return false;
}

/* Earlier leaders have written indexes before this term. Without a claim, only that shows a cluster that was
 * started from older directories. */
static bool is_newer(const struct backup_export *b, uint64_t index)
{
    const struct backup_source *s = &b->source;
    const bool is_known = b->folder.is_owner || b->accepted_term == s->term;

    return index > s->index || (!is_known && index >= s->term_start_index);
}

/* Returns 0 if the stored object may be replaced, else ERR_EXISTS. */
static int replacement_check(const struct backup_export *b, struct err_text *why)
{
    const struct backup_source *s = &b->source;
    const struct objstore_found *o = &b->stored;
    const struct objstore_mark *mark = has_defect(b) ? &s->defect.mark : &o->mark;
    uint64_t index = strtoull(mark->id, NULL, 10), cluster = strtoull(mark->cluster, NULL, 16);
    struct err_text reason;
    if (objstore_mark_equal(mark, &s->mark))
        return 0;
    if (!o->exists || o->fingerprint == s->origin || o->fingerprint == b->config.settings->replace)
        return 0;
    if (cluster == 0)
        return refuse(b, "the stored backup was written by rqlite or another program", why);
    /* The owner of the store has also taken over the export. But if `default` was not restored, that export may be
     * its only copy. */
    if (cluster != strtoull(s->mark.cluster, NULL, 16) && is_of_former_owner(b, cluster) &&
        s->origin != DB_ORIGIN_DAMAGED)
        return 0;
    if (!archive_is_branch_of(cluster, s->cluster_id))
        (void)err_set(&reason, ERR_EXISTS, "the stored backup belongs to another cluster, %016llx",
                      (unsigned long long)cluster);
    else if (is_newer(b, index))
        (void)err_set(&reason, ERR_EXISTS,
                      "the stored backup is newer: it has changes up to index %llu that this node "
                      "does not have",
                      (unsigned long long)index);
    else
        return 0;
    return refuse(b, reason.text, why);
}

static bool is_stored(const struct backup_export *b)
{
    return objstore_mark_equal(&b->source.mark, &b->stored.mark) && !has_defect(b);
}

/* Reads the state of the stored backup. Returns 0 if it is current or may be replaced. */
static int stored_compare(void *export, struct err_text *why)
{
    struct backup_export *b = export;

    TRY(objstore_stat(b->config.store, b->source.wall_ns, 0, &b->stored, &b->config.proc->cancel,
                      why));
    if (is_stored(b))
        return 0;
    TRY(replacement_check(b, why));
    b->accepted_term = b->source.term;
    const bool is_of_former_cluster =
        b->stored.exists && strcmp(b->stored.mark.cluster, b->source.mark.cluster) != 0;
    /* Without a listing, the mark would name a branch that this cluster has left. */
    if (is_of_former_cluster && b->folder.branch_id == 0 &&
        archive_is_branch_of(strtoull(b->stored.mark.cluster, NULL, 16), b->source.cluster_id))
        return err_set(why, ERR_EXISTS, "the folder .archive cannot be listed");
    if (is_of_former_cluster && b->source.has_others && !b->folder.is_current)
        return err_set(why, ERR_EXISTS,
                       "the backup of the former cluster stays until all databases are uploaded");
    return 0;
}

/* ---- the upload, in the lane ----------------------------------------------------------------- */

struct upload {
    const struct backup_export *export;
    const struct export_copy *copy;
};

static int copy_remove(void *upload, struct err_text *)
{
    const struct upload *u = upload;

    return env_file_remove(u->export->config.proc->env, u->copy->path);
}

/* The export is usable without its note. The next verification then has it uploaded again. */
static void note_store(const struct backup_export *b, const struct export_copy *copy)
{
    const struct archive_access access = {.env = b->config.proc->env,
                                          .store = b->config.store,
                                          .download_path = copy->path,
                                          .cancel = &b->config.proc->cancel};
    const struct export_note note = {.mark = b->source.mark,
                                     .stamp_s = b->source.wall_ns / (int64_t)ENV_S_NS,
                                     .bytes = copy->bytes,
                                     .crc = copy->crc,
                                     .content_crc = copy->content_crc};
    struct err_text why = {""};
    const int rc = export_note_store(&access, &note, &why);

    if (rc != 0 && rc != ERR_CANCELED)
        env_warn(access.env, "uploader", "cannot store the checksum of the export: %s",
                 text_or(why.text, err_text_of(rc)));
}

static int copy_put(void *upload, struct err_text *why)
{
    const struct upload *u = upload;
    const struct backup_export *b = u->export;
    const atomic_bool *cancel = &b->config.proc->cancel;
    const struct objstore_upload object = {.path = u->copy->path,
                                           .mark = &b->source.mark,
                                           .wall_ns = b->source.wall_ns,
                                           .expected = &b->stored};

    if (!b->config.settings->timestamp)
        objstore_conditions_test(b->config.store, cancel);
    const int rc = objstore_put(b->config.store, &object, cancel, why);
    (void)!copy_remove(upload, NULL);
    if (rc == 0)
        note_store(b, u->copy);
    return rc;
}

/* ---- in the procedure ------------------------------------------------------------------------ */

/* The time for the name is taken now, so that the upload of a former leader sorts before those of
 * its successor, however late it ends. */
static void source_note(struct backup_export *b)
{
    struct node *n = b->config.node;
    const struct objstore_config *settings = b->config.settings;
    struct backup_source *s = &b->source;
    struct node_status status;

    node_status_get(n, &status);
    *s = (struct backup_source){.index = status.db.changed_index,
                                .cluster_id = status.cluster_id,
                                .term = status.term,
                                .term_start_index = node_export_position(n).term_start_index,
                                .origin = status.db.origin,
                                .defect = b->defect,
                                .wall_ns =
                                    settings->timestamp ? env_wall_ns(b->config.proc->env) : 0};
    const uint64_t first_index = node_catalog(n)->first_index;
    s->has_others = first_index != 0;
    const bool has_data = s->index > 0 || s->has_others; /* else there is no export */
    if (has_data && status.db.settings_index > s->index)
        s->index = status.db.settings_index;
    /* With times in the names, a restore finds each snapshot of the others by an export of its own. */
    const uint64_t others = settings->timestamp ? b->folder.snapshot_index : first_index;
    if (s->has_others && others > s->index)
        s->index = others;
    s->mark = objstore_mark_of(b->folder.branch_id ? b->folder.branch_id : status.cluster_id,
                               s->index, age_keys_tag(&settings->recipients));
    if (s->has_others)
        objstore_mark_add_databases(&s->mark);
}

static bool is_leader(const struct backup_export *b)
{
    return node_export_position(b->config.node).leads;
}

static bool may_be_outdated(const struct backup_export *b)
{
    /* A leader in between may have replaced the backup by one for other keys. */
    const bool reelected = b->last_index > 0 && b->last_term != b->source.term;

    return b->source.index > b->last_index || reelected ||
           (b->defect.exists && b->source.index > 0);
}

/* Returns the outcome of a job that has failed, and gives it a text. */
static enum backup_export_outcome job_failed(enum backup_export_outcome outcome, int rc,
                                             struct err_text *why)
{
    if (why->text[0] == '\0')
        (void)err_set(why, rc, "%s", err_text_of(rc));
    return outcome;
}

/* Returns true if the database must be uploaded. Otherwise it sets r->outcome. */
static bool upload_is_needed(struct backup_export *b, struct backup_export_result *r)
{
    source_note(b);
    if (!is_leader(b)) {
        r->outcome = BACKUP_EXPORT_NOT_LEADER;
        return false;
    }
    if (!node_export_is_current(b->config.node, WIRE_DEFAULT_ID)) {
        (void)err_set(&r->why, 0, "the database default: cannot read it on this node");
        r->outcome = BACKUP_EXPORT_FAILED;
        return false;
    }
    if (!may_be_outdated(b)) {
        r->outcome = BACKUP_EXPORT_UNCHANGED;
        return false;
    }
    r->why.text[0] = '\0';
    const int rc = env_proc_job(b->config.proc, ENV_LANE_READ, stored_compare, b, &r->why);
    if (rc != 0) {
        r->outcome =
            job_failed(rc == ERR_EXISTS ? BACKUP_EXPORT_FAILED : BACKUP_EXPORT_NO_ID, rc, &r->why);
        return false;
    }
    if (!is_stored(b))
        return true;
    if (b->source.defect.exists)
        b->defect.exists = false;
    r->outcome = BACKUP_EXPORT_SAME_ID;
    return false;
}

static enum backup_export_outcome
copy_upload(struct backup_export *b, const struct export_copy *copy, struct backup_export_result *r)
{
    struct env_proc *p = b->config.proc;
    struct upload u = {.export = b, .copy = copy};
    const uint64_t began_ns = env_now_ns(p->env);

    ASSERT(b->accepted_term == b->source.term); /* the stored backup may be replaced */
    const int rc = env_proc_job(p, ENV_LANE_READ, copy_put, &u, &r->why);
    if (env_proc_is_stopping(p)) /* that job may not have begun */
        (void)!env_proc_job_always(p, ENV_LANE_READ, copy_remove, &u, NULL);
    if (rc != 0)
        return job_failed(BACKUP_EXPORT_FAILED, rc, &r->why);
    b->last_index = b->source.index;
    b->last_term = b->source.term;
    b->defect.exists = false;
    r->index = b->source.index;
    r->bytes = copy->bytes;
    r->upload_ns = env_now_ns(p->env) - began_ns;
    return BACKUP_EXPORT_STORED;
}

static void folder_adopt(struct backup_export *b, struct backup_export_folder folder)
{
    /* The time in the name of the last export may select an incomplete snapshot of the same index. */
    if (b->config.settings->timestamp && b->source.has_others && folder.is_current &&
        !b->folder.is_current)
        backup_export_distrust(b);
    if (folder.branch_id != b->folder.branch_id)
        backup_export_distrust(b);
    b->folder = folder;
}

int backup_export_run(struct backup_export *b, struct backup_export_folder folder,
                      struct backup_export_result *r)
{
    const struct backup_export_config *c = &b->config;

    folder_adopt(b, folder);
    /* Each attempt compares again: a copy fails if the database is replaced meanwhile. */
    for (uint32_t attempt = 1; upload_is_needed(b, r); attempt++) {
        struct export_copy copy;
        const int rc = export_copy_make(c->proc, c->node, c->dir, c->settings, &copy, &r->why);
        if (rc == 0) {
            r->outcome = copy_upload(b, &copy, r);
            break;
        }
        if (env_proc_is_stopping(c->proc))
            break;
        r->outcome = is_leader(b) ? BACKUP_EXPORT_FAILED : BACKUP_EXPORT_NOT_LEADER;
        if (!is_leader(b) || attempt == COPY_ATTEMPTS || rc == ERR_NOSPC || rc == ERR_IO)
            break;
        TRY(env_proc_sleep(c->proc, COPY_PAUSE_MS * ENV_MS_NS));
    }
    return env_proc_is_stopping(c->proc) ? ERR_CANCELED : 0;
}

void backup_export_distrust(struct backup_export *b)
{
    b->last_term = 0;
}

void backup_export_replace(struct backup_export *b, const struct export_defect *defect)
{
    b->defect = *defect;
}

struct backup_export *backup_export_create(const struct backup_export_config *config)
{
    struct backup_export *b = mem_zalloc(sizeof(*b));

    if (b)
        b->config = *config;
    return b;
}

void backup_export_destroy(struct backup_export *b)
{
    mem_free(b);
}
