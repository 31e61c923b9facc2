/* sim_changes.c — takes the groups of events that a consumer receives. */
#include "sim_changes.h"
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long

static uint64_t number_of(const cJSON *object, const char *key)
{
    const cJSON *v = cJSON_GetObjectItem(object, key);

    return cJSON_IsNumber(v) ? (uint64_t)v->valuedouble : 0;
}

static bool text_is(const cJSON *object, const char *key, const char *expected)
{
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItem(object, key));

    return text && strcmp(text, expected) == 0;
}

/* ---- gaps ------------------------------------------------------------------------------------ */

static bool disk_has_failed(const struct sim *s)
{
    static const enum sim_family faults[] = {SIM_FAMILY_WIPE,      SIM_FAMILY_SYNC_EIO,
                                             SIM_FAMILY_WRITE_EIO, SIM_FAMILY_READ_EIO,
                                             SIM_FAMILY_ROT,       SIM_FAMILY_FLIP};

    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++)
        if (sim_was_injected(s, faults[i]))
            return true;
    return sim_disk_was_full(s);
}

/* A voter stores the changes of an entry when it applies the entry. So some voter has them, unless
 * one of these causes has occurred. */
static void loss_check(struct sim *s, const char *consumer, uint64_t index)
{
    const bool voters_may_have_left =
        (s->disturbed && s->plan.family[SIM_FAMILY_MEMBER]) ||
        (s->faults_over && s->plan.storage_case == SIM_STORAGE_CASE_FORCED);

    if (sim_skipped(s, SIM_SKIP_GAP_DISK, disk_has_failed(s)) ||
        sim_skipped(s, SIM_SKIP_GAP_MEMORY, sim_was_injected(s, SIM_FAMILY_NO_MEMORY)) ||
        sim_skipped(s, SIM_SKIP_GAP_MEMBER, voters_may_have_left))
        return;
    sim_violate(s, SIM_S8, "%s got a gap at index %llu, but no node has lost data", consumer,
                (ULL)index);
}

void sim_changes_gap(struct sim *s, struct sim_consumer *c, uint64_t index, bool deleted)
{
    c->has_gap = true;
    if (!sim_skipped(s, SIM_SKIP_GAP_DELETED, deleted))
        loss_check(s, c->name, index);
}

static void gap_take(struct sim *s, struct sim_consumer *c, uint64_t index)
{
    c->highest_gap_index = max_u64(c->highest_gap_index, index);
    sim_changes_gap(s, c, index, c == &s->changes->streamed && s->plan.services.short_history);
}

/* ---- the ledger ------------------------------------------------------------------------------ */

static void row_take(struct sim *s, struct sim_consumer *c, const cJSON *event, uint64_t index)
{
    const cJSON *after = cJSON_GetObjectItem(event, "after");
    const struct change row = {.row = number_of(event, "new_row_id"),
                               .op = number_of(after, "op"),
                               .follows_gap = c->has_gap};

    if (c->count % 256 == 0)
        c->at = realloc(c->at, (c->count + 256) * sizeof(*c->at));
    c->at[c->count++] = row;
    c->has_gap = false;
    c->highest_row_index = max_u64(c->highest_row_index, index);
    sim_evaluated(s, SIM_S7);
    if (sim_raft_committed_ns(s, index) == 0)
        sim_violate(s, SIM_S7, "%s got row %llu before entry %llu was committed", c->name,
                    (ULL)row.row, (ULL)index);
    if (!text_is(event, "op", "INSERT") || (row.op == 0) != s->plan.services.row_ids_only)
        sim_violate(s, SIM_S8, "%s got a wrong event for row %llu", c->name, (ULL)row.row);
}

/* A load, or a VACUUM that changes the rowids of a table, is no loss of changes. */
static bool is_loss(const cJSON *event)
{
    return text_is(event, "op", "GAP") &&
           !text_is(event, "error", "a file has replaced the database") &&
           !text_is(event, "error",
                    "further changes of this entry are missing: VACUUM has given its rows other "
                    "rowids");
}

void sim_changes_take(struct sim *s, struct sim_consumer *c, const cJSON *group)
{
    uint64_t index = number_of(group, "index");
    const cJSON *event;

    cJSON_ArrayForEach(event, cJSON_GetObjectItem(group, "events"))
    {
        if (is_loss(event)) {
            gap_take(s, c, index);
        } else if (text_is(event, "table", "ledger") && !text_is(event, "op", "SCHEMA")) {
            row_take(s, c, event, index);
        } else if (cJSON_GetObjectItem(event, "table") && !text_is(event, "table", "ledger") &&
                   !s->plan.services.all_tables) {
            sim_violate(s, SIM_S8, "%s got an event of a table that is not captured", c->name);
        }
    }
}

