/* catalog.c — the catalog in memory: two sorted arrays of the same records.
 *
 *   encoded:  u64 index, u64 first index, u32 count, records by ascending id (rq/wire/catalog.h),
 *             leases if the count has HAS_LEASES (catalog_leases.c), migrations if it has
 *             HAS_MIGRATIONS (catalog_migrations.c), lineage (catalog_lineage.c)
 *   position: u64 index, u64 term, u64 conf index, u32 length of the configuration, configuration */
#include <rq/catalog.h>
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>
#include <rq/util/search.h>
#include <rq/util/text.h>
#include <stdlib.h>

enum { HEAD_BYTES = 20, FIRST_CAP = 16, POINTER_BYTES = sizeof(struct catalog_record *) };
enum { HAS_LEASES = 1 << 30, HAS_MIGRATIONS = 1 << 29 };
enum { DROPS_MAX = 1000 };

void catalog_fini(struct catalog *c)
{
    for (uint32_t i = 0; i < c->count; i++)
        mem_free(c->by_id[i]);
    mem_free(c->by_id);
    mem_free(c->by_name);
    mem_free(c->drops.ring);
    catalog_leases_fini(&c->leases);
    catalog_migrations_fini(&c->migrations);
}

/* ---- searching ------------------------------------------------------------------------------- */

static bool name_is_below(const void *catalog, size_t at, const void *key)
{
    const struct catalog *c = catalog;
    const struct slice *name = key;

    return strncmp(c->by_name[at]->database.name, (const char *)name->data, name->len) < 0;
}

uint32_t catalog_seek(const struct catalog *c, struct slice name)
{
    return (uint32_t)search_lower_bound(c, name.len > 0 ? c->count : 0, &name, name_is_below);
}

static bool id_is_below(const void *catalog, size_t at, const void *id)
{
    return ((const struct catalog *)catalog)->by_id[at]->database.id < *(const uint64_t *)id;
}

uint32_t catalog_seek_id(const struct catalog *c, uint64_t id)
{
    return (uint32_t)search_lower_bound(c, c->count, &id, id_is_below);
}

struct catalog_record *catalog_find(const struct catalog *c, struct slice name)
{
    const uint32_t at = catalog_seek(c, name);

    return at < c->count && slice_equal_str(name, c->by_name[at]->database.name) ? c->by_name[at]
                                                                                 : NULL;
}

struct catalog_record *catalog_find_id(const struct catalog *c, uint64_t id)
{
    const uint32_t at = catalog_seek_id(c, id);

    return at < c->count && c->by_id[at]->database.id == id ? c->by_id[at] : NULL;
}

/* ---- entries --------------------------------------------------------------------------------- */

static void array_grow(struct catalog_record ***array, uint32_t count, uint32_t cap)
{
    struct catalog_record **grown = mem_must_alloc(mem_array_bytes(cap, POINTER_BYTES));

    if (count > 0)
        memcpy(grown, *array, (size_t)count * POINTER_BYTES);
    mem_free(*array);
    *array = grown;
}

static void room_make(struct catalog *c)
{
    if (c->count < c->cap)
        return;
    c->cap = c->cap ? 2 * c->cap : FIRST_CAP;
    array_grow(&c->by_id, c->count, c->cap);
    array_grow(&c->by_name, c->count, c->cap);
}

static void array_insert(struct catalog_record **array, uint32_t count, uint32_t at,
                         struct catalog_record *r)
{
    memmove(array + at + 1, array + at, (size_t)(count - at) * POINTER_BYTES);
    array[at] = r;
}

static void array_remove(struct catalog_record **array, uint32_t count, uint32_t at)
{
    ASSERT(at < count);
    memmove(array + at, array + at + 1, (size_t)(count - at - 1) * POINTER_BYTES);
}

static void record_link(struct catalog *c, struct catalog_record *r, struct slice name)
{
    ASSERT(wire_database_name_is_valid(name) && !catalog_find(c, name));
    memcpy(r->database.name, name.data, name.len);
    r->database.name[name.len] = '\0';
    room_make(c);
    array_insert(c->by_id, c->count, catalog_seek_id(c, r->database.id), r);
    array_insert(c->by_name, c->count, catalog_seek(c, name), r);
    c->count++;
}

