/* settings.c — keeps the PRAGMA settings of a script in the shell. */
#include "settings.h"

#include <rq/sql.h>
#include <rq/util/text.h>

enum { FOREIGN_KEYS, DEFER_FOREIGN_KEYS, WRITABLE_SCHEMA, SETTING_COUNT = 7 };

static const char *const names[SETTING_COUNT] = {
    [FOREIGN_KEYS] = "foreign_keys",
    [DEFER_FOREIGN_KEYS] = "defer_foreign_keys",
    [WRITABLE_SCHEMA] = "writable_schema",
    "ignore_check_constraints",
    "legacy_alter_table",
    "recursive_triggers",
    "reverse_unordered_selects",
};

static uint8_t with_bit(uint8_t bits, unsigned index, bool on)
{
    return (uint8_t)(on ? bits | 1U << index : bits & ~(1U << index));
}

bool settings_parse(struct slice sql, struct setting *out)
{
    struct sql_pragma pragma;

    if (!sql_pragma_parse(sql, &pragma))
        return false;
    const struct slice value = sql_token_unquoted(sql_first_token(pragma.value)).text;
    const bool is_on = text_is_one_of(value, SQL_PRAGMA_ON);
    for (unsigned i = 0; i < SETTING_COUNT; i++) {
        if (!slice_equal_str_nocase(pragma.name, names[i]))
            continue;
        /* COMMIT resets defer_foreign_keys, and ends foreign_keys=OFF. */
        *out = (struct setting){
            .index = i,
            .assigned = pragma.has_value,
            .is_valid = is_on || text_is_one_of(value, SQL_PRAGMA_OFF) ||
                        (i == WRITABLE_SCHEMA && text_is_one_of(value, "reset")),
            .is_on = is_on,
            .outlasts_transaction = i == FOREIGN_KEYS ? is_on : i != DEFER_FOREIGN_KEYS,
            .shared = i == FOREIGN_KEYS};
        return true;
    }
    return false;
}

void settings_set(struct session *s, const struct setting *setting)
{
    unsigned i = setting->index;
    bool on = setting->is_on;
    /* Each request begins with these two off, so OFF need not be sent. */
    bool off_at_server = i == DEFER_FOREIGN_KEYS || i == WRITABLE_SCHEMA;

    s->settings.unused = s->settings.unused || s->settings.given == 0;
    s->settings.given = with_bit(s->settings.given, i, on || !off_at_server);
    s->settings.on = with_bit(s->settings.on, i, on);
}

bool settings_query(const struct session *s, const struct setting *setting,
                    char query[SETTINGS_QUERY_MAX])
{
    unsigned i = setting->index;

    (void)snprintf(query, SETTINGS_QUERY_MAX, "SELECT %d AS %s", s->settings.on >> i & 1, names[i]);
    return s->settings.given >> i & 1;
}

void settings_put(const struct session *s, struct buf *out)
{
    for (unsigned i = 0; i < SETTING_COUNT; i++)
        if (s->settings.given >> i & 1)
            (void)buf_printf(out, "PRAGMA %s=%s;\n", names[i],
                             s->settings.on >> i & 1 ? "ON" : "OFF");
}

void settings_used(struct session *s)
{
    s->settings.unused = false;
    /* As in SQLite, this setting lasts for one transaction. */
    s->settings.given = with_bit(s->settings.given, DEFER_FOREIGN_KEYS, false);
}

void settings_end(struct session *s, struct session_settings before)
{
    const struct session_settings now = s->settings;
    bool changed = now.given != before.given || (now.on ^ before.on) & now.given;

    (void)fflush(stdout);
    if (changed && (now.unused || !s->scripted))
        (void)fputs("the PRAGMA settings of the script have ended with it; to change "
                    "foreign_keys for all clients, type it at the prompt\n",
                    stderr);
    s->settings = before;
    s->settings.unused = before.unused && now.unused;
}