static bool has_row(const struct sim_consumer *c, uint64_t row)
{
    for (size_t i = c->count; i-- > 0;)
        if (c->at[i].row == row)
            return true;
    return false;
}

bool sim_changes_has(const struct sim_consumer *c, uint64_t last_row)
{
    /* A delayed request of a former leader can repeat earlier rows after the last gap. */
    return c->has_gap || c->highest_gap_index > c->highest_row_index || has_row(c, last_row);
}

/* ---- the databases of tenants ---------------------------------------------------------------- */

/* Adds the record if it is new. The pointer is valid until the next call. */
static struct sim_tenant_changes *tenant_of(struct sim_changes *all, uint64_t id)
{
    for (size_t i = 0; i < all->tenant_count; i++)
        if (all->tenants[i].id == id)
            return &all->tenants[i];
    struct sim_tenant_changes *grown =
        realloc(all->tenants, (all->tenant_count + 1) * sizeof(*grown));
    ASSERT(grown);
    all->tenants = grown;
    grown[all->tenant_count] = (struct sim_tenant_changes){.id = id};
    return &grown[all->tenant_count++];
}

/* Returns true if no event is missing for the rows of d up to last_row. */
static bool is_complete(const struct sim_tenant_changes *t, const struct sim_database *d,
                        uint64_t last_row)
{
    if (t->has_gap)
        return true;
    for (uint64_t row = t->last_row + 1; row <= last_row; row++)
        if (!d->is_copied[row - 1])
            return false;
    return true;
}

/* The model has no ids, so any database that had the name may explain the row. */
static bool row_is_next(struct sim *s, const struct sim_tenant_changes *t,
                        const struct sim_name *name, uint64_t row)
{
    const struct sim_tenant_model *m = s->tenants;

    for (const struct sim_database *d = m->databases; d < m->databases + m->count; d++)
        if (sim_name_may_be_of(name, d) && row <= d->rows_sent && is_complete(t, d, row - 1))
            return true;
    return sim_skipped(s, SIM_SKIP_LATE_CREATE, t->last_row == 0 && name->in_doubt && !name->taken);
}

static void tenant_row_take(struct sim *s, struct sim_tenant_changes *t,
                            const struct sim_name *name, uint64_t row, uint64_t index)
{
    sim_evaluated(s, SIM_S8);
    if (row == 0 || row > SIM_TENANT_ROWS_MAX) {
        sim_violate(s, SIM_S8, "no tenant has written row %llu of %s", (ULL)row, name->text);
        return;
    }
    if (t->indexes[row] && t->indexes[row] != index)
        sim_violate(s, SIM_S8, "the endpoint got row %llu of %s from the entries %llu and %llu",
                    (ULL)row, name->text, (ULL)t->indexes[row], (ULL)index);
    t->indexes[row] = index;
    if (row <= t->last_row)
        return; /* an envelope may be repeated */
    if (!row_is_next(s, t, name, row))
        sim_violate(s, SIM_S8, "the endpoint got row %llu of %s after row %llu", (ULL)row,
                    name->text, (ULL)t->last_row);
    t->last_row = row;
    t->has_gap = false;
}

void sim_changes_take_of_tenant(struct sim *s, const char *name, uint64_t id, const cJSON *group)
{
    static const char consumer[] = "the endpoint of a tenant";
    const struct sim_name *in_model = sim_name_find(s, name);
    struct sim_tenant_changes *t = tenant_of(s->changes, id);
    const uint64_t index = number_of(group, "index");
    const cJSON *event;

    sim_evaluated(s, SIM_S7);
    cJSON_ArrayForEach(event, cJSON_GetObjectItem(group, "events"))
    {
        if (is_loss(event)) {
            t->has_gap = true;
            loss_check(s, consumer, index);
        } else if (sim_raft_committed_ns(s, index) == 0) {
            sim_violate(s, SIM_S7, "%s got entry %llu before it was committed", consumer,
                        (ULL)index);
        } else if (in_model && text_is(event, "op", "INSERT") &&
                   text_is(event, "table", "ledger")) {
            tenant_row_take(s, t, in_model, number_of(event, "new_row_id"), index);
        }
    }
}

bool sim_changes_has_tenant(struct sim *s, const struct sim_database *d, uint64_t id)
{
    return is_complete(tenant_of(s->changes, id), d, d->rows);
}

/* ---- creation -------------------------------------------------------------------------------- */

void sim_changes_create(struct sim *s)
{
    s->changes = calloc(1, sizeof(*s->changes));
    s->changes->delivered = (struct sim_consumer){.name = "the endpoint", .repeats = true};
    s->changes->streamed = (struct sim_consumer){.name = "the stream"};
}

void sim_changes_destroy(struct sim *s)
{
    free(s->changes->delivered.at);
    free(s->changes->streamed.at);
    free(s->changes->tenants);
    free(s->changes);
}
