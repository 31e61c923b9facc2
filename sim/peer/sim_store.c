/* sim_store.c — the objects of the simulated store. Each backup that arrives is opened and kept for
 * the checks at the end of the run (sim_copy.h). */
#include "sim_copy.h"
#include "sim_peers.h"
#include <inttypes.h>
#include <rq/age.h>
#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/gzip.h>
#include <rq/wire/sqlite_file.h>
#include <sqlite3.h>
#include <stdlib.h>

/* Returns the position of the first object whose name is not lower. */
static size_t position_of(const struct sim_store *store, const char *name)
{
    size_t at = 0;

    while (at < store->count && strcmp(store->objects[at].name, name) < 0)
        at++;
    return at;
}

struct sim_object *sim_store_find(struct sim_store *store, const char *name)
{
    size_t at = position_of(store, name);

    return at < store->count && strcmp(store->objects[at].name, name) == 0 ? &store->objects[at]
                                                                           : NULL;
}

static struct sim_object *object_write(struct sim *s, const struct sim_object *head,
                                       struct slice bytes)
{
    struct sim_store *store = &s->peers->store;
    struct sim_object *o = sim_store_find(store, head->name);

    if (o) {
        free(o->bytes);
    } else {
        size_t at = position_of(store, head->name);
        store->objects = realloc(store->objects, (store->count + 1) * sizeof(*o));
        ASSERT(store->objects);
        o = &store->objects[at];
        memmove(o + 1, o, (store->count++ - at) * sizeof(*o));
    }
    *o = *head;
    o->bytes = malloc(bytes.len + 1);
    ASSERT(o->bytes);
    o->len = bytes.len;
    if (bytes.len)
        memcpy(o->bytes, bytes.data, bytes.len);
    o->version = s->plan.services.store == SIM_STORE_S3 ? prng_hash(0, bytes.data, bytes.len)
                                                        : ++store->generation;
    return o;
}

/* With encryption, the key of the operator must open each object. copy: NULL, or the backup that
 * the object must be; then its last row is returned. */
static uint64_t content_check(struct sim *s, struct sim_copy *copy, struct slice bytes)
{
    struct err_text why = {""};
    struct age_reader *r = NULL;
    struct age_keys keys;
    uint8_t *plain = NULL;
    int rc = 0;

    if (s->plan.services.encrypts) {
        plain = malloc(bytes.len + 1);
        ASSERT(plain);
        rc = age_keys_parse(slice_str(SIM_AGE_IDENTITIES), AGE_IDENTITIES, &keys, &why);
        rc = rc ? rc : age_reader_open((struct age_source){.bytes = bytes}, &keys, &r, &why);
        rc = rc ? rc : age_read(r, plain, bytes.len, 0, &bytes.len, &why);
        age_reader_close(r);
        bytes.data = plain;
    }
    if (rc != 0)
        sim_violate(s, SIM_B1, "a stored object cannot be decrypted: %s", why.text);
    uint64_t row = rc == 0 && copy ? sim_copy_take(s, copy, bytes) : 0;
    free(plain);
    return row;
}

void sim_store_on_log(void *sim, struct host *h, const char *component, const char *line)
{
    struct sim *s = sim;

    (void)h;
    (void)component;
    if (strstr(line, "the database default is copied without vacuum"))
        s->peers->store.vacuum_has_failed = true;
}

/* Without conditions a late upload can win (operations.md §1.6). With a time in their names,
 * backups do not replace each other. */
static void backup_check(struct sim *s, const struct sim_object *o, struct slice bytes)
{
    const struct sim_services *x = &s->plan.services;
    struct sim_copy copy = {.oracle = SIM_B1,
                            .source = "upload",
                            .packed = x->compress,
                            .version = x->vacuum ? 1 : 2,
                            .may_lack_vacuum = s->peers->store.vacuum_has_failed,
                            .may_be_empty = x->stored != SIM_STORED_ORIGIN,
                            .follows = !x->refuses_conditions && !x->timestamp};

    if (x->stored == SIM_STORED_FOREIGN && strcmp(o->name, SIM_BACKUP_PATH) == 0)
        sim_violate(s, SIM_B1, "the backup of another cluster was replaced");
    s->peers->store.has_backup = true;
    s->peers->store.last_row = content_check(s, &copy, bytes);
}

const struct sim_object *sim_store_put(struct sim *s, const struct sim_object *o,
                                       struct slice bytes)
{
    if (strstr(o->name, ".archive/"))
        (void)content_check(s, NULL, bytes);
    else if (!strstr(o->name, ".marks/"))
        backup_check(s, o, bytes);
    return object_write(s, o, bytes);
}

