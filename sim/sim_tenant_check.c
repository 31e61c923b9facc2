/* sim_tenant_check.c — the checks of the databases other than `default` at the end of a run: every
 * node has the same catalog (S4), with the databases of the model and their rows (T1, T2), in equal
 * files (S2). sim_idle_check.c then waits until they are closed. */
#include "sim_tenant_model.h"
#include <stdlib.h>
#include <string.h>

enum { TRIES = 30, AGAIN_S = 3 };

static uint64_t catalog_hash(const struct catalog *c)
{
    uint64_t hash = c->first_index;

    for (uint32_t i = 0; i < c->count; i++) {
        const struct wire_database *d = &c->by_id[i]->database;
        hash = prng_hash(hash, d->name, strlen(d->name));
        hash = prng_hash(hash, d->settings, sizeof(d->settings));
        hash = prng_mix(prng_mix(hash, d->id), d->last_index);
    }
    return hash;
}

static bool catalogs_are_equal(struct sim *s)
{
    const struct sim_server *leader = sim_leader(s);

    for (const struct sim_server *v = s->servers; leader && v < s->servers + s->plan.node_count;
         v++)
        if (!v->stays_down && (!v->open || catalog_hash(node_catalog(v->node)) !=
                                               catalog_hash(node_catalog(leader->node))))
            return false;
    return leader != NULL;
}

static void names_check(struct sim *s, const struct catalog *c)
{
    for (const struct sim_name *n = s->tenants->names; n < s->tenants->names + SIM_NAMES_MAX; n++)
        if (n->changes % 2 == 0 && (n->taken || !n->in_doubt) &&
            n->taken != (catalog_find(c, slice_str(n->text)) != NULL))
            sim_violate(s, SIM_T1, "the database %s %s", n->text,
                        n->taken ? "is lost" : "still exists");
}

static uint64_t last_index(const struct sim_server *v, const char *name)
{
    const struct catalog_record *r =
        v && v->open ? catalog_find(node_catalog(v->node), slice_str(name)) : NULL;

    return r ? r->database.last_index : 0;
}

struct file_seen {
    uint64_t index, hash;
};

/* Returns false if the node has not served both requests. */
static bool node_check_database(struct sim_server *v, const struct sim_visit *x,
                                struct file_seen *before)
{
    struct sim *s = v->sim;
    struct file_seen now = {.index = last_index(v, x->name->text)};
    char target[96];
    int status = 0;

    (void)snprintf(target, sizeof(target), "/databases/%s/db/query?level=none&wait_index=%llu",
                   x->name->text, (unsigned long long)now.index);
    char *body = sim_single_request(s, v, "POST", target, SIM_TENANT_READ, 20 * ENV_S_NS, &status);
    bool served =
        body && status == 200 && (!strstr(body, "\"error\"") || strstr(body, "no such table"));
    if (served)
        sim_visit_check_rows(s, x, body);
    free(body);
    (void)snprintf(target, sizeof(target), "/databases/%s/db/backup?noleader", x->name->text);
    body = served ? sim_single_request(s, v, "GET", target, "", 20 * ENV_S_NS, &status) : NULL;
    served = body && status == 200;
    /* An automatic VACUUM may have changed it meanwhile. */
    if (served && now.index && now.index == last_index(v, x->name->text)) {
        sim_visit_check_marks(s, x, slice_of(body, sim_single_request_len(s)));
        now.hash = prng_hash(0, body, sim_single_request_len(s));
        if (now.index == before->index && now.hash != before->hash)
            sim_violate(s, SIM_S2, "%s has another file of the database %s", v->name,
                        x->name->text);
        *before = now;
    }
    free(body);
    return served;
}

static void database_check(struct sim *s, const struct sim_database *d)
{
    const struct sim_visit x = sim_visit_begin(d);
    struct file_seen seen = {0};

    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++) {
        for (int i = 0; !v->stays_down && !s->result->violated && sim_visit_is_exact(&x) &&
                        !node_check_database(v, &x, &seen);
             i++) {
            if (i == TRIES)
                sim_violate(s, SIM_L1, "%s does not serve the database %s", v->name, x.name->text);
            (void)sim_go(s, AGAIN_S * ENV_S_NS, NULL);
        }
    }
}