static void record_unlink(struct catalog *c, const struct catalog_record *r)
{
    array_remove(c->by_id, c->count, catalog_seek_id(c, r->database.id));
    array_remove(c->by_name, c->count, catalog_seek(c, slice_str(r->database.name)));
    c->count--;
}

struct catalog_record *catalog_add_default(struct catalog *c)
{
    struct catalog_record *r = mem_must_zalloc(sizeof(*r));

    r->database.id = WIRE_DEFAULT_ID;
    record_link(c, r, slice_str(WIRE_DEFAULT_DATABASE));
    return r;
}

void catalog_remove(struct catalog *c, struct catalog_record *r)
{
    catalog_migrations_remove(&c->migrations, r->database.id);
    record_unlink(c, r);
    mem_free(r);
}

const struct wire_database *catalog_trash_next(const struct catalog *c, uint32_t *position)
{
    if (*position == 0)
        *position = catalog_seek(c, slice_str(WIRE_TRASH_PREFIX));
    while (*position < c->count) {
        const struct wire_database *d = &c->by_name[(*position)++]->database;
        if (!slice_begins_with(slice_str(d->name), WIRE_TRASH_PREFIX))
            break;
        if (wire_database_is_in_trash(d))
            return d;
    }
    return NULL;
}

/* Returns the number of databases that count for LIMIT_DATABASES. */
static uint32_t created_count(const struct catalog *c)
{
    return c->count - catalog_seek_id(c, WIRE_DEFAULT_ID + 1);
}

static void record_drop(struct catalog *c, struct catalog_record *r)
{
    if (c->dropped)
        c->dropped(c, r);
    mem_free(r);
}

/* The end of a migration drops its forks, so they must have no other role. */
static bool may_be_fork(const struct catalog *c, uint64_t id)
{
    const struct catalog_record *r = catalog_find_id(c, id);

    return r && id != WIRE_DEFAULT_ID && !r->database.settings[WIRE_DATABASE_INCOMPLETE] &&
           !catalog_migrations_has_fork(&c->migrations, id);
}

static int migration_check(const struct catalog *c, const struct wire_catalog_change *change,
                           struct err_text *why)
{
    const struct catalog_record *r = catalog_find(c, change->name);
    const struct wire_migration *m = &change->migration;

    if (!r || r->database.id != change->id)
        return err_set(why, ERR_NO_DATABASE, "the database \"%.*s\" does not exist",
                       (int)change->name.len, (const char *)change->name.data);
    const int rc = catalog_migrations_check(&c->migrations, change->id, m, why);
    if (rc || m->state != WIRE_MIGRATION_OPEN)
        return rc;
    if (m->base_id <= change->id || m->fork_id <= m->base_id || !may_be_fork(c, m->base_id) ||
        !may_be_fork(c, m->fork_id))
        return err_set(why, ERR_INVALID,
                       "first fork the base from the database, and then the fork from the base; "
                       "neither may belong to another migration");
    return 0;
}

int catalog_change_check(const struct catalog *c, const struct wire_catalog_change *change,
                         struct err_text *why)
{
    const bool creates = change->operation == WIRE_CATALOG_CREATE;
    const struct slice new_name = creates ? change->name : change->new_name;
    const struct catalog_record *r = catalog_find(c, change->name);

