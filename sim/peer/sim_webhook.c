/* sim_webhook.c — receives envelopes of captured changes, by HTTP or on the standard output of the
 * nodes. sim_changes.c checks their content. */
#include "sim_changes.h"
#include "sim_peers.h"

static void envelope_take(struct sim *s, struct slice text)
{
    cJSON *envelope = json_tree_parse(text);
    const cJSON *payload = cJSON_GetObjectItem(envelope, "payload"), *group;

    if (cJSON_GetArraySize(payload) == 0)
        sim_violate(s, SIM_S8, "not an envelope: %.*s", (int)(text.len < 200 ? text.len : 200),
                    (const char *)text.data);
    const char *name = cJSON_GetStringValue(cJSON_GetObjectItem(envelope, "database"));
    const cJSON *id = cJSON_GetObjectItem(envelope, "database_id");
    if (name)
        sim_tenants_check_envelope(s, name, text);
    cJSON_ArrayForEach(group, payload)
    {
        if (name)
            sim_changes_take_of_tenant(s, name, id ? (uint64_t)id->valuedouble : 0, group);
        else
            sim_changes_take(s, &s->changes->delivered, group);
    }
    cJSON_Delete(envelope);
}

/* Only 200 and 202 mean that the endpoint has kept the envelope. */
void sim_webhook_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out)
{
    struct sim *s = ctx;
    struct prng *rng = &s->peers->rng;
    bool refuses =
        !s->faults_over && s->plan.family[SIM_FAMILY_PEER] && prng_chance_ppm(rng, 50000);

    out->status = (int)(refuses ? PICK(rng, 204, 302, 500) : PICK(rng, 200, 202));
    if (!refuses)
        envelope_take(s, r->body);
}

void sim_webhook_stdout(void *ctx, struct host *h, struct slice bytes)
{
    (void)h;
    if (!slice_equal_str(bytes, "\n"))
        envelope_take(ctx, bytes);
}
