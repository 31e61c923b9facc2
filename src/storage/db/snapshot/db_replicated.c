/* db_replicated.c — the replicated state beside the pages. Entries and snapshots contain the fields
 * of struct db_replicated in their order, little-endian. */
#include "db_int.h"

#include <rq/util/endian.h>

static_assert(DB_REPLICATED_BYTES == 28 * 8, "the format of entries and snapshots");

void db_replicated_put(const struct db_replicated *r, uint8_t out[DB_REPLICATED_BYTES])
{
    for (size_t at = 0; at < DB_REPLICATED_BYTES; at += sizeof(uint64_t)) {
        uint64_t field;
        memcpy(&field, (const uint8_t *)r + at, sizeof(field));
        put_u64(out + at, field);
    }
}

void db_replicated_resolve(struct db_replicated *r, uint64_t index)
{
    uint64_t *const fields[] = {&r->last_index,
                                &r->changed_index,
                                &r->plans_index,
                                &r->foreign_keys_index,
                                &r->keys_index,
                                &r->settings_index,
                                &r->maintenance.vacuum.index,
                                &r->maintenance.optimize.index};

    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++)
        if (*fields[i] == DB_THIS_ENTRY)
            *fields[i] = index;
}

uint64_t db_commit_number(const struct db_replicated *before)
{
    ASSERT(before->last_index != DB_THIS_ENTRY);
    return before->last_index + 1;
}

/* The states of these releases end earlier. */
enum {
    BYTES_OF_1_0 = offsetof(struct db_replicated, last_index),
    BYTES_OF_1_1 = offsetof(struct db_replicated, settings),
};

bool db_replicated_get(struct slice bytes, uint64_t index, struct db_replicated *r)
{
    if (bytes.len != DB_REPLICATED_BYTES && bytes.len != BYTES_OF_1_0 && bytes.len != BYTES_OF_1_1)
        return false;
    *r = (struct db_replicated){.last_index = DB_THIS_ENTRY};
    for (size_t at = 0; at < bytes.len; at += sizeof(uint64_t)) {
        uint64_t field = get_u64(bytes.data + at);
        memcpy((uint8_t *)r + at, &field, sizeof(field));
    }
    if (bytes.len == BYTES_OF_1_0) /* it has left SQLite's default, which 1.1 has changed */
        r->settings = wire_settings_pack((struct wire_settings){.real_digits = FILE_DIGITS_EXACT});
    db_replicated_resolve(r, index);
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        if (r->files[i].page_count == 0 || r->files[i].page_count > UINT32_MAX / 2)
            return false;
    return r->auto_vacuum <= 3 && r->changed_by_many <= 1 && r->changed_index <= INT64_MAX &&
           r->last_index <= INT64_MAX && r->keys.count <= LIMIT_KEYS_COUNT &&
           r->keys.bytes <= LIMIT_KEYS_BYTES && wire_settings_are_valid(r->settings) &&
           r->settings_index <= INT64_MAX;
}

/* ---- settings -------------------------------------------------------------------------------- */

/* The first change of a database stores all settings. So one with content and without settings is
 * from release 1.1, and keeps the behaviour of that release. */
struct wire_settings db_settings_stored(const struct db_config *config,
                                        const struct db_replicated *r)
{
    const bool is_new = r->changed_index == 0;
    const struct wire_settings initial = {
        .foreign_keys = is_new && config->id != 0 ? WIRE_SWITCH_ON : WIRE_SWITCH_AUTO,
        .real_digits = is_new ? FILE_DIGITS_EXACT : FILE_DIGITS_SHORT,
        .maintenance = WIRE_SWITCH_AUTO};

    return wire_settings_merge(initial, wire_settings_unpack(r->settings));
}

/* A PRAGMA that has switched off the flag -fk ends at a restart, so it is not exported. */
struct wire_settings db_settings_exported(const struct db_config *config,
                                          const struct db_replicated *r)
{
    struct wire_settings s = db_settings_stored(config, r);

    if (s.foreign_keys == WIRE_SWITCH_AUTO && r->foreign_keys_index &&
        (r->pragmas & DB_SETTING_FOREIGN_KEYS))
        s.foreign_keys = WIRE_SWITCH_ON;
    return s;
}

/* The flag -fk of this node applies, unless a client's PRAGMA foreign_keys has overridden it. A
 * node with -fk that was started after that PRAGMA ignores it, as after a restart of rqlite; a mere
 * change of leader during a migration does not end it. */
static bool automatic_foreign_keys(const struct db_config *config, const struct db_replicated *r)
{
    uint64_t since = config->foreign_keys && config->start_index ? *config->start_index : 0;

    if (r->foreign_keys_index > since)
        return (r->pragmas & DB_SETTING_FOREIGN_KEYS) != 0; /* earlier builds stored others */
    return config->foreign_keys;
}

struct wire_settings db_settings_effective(const struct db_config *config,
                                           const struct db_replicated *r)
{
    struct wire_settings s = db_settings_stored(config, r);

    if (s.foreign_keys == WIRE_SWITCH_AUTO)
        s.foreign_keys = automatic_foreign_keys(config, r) ? WIRE_SWITCH_ON : WIRE_SWITCH_OFF;
    if (s.maintenance == WIRE_SWITCH_AUTO)
        s.maintenance = WIRE_SWITCH_ON;
    if (!s.concurrent_transactions)
        s.concurrent_transactions =
            config->concurrent_transactions ? WIRE_SWITCH_ON : WIRE_SWITCH_OFF;
    s.real_digits = db_digits_possible(s.real_digits);
    return s;
}

void db_settings_store(struct db_replicated *r, struct wire_settings change, uint64_t index)
{
    r->settings =
        wire_settings_pack(wire_settings_merge(wire_settings_unpack(r->settings), change));
    r->settings_index = index;
    if (change.foreign_keys)
        r->foreign_keys_index = 0;
}

void db_settings_complete(const struct db_config *config, struct db_replicated *r)
{
    r->settings = wire_settings_pack(db_settings_stored(config, r));
}

void db_settings_publish(struct db *d)
{
    atomic_store(&d->files.settings,
                 wire_settings_pack(db_settings_effective(&d->config, &d->view.state)));
}