    if (change->operation == WIRE_CATALOG_SOURCE || wire_catalog_changes_lease(change))
        return 0;
    if (change->operation == WIRE_CATALOG_MIGRATE)
        return migration_check(c, change, why);
    if (!creates && slice_equal_str(change->name, WIRE_DEFAULT_DATABASE))
        return err_set(why, ERR_INVALID,
                       "the database \"default\" cannot be dropped, renamed or given limits");
    const bool is_found =
        r && (!change->id || change->id == r->database.id) &&
        wire_database_is_in_trash(&r->database) == wire_catalog_changes_trash(change);
    if (!creates && !is_found)
        return err_set(why, ERR_NO_DATABASE, "the database \"%.*s\" does not exist",
                       (int)change->name.len, (const char *)change->name.data);
    if (change->operation == WIRE_CATALOG_DROP && change->settings[WIRE_DATABASE_INCOMPLETE] &&
        !r->database.settings[WIRE_DATABASE_INCOMPLETE])
        return err_set(why, ERR_EXISTS, "the database \"%s\" is complete", r->database.name);
    const bool is_plain_rename =
        !creates && new_name.len > 0 && !change->trash_ns && !wire_catalog_changes_trash(change);
    if (is_plain_rename && catalog_migrations_has_fork(&c->migrations, r->database.id))
        return err_set(why, ERR_INVALID,
                       "the database \"%s\" belongs to a migration, which will drop it: fork it "
                       "to keep its content",
                       r->database.name);
    if (change->trash_ns && r->database.settings[WIRE_DATABASE_INCOMPLETE])
        return err_set(why, ERR_INVALID, "the database \"%s\" has no content to keep: drop it",
                       r->database.name);
    /* ERR_EXISTS would tell a client that an interrupted attempt has succeeded, although the leader
     * is going to drop that database. */
    const struct catalog_record *namesake = catalog_find(c, new_name);
    if (namesake && namesake->database.settings[WIRE_DATABASE_INCOMPLETE] == WIRE_BEING_CREATED)
        return err_set(why, ERR_NOT_READY,
                       "the database \"%s\" is still being created: wait, or drop it",
                       namesake->database.name);
    if (namesake || slice_equal_str(new_name, WIRE_DEFAULT_DATABASE))
        return err_set(
            why, ERR_EXISTS, "the database \"%.*s\" exists already%s", (int)new_name.len,
            (const char *)new_name.data,
            wire_catalog_changes_trash(change) ? ": remove it first, or give another name" : "");
    if (creates && created_count(c) == LIMIT_DATABASES)
        return err_set(why, ERR_TOO_BIG, "a cluster can have %d databases: drop one first",
                       LIMIT_DATABASES);
    return 0;
}

struct catalog_removal catalog_removal_of(const struct wire_database *d, uint64_t index)
{
    const bool is_in_trash = wire_database_is_in_trash(d);
    struct catalog_removal r = {.id = d->id,
                                .named_index = is_in_trash ? d->altered_index - 1 : index};

    if (d->settings[WIRE_DATABASE_INCOMPLETE] && !is_in_trash)
        return (struct catalog_removal){};
    (void)text_copy(r.name, sizeof(r.name),
                    slice_str(is_in_trash ? d->trash.former_name : d->name));
    return r;
}

static void drop_remember(struct catalog_drops *drops, struct catalog_removal r)
{
    if (!drops->ring)
        drops->ring = mem_must_zalloc(DROPS_MAX * sizeof(*drops->ring));
    drops->ring[drops->total++ % DROPS_MAX] = r;
}

struct catalog_removal catalog_last_drop(const struct catalog *c, struct slice name)
{
    struct catalog_removal last = {};

    for (size_t i = 0; i < c->drops.total && i < DROPS_MAX; i++) {
        const struct catalog_removal *r = &c->drops.ring[i];
        if (r->named_index > last.named_index && slice_equal_str(name, r->name))
            last = *r;
    }
    return last;
}

int catalog_apply(struct catalog *c, const struct wire_cmd *cmd, uint64_t index,
                  struct err_text *why)
{
    struct wire_catalog_change change;

    ASSERT(cmd->kind == WIRE_CMD_CATALOG && index > c->index);
    (void)wire_catalog_change_get(cmd->body, &change); /* wire_cmd_open has checked it */
    c->index = index;
    const int rc = catalog_change_check(c, &change, why);
    if (rc)
        return rc;
    if (change.operation == WIRE_CATALOG_SOURCE) {
        c->lineage.source = change.source;
        return 0;
    }
    /* A start moves a catalog without any change back to its saved index. */
    c->first_index = c->first_index ? c->first_index : index;
    if (wire_catalog_changes_lease(&change)) {
        catalog_leases_apply(&c->leases, &change, index, cmd->wall_ns);
        return 0;
    }
    if (change.operation == WIRE_CATALOG_MIGRATE) {
        catalog_migrations_apply(&c->migrations, change.id, &change.migration, index, cmd->wall_ns);
        return 0;
    }
    struct catalog_record *r = catalog_find(c, change.name);
    if (!r) {
        r = mem_must_zalloc(sizeof(*r));
        r->database.id = index;
        r->database.created_ns = cmd->wall_ns;
        record_link(c, r, change.name);
    } else if (change.operation == WIRE_CATALOG_DROP) {
        drop_remember(&c->drops, catalog_removal_of(&r->database, index - 1));
        catalog_migrations_remove(&c->migrations, r->database.id);
        record_unlink(c, r);
        record_drop(c, r);
        c->dropped_index = index;
        return 0;
    } else if (change.new_name.len > 0) {
        r->database.trash = (struct wire_trash){.since_ns = change.trash_ns};
        if (change.trash_ns)
            (void)text_copy(r->database.trash.former_name, sizeof(r->database.name), change.name);
        record_unlink(c, r);
        record_link(c, r, change.new_name);
    }
    for (unsigned i = 0; i < WIRE_DATABASE_SETTINGS; i++)
        if (change.given >> i & 1)
            r->database.settings[i] = change.settings[i];
    if (change.path.len > 0)
        (void)text_copy(r->database.path, sizeof(r->database.path), change.path);
    r->database.altered_index = index;
    return 0;
}

