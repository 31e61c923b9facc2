/* catalog_migrations.c — the records of online migrations in memory (rq/catalog/migrations.h).
 *
 *   encoded:  u8 count, records by ascending id (rq/wire/migration.h) */
#include <rq/catalog/migrations.h>

#include <rq/util/assert.h>
#include <rq/util/mem.h>

void catalog_migrations_fini(struct catalog_migrations *all)
{
    for (uint32_t i = 0; i < all->count; i++)
        mem_free(all->at[i].texts);
    mem_free(all->at);
}

/* Returns all->count if there is none. */
static uint32_t position_of(const struct catalog_migrations *all, uint64_t database_id)
{
    uint32_t i = 0;

    while (i < all->count && all->at[i].stored.database_id != database_id)
        i++;
    return i;
}

const struct wire_migration *catalog_migrations_find(const struct catalog_migrations *all,
                                                     uint64_t database_id)
{
    const uint32_t i = position_of(all, database_id);

    return i < all->count ? &all->at[i].stored : NULL;
}

bool catalog_migrations_has_fork(const struct catalog_migrations *all, uint64_t id)
{
    for (uint32_t i = 0; i < all->count; i++) {
        const struct wire_migration *m = &all->at[i].stored;
        if (m->fork_id != 0 && (m->base_id == id || m->fork_id == id))
            return true;
    }
    return false;
}

static bool has_ended(const struct wire_migration *m)
{
    return !wire_migration_is_active(m) && !wire_migration_is_open(m);
}

/* Returns NULL if none has ended. */
static const struct wire_migration *oldest_ended(const struct catalog_migrations *all)
{
    for (uint32_t i = 0; i < all->count; i++)
        if (has_ended(&all->at[i].stored))
            return &all->at[i].stored;
    return NULL;
}

/* ---- records --------------------------------------------------------------------------------- */

static struct catalog_migration record_copy(const struct wire_migration *m)
{
    struct catalog_migration r = {.stored = *m};
    struct slice *const texts[] = {&r.stored.statements, &r.stored.dropped, &r.stored.renamed,
                                   &r.stored.error, &r.stored.user};
    size_t at = 0;

    r.texts = mem_must_alloc(m->statements.len + m->dropped.len + m->renamed.len + m->error.len +
                             m->user.len + 1);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        if (texts[i]->len > 0)
            memcpy(r.texts + at, texts[i]->data, texts[i]->len);
        texts[i]->data = r.texts + at;
        at += texts[i]->len;
    }
    return r;
}

static void record_append(struct catalog_migrations *all, const struct wire_migration *m)
{
    ASSERT(all->count < CATALOG_MIGRATIONS_MAX);
    if (!all->at)
        all->at = mem_must_alloc(CATALOG_MIGRATIONS_MAX * sizeof(*all->at));
    all->at[all->count++] = record_copy(m);
}

void catalog_migrations_remove(struct catalog_migrations *all, uint64_t database_id)
{
    const uint32_t i = position_of(all, database_id);

    if (i == all->count)
        return;
    mem_free(all->at[i].texts);
    all->count--;
    memmove(&all->at[i], &all->at[i + 1], (all->count - i) * sizeof(*all->at));
}

/* ---- changes --------------------------------------------------------------------------------- */

static bool begins(const struct wire_migration *change)
{
    return change->state == WIRE_MIGRATION_OPEN ||
           (change->state == WIRE_MIGRATION_RUNNING && change->statements.len > 0);
}

static int begin_check(const struct catalog_migrations *all, const struct wire_migration *now,
                       struct err_text *why)
{
    if (now && !has_ended(now))
        return err_set(why, ERR_EXISTS,
                       "this database has a migration that has not ended: finish it, or cancel it");
    if (!now && all->count == CATALOG_MIGRATIONS_MAX && !oldest_ended(all))
        return err_set(why, ERR_TOO_BIG, "a cluster can have %d migrations at a time",
                       CATALOG_MIGRATIONS_MAX);
    return 0;
}

/* A cancellation that arrives while the leader reports a failure must still remove the forks. */
static bool may_end(const struct wire_migration *now, const struct wire_migration *change)
{
    const bool removes_forks =
        change->state == WIRE_MIGRATION_SWITCHED || change->state == WIRE_MIGRATION_CANCELED;

    return wire_migration_is_active(now) && now->id == change->id &&
           (removes_forks || now->state != WIRE_MIGRATION_CANCELING);
}

int catalog_migrations_check(const struct catalog_migrations *all, uint64_t database_id,
                             const struct wire_migration *change, struct err_text *why)
{
    const struct wire_migration *now = catalog_migrations_find(all, database_id);

    if (begins(change))
        return begin_check(all, now, why);
    if (!now || has_ended(now))
        return err_set(why, ERR_NOT_FOUND, "this database has no migration that is open or runs");
    if (change->id != 0 && change->id != now->id)
        return err_set(why, ERR_NOT_FOUND, "this database has another migration now");
    if (change->state == WIRE_MIGRATION_RUNNING && !wire_migration_is_open(now))
        return err_set(why, ERR_EXISTS, "the migration of this database runs already");
    if (change->state > WIRE_MIGRATION_CANCELING && !may_end(now, change))
        return err_set(why, ERR_INVALID, "the migration has another state now");
    return 0;
}

void catalog_migrations_apply(struct catalog_migrations *all, uint64_t database_id,
                              const struct wire_migration *change, uint64_t index, int64_t wall_ns)
{
    const uint32_t i = position_of(all, database_id);
    const struct wire_migration *now = i < all->count ? &all->at[i].stored : NULL;
    const bool is_final =
        change->state == WIRE_MIGRATION_SWITCHED || change->state == WIRE_MIGRATION_CANCELED;
    struct wire_migration next = *change;

    ASSERT(now || begins(change));
    next.database_id = database_id;
    next.changed_ns = wall_ns;
    if (change->state != WIRE_MIGRATION_OPEN) {
        const bool keeps_forks = !begins(change) && !is_final;
        next.base_id = keeps_forks ? now->base_id : 0;
        next.fork_id = keeps_forks ? now->fork_id : 0;
    }
    if (change->state > WIRE_MIGRATION_RUNNING) {
        next.id = now->id;
        mem_free(all->at[i].texts);
        all->at[i] = record_copy(&next);
        return;
    }
    next.id = index;
    catalog_migrations_remove(all, database_id);
    if (all->count == CATALOG_MIGRATIONS_MAX)
        catalog_migrations_remove(all, oldest_ended(all)->database_id);
    record_append(all, &next);
}

/* ---- all records ----------------------------------------------------------------------------- */

void catalog_migrations_put(struct buf *out, const struct catalog_migrations *all)
{
    (void)buf_append_byte(out, (uint8_t)all->count);
    for (uint32_t i = 0; i < all->count; i++)
        wire_migration_put(out, &all->at[i].stored);
}

int catalog_migrations_take(struct slice *rest, struct catalog_migrations *all)
{
    const uint32_t count = rest->len > 0 ? rest->data[0] : 0;
    struct wire_migration m;

    if (count == 0 || count > CATALOG_MIGRATIONS_MAX)
        return ERR_PROTOCOL;
    *rest = slice_of(rest->data + 1, rest->len - 1);
    for (uint64_t previous_id = 0; all->count < count; previous_id = m.id) {
        if (wire_migration_take(rest, &m) || m.id <= previous_id ||
            catalog_migrations_find(all, m.database_id))
            return ERR_PROTOCOL;
        record_append(all, &m);
    }
    return 0;
}
