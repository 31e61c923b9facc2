/* store_check.c — implements rq/backup/store_check.h. check_run has the order. */
#include <rq/backup/store_check.h>

#include <rq/archive/lineage.h>
#include <rq/env_proc.h>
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
    struct env_proc proc; /* runs one check */
    enum store_content result;
    char destination[OBJSTORE_DESTINATION_MAX]; /* a job writes it while the result is unknown */
    uint64_t next_ns;                           /* of the next check */
    struct env_log_limit log_limit;

    /* Inquiries cannot be withdrawn, so these outlast a check that is canceled. */
    uint64_t owner_id;
    uint32_t asking;          /* members that have not answered yet */
    struct err_text obstacle; /* to a new cluster; "": none */
};

/* What the store has. */
struct survey {
    struct store_check *check;
    bool has_backup;
    bool is_deleted;        /* that backup is only in earlier versions of the objects */
    struct wire_conf owner; /* without members: none */
};

/* ---- in the lane ----------------------------------------------------------------------------- */

/* An account that was set up for rqlite may only have access to the export. */
static int content_read(struct survey *s, struct objstore *store,
                        const struct objstore_config *settings, struct archive_listing *listing,
                        struct err_text *why)
{
    const atomic_bool *cancel = &s->check->proc.cancel;
    struct objstore_found export = {.hidden = true};

    if (settings->exports && !settings->timestamp)
        TRY(objstore_stat(store, 0, 0, &export, cancel, why));
    int rc = archive_listing_read(listing, store, cancel, why);
    if (rc != 0 && (rc != ERR_DENIED || export.hidden))
        return rc;
    s->has_backup = listing->count + listing->old.count > 0 ||
                    (export.exists && export.fingerprint != settings->replace) ||
                    (settings->timestamp && objstore_oldest_stamp(store, cancel) != 0);
    if (s->has_backup || rc != 0)
        return 0;
    rc = objstore_archive_has_versions(store, &s->is_deleted, cancel, why);
    s->has_backup = s->is_deleted;
    return rc;
}

static int store_read(void *survey, struct err_text *why)
{
    struct survey *s = survey;
    struct store_check *c = s->check;
    struct objstore_config settings;
    struct archive_listing listing = {.count = 0};
    char path[PATH_BYTES];
    struct archive_access access = {
        .env = c->env, .download_path = path, .cancel = &c->proc.cancel};

    (void)snprintf(path, sizeof(path), "%s/rqlite-backup-temp-claim", c->dir);
    TRY(objstore_open(c->env, c->path, OBJSTORE_LIST, &settings, &access.store, why));
    (void)snprintf(c->destination, sizeof(c->destination), "%s",
                   objstore_destination(access.store));
    int rc = content_read(s, access.store, &settings, &listing, why);
    const struct archive_claim *owner = archive_claims_owner(&listing.claims);
    if (rc == 0 && owner)
        rc = archive_claim_read(&access, owner, &s->owner, why);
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

/* A node that refuses the inquiry, for example because of another secret, may be a member too. */
static void member_answered(void *ctx, int rc, const struct wire_identity *member, const char *why)
{
    struct store_check *c = ctx;
    const unsigned long long id = c->owner_id;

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
        env_proc_wake(&c->proc);
}

static int members_ask(struct store_check *c, const struct wire_conf *owner)
{
    c->owner_id = owner->cluster_id;
    c->asking = owner->count;
    for (uint32_t i = 0; i < owner->count; i++) {
        const int rc = node_inquire(c->node, owner->members[i].addr, member_answered, c);
        if (rc != 0)
            member_answered(c, rc, NULL, err_text_of(rc));
    }
    while (c->asking > 0)
        TRY(env_proc_wait(&c->proc, ENV_NEVER));
    return 0;
}

/* Fills *s and c->obstacle. Returns 0 or ERR_CANCELED. */
static int obstacle_find(struct store_check *c, struct survey *s)
{
    struct err_text why = {""};

    c->obstacle.text[0] = '\0';
    const int rc = env_proc_job(&c->proc, ENV_LANE_READ, store_read, s, &why);
    if (env_proc_is_stopping(&c->proc))
        return ERR_CANCELED;
    if (rc != 0 || !c->node)
        return err_set(&c->obstacle, 0,
                       "the store of -auto-backup may have a backup, but cannot be read (%.300s). "
                       "Create the bucket or directory, or correct the access to it. To create a "
                       "cluster anyway, add that flag only afterwards",
                       text_or(why.text, err_text_of(rc)));
    if (s->owner.count > 0 && !s->has_backup)
        (void)err_set(
            &c->obstacle, 0,
            "the store belongs to cluster %016llx, which had data, but has uploaded none. "
            "If none of its nodes has survived, remove the folder .archive/owner of %.200s",
            (unsigned long long)s->owner.cluster_id, c->destination);
    return members_ask(c, &s->owner);
}

static void check_run(void *check)
{
    struct store_check *c = check;
    struct survey s = {.check = c};

    if (obstacle_find(c, &s) != 0)
        return;
    const bool waits = c->obstacle.text[0] != '\0';
    if (waits && c->node)
        env_log_limited(c->env, &c->log_limit, ENV_LOG_WARN, "cluster",
                        "creating no cluster yet: %s", c->obstacle.text);
    if (!waits && s.is_deleted)
        env_log_limited(c->env, &c->log_limit, ENV_LOG_WARN, "cluster",
                        "%.200s " ARCHIVE_DELETED_TEXT, c->destination);
    if (!waits)
        c->result = s.has_backup ? STORE_HAS_BACKUP : STORE_EMPTY;
    c->next_ns = env_now_ns(c->env) + (waits ? RETRY_MS : VALID_MS) * ENV_MS_NS;
}

enum store_content store_check_result(struct store_check *c, struct node *n)
{
    c->node = n;
    if (env_now_ns(c->env) < c->next_ns || env_proc_is_running(&c->proc))
        return c->result;
    c->result = STORE_UNKNOWN;
    if (!env_proc_is_stopping(&c->proc)) /* without memory, the next call tries again */
        (void)!env_proc_start(&c->proc, check_run, NULL, c);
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
    env_proc_init(&c->proc, e);
    return c;
}

void store_check_forget_node(struct store_check *c)
{
    c->node = NULL;
}

void store_check_stop(struct store_check *c, void (*stopped)(void *ctx), void *ctx)
{
    c->node = NULL;
    env_proc_stop(&c->proc, stopped, ctx);
}

void store_check_destroy(struct store_check *c)
{
    if (c)
        ASSERT(c->asking == 0);
    mem_free(c);
}