uint64_t sim_store_inspect_file(struct sim *s, const struct sim_server *v)
{
    const struct sim_services *x = &s->plan.services;
    struct sim_copy copy = {.oracle = SIM_B1,
                            .source = "backup file",
                            .packed = x->compress,
                            .version = x->vacuum ? 1 : 2,
                            .may_lack_vacuum = s->peers->store.vacuum_has_failed,
                            .may_be_empty = true};
    uint64_t len = 0, row = 0;
    size_t got;

    if (x->store != SIM_STORE_FILE ||
        sim_disk_durable_size(host_disk(v->host), "/" SIM_BACKUP_PATH, &len))
        return 0;
    uint8_t *bytes = malloc(len + 1);
    if (sim_disk_durable_read(host_disk(v->host), "/" SIM_BACKUP_PATH, bytes, len, 0, &got) == 0)
        row = content_check(s, &copy, slice_of(bytes, got));
    free(bytes);
    return row;
}

/* ---- the archive ----------------------------------------------------------------------------- */

static bool is_idle_marker(const struct sim_object *o)
{
    return strstr(o->name, ".idle") != NULL;
}

/* For a snapshot and an idle marker, first and last are equal. */
static bool fields_parse(const struct sim_object *o, struct sim_range *out)
{
    const char *name = strstr(o->name, ".archive/");

    return name && sscanf(name, ".archive/%" SCNx64 "-%" SCNu64 "-%" SCNu64 "-%" SCNu64,
                          &out->cluster, &out->first, &out->last, &out->first_ms) == 4;
}

/* Returns false for the copies of the databases other than `default`. */
static bool name_parse(const struct sim_object *o, struct sim_range *out)
{
    return (strstr(o->name, ".log") || strstr(o->name, ".snapshot") || is_idle_marker(o)) &&
           fields_parse(o, out);
}

/* A restore ends before the first entry that is too late, even if the clock was set back after it. */
static bool has_late_segment(const struct sim_store *store, const struct sim_range *within,
                             uint64_t last)
{
    struct sim_range r;

    for (const struct sim_object *o = store->objects; o < store->objects + store->count; o++)
        if (strstr(o->name, ".log") && fields_parse(o, &r) && r.cluster == within->cluster &&
            r.last > within->first && r.last <= last && r.first_ms > within->last_ms)
            return true;
    return false;
}

bool sim_store_has_manifest(const struct sim_store *store, const char *extension,
                            const struct sim_range *within)
{
    struct sim_range m;

    for (const struct sim_object *o = store->objects; o < store->objects + store->count; o++)
        if (strstr(o->name, extension) && fields_parse(o, &m) && m.cluster == within->cluster &&
            m.first >= within->first && m.last <= within->last && m.first_ms <= within->last_ms &&
            !has_late_segment(store, within, m.last))
            return true;
    return false;
}

/* A manifest needs a later one; an image a later one of its database, or the marker of its drop. */
static bool has_successor(const struct sim_store *store, const struct sim_object *o)
{
    const bool is_manifest = strstr(o->name, "manifest") != NULL;
    struct sim_range old, later;

    if (!fields_parse(o, &old))
        return false;
    for (const struct sim_object *p = store->objects; p < store->objects + store->count; p++)
        if (p != o && !name_parse(p, &later) && fields_parse(p, &later) &&
            later.cluster == old.cluster && !strstr(p->name, ".partial-") &&
            !strstr(p->name, ".backup-") == !strstr(o->name, ".backup-") &&
            (strstr(p->name, "manifest") != NULL) == is_manifest &&
            (is_manifest ? later.first >= old.first
                         : later.first == old.first && later.last >= old.last))
            return true;
    return strstr(o->name, "dropped") != NULL;
}

bool sim_store_range(const struct sim_store *store, size_t at, struct sim_range *out)
{
    struct sim_range segment;

    if (!name_parse(&store->objects[at], out) || out->first != out->last ||
        is_idle_marker(&store->objects[at]))
        return false;
    out->last_ms = 0;
    for (size_t i = 0; i < store->count; i++) { /* sorted by cluster and first index */
        if (name_parse(&store->objects[i], &segment) && segment.cluster == out->cluster &&
            segment.first <= out->last &&
            (segment.last > out->last ||
             (segment.last == out->last && is_idle_marker(&store->objects[i])))) {
            out->last = segment.last;
            out->last_ms = segment.first_ms > out->last_ms ? segment.first_ms : out->last_ms;
        }
    }
    return true;
}

/* An object has expired if a later snapshot is older than the retention period, by the clock of
 * the node that deletes it. An idle marker also expires with the next one. */
