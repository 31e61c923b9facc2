/* mount.c — the replicas of a mount, and their open files. */
#include "mount_int.h"

#include <rq/util/machine.h>

enum { REPLICAS_MAX = 1024, POLL_MS = 100, SYNC_MS = 1000, COMPLETE_MS = 5000 };

struct mount *mount_create(const struct mount_config *config)
{
    struct mount *m = mem_zalloc(sizeof(*m));

    ASSERT(config->checkpoint_frames > 0);
    if (!m)
        return NULL;
    m->config = *config;
    if (config->kept_max == 0 || config->kept_max > REPLICAS_MAX)
        m->config.kept_max = REPLICAS_MAX;
    list_init(&m->replicas);
    list_init(&m->files);
    return m;
}

static const struct machine_state mount_states[] = {
    [MOUNT_RUNNING] = {"running", TO(MOUNT_STOPPING)},
    [MOUNT_STOPPING] = {"stopping", TO(MOUNT_ENDING)},
    [MOUNT_ENDING] = {"ending", 0},
};
static const struct machine mount_machine = MACHINE("mount", mount_states);

static void phase_set(struct mount *m, enum mount_phase phase)
{
    machine_check(&mount_machine, m->phase, phase);
    m->phase = phase;
}

void mount_stop(struct mount *m)
{
    mount_enter(m);
    if (m->phase == MOUNT_RUNNING)
        phase_set(m, MOUNT_STOPPING);
    mount_wake(m, m);
    for (struct list *l = m->replicas.next; l != &m->replicas; l = l->next)
        mount_wake(m, LIST_ENTRY(l, struct replica, link));
    mount_leave(m);
}

void mount_destroy(struct mount *m)
{
    mount_stop(m);
    mount_enter(m);
    phase_set(m, MOUNT_ENDING);
    while (!list_empty(&m->replicas))
        (void)mount_wait(m, m, mount_deadline_ns(m, POLL_MS));
    mount_leave(m);
    while (!list_empty(&m->files))
        mount_close(LIST_ENTRY(m->files.next, struct mount_file, link));
    mem_free(m);
}

/* ---- opening and closing --------------------------------------------------------------------- */

static struct replica *replica_find(const struct mount *m, const char *name)
{
    for (struct list *l = m->replicas.next; l != &m->replicas; l = l->next)
        if (strcmp(LIST_ENTRY(l, struct replica, link)->name, name) == 0)
            return LIST_ENTRY(l, struct replica, link);
    return NULL;
}

static struct replica *replica_find_open(const struct mount *m, const char *name)
{
    struct replica *r = replica_find(m, name);

    return r && r->phase == REPLICA_OPEN ? r : NULL;
}

static struct replica *replica_create(struct mount *m, const char *name)
{
    struct replica *r = mem_zalloc(sizeof(*r));

    if (!r)
        return NULL;
    r->mount = m;
    r->references = 1;
    list_init(&r->owners);
    if (!(r->name = mem_strdup(name)) ||
        m->config.host.spawn(m->config.host.ctx, replica_follow, r)) {
        replica_release(r);
        return NULL;
    }
    list_push_back(&m->replicas, &r->link);
    return r;
}

void mount_forget(struct mount *m, const char *database)
{
    mount_enter(m);
    struct replica *r = replica_find(m, database);

    if (!r) /* the thread of a replica removes its files */
        r = replica_create(m, database);
    if (r && r->users == 0) {
        r->refusal = ERR_NO_DATABASE;
        replica_close_soon(r);
    }
    mount_leave(m);
}

void mount_keep(struct mount *m, const char *database)
{
    mount_enter(m);
    struct replica *r = replica_find(m, database);

    if (!r && !mount_is_stopping(m) && list_length(&m->replicas) < m->config.kept_max)
        r = replica_create(m, database);
    if (r)
        r->used_ns = mount_now_ns(m);
    mount_leave(m);
}

void mount_require_current(struct mount *m, bool required)
{
    mount_enter(m);
    m->required_ns = required ? mount_now_ns(m) : 0;
    mount_leave(m);
}

