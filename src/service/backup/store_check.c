/* store_check.c — implements rq/backup/store_check.h.
 *
 *   list the store ─► read the claim of its owner ─► ask each member in that claim ─► result */
#include <rq/backup/store_check.h>

#include <rq/archive/lineage.h>
#include <rq/env_task.h>
#include <rq/node/recovery.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdio.h>

enum { VALID_MS = 30 * 1000, RETRY_MS = 2000, PATH_BYTES = 4096 };

struct store_check {
    struct env *env;
    struct node *node; /* NULL: it may have stopped */
    const char *path, *dir;
    enum store_content result;
    uint64_t next_ns; /* of the next check */
    uint32_t asking;  /* members that have not answered yet */
    struct err_text obstacle;
    struct env_log_limit log_limit;

    struct env_task task; /* its job owns the remaining fields while it runs */
    char destination[OBJSTORE_DESTINATION_MAX];
    bool has_backup;
    bool is_deleted;        /* that backup is only in earlier versions of the objects */
    struct wire_conf owner; /* without members: none */
};

/* ---- in the lane ----------------------------------------------------------------------------- */

/* An account that was set up for rqlite may only have access to the export. */
static int content_read(struct store_check *c, struct objstore *store,
                        const struct objstore_config *settings, struct archive_listing *listing)
{
    struct objstore_found export = {.hidden = true};
    int rc = 0;

    if (settings->exports && !settings->timestamp)
        rc = objstore_stat(store, 0, 0, &export, &c->task.cancel, &c->task.why);
    if (rc != 0)
        return rc;
    rc = archive_listing_read(listing, store, &c->task.cancel, &c->task.why);
    if (rc != 0 && (rc != ERR_DENIED || export.hidden))
        return rc;
    c->has_backup = listing->count + listing->old.count > 0 ||
                    (export.exists && export.fingerprint != settings->replace) ||
                    (settings->timestamp && objstore_oldest_stamp(store, &c->task.cancel) != 0);
    c->is_deleted = false;
    if (c->has_backup || rc != 0)
        return 0;
    rc = objstore_archive_has_versions(store, &c->is_deleted, &c->task.cancel, &c->task.why);
    c->has_backup = c->is_deleted;
    return rc;
}

static int look_run(void *ctx)
{
    struct store_check *c = ctx;
    struct objstore_config settings;
    struct archive_listing listing = {.count = 0};
    char path[PATH_BYTES];
    struct archive_access access = {
        .env = c->env, .download_path = path, .cancel = &c->task.cancel};

    c->owner.count = 0;
    (void)snprintf(path, sizeof(path), "%s/rqlite-backup-temp-claim", c->dir);
    int rc = objstore_open(c->env, c->path, OBJSTORE_LIST, &settings, &access.store, &c->task.why);
    if (rc != 0)
        return rc;
    (void)snprintf(c->destination, sizeof(c->destination), "%s",
                   objstore_destination(access.store));
    rc = content_read(c, access.store, &settings, &listing);
    const struct archive_claim *owner = archive_claims_owner(&listing.claims);
    if (rc == 0 && owner)
        rc = archive_claim_read(&access, owner, &c->owner, &c->task.why);
    mem_free(listing.at);
    objstore_free(access.store);
    return rc;
}

bool store_check_is_same_place(struct env *e, const char *restore_path, const char *backup_path)
{
    struct objstore_config unused;
    struct objstore *restore = NULL, *backup = NULL;
    struct err_text why;
    const bool is_same =
        objstore_open(e, restore_path, OBJSTORE_INSPECT_OWN_KEYS, &unused, &restore, &why) == 0 &&
        objstore_open(e, backup_path, OBJSTORE_LIST, &unused, &backup, &why) == 0 &&
        objstore_is_same_place(restore, backup);

    objstore_free(restore);
    objstore_free(backup);
    return is_same;
}

/* ---- the check ------------------------------------------------------------------------------- */

