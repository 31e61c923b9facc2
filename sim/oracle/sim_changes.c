/* sim_changes.c — the endpoint to which leaders deliver the captured rows of the ledger, in some
 * seeds. An event must be committed when it arrives (S7). */
#include "sim_changes.h"
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long

static bool starts_with(const char *text, const char *key, uint64_t *number)
{
    if (strncmp(text, key, strlen(key)) != 0)
        return false;
    *number = strtoull(text + strlen(key), NULL, 10);
    return true;
}

static void change_add(struct sim_changes *c, uint64_t row, uint64_t op)
{
    if (c->count % 256 == 0)
        c->at = realloc(c->at, (c->count + 256) * sizeof(*c->at));
    c->at[c->count++] = (struct change){.row = row, .op = op, .after_gap = c->gap};
    c->gap = false;
}

/* Runs on the host of a node. Only the column `op` of the ledger has a number under that name. */
static int post(void *ctx, struct slice body, const atomic_bool *cancel, struct err_text *why)
{
    struct sim *s = ctx;
    char *text = calloc(1, body.len + 1);
    uint64_t index = 0, row = 0, op = 0;

    (void)cancel;
    (void)why;
    memcpy(text, body.data, body.len);
    for (const char *at = strchr(text, '"'); at; at = strchr(at + 1, '"')) {
        if (starts_with(at, "\"index\":", &index) || starts_with(at, "\"new_row_id\":", &row))
            continue;
        if (starts_with(at, "\"op\":\"GAP\"", &op)) {
            s->changes->gap = true;
        } else if (starts_with(at, "\"op\":", &op) && at[5] != '"') {
            change_add(s->changes, row, op);
            sim_evaluated(s, SIM_S7);
            if (sim_raft_committed_ns(s, index) == 0)
                sim_violate(s, SIM_S7, "row %llu was delivered before entry %llu was committed",
                            (ULL)row, (ULL)index);
        }
    }
    free(text);
    return 0;
}

static bool wanted(void *ctx, const char *table)
{
    (void)ctx;
    return strcmp(table, "ledger") == 0;
}

void sim_changes_config(struct sim *s, struct cdc_config *out)
{
    *out = (struct cdc_config){.sink_name = "simulator",
                               .wanted = wanted,
                               .post = post,
                               .ctx = s,
                               .batch_size = 10,
                               .batch_delay_ns = s->plan.seed % 2 ? 1 : 200 * ENV_MS_NS,
                               .mark_interval_ns = ENV_S_NS,
                               .backoff_min_ns = ENV_S_NS,
                               .backoff_max_ns = ENV_S_NS,
                               .history_bytes = 65536,
                               .queue_bytes = 1 << 30};
}

void sim_changes_create(struct sim *s)
{
    s->changes = calloc(1, sizeof(*s->changes));
}

void sim_changes_destroy(struct sim *s)
{
    free(s->changes->at);
    free(s->changes);
}