/* Closes the oldest unused replicas early. Returns false if programs use all of them. */
static bool room_make(struct mount *m)
{
    unsigned count = 0;

    for (struct list *l = m->replicas.next; l != &m->replicas && count <= m->config.kept_max / 8;
         l = l->next) {
        struct replica *r = LIST_ENTRY(l, struct replica, link);
        if (r->users == 0 && r->phase == REPLICA_OPEN)
            replica_close_soon(r);
        if (r->phase == REPLICA_CLOSING)
            count++;
    }
    return count > 0;
}

static void file_attach(struct mount_file *f, struct replica *r)
{
    ASSERT(!f->replica);
    ASSERT(r->phase != REPLICA_CLOSING);
    f->replica = r;
    r->references++;
    if (!f->for_cache)
        r->users++;
    if (f->kind == MOUNT_JOURNAL)
        r->journal_users++;
    list_push_back(&r->mount->files, &f->link);
}

static void file_free(struct mount_file *f)
{
    struct replica *r = f->replica;

    if (r) {
        if (r->transaction.file_of[f->kind] == f) {
            r->transaction.file_of[f->kind] = NULL;
            if (f->kind == MOUNT_JOURNAL)
                r->transaction.journal_is_closed = true;
        }
        for (struct list *l = r->owners.next; l != &r->owners && f->locker; l = l->next) {
            struct lock_owner *o = LIST_ENTRY(l, struct lock_owner, link);
            if (o->file_of[f->kind] == f)
                o->file_of[f->kind] = NULL;
        }
        if (!f->for_cache) {
            ASSERT(r->users > 0);
            r->users--;
            r->used_ns = mount_now_ns(r->mount);
        }
        if (f->kind == MOUNT_JOURNAL) {
            ASSERT(r->journal_users > 0);
            r->journal_users--;
        }
        list_remove(&f->link);
        replica_release(r);
    }
    mem_free(f);
}

/* Returns ERR_BUSY while the replica closes or opens. */
static int open_attempt(struct mount *m, const char *name, struct mount_file *f)
{
    struct replica *r = f->replica ? f->replica : replica_find(m, name);

    /* The cache is needed only for an open replica, but also while the mount stops. */
    if (f->for_cache && (!r || r->phase != REPLICA_OPEN))
        return ERR_CANCELED;
    if (!f->for_cache && mount_is_stopping(m))
        return ERR_CANCELED;
    if (!r) {
        const size_t count = list_length(&m->replicas);
        if (count >= m->config.kept_max && room_make(m))
            return ERR_BUSY;
        if (count >= REPLICAS_MAX) {
            env_warn(m->config.env, "mount", "at most %d databases can be open at once",
                     REPLICAS_MAX);
            return ERR_OPEN_FILES;
        }
        r = replica_create(m, name);
        if (!r)
            return ERR_NOMEM;
    }
    if (!f->replica) {
        if (r->phase == REPLICA_CLOSING) /* a later attempt creates a new replica */
            return ERR_BUSY;
        file_attach(f, r);
    }
    if (r->phase == REPLICA_OPENING)
        return ERR_BUSY;
    if (r->phase == REPLICA_OPEN)
        return 0;
    return r->refusal ? r->refusal : ERR_CANCELED;
}

/* Waits for required_ns. The thread of the replica would confirm that only after its next WAIT, so this
 * sends a SYNC of its own. */
static int current_await(struct replica *r, bool (*continues)(void *argument), void *argument)
{
    const struct mount *m = r->mount;
    struct replica_link link = {0};
    int rc = link_open(r, &link);

    while (rc == 0 && r->fresh_ns < m->required_ns) {
        const uint64_t end_ns = mount_deadline_ns(m, SYNC_MS);
        if (mount_is_stopping(m) || (continues && !continues(argument)))
            rc = ERR_CANCELED;
        else if (r->confirmed_ns < m->required_ns)
            rc = replica_update(r, &link, WIRE_PAGES_SYNC, &end_ns);
        if (rc == ERR_BUSY || rc == ERR_UNREACHABLE)
            rc = 0;
        if (rc == 0 && r->fresh_ns < m->required_ns)
            (void)mount_wait(m, r, mount_deadline_ns(m, POLL_MS));
    }
    link_close(r, &link);
    return rc;
}

