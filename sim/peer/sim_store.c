/* sim_store.c — the objects of the simulated store. Each backup that arrives is opened and kept for
 * the checks at the end of the run (sim_copy.h). */
#include "sim_copy.h"
#include "sim_peers.h"
#include <inttypes.h>
#include <rq/age.h>
#include <rq/archive.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/endian.h>
#include <rq/util/gzip.h>
#include <rq/wire/sqlite_file.h>
#include <sqlite3.h>
#include <stdlib.h>

#define CLAIMS ".archive/owner/"

static bool is_of_site(const char *name)
{
    return slice_begins_with(slice_str(name), SIM_SITE_FOLDER);
}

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

static void fields_set(const struct sim_store *store, struct sim_object *o)
{
    const char *name = strstr(o->name, ".archive/");

    if (!name || !archive_object_parse(slice_str(name + strlen(".archive/")), &o->fields))
        o->fields = (struct archive_object){.cluster_id = 0};
    o->is_late = false;
    for (const struct sim_object *p = store->objects; p < store->objects + store->count; p++)
        if (p->fields.cluster_id == o->fields.cluster_id && p->fields.kind == ARCHIVE_MANIFEST)
            o->is_late |= p != o && p->fields.last >= o->fields.last;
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
    fields_set(store, o);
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
    if (s->peers->store.vacuum_may_fail &&
        strstr(line, "the database default is copied without vacuum"))
        s->peers->store.vacuum_has_failed = true;
    /* Only a scenario loses objects. Entries can be missing anyway, if the log was compacted. */
    if (!s->plan.scenario && strstr(line, "the backup has a problem") &&
        strstr(line, "is missing") && sim_store_is_remote(&s->plan.services))
        sim_violate(s, SIM_B3, "the store has lost nothing, but %s", line);
}

/* Without conditions a late upload can win (reference/backups.md, "The export"). With a time in their
 * names, backups do not replace each other. */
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
    /* Notes and claims have only checksums, names and times, and are not encrypted. */
    if (strstr(o->name, ".note") || strstr(o->name, CLAIMS) || is_of_site(o->name))
        return object_write(s, o, bytes);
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

static bool is_kind(const struct sim_object *o, uint64_t cluster, enum archive_kind kind)
{
    return o->fields.cluster_id == cluster && o->fields.kind == kind;
}

/* Returns the index up to which segments follow this one, if `without` did not exist. */
static uint64_t reach_of(const struct sim_store *store, uint64_t cluster, uint64_t index,
                         const struct sim_object *without)
{
    /* They are sorted by their last index. */
    for (const struct sim_object *o = store->objects; o < store->objects + store->count; o++)
        if (is_kind(o, cluster, ARCHIVE_SEGMENT) && o != without && o->fields.base <= index)
            index = max_u64(index, o->fields.last);
    return index;
}

uint64_t sim_store_newest_index(const struct sim_store *store, uint64_t cluster)
{
    uint64_t index = 0;

    for (size_t i = 0; i < store->count; i++)
        if (is_kind(&store->objects[i], cluster, ARCHIVE_MANIFEST) &&
            !(store->objects[i].fields.flags & ARCHIVE_PARTIAL))
            index = max_u64(index, store->objects[i].fields.base);
    return index ? reach_of(store, cluster, index, NULL) : 0;
}

bool sim_store_range(const struct sim_store *store, size_t at, struct sim_range *out)
{
    const struct archive_object *m = &store->objects[at].fields;

    if (m->cluster_id == 0 || m->kind != ARCHIVE_MANIFEST || m->flags != 0)
        return false;
    *out = (struct sim_range){.cluster = m->cluster_id,
                              .first = m->last,
                              .last = reach_of(store, m->cluster_id, m->base, NULL),
                              .first_ms = m->ms};
    for (const struct sim_object *o = store->objects; o < store->objects + store->count; o++) {
        const bool has_time =
            is_kind(o, out->cluster, ARCHIVE_SEGMENT) || is_kind(o, out->cluster, ARCHIVE_END);
        if (has_time && o->fields.last >= out->first && o->fields.last <= out->last)
            out->last_ms = max_u64(out->last_ms, o->fields.ms);
    }
    return out->first <= out->last;
}

bool sim_store_has_one_clock(const struct sim *s, uint64_t cluster)
{
    const struct sim_store *store = &s->peers->store;
    uint64_t term = 0;

    for (size_t i = 0; i < store->count; i++) {
        const struct archive_object *o = &store->objects[i].fields;
        if (o->cluster_id != cluster || o->kind == ARCHIVE_IMAGE)
            continue;
        /* A leader also uploads entries of its predecessors. */
        const bool has_earlier_entries =
            o->base > 1 && sim_raft_committed_term(s, o->base) != o->term;
        if (((term != 0 && o->term != term) || has_earlier_entries) && s->plan.node_count > 1)
            return false;
        term = o->term;
    }
    return !s->plan.family[SIM_FAMILY_WALL_JUMP];
}

