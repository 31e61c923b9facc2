/* sim_exchange_store.c — the lines of an exchange that begin with "store": faults of the object store,
 * and the number of its objects (README.md). */
#include "sim_exchange.h"
#include "sim_peers.h"
#include <rq/util/assert.h>
#include <stdlib.h>

enum { ALWAYS_PPM = 1000 * 1000 };

/* Only `default` needs no leader. */
static uint64_t id_of(struct sim_player *p, const char *name)
{
    const struct sim_server *leader = sim_leader(p->sim);

    if (strcmp(name, WIRE_DEFAULT_DATABASE) == 0)
        return WIRE_DEFAULT_ID;
    const struct catalog_record *r =
        leader ? catalog_find(node_catalog(leader->node), slice_str(name)) : NULL;

    if (!r)
        sim_player_fail(p, "a database of the leader", name, "none");
    return r ? r->database.id : 0;
}

static const char *kind_of(const struct sim_object *o)
{
    static const char *const names[ARCHIVE_KINDS] = {
        [ARCHIVE_IMAGE] = "image",       [ARCHIVE_DROPPED] = "dropped",
        [ARCHIVE_MANIFEST] = "manifest", [ARCHIVE_SEGMENT] = "log",
        [ARCHIVE_END] = "end",           [ARCHIVE_SUCCESSOR] = "successor"};

    if (o->fields.cluster_id != 0)
        return names[o->fields.kind];
    return strstr(o->name, ".archive/") || strstr(o->name, ".marks/") ? "other" : "export";
}

/* text: "KIND", or "image NAME". Returns the newest such object, but the oldest export; NULL after a
 * difference. */
static struct sim_object *object_find(struct sim_player *p, const char *text)
{
    struct sim_store *store = &p->sim->peers->store;
    const char *database = sim_word_skip(text, "image");
    const uint64_t id = database ? id_of(p, database) : 0;
    struct sim_object *found = NULL;

    for (struct sim_object *o = store->objects; o < store->objects + store->count; o++) {
        if (!sim_word_skip(text, kind_of(o)) || (database && o->fields.database_id != id))
            continue;
        const bool is_newer =
            found && (o->fields.last != found->fields.last ? o->fields.last > found->fields.last
                                                           : o->fields.ms > found->fields.ms);
        if (!found || is_newer)
            found = o;
    }
    if (!found)
        sim_player_fail(p, "an object of the store", text, "none");
    return found;
}

static void object_damage(struct sim_player *p, const char *text)
{
    struct sim_object *o = object_find(p, text);

    if (o)
        o->bytes[o->len / 2] ^= 1;
}

static void object_lose(struct sim_player *p, const char *text)
{
    struct sim_object *o = object_find(p, text);

    if (o)
        sim_store_lose(&p->sim->peers->store, o);
}

/* text: "LEAST MOST KIND", and for images possibly "of ID". */
static void count_expect(struct sim_player *p, const char *text)
{
    const struct sim_store *store = &p->sim->peers->store;
    const char *of = strstr(text, " of ");
    unsigned least, most, count = 0;
    char kind[16], got[16];

    const int fields = sscanf(text, "%u %u %15s", &least, &most, kind);
    ASSERT(fields == 3);
    for (const struct sim_object *o = store->objects; o < store->objects + store->count; o++)
        count += strcmp(kind_of(o), kind) == 0 &&
                 (!of || o->fields.database_id == strtoull(of + strlen(" of "), NULL, 10));
    (void)snprintf(got, sizeof(got), "%u", count);
    sim_evaluated(p->sim, SIM_C18);
    if (count < least || count > most)
        sim_player_fail(p, "the number of objects", text, got);
}

void sim_player_store_command(struct sim_player *p, const char *text)
{
    struct sim_store *store = &p->sim->peers->store;
    struct sim_peer_faults *faults = &p->sim->peers->all[0]->faults;
    const char *rest;

    if ((rest = sim_word_skip(text, "refuses")))
        store->refused_id = id_of(p, rest);
    else if ((rest = sim_word_skip(text, "damages")))
        object_damage(p, rest);
    else if ((rest = sim_word_skip(text, "loses")))
        object_lose(p, rest);
    else if ((rest = sim_word_skip(text, "has")))
        count_expect(p, rest);
    else if ((rest = sim_word_skip(text, "takes")))
        *faults =
            (struct sim_peer_faults){.slow_ppm = ALWAYS_PPM, .slow_ns = sim_player_duration(rest)};
    else if (sim_word_skip(text, "disappears"))
        *faults = (struct sim_peer_faults){.refused_ppm = ALWAYS_PPM};
    else if (sim_word_skip(text, "returns"))
        *faults = (struct sim_peer_faults){};
    else if (sim_word_skip(text, "fills"))
        store->count_max = store->count;
    else if (sim_word_skip(text, "heals"))
        store->refused_id = store->count_max = 0;
    else
        sim_player_fail(p, "the file", "a known command for the store", text);
}