int mount_open(struct mount *m, const char *database, enum mount_kind kind, unsigned flags,
               bool (*continues)(void *argument), void *argument, struct mount_file **out)
{
    struct mount_file *f = mem_alloc(sizeof(*f));
    int rc;

    if (!f)
        return ERR_NOMEM;
    *f = (struct mount_file){.kind = kind, .for_cache = flags & MOUNT_OPEN_CACHE};
    mount_enter(m);
    while ((rc = open_attempt(m, database, f)) == ERR_BUSY && (!continues || continues(argument)))
        (void)mount_wait(m, m, mount_deadline_ns(m, POLL_MS));
    if (rc == 0 && kind == MOUNT_MAIN && !f->for_cache && f->replica->fresh_ns < m->required_ns)
        rc = current_await(f->replica, continues, argument);
    if (rc == 0) {
        f->keeps_cache = kind == MOUNT_SHM || (kind == MOUNT_MAIN && f->replica->cache.is_known);
        if (kind == MOUNT_WAL)
            f->replica->transaction.wal_is_removed = false;
    } else {
        file_free(f);
    }
    mount_leave(m);
    *out = rc ? NULL : f;
    return rc == ERR_BUSY ? ERR_CANCELED : rc;
}

bool mount_keeps_cache(const struct mount_file *f)
{
    return f->keeps_cache;
}

void mount_close(struct mount_file *f)
{
    const struct mount *m = f->replica->mount;

    mount_enter(m);
    file_free(f);
    mount_leave(m);
}

/* ---- sizes and reads ------------------------------------------------------------------------- */

static uint64_t size_of(const struct replica *r, enum mount_kind kind)
{
    const uint32_t staged = r->transaction.last_page;

    switch (kind) {
    case MOUNT_MAIN:
        return (uint64_t)(staged > r->cache.page_count ? staged : r->cache.page_count) * PAGE;
    case MOUNT_WAL:
        return r->wal.bytes;
    case MOUNT_SHM:
        return SHM_REGIONS * WAL_REGION_BYTES;
    case MOUNT_JOURNAL:
        return r->transaction.journal_bytes;
    }
    UNREACHABLE();
}

/* r: NULL if the replica is not open. */
static bool file_exists(const struct replica *r, enum mount_kind kind)
{
    if (kind == MOUNT_MAIN || kind == MOUNT_SHM)
        return true;
    if (!r)
        return false;
    if (kind == MOUNT_WAL)
        return !r->uses_journal && !r->transaction.wal_is_removed;
    return r->journal_users > 0 || r->transaction.journal_bytes > 0;
}

int mount_size(struct mount *m, const char *database, enum mount_kind kind, uint64_t *bytes)
{
    mount_enter(m);
    const struct replica *r = replica_find_open(m, database);
    const bool exists = file_exists(r, kind);

    if (!exists)
        *bytes = 0;
    else if (r)
        *bytes = size_of(r, kind);
    else if (kind == MOUNT_MAIN)
        *bytes = replica_stored_bytes(m, database);
    else
        *bytes = SHM_REGIONS * WAL_REGION_BYTES;
    mount_leave(m);
    if (kind == MOUNT_MAIN && *bytes < PAGE) /* every database has its first page */
        *bytes = PAGE;
    return exists ? 0 : ERR_NOT_FOUND;
}

int mount_remove(struct mount *m, const char *database, enum mount_kind kind)
{
    mount_enter(m);
    struct replica *r = replica_find_open(m, database);
    int rc = r ? replica_remove(r, kind) : ERR_PERMISSION;

    if (!r)
        env_warn(m->config.env, "mount",
                 "%s: its files cannot be removed; the rqlite shell can drop a database", database);
    mount_leave(m);
    return rc;
}

static void shm_read(const struct replica *r, uint8_t *dst, size_t len, uint64_t offset)
{
    memset(dst, 0, len);
    for (size_t done = 0, part; done < len; done += part) {
        const uint8_t *region = r->wal.shm[(offset + done) / WAL_REGION_BYTES];
        const size_t at = (size_t)((offset + done) % WAL_REGION_BYTES);
        part = len - done < WAL_REGION_BYTES - at ? len - done : WAL_REGION_BYTES - at;
        if (region)
            memcpy(dst + done, region + at, part);
    }
}