/* Returns true if a later manifest is older than the retention period, by the clock of the node that
 * deletes. index: the base that this manifest must at least have. */
static bool has_old_successor(struct sim *s, const struct sim_peer_request *r,
                              const struct sim_object *o, uint64_t index)
{
    const struct sim_store *store = &s->peers->store;
    const uint64_t since_ms =
        (uint64_t)host_wall_ns(r->from) / ENV_MS_NS + 1 - s->plan.services.retention_ms;
    const bool any_age = s->plan.family[SIM_FAMILY_WALL_JUMP] || s->plan.services.retention_ms == 0;

    for (const struct sim_object *m = store->objects; m < store->objects + store->count; m++)
        if (m != o && is_kind(m, o->fields.cluster_id, ARCHIVE_MANIFEST) &&
            m->fields.base >= index && (any_age || m->fields.ms <= since_ms))
            return true;
    return false;
}

/* Returns true if another object of o's database has an index in first .. last. */
static bool has_other(const struct sim_store *store, const struct sim_object *o,
                      enum archive_kind kind, uint64_t first, uint64_t last)
{
    for (const struct sim_object *p = store->objects; p < store->objects + store->count; p++)
        if (p != o && is_kind(p, o->fields.cluster_id, kind) && !archive_is_piece(&p->fields) &&
            p->fields.database_id == o->fields.database_id && p->fields.last >= first &&
            p->fields.last <= last)
            return true;
    return false;
}

static bool is_whole_image_of_same_database(const struct sim_object *p,
                                            const struct archive_object *image)
{
    return is_kind(p, image->cluster_id, ARCHIVE_IMAGE) && !archive_is_piece(&p->fields) &&
           p->fields.database_id == image->database_id;
}

/* Returns true if the manifest has other keys than the image, and another leader has stored that
 * database with them, or has found an older image with them. That image can have a lower index, if
 * the database has not changed, or if the manifest is from an earlier term. */
static bool has_image_with_new_keys(const struct sim_store *store,
                                    const struct archive_object *manifest,
                                    const struct archive_object *image)
{
    if (manifest->keys == image->keys)
        return false;
    for (const struct sim_object *p = store->objects; p < store->objects + store->count; p++) {
        const struct archive_object *f = &p->fields;
        if (!is_whole_image_of_same_database(p, image))
            continue;
        const bool has_other_leader = f->term > image->term || manifest->term != image->term;
        if (f->keys == manifest->keys && has_other_leader && f->last <= manifest->last)
            return true;
    }
    return false;
}

/* Returns true if the manifest can begin with another image that is at least as new as o. An image
 * with other keys does not replace one that has the keys of the manifest. */
static bool has_newer_image(const struct sim_store *store, const struct archive_object *manifest,
                            const struct sim_object *o)
{
    const struct archive_object *image = &o->fields;

    for (const struct sim_object *p = store->objects; p < store->objects + store->count; p++) {
        const struct archive_object *f = &p->fields;
        if (p == o || !is_whole_image_of_same_database(p, image))
            continue;
        const bool has_suitable_keys = f->keys == manifest->keys || image->keys != manifest->keys;
        if (has_suitable_keys && f->last >= image->last && f->last <= manifest->last)
            return true;
    }
    return false;
}

/* Returns true if p, a child or a manifest, cannot be restored without the image o. */
static bool needs_image(const struct sim_store *store, const struct sim_object *p,
                        const struct sim_object *o)
{
    const struct archive_object *image = &o->fields;

    if (is_kind(p, image->cluster_id, ARCHIVE_IMAGE) && p->fields.database_id == image->database_id)
        return p->fields.base == image->last && p->fields.begin_page == 0 &&
               !has_other(store, o, ARCHIVE_IMAGE, image->last, image->last);
    if (!is_kind(p, image->cluster_id, ARCHIVE_MANIFEST) || p->fields.last < image->last)
        return false;
    return !has_newer_image(store, &p->fields, o) &&
           !has_image_with_new_keys(store, &p->fields, image) &&
           !has_other(store, o, ARCHIVE_DROPPED, 0, p->fields.base);
}

/* The node that deletes may not know a late object, and has stored a newer one. */
static bool image_is_needed(const struct sim_store *store, const struct sim_object *o)
{
    for (const struct sim_object *p = store->objects; p < store->objects + store->count; p++)
        if (!p->is_late && needs_image(store, p, o))
            return true;
    return !has_other(store, o, ARCHIVE_IMAGE, o->fields.last, UINT64_MAX) &&
           !has_other(store, o, ARCHIVE_DROPPED, 0, UINT64_MAX);
}

