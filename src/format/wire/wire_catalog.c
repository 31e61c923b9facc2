/* wire_catalog.c — changes and records of the catalog.
 *
 *   change:    u8 operation and REFUSED, text name, u64 id, text new name, settings; for SOURCE
 *              three u64; for GRANT a grant; for MIGRATE a record (wire_migration.c); with
 *              HAS_IF_INDEX a u64; with HAS_TRASH a u64; text user, unless that is empty
 *   record:    u64 id, text name; unless that is empty: settings, and u64 each: created, altered
 *              index, last index, stored index, bytes, written, delivered index, bytes of changes;
 *              in the trash: u64 since, text former name
 *   lease:     text name, grant, u64 index, u64 granted
 *   grant:     u64 each: token, claim, cluster, owner; text host
 *   settings:  u8 with one bit for each setting that follows as u64; with HAS_PATH, text path */
#include "wire_int.h"
#include <rq/util/text.h>
#include <rq/util/utf8.h>
#include <rq/wire/catalog.h>

#include <stdio.h>

enum { REFUSED = 0x80 };

bool wire_database_name_is_valid(struct slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.data[i];
        if (!(c >= 'a' && c <= 'z') && !(c >= '0' && c <= '9') && c != '-' && c != '_')
            return false;
    }
    return name.len > 0 && name.len <= WIRE_DATABASE_MAX;
}

bool wire_database_name_is_of_trash(struct slice name)
{
    uint64_t id;

    return text_take(&name, WIRE_TRASH_PREFIX) && text_number(name, UINT64_MAX, &id);
}

bool wire_database_path_is_valid(struct slice path)
{
    if (path.len == 0 || path.len > WIRE_DATABASE_PATH_MAX || path.data[path.len - 1] == '/')
        return false;
    for (size_t i = 0; i < path.len; i++)
        if (path.data[i] < ' ')
            return false;
    for (struct slice rest = path; rest.len > 0;) {
        const struct slice part = text_cut(&rest, '/');
        if (part.len == 0 || slice_equal_str(part, ".") || slice_equal_str(part, ".."))
            return false;
    }
    return utf8_valid(path);
}

struct slice wire_take_database(struct wire_reader *r)
{
    const struct slice name = wire_take_text(r, WIRE_DATABASE_MAX);

    r->bad |= name.len > 0 && !wire_database_name_is_valid(name);
    return r->bad ? slice_of(NULL, 0) : name;
}

/* The byte before the settings has a bit for each setting that follows. In a record it also tells
 * whether the record ends with an image_index, and in a DROP whether it has an if_index. */
enum { SETTING_FLAGS = (1 << WIRE_DATABASE_SETTINGS) - 1, HAS_PATH = 0x40, HAS_IMAGE = 0x80 };
enum { HAS_IF_INDEX = HAS_IMAGE, HAS_TRASH = 0x20 /* a change with trash_ns */ };
static_assert((SETTING_FLAGS & (HAS_PATH | HAS_IMAGE | HAS_TRASH)) == 0,
              "each flag has its own bit");

static void settings_give(struct buf *b, uint8_t given, const uint64_t *settings, struct slice path)
{
    wire_give_u8(b, (uint8_t)(given | (path.len > 0 ? HAS_PATH : 0)));
    for (unsigned i = 0; i < WIRE_DATABASE_SETTINGS; i++)
        if (given >> i & 1)
            wire_give_u64(b, settings[i]);
    if (path.len > 0)
        wire_give_text(b, path, WIRE_DATABASE_PATH_MAX);
}

static uint8_t settings_take(struct wire_reader *r, uint8_t allowed, uint64_t *settings,
                             struct slice *path)
{
    const uint8_t given = wire_take_flags(r, allowed | HAS_PATH);

    for (unsigned i = 0; i < WIRE_DATABASE_SETTINGS; i++) {
        settings[i] = given >> i & 1 ? wire_take_u64(r) : 0;
        r->bad |= settings[i] > INT64_MAX;
    }
    *path = slice_str("");
    if (given & HAS_PATH) {
        *path = wire_take_text(r, WIRE_DATABASE_PATH_MAX);
        r->bad |= !wire_database_path_is_valid(*path);
    }
    return given & allowed;
}

static void grant_give(struct buf *b, const struct wire_grant *g)
{
    wire_give_u64(b, g->token);
    wire_give_u64(b, g->claim);
    wire_give_u64(b, g->cluster_id);
    wire_give_u64(b, g->owner);
    wire_give_text(b, slice_str(g->host), WIRE_LEASE_HOST_MAX);
}

static void grant_take(struct wire_reader *r, struct wire_grant *g)
{
    g->token = wire_take_u64(r);
    g->claim = wire_take_u64(r);
    g->cluster_id = wire_take_u64(r);
    g->owner = wire_take_u64(r);
    (void)text_copy(g->host, sizeof(g->host), wire_take_host(r));
    r->bad |= g->token == 0;
}

static void migration_take(struct wire_reader *r, struct wire_migration *m)
{
    struct slice rest = slice_of(r->at, r->left);

    r->bad |= wire_migration_take(&rest, m) != 0;
    (void)wire_take(r, r->left - rest.len);
}