/* ---- the whole catalog ----------------------------------------------------------------------- */

int catalog_encode(const struct catalog *c, uint64_t since, struct buf *out)
{
    uint8_t head[HEAD_BYTES];

    put_u64(head, c->index);
    put_u64(head + 8, c->first_index);
    put_u32(head + 16, c->count | (c->leases.count > 0 ? HAS_LEASES : 0U) |
                           (c->migrations.count > 0 ? HAS_MIGRATIONS : 0U));
    (void)buf_append(out, head, sizeof(head));
    for (uint32_t i = 0; i < c->count; i++) {
        const struct wire_database *d = &c->by_id[i]->database;
        wire_database_put(out, d, since == 0 || d->altered_index > since || d->last_index > since);
    }
    if (c->leases.count > 0)
        catalog_leases_put(out, &c->leases);
    if (c->migrations.count > 0)
        catalog_migrations_put(out, &c->migrations);
    catalog_lineage_put(out, &c->lineage);
    return out->failed;
}

static int name_compare(const void *a, const void *b)
{
    const struct catalog_record *const *x = a, *const *y = b;

    return strcmp((*x)->database.name, (*y)->database.name);
}

/* Fills `next` with new records, leases, migrations and lineage. Records that have only an id are copied from c. */
static int records_decode(const struct catalog *c, struct slice rest, uint32_t count,
                          struct catalog *next)
{
    const bool has_leases = count & HAS_LEASES, has_migrations = count & HAS_MIGRATIONS;

    count &= ~(uint32_t)(HAS_LEASES | HAS_MIGRATIONS);
    for (uint64_t least_id = 0; next->count < count;) {
        struct wire_database d;
        if (created_count(next) == LIMIT_DATABASES || wire_database_take(&rest, &d) ||
            d.id < least_id || d.id == UINT64_MAX || d.id > next->index ||
            d.last_index > next->index || (d.name[0] && d.altered_index < d.id))
            return ERR_PROTOCOL;
        const struct catalog_record *known = catalog_find_id(c, d.id);
        const bool was_dropped = !known && d.id != WIRE_DEFAULT_ID && d.id <= c->index;
        if (was_dropped || (!known && d.name[0] == '\0'))
            return ERR_PROTOCOL;
        struct catalog_record *r = mem_must_zalloc(sizeof(*r));
        r->database = d.name[0] ? d : known->database;
        room_make(next);
        next->by_id[next->count] = next->by_name[next->count] = r;
        next->count++;
        least_id = d.id + 1;
    }
    if (next->count > 1)
        qsort(next->by_name, next->count, POINTER_BYTES, name_compare);
    for (uint32_t i = 1; i < next->count; i++)
        if (name_compare(&next->by_name[i - 1], &next->by_name[i]) == 0)
            return ERR_PROTOCOL;
    if (has_leases && catalog_leases_take(&rest, &next->leases))
        return ERR_PROTOCOL;
    if (has_migrations && catalog_migrations_take(&rest, &next->migrations))
        return ERR_PROTOCOL;
    for (uint32_t i = 0; i < next->migrations.count; i++)
        if (!catalog_find_id(next, next->migrations.at[i].stored.database_id))
            return ERR_PROTOCOL;
    return catalog_lineage_get(rest, next->index, &next->lineage);
}

