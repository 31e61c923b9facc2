/* wire_settings.c — the settings of a database as a number, with one byte for each field from the
 * lowest on, and as text. The last two fields share a byte. */
#include <rq/wire/settings.h>

#include <rq/util/assert.h>
#include <rq/util/text.h>
#include <rq/wire/sqlite_file.h>

uint32_t wire_settings_pack(struct wire_settings s)
{
    return s.foreign_keys | (uint32_t)s.real_digits << 8 | (uint32_t)s.maintenance << 16 |
           (uint32_t)s.digits_decided << 24 | (uint32_t)s.concurrent_transactions << 25;
}

static bool digits_are_valid(uint64_t digits)
{
    return digits == FILE_DIGITS_SHORT || digits == FILE_DIGITS_EXACT;
}

struct wire_settings wire_settings_unpack(uint64_t packed)
{
    const struct wire_settings s = {.foreign_keys = (uint8_t)packed,
                                    .real_digits = (uint8_t)(packed >> 8),
                                    .maintenance = (uint8_t)(packed >> 16),
                                    .digits_decided = (packed >> 24 & 1) != 0,
                                    .concurrent_transactions = (uint8_t)(packed >> 25 & 3)};

    if (packed >> 27 || s.foreign_keys > WIRE_SWITCH_AUTO || s.maintenance > WIRE_SWITCH_AUTO ||
        (s.real_digits && !digits_are_valid(s.real_digits)))
        return (struct wire_settings){0};
    return s;
}

bool wire_settings_are_valid(uint64_t packed)
{
    return wire_settings_pack(wire_settings_unpack(packed)) == packed;
}

struct wire_settings wire_settings_merge(struct wire_settings base, struct wire_settings change)
{
    if (change.foreign_keys)
        base.foreign_keys = change.foreign_keys;
    if (change.real_digits)
        base.real_digits = change.real_digits;
    if (change.maintenance)
        base.maintenance = change.maintenance;
    /* AUTO is not stored, so that earlier versions can still read the other settings of a backup. */
    if (change.concurrent_transactions == WIRE_SWITCH_AUTO)
        base.concurrent_transactions = 0;
    else if (change.concurrent_transactions)
        base.concurrent_transactions = change.concurrent_transactions;
    base.digits_decided |= change.digits_decided;
    return base;
}

/* ---- text ------------------------------------------------------------------------------------ */

static int switch_set(uint8_t *field, const char *name, struct slice value, struct err_text *why)
{
    if (text_is_one_of(value, "off false 0"))
        *field = WIRE_SWITCH_OFF;
    else if (text_is_one_of(value, "on true 1"))
        *field = WIRE_SWITCH_ON;
    else if (slice_equal_str_nocase(value, "auto"))
        *field = WIRE_SWITCH_AUTO;
    else
        return err_set(why, ERR_INVALID, "the setting %s must be true, false or auto", name);
    return 0;
}

int wire_settings_set(struct wire_settings *s, struct slice name, struct slice value,
                      struct err_text *why)
{
    uint64_t digits = 0;
    char unknown[64];

    if (slice_equal_str(name, "foreign_keys"))
        return switch_set(&s->foreign_keys, "foreign_keys", value, why);
    if (slice_equal_str(name, "maintenance"))
        return switch_set(&s->maintenance, "maintenance", value, why);
    if (slice_equal_str(name, "concurrent_transactions"))
        return switch_set(&s->concurrent_transactions, "concurrent_transactions", value, why);
    if (!slice_equal_str(name, "real_digits")) {
        (void)text_copy(unknown, sizeof(unknown), name);
        return err_set(why, ERR_INVALID,
                       "\"%s\" is unknown: the settings are foreign_keys, real_digits, maintenance "
                       "and concurrent_transactions",
                       unknown);
    }
    if (!text_number(value, UINT8_MAX, &digits) || !digits_are_valid(digits))
        return err_set(why, ERR_INVALID, "the setting real_digits must be 15 or 17");
    s->real_digits = (uint8_t)digits;
    s->digits_decided = true;
    return 0;
}

int wire_settings_parse(struct wire_settings *s, struct slice text, struct err_text *why)
{
    int rc;

    do {
        struct slice value = text_cut(&text, ',');
        const struct slice name = text_cut(&value, '=');
        rc = wire_settings_set(s, slice_trim(name), slice_trim(value), why);
    } while (rc == 0 && text.len > 0);
    return rc;
}

void wire_settings_pragma_put(struct buf *out, struct wire_settings s)
{
    static const char *const words[] = {
        [WIRE_SWITCH_OFF] = "off", [WIRE_SWITCH_ON] = "on", [WIRE_SWITCH_AUTO] = "auto"};

    ASSERT(wire_settings_pack(s) != 0);
    (void)buf_append_str(out, "PRAGMA " WIRE_SETTINGS_PRAGMA "='");
    if (s.foreign_keys)
        (void)buf_printf(out, "foreign_keys=%s,", words[s.foreign_keys]);
    if (s.real_digits)
        (void)buf_printf(out, "real_digits=%d,", s.real_digits);
    if (s.maintenance)
        (void)buf_printf(out, "maintenance=%s,", words[s.maintenance]);
    if (s.concurrent_transactions)
        (void)buf_printf(out, "concurrent_transactions=%s,", words[s.concurrent_transactions]);
    if (!out->failed)
        buf_truncate(out, buf_len(out) - 1); /* the last comma */
    (void)buf_append_byte(out, '\'');
}