static bool continues(const struct archive_object *o, const struct archive_object *piece)
{
    if (o->cluster_id != piece->cluster_id || o->kind != ARCHIVE_IMAGE || !archive_is_piece(piece))
        return false;
    if (o->database_id != piece->database_id || o->keys != piece->keys || o->base != piece->base)
        return false;
    return o->start_index == piece->start_index && o->begin_page == piece->end_page &&
           o->last >= piece->last;
}

static bool piece_is_needed(const struct sim_store *store, const struct sim_object *o)
{
    for (const struct sim_object *p = store->objects; p < store->objects + store->count; p++) {
        size_t parents = 0;
        if (p->is_late || !continues(&p->fields, &o->fields))
            continue;
        for (size_t i = 0; i < store->count; i++)
            parents += continues(&p->fields, &store->objects[i].fields);
        if (parents == 1)
            return true;
    }
    return false;
}

/* The names of claims begin with their epoch, so the last one is of the newest epoch. */
static const char *newest_claim(const struct sim_store *store)
{
    for (size_t i = store->count; i-- > 0;)
        if (strstr(store->objects[i].name, CLAIMS))
            return strstr(store->objects[i].name, CLAIMS) + strlen(CLAIMS);
    return NULL;
}

/* Returns true if the owner has taken the store over from this cluster more than the retention period ago,
 * and has a complete snapshot. */
static bool is_of_expired_owner(struct sim *s, const struct sim_peer_request *r, uint64_t cluster)
{
    const char *claim = newest_claim(&s->peers->store);
    uint64_t branch, ms;

    if (!claim ||
        sscanf(claim, "%*u-%*u-%*u-%*x-%*x-%" SCNx64 "-%*x-%*x-%*u-%" SCNu64, &branch, &ms) != 2)
        return false;
    const bool is_old =
        s->plan.family[SIM_FAMILY_WALL_JUMP] ||
        ms + s->plan.services.retention_ms <= (uint64_t)host_wall_ns(r->from) / ENV_MS_NS + 1;
    return branch != cluster && (is_old || s->plan.services.retention_ms == 0) &&
           sim_store_newest_index(&s->peers->store, branch) != 0;
}

/* A later leader of the same epoch has a claim that takes its place. */
static bool claim_is_superseded(const struct sim_store *store, const char *name)
{
    uint64_t epoch, term, index, other[3];

    if (sscanf(strstr(name, CLAIMS), CLAIMS "%" SCNu64 "-%" SCNu64 "-%" SCNu64, &epoch, &term,
               &index) != 3)
        return false;
    for (const struct sim_object *o = store->objects; o < store->objects + store->count; o++) {
        const char *claim = strstr(o->name, CLAIMS);
        if (!claim || sscanf(claim, CLAIMS "%" SCNu64 "-%" SCNu64 "-%" SCNu64, &other[0], &other[1],
                             &other[2]) != 3)
            continue;
        const bool is_later_in_epoch = other[1] > term || (other[1] == term && other[2] > index);
        if (other[0] > epoch || (other[0] == epoch && is_later_in_epoch))
            return true;
    }
    return false;
}

static bool has_expired(struct sim *s, const struct sim_peer_request *r, const struct sim_object *o)
{
    const struct sim_store *store = &s->peers->store;
    const struct archive_object *f = &o->fields;

    if (f->cluster_id == 0)
        return strstr(o->name, CLAIMS) && claim_is_superseded(store, o->name);
    if (is_of_expired_owner(s, r, f->cluster_id))
        return true;
    switch (f->kind) {
    case ARCHIVE_IMAGE:
        return archive_is_piece(f) ? !piece_is_needed(store, o) : !image_is_needed(store, o);
    case ARCHIVE_MANIFEST:
        return has_old_successor(s, r, o, f->base);
    case ARCHIVE_SEGMENT:
        return has_old_successor(s, r, o, f->last) ||
               reach_of(store, f->cluster_id, f->base, o) >= f->last;
    case ARCHIVE_END:
        return has_other(store, o, ARCHIVE_END, f->last, UINT64_MAX);
    default:
        return true;
    }
}

void sim_store_lose(struct sim_store *store, struct sim_object *o)
{
    free(o->bytes);
    memmove(o, o + 1, (--store->count - (size_t)(o - store->objects)) * sizeof(*o));
}

void sim_store_remove(struct sim *s, const struct sim_peer_request *r, const char *name)
{
    struct sim_store *store = &s->peers->store;
    struct sim_object *o = sim_store_find(store, name);

    if (!o)
        return;
    sim_evaluated(s, SIM_B1);
    if (!strstr(name, ".marks/") && !is_of_site(name) && !has_expired(s, r, o))
        sim_violate(s, SIM_B1, "%s has deleted %s, which a restore may need", host_name(r->from),
                    name);
    sim_store_lose(store, o);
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