/* The owner has pointers to the records of c, so these take the places of their copies. */
static void records_adopt(struct catalog *c, struct catalog *next, bool own)
{
    for (uint32_t i = 0; i < c->count; i++) {
        struct catalog_record *r = c->by_id[i], *copy = catalog_find_id(next, r->database.id);
        if (!copy) {
            record_drop(c, r);
            continue;
        }
        if (!own)
            copy->database.local = r->database.local;
        r->database = copy->database;
        next->by_id[catalog_seek_id(next, r->database.id)] = r;
        next->by_name[catalog_seek(next, slice_str(r->database.name))] = r;
        mem_free(copy);
    }
    c->count = 0;
}

uint64_t catalog_last_change(const struct catalog *c, uint64_t least_id)
{
    uint64_t index = c->dropped_index > c->first_index ? c->dropped_index : c->first_index;

    for (uint32_t i = catalog_seek_id(c, least_id); i < c->count; i++) {
        const struct wire_database *d = &c->by_id[i]->database;
        index = d->last_index > index ? d->last_index : index;
        index = d->altered_index > index ? d->altered_index : index;
    }
    return index;
}

int catalog_merge(struct catalog *c, struct slice encoded, bool own)
{
    if (encoded.len < HEAD_BYTES)
        return ERR_PROTOCOL;
    struct catalog next = {.index = get_u64(encoded.data),
                           .first_index = get_u64(encoded.data + 8),
                           .dropped = c->dropped};
    if (next.index <= c->index)
        return 0;
    if (next.first_index > next.index ||
        records_decode(c, slice_of(encoded.data + HEAD_BYTES, encoded.len - HEAD_BYTES),
                       get_u32(encoded.data + 16), &next) ||
        (next.first_index == 0 && created_count(&next) > 0)) {
        catalog_fini(&next);
        return ERR_PROTOCOL;
    }
    for (uint32_t i = 0; !own && i < next.count; i++)
        next.by_id[i]->database.local = (struct wire_database_local){0};
    next.dropped_index = c->dropped_index;
    if (catalog_find_id(c, WIRE_DEFAULT_ID) && !catalog_find_id(&next, WIRE_DEFAULT_ID))
        (void)catalog_add_default(&next);
    records_adopt(c, &next, own);
    next.drops = c->drops;
    c->drops = (struct catalog_drops){};
    catalog_fini(c);
    *c = next;
    return 0;
}

/* ---- positions ------------------------------------------------------------------------------- */

enum { AT_TERM = 8, AT_CONF_INDEX = 16, AT_CONF_BYTES = 24, POSITION_HEAD_BYTES = 28 };

int catalog_position_put(struct buf *out, const struct catalog_position *p)
{
    const size_t start = buf_len(out);
    uint8_t head[POSITION_HEAD_BYTES] = {0};

    put_u64(head, p->index);
    put_u64(head + AT_TERM, p->term);
    put_u64(head + AT_CONF_INDEX, p->conf_index);
    (void)buf_append(out, head, sizeof(head));
    (void)wire_conf_put(out, &p->conf);
    if (out->failed)
        return out->failed;
    const size_t conf_bytes = buf_len(out) - start - sizeof(head);
    put_u32(out->data + out->start + start + AT_CONF_BYTES, (uint32_t)conf_bytes);
    return 0;
}

int catalog_position_take(struct slice *rest, struct catalog_position *p)
{
    if (rest->len < POSITION_HEAD_BYTES)
        return ERR_PROTOCOL;
    const struct slice body =
        slice_of(rest->data + POSITION_HEAD_BYTES, rest->len - POSITION_HEAD_BYTES);
    const size_t conf_bytes = get_u32(rest->data + AT_CONF_BYTES);
    p->index = get_u64(rest->data);
    p->term = get_u64(rest->data + AT_TERM);
    p->conf_index = get_u64(rest->data + AT_CONF_INDEX);
    if (p->index == 0 || p->term == 0 || p->conf_index > p->index || conf_bytes > body.len)
        return ERR_PROTOCOL;
    *rest = slice_of(body.data + conf_bytes, body.len - conf_bytes);
    return wire_conf_get(slice_of(body.data, conf_bytes), &p->conf);
}