static void check_end(struct store_check *c)
{
    const bool waits = c->obstacle.text[0] != '\0';

    if (waits && c->node)
        env_log_limited(c->env, &c->log_limit, ENV_LOG_WARN, "cluster",
                        "creating no cluster yet: %s", c->obstacle.text);
    if (!waits && c->is_deleted)
        env_log_limited(c->env, &c->log_limit, ENV_LOG_WARN, "cluster",
                        "%.200s " ARCHIVE_DELETED_TEXT, c->destination);
    if (!waits)
        c->result = c->has_backup ? STORE_HAS_BACKUP : STORE_EMPTY;
    c->next_ns = env_now_ns(c->env) + (waits ? RETRY_MS : VALID_MS) * ENV_MS_NS;
}

/* A node that refuses the inquiry, for example because of another secret, may be a member too. */
static void member_answered(void *ctx, int rc, const struct wire_identity *member, const char *why)
{
    struct store_check *c = ctx;
    const unsigned long long id = c->owner.cluster_id;

    if (rc == 0 && member->cluster_id == id && member->successor_id == 0)
        (void)err_set(&c->obstacle, 0,
                      "the store belongs to cluster %016llx, whose node %.100s is running. Join "
                      "that cluster, recover it or stop it. For a drill, omit -auto-backup",
                      id, member->name);
    else if (rc != 0 && rc != ERR_RESET && rc != ERR_TIMEOUT && rc != ERR_INVALID)
        (void)err_set(&c->obstacle, 0,
                      "the store belongs to cluster %016llx, which may be running: %.300s", id,
                      why);
    ASSERT(c->asking > 0);
    if (--c->asking == 0)
        check_end(c);
}

static void looked(void *ctx)
{
    struct store_check *c = ctx;

    c->obstacle.text[0] = '\0';
    if (c->task.rc != 0 || !c->node) {
        (void)err_set(&c->obstacle, 0,
                      "the store of -auto-backup may have a backup, but cannot be read (%.300s). "
                      "Create the bucket or directory, or correct the access to it. To create a "
                      "cluster anyway, add that flag only afterwards",
                      text_or(c->task.why.text, err_text_of(c->task.rc)));
        check_end(c);
        return;
    }
    if (c->owner.count > 0 && !c->has_backup)
        (void)err_set(
            &c->obstacle, 0,
            "the store belongs to cluster %016llx, which had data, but has uploaded none. "
            "If none of its nodes has survived, remove the folder .archive/owner of %.200s",
            (unsigned long long)c->owner.cluster_id, c->destination);
    c->asking = c->owner.count + 1;
    for (uint32_t i = 0; i < c->owner.count; i++) {
        const int rc = node_inquire(c->node, c->owner.members[i].addr, member_answered, c);
        if (rc != 0)
            member_answered(c, rc, NULL, err_text_of(rc));
    }
    if (--c->asking == 0)
        check_end(c);
}

enum store_content store_check_result(struct store_check *c, struct node *n)
{
    c->node = n;
    if (env_now_ns(c->env) >= c->next_ns && c->asking == 0 && !env_task_is_running(&c->task)) {
        c->result = STORE_UNKNOWN;
        env_task_run(&c->task, ENV_LANE_READ, look_run, looked);
    }
    return c->result;
}

const char *store_check_destination(const struct store_check *c)
{
    ASSERT(c->result != STORE_UNKNOWN);
    return c->destination;
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct store_check *store_check_create(struct env *e, const char *path, const char *dir)
{
    struct store_check *c = mem_zalloc(sizeof(*c));

    if (!c)
        return NULL;
    c->env = e;
    c->path = path;
    c->dir = dir;
    env_task_init(&c->task, e, c);
    return c;
}

void store_check_forget_node(struct store_check *c)
{
    c->node = NULL;
}

void store_check_stop(struct store_check *c, void (*stopped)(void *ctx), void *ctx)
{
    c->node = NULL;
    env_task_stop(&c->task, NULL, stopped, ctx);
}

void store_check_destroy(struct store_check *c)
{
    if (c)
        ASSERT(c->asking == 0);
    mem_free(c);
}