void sim_tenants_check_final(struct sim *s)
{
    if (!s->tenants || s->result->violated)
        return;
    if (!sim_go(s, ENV_S_NS * TRIES * AGAIN_S, catalogs_are_equal)) {
        sim_violate(s, SIM_S4, "the nodes have different catalogs");
        return;
    }
    names_check(s, node_catalog(sim_leader(s)->node));
    for (uint32_t i = 0; i < s->tenants->count; i++)
        if (s->tenants->databases[i].name)
            database_check(s, &s->tenants->databases[i]);
}

void sim_tenants_check_restored(struct sim_server *v, const struct catalog *original)
{
    struct sim *s = v->sim;
    uint32_t count = 0;

    if (!v->node || !v->open) /* it may crash once */
        return;
    for (uint32_t i = 0; i < original->count; i++) {
        const struct wire_database *d = &original->by_id[i]->database;
        const struct catalog_record *r = catalog_find(node_catalog(v->node), slice_str(d->name));
        if (d->settings[WIRE_DATABASE_INCOMPLETE])
            continue;
        count++;
        if (!r || memcmp(r->database.settings, d->settings, sizeof(d->settings)) != 0)
            sim_violate(s, SIM_B2, "the restored node lacks the database %s or its limits",
                        d->name);
    }
    if (node_catalog(v->node)->count > count)
        sim_violate(s, SIM_B2, "the restored node has a database that was dropped");
    for (uint32_t i = 0; i < s->tenants->count && !s->result->violated; i++) {
        if (!s->tenants->databases[i].name)
            continue;
        const struct sim_visit x = sim_visit_begin(&s->tenants->databases[i]);
        if (sim_visit_is_exact(&x))
            (void)node_check_database(v, &x, &(struct file_seen){0});
    }
}

/* ---- a restore to an earlier index ----------------------------------------------------------- */

/* Returns true if d had a row at the index, and was certainly not dropped before it. */
static bool has_existed_at(const struct sim_database *d, uint64_t index)
{
    bool has_earlier_row = false, has_later_row = false;

    for (uint32_t i = 0; i < d->rows; i++) {
        has_earlier_row |= d->row_indexes[i] != 0 && d->row_indexes[i] <= index;
        has_later_row |= d->row_indexes[i] > index;
    }
    return has_earlier_row && (has_later_row || (d->name && d->name->changes % 2 == 0));
}

/* Adds to *found a bit for each database of the model that the restored one with this name can be.
 * Returns false if the node has not served the read. */
static bool past_name_check(struct sim_server *v, const struct sim_name *n, uint64_t index,
                            uint64_t *found)
{
    struct sim *s = v->sim;
    const struct sim_tenant_model *m = s->tenants;
    uint64_t fitting = 0;
    char target[64];
    int status = 0;

    (void)snprintf(target, sizeof(target), "/databases/%s/db/query", n->text);
    char *body = sim_single_request(s, v, "POST", target, SIM_TENANT_READ, 20 * ENV_S_NS, &status);
    const bool served =
        body && status == 200 && (!strstr(body, "\"error\"") || strstr(body, "no such table"));
    for (const struct sim_database *d = m->databases; served && d < m->databases + m->count; d++) {
        if (!sim_name_may_be_of(n, d) || !sim_database_fits_index(d, body, index))
            continue;
        fitting |= UINT64_C(1) << d->number;
        sim_probe(s, SIM_PROBE_TENANT_PAST, d->rows > 0 && d->row_indexes[d->rows - 1] > index);
    }
    sim_evaluated(s, SIM_B2);
    /* A late request can create a database that is not in the model. */
    if (served && !fitting && !n->in_doubt)
        sim_violate(s, SIM_B2, "%s is restored to index %llu with other rows: %.200s", n->text,
                    (unsigned long long)index, body);
    *found |= fitting;
    free(body);
    return served;
}

void sim_tenants_check_past(struct sim_server *v, uint64_t index)
{
    const struct sim_tenant_model *m = v->sim->tenants;
    uint64_t found = 0;

    for (const struct sim_name *n = m->names; n < m->names + SIM_NAMES_MAX; n++) {
        if (!v->node || !v->open) /* it may crash once */
            return;
        if (catalog_find(node_catalog(v->node), slice_str(n->text)) &&
            !past_name_check(v, n, index, &found))
            return;
    }
    for (const struct sim_database *d = m->databases; d < m->databases + m->count; d++)
        if (has_existed_at(d, index) && !(found >> d->number & 1))
            sim_violate(v->sim, SIM_B2, "database %u is not restored with its rows of index %llu",
                        d->number, (unsigned long long)index);
}