static bool has_expired(struct sim *s, const struct sim_peer_request *r, const struct sim_object *o)
{
    const struct sim_store *store = &s->peers->store;
    uint64_t since_ms =
        (uint64_t)host_wall_ns(r->from) / ENV_MS_NS + 1 - s->plan.services.retention_ms;
    bool clock_jumps = s->plan.family[SIM_FAMILY_WALL_JUMP];
    struct sim_range old, later;

    if (!name_parse(o, &old))
        return has_successor(store, o);
    for (const struct sim_object *p = o + 1; is_idle_marker(o) && p < store->objects + store->count;
         p++)
        if (is_idle_marker(p) && name_parse(o, &old) && name_parse(p, &later) &&
            later.cluster == old.cluster)
            return true;
    for (size_t i = 0; name_parse(o, &old) && i < store->count; i++)
        if (sim_store_range(store, i, &later) && later.cluster == old.cluster &&
            later.first > old.first && later.first >= old.last &&
            (later.first_ms <= since_ms || clock_jumps))
            return true;
    return false;
}

void sim_store_remove(struct sim *s, const struct sim_peer_request *r, const char *name)
{
    struct sim_store *store = &s->peers->store;
    struct sim_object *o = sim_store_find(store, name);

    if (!o)
        return;
    sim_evaluated(s, SIM_B1);
    if (!strstr(name, ".marks/") && !has_expired(s, r, o))
        sim_violate(s, SIM_B1, "%s has deleted %s, which a restore may need", host_name(r->from),
                    name);
    free(o->bytes);
    memmove(o, o + 1, (--store->count - (size_t)(o - store->objects)) * sizeof(*o));
}

/* ---- start and end --------------------------------------------------------------------------- */

/* The tables of a run without rows: a database file or SQL text, possibly compressed. */
static void first_backup_make(struct prng *r, struct buf *out)
{
    sqlite3 *conn = NULL;
    sqlite3_int64 len = 0;
    int rc = sqlite3_open(":memory:", &conn);

    rc = rc ? rc : sqlite3_exec(conn, SIM_SQL_SCHEMA, NULL, NULL, NULL);
    uint8_t *file = sqlite3_serialize(conn, "main", &len, 0);
    ASSERT(rc == SQLITE_OK && file);
    /* Otherwise a backup of another cluster would count as one of 1.1, which had 15 digits. */
    put_be32(file + FILE_SETTINGS_AT,
             wire_settings_pack((struct wire_settings){.real_digits = FILE_DIGITS_EXACT}));
    const struct slice bytes =
        prng_chance_ppm(r, 200000) ? slice_str(SIM_SQL_SCHEMA) : slice_of(file, (size_t)len);
    struct gzip *g = prng_chance_ppm(r, 500000) ? gzip_new() : NULL;
    rc = g ? gzip_add(g, bytes, true, out) : buf_append_slice(out, bytes);
    ASSERT(rc == 0);
    gzip_free(g);
    sqlite3_free(file);
    (void)sqlite3_close(conn);
}

static uint64_t constant(struct env *e)
{
    (void)e;
    return 1;
}

static void first_backup_encrypt(struct buf *bytes)
{
    struct buf plain = *bytes;
    struct age_writer *w = NULL;
    struct age_keys keys;
    struct err_text why;

    buf_init(bytes, SIZE_MAX);
    int rc = age_keys_parse(slice_str(SIM_AGE_RECIPIENT), AGE_RECIPIENTS, &keys, &why);
    rc = rc ? rc : age_writer_open((struct age_random){.next = constant}, &keys, bytes, &w);
    rc = rc ? rc : age_write(w, buf_slice(&plain), true, bytes);
    ASSERT(rc == 0);
    age_writer_close(w);
    buf_fini(&plain);
}

void sim_store_fill(struct sim *s)
{
    static const struct sim_object of_rqlite = {.name = SIM_BACKUP_PATH, .id = "3"};
    static const struct sim_object of_other = {
        .name = SIM_BACKUP_PATH, .id = "3", .cluster = "00000000000000c1"};
    struct buf bytes;

    if (s->plan.services.stored == SIM_STORED_NOTHING)
        return;
    buf_init(&bytes, SIZE_MAX);
    first_backup_make(&s->peers->rng, &bytes);
    if (s->plan.services.encrypts)
        first_backup_encrypt(&bytes);
    (void)object_write(s, prng_chance_ppm(&s->peers->rng, 500000) ? &of_rqlite : &of_other,
                       buf_slice(&bytes));
    buf_fini(&bytes);
}

void sim_store_fini(struct sim_store *store)
{
    for (size_t i = 0; i < store->count; i++)
        free(store->objects[i].bytes);
    for (size_t i = 0; i < store->upload_count; i++) {
        for (size_t k = 0; k < store->uploads[i].part_count; k++)
            buf_fini(&store->uploads[i].parts[k]);
        free(store->uploads[i].parts);
    }
    free(store->objects);
    free(store->uploads);
}