void wire_catalog_change_put(struct buf *b, const struct wire_catalog_change *c)
{
    wire_give_u8(b, (uint8_t)(c->operation | (c->refused ? REFUSED : 0U)));
    wire_give_text(b, c->name, WIRE_DATABASE_MAX);
    wire_give_u64(b, c->id);
    wire_give_text(b, c->new_name, WIRE_DATABASE_MAX);
    const unsigned flags = (c->if_index ? HAS_IF_INDEX : 0U) | (c->trash_ns ? HAS_TRASH : 0U);
    settings_give(b, (uint8_t)(c->given | flags), c->settings, c->path);
    if (c->operation == WIRE_CATALOG_SOURCE) {
        wire_give_u64(b, c->source.cluster_id);
        wire_give_u64(b, c->source.backup_id);
        wire_give_u64(b, c->source.index);
    }
    if (c->operation == WIRE_CATALOG_GRANT)
        grant_give(b, &c->grant);
    if (c->operation == WIRE_CATALOG_MIGRATE)
        wire_migration_put(b, &c->migration);
    if (c->if_index)
        wire_give_u64(b, c->if_index);
    if (c->trash_ns)
        wire_give_u64(b, (uint64_t)c->trash_ns);
    if (c->user.len > 0)
        wire_give_text(b, c->user, WIRE_USER_MAX);
}

void wire_cmd_catalog_set_refused(uint8_t *payload, bool refused)
{
    uint8_t *first = payload + WIRE_CMD_HEAD;

    *first = (uint8_t)(refused ? *first | REFUSED : *first & ~REFUSED);
}

int wire_catalog_change_get(struct slice body, struct wire_catalog_change *c)
{
    struct wire_reader r = wire_reader_of(body);
    const uint8_t first = wire_take_u8(&r), operation = first & (REFUSED - 1);

    c->refused = (first & REFUSED) != 0;
    c->operation = (enum wire_catalog_operation)operation;
    c->name = wire_take_database(&r);
    c->id = wire_take_u64(&r);
    c->new_name = wire_take_database(&r);
    const uint8_t flags =
        settings_take(&r, SETTING_FLAGS | HAS_IF_INDEX | HAS_TRASH, c->settings, &c->path);
    c->given = flags & SETTING_FLAGS;
    c->source = (struct wire_restore_source){.index = 0};
    if (operation == WIRE_CATALOG_SOURCE) {
        c->source.cluster_id = wire_take_u64(&r);
        c->source.backup_id = wire_take_u64(&r);
        c->source.index = wire_take_u64(&r);
    }
    c->grant = (struct wire_grant){.token = 0};
    if (operation == WIRE_CATALOG_GRANT)
        grant_take(&r, &c->grant);
    c->migration = (struct wire_migration){.id = 0};
    if (operation == WIRE_CATALOG_MIGRATE)
        migration_take(&r, &c->migration);
    c->if_index = 0;
    if (flags & HAS_IF_INDEX) {
        c->if_index = wire_take_u64(&r);
        r.bad |= c->if_index == 0 || operation != WIRE_CATALOG_DROP;
    }
    c->trash_ns = flags & HAS_TRASH ? (int64_t)wire_take_u64(&r) : 0;
    r.bad |= (flags & HAS_TRASH) && (c->trash_ns == 0 || c->new_name.len == 0);
    c->user = slice_str("");
    if (r.left > 0) {
        c->user = wire_take_text(&r, WIRE_USER_MAX);
        r.bad |= c->user.len == 0;
    }
    r.bad |= operation < WIRE_CATALOG_CREATE || operation > WIRE_CATALOG_MIGRATE ||
             c->name.len == 0 || (operation != WIRE_CATALOG_ALTER && c->new_name.len > 0);
    return wire_reader_end(&r);
}

bool wire_catalog_change_text(const struct wire_catalog_change *c, char out[WIRE_CATALOG_TEXT_MAX])
{
    const char *name = (const char *)c->name.data;
    const int len = (int)c->name.len;

    if (c->operation == WIRE_CATALOG_CREATE)
        (void)snprintf(out, WIRE_CATALOG_TEXT_MAX, "create database %.*s", len, name);
    else if (c->trash_ns)
        (void)snprintf(out, WIRE_CATALOG_TEXT_MAX, "move database %.*s to the trash as %.*s", len,
                       name, (int)c->new_name.len, (const char *)c->new_name.data);
    else if (c->operation == WIRE_CATALOG_DROP)
        (void)snprintf(out, WIRE_CATALOG_TEXT_MAX, "drop %sdatabase %.*s",
                       c->settings[WIRE_DATABASE_INCOMPLETE] == WIRE_BEING_CREATED ? "incomplete "
                                                                                   : "",
                       len, name);
    else if (c->new_name.len > 0)
        (void)snprintf(out, WIRE_CATALOG_TEXT_MAX, "rename database %.*s to %.*s", len, name,
                       (int)c->new_name.len, (const char *)c->new_name.data);
    else
        return false;
    return true;
}

