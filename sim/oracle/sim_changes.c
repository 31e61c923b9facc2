/* sim_changes.c — takes the groups of events that a consumer receives. */
#include "sim_changes.h"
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

/* A voter stores the changes of an entry when it applies the entry. So some voter has them, unless
 * voters were removed, or their disks were lost, damaged or full, or the leader had no memory for
 * the events, or a program writes pages. */
static bool gap_is_possible(const struct sim *s)
{
    static const enum sim_family causes[] = {
        SIM_FAMILY_WIPE,      SIM_FAMILY_MEMBER, SIM_FAMILY_NOSPC, SIM_FAMILY_SYNC_EIO,
        SIM_FAMILY_WRITE_EIO, SIM_FAMILY_ROT,    SIM_FAMILY_FLIP,  SIM_FAMILY_NO_MEMORY};

    for (size_t i = 0; i < sizeof(causes) / sizeof(causes[0]); i++)
        if (s->plan.family[causes[i]])
            return true;
    return s->page_client || s->plan.mount_count || s->plan.application_count || s->plan.scenario ||
           s->plan.storage_case == SIM_STORAGE_CASE_FULL ||
           s->plan.storage_case == SIM_STORAGE_CASE_FORCED;
}

void sim_changes_gap(struct sim *s, struct sim_consumer *c, uint64_t index, bool deleted)
{
    c->gap = true;
    if (!deleted && !gap_is_possible(s))
        sim_violate(s, SIM_S8, "%s got a gap at index %llu, but no node has lost data", c->name,
                    (ULL)index);
}

static void row_take(struct sim *s, struct sim_consumer *c, const cJSON *event, uint64_t index)
{
    const cJSON *after = cJSON_GetObjectItem(event, "after");
    const struct change row = {
        .row = number_of(event, "new_row_id"), .op = number_of(after, "op"), .after_gap = c->gap};

    if (c->count % 256 == 0)
        c->at = realloc(c->at, (c->count + 256) * sizeof(*c->at));
    c->at[c->count++] = row;
    c->gap = false;
    sim_evaluated(s, SIM_S7);
    if (sim_raft_committed_ns(s, index) == 0)
        sim_violate(s, SIM_S7, "%s got row %llu before entry %llu was committed", c->name,
                    (ULL)row.row, (ULL)index);
    if (!text_is(event, "op", "INSERT") || (row.op == 0) != s->plan.services.row_ids_only)
        sim_violate(s, SIM_S8, "%s got a wrong event for row %llu", c->name, (ULL)row.row);
}

void sim_changes_take(struct sim *s, struct sim_consumer *c, const cJSON *group)
{
    uint64_t index = number_of(group, "index");
    const cJSON *event;

    cJSON_ArrayForEach(event, cJSON_GetObjectItem(group, "events"))
    {
        if (text_is(event, "op", "GAP")) {
            sim_changes_gap(s, c, index,
                            c == &s->changes->streamed && s->plan.services.short_history);
        } else if (text_is(event, "table", "ledger")) {
            row_take(s, c, event, index);
        } else if (cJSON_GetObjectItem(event, "table") && !s->plan.services.all_tables) {
            sim_violate(s, SIM_S8, "%s got an event of a table that is not captured", c->name);
        }
    }
}

void sim_changes_take_of_tenant(struct sim *s, const cJSON *group)
{
    struct sim_consumer c = {.name = "the endpoint of a tenant"};
    const uint64_t index = number_of(group, "index");

    sim_evaluated(s, SIM_S7);
    if (text_is(cJSON_GetArrayItem(cJSON_GetObjectItem(group, "events"), 0), "op", "GAP"))
        sim_changes_gap(s, &c, index, false);
    else if (sim_raft_committed_ns(s, index) == 0)
        sim_violate(s, SIM_S7, "%s got entry %llu before it was committed", c.name, (ULL)index);
}

bool sim_changes_has(const struct sim_consumer *c, uint64_t row)
{
    for (size_t i = c->count; i-- > 0;)
        if (c->at[i].row == row)
            return true;
    return c->gap;
}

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
    free(s->changes);
}