/* A transaction with a journal reads its own pages from MAIN. */
static int staged_read(struct replica *r, uint8_t *dst, size_t len, uint64_t offset)
{
    uint8_t page[PAGE];
    int rc = 0;

    for (size_t done = 0, part; rc == 0 && done < len; done += part) {
        const size_t at = (size_t)((offset + done) % PAGE);
        part = len - done < PAGE - at ? len - done : PAGE - at;
        rc = page_read(r, (uint32_t)((offset + done) / PAGE) + 1, true, page);
        memcpy(dst + done, page + at, part);
    }
    return rc;
}

/* Returns true if some pages that programs see in the main file are stored in the WAL. */
static bool main_has_frames(const struct replica *r)
{
    return r->transaction.last_page || r->cache.has_frames;
}

/* The kernel's read-ahead can outlast a transaction, whose frames may then be overwritten during
 * the read. In that case the read is repeated. */
static int main_read(struct replica *r, uint8_t *dst, size_t len, uint64_t offset)
{
    /* A copy must not mix two versions. SQLite reads only the first page without a lock. */
    if (!r->is_complete && offset + len > PAGE)
        return replica_fail(r, ERR_IO, "the file cannot be read while it is updated in place");
    while (main_has_frames(r)) {
        const uint32_t generation = r->wal.generation;
        int rc = staged_read(r, dst, len, offset);
        if (main_has_frames(r) && r->wal.tail > 0 && generation == r->wal.generation)
            return rc;
    }
    return replica_read(r, MOUNT_MAIN, dst, len, offset);
}

int mount_read(struct mount_file *f, void *dst, size_t len, uint64_t offset, size_t *got)
{
    struct replica *r = f->replica;
    int rc = 0;

    mount_enter(r->mount);
    const uint64_t size = size_of(r, f->kind), left = offset < size ? size - offset : 0;
    *got = len < left ? len : (size_t)left;
    if (f->kind == MOUNT_SHM)
        shm_read(r, dst, *got, offset);
    else if (r->phase != REPLICA_OPEN)
        rc = ERR_IO;
    else if (*got > 0)
        rc = f->kind == MOUNT_MAIN ? main_read(r, dst, *got, offset)
                                   : replica_read(r, f->kind, dst, *got, offset);
    mount_leave(r->mount);
    return rc;
}

/* ---- the main file without its WAL ----------------------------------------------------------- */

bool mount_state(struct mount *m, const char *database, struct mount_state *out)
{
    mount_enter(m);
    const struct replica *r = replica_find_open(m, database);
    if (r) {
        *out = (struct mount_state){.version = r->version,
                                    .changed_ns = r->wal.committed_ns,
                                    .is_dropped = r->refusal == ERR_NO_DATABASE,
                                    .is_complete = r->wal.copied == r->wal.committed,
                                    .is_quiet = !program_may_write(r) && !(r->held & LOCK_READ)};
        const bool lasts = r->exclusive & LOCK_FILE || mount_now_ns(m) - out->changed_ns > ENV_S_NS;
        out->needs_wal = !r->uses_journal && !out->is_complete && !out->is_quiet && lasts;
    }
    mount_leave(m);
    return r != NULL;
}

void mount_complete(struct mount *m, const char *database, const struct wire_version *least)
{
    const uint64_t end_ns = mount_deadline_ns(m, COMPLETE_MS);

    mount_enter(m);
    struct replica *r = replica_find_open(m, database);
    if (r) {
        r->references++;
        while (r->phase == REPLICA_OPEN && !program_may_write(r) && !mount_is_stopping(m)) {
            const bool is_behind =
                least && r->version.sum != least->sum && r->version.index < least->index;
            const bool can_follow = !r->uses_journal || !(r->held & LOCK_FILE);
            if (!(r->busy || (is_behind && can_follow)) || !mount_wait(m, r, end_ns))
                break;
        }
        if (r->phase == REPLICA_OPEN && r->wal.copied < r->wal.committed)
            replica_checkpoint(r);
        replica_release(r);
    }
    mount_leave(m);
}