struct slice wire_catalog_change_user(const struct wire_catalog_change *c)
{
    /* See auth_bearer_parse. */
    return slice_equal_str(c->user, ":") ? slice_str("(a token)") : c->user;
}

void wire_database_limits_inherit(uint64_t *settings, uint8_t given, const uint64_t *source)
{
    for (unsigned i = WIRE_DATABASE_MAX_BYTES; i <= WIRE_DATABASE_REQUESTS; i++)
        if (!(given >> i & 1))
            settings[i] = source[i];
}

struct wire_catalog_change wire_trash_change(enum wire_catalog_operation operation,
                                             const struct wire_database *d)
{
    return (struct wire_catalog_change){.operation = operation,
                                        .name = slice_str(d->name),
                                        .id = d->id,
                                        .given = 1U << WIRE_DATABASE_INCOMPLETE,
                                        .settings[WIRE_DATABASE_INCOMPLETE] =
                                            operation == WIRE_CATALOG_DROP ? WIRE_IN_TRASH : 0};
}

bool wire_catalog_changes_trash(const struct wire_catalog_change *c)
{
    const uint64_t state = c->settings[WIRE_DATABASE_INCOMPLETE];

    if (c->operation == WIRE_CATALOG_DROP)
        return state == WIRE_IN_TRASH;
    return c->new_name.len > 0 && (c->given & 1U << WIRE_DATABASE_INCOMPLETE) && state == 0;
}

void wire_database_put(struct buf *out, const struct wire_database *d, bool whole)
{
    unsigned given = d->image_index ? HAS_IMAGE : 0;

    wire_give_u64(out, d->id);
    wire_give_text(out, slice_str(whole ? d->name : ""), WIRE_DATABASE_MAX);
    if (!whole)
        return;
    for (unsigned i = 0; i < WIRE_DATABASE_SETTINGS; i++)
        given |= d->settings[i] ? 1U << i : 0;
    settings_give(out, (uint8_t)given, d->settings, slice_str(d->path));
    wire_give_u64(out, (uint64_t)d->created_ns);
    wire_give_u64(out, d->altered_index);
    wire_give_u64(out, d->last_index);
    wire_give_u64(out, d->local.stored_index);
    wire_give_u64(out, d->local.bytes);
    wire_give_u64(out, (uint64_t)d->local.written_ns);
    wire_give_u64(out, d->local.delivered_index);
    wire_give_u64(out, d->local.changes_bytes);
    if (d->image_index)
        wire_give_u64(out, d->image_index);
    if (wire_database_is_in_trash(d)) {
        wire_give_u64(out, (uint64_t)d->trash.since_ns);
        wire_give_text(out, slice_str(d->trash.former_name), WIRE_DATABASE_MAX);
    }
}

int wire_database_take(struct slice *rest, struct wire_database *d)
{
    struct wire_reader r = wire_reader_of(*rest);

    *d = (struct wire_database){.id = wire_take_u64(&r)};
    const struct slice name = wire_take_database(&r);
    if (name.len > 0) {
        struct slice path;
        memcpy(d->name, name.data, name.len);
        const uint8_t given = settings_take(&r, SETTING_FLAGS | HAS_IMAGE, d->settings, &path);
        (void)text_copy(d->path, sizeof(d->path), path);
        d->created_ns = (int64_t)wire_take_u64(&r);
        d->altered_index = wire_take_u64(&r);
        d->last_index = wire_take_u64(&r);
        d->local.stored_index = wire_take_u64(&r);
        d->local.bytes = wire_take_u64(&r);
        d->local.written_ns = (int64_t)wire_take_u64(&r);
        d->local.delivered_index = wire_take_u64(&r);
        d->local.changes_bytes = wire_take_u64(&r);
        if (given & HAS_IMAGE)
            d->image_index = wire_take_u64(&r);
        if (wire_database_is_in_trash(d)) {
            d->trash.since_ns = (int64_t)wire_take_u64(&r);
            (void)text_copy(d->trash.former_name, sizeof(d->trash.former_name),
                            wire_take_database(&r));
        }
    }
    *rest = slice_of(r.at, r.left);
    if (name.len > 0 && slice_equal_str(name, WIRE_DEFAULT_DATABASE) != (d->id == WIRE_DEFAULT_ID))
        return ERR_PROTOCOL;
    return r.bad ? ERR_PROTOCOL : 0;
}

void wire_lease_put(struct buf *out, const struct wire_lease *l)
{
    wire_give_text(out, slice_str(l->name), WIRE_DATABASE_MAX);
    grant_give(out, &l->grant);
    wire_give_u64(out, l->index);
    wire_give_u64(out, (uint64_t)l->granted_ns);
}

int wire_lease_take(struct slice *rest, struct wire_lease *l)
{
    struct wire_reader r = wire_reader_of(*rest);

    (void)text_copy(l->name, sizeof(l->name), wire_take_database(&r));
    grant_take(&r, &l->grant);
    l->index = wire_take_u64(&r);
    l->granted_ns = (int64_t)wire_take_u64(&r);
    *rest = slice_of(r.at, r.left);
    return r.bad || l->name[0] == '\0' ? ERR_PROTOCOL : 0;
}
