/* foreign_keys.c — the warning about foreign keys that are not enforced. */
#include "foreign_keys.h"

#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/util/text.h>
#include <rq/wire/settings.h>

bool foreign_keys_are_ignored(struct client *c)
{
    static const char body[] =
        "[\"SELECT 1 FROM sqlite_schema t, pragma_foreign_key_list(t.name) WHERE t.type = 'table'"
        " AND NOT (SELECT foreign_keys FROM pragma_foreign_keys) LIMIT 1\"]";
    const struct client_request r = {.method = "POST",
                                     .path = "db/query?level=none",
                                     .body = slice_str(body),
                                     .never_waits = true};
    struct err_text ignored;

    if (client_send(c, &r, &ignored))
        return false;
    const struct json_value *result = json_first(json_member(client_reply(c)->json, "results"));
    return json_first(json_member(result, "values")) != NULL;
}

void foreign_keys_warn(const char *database)
{
    (void)fprintf(stderr,
                  "Warning: foreign keys are not enforced in the database%s%s, so ON DELETE "
                  "actions do not run. "
                  "To enforce them: PRAGMA " WIRE_SETTINGS_PRAGMA "='foreign_keys=on'\n",
                  database[0] ? " " : "", database);
}

void foreign_keys_check(struct session *s, struct slice sql)
{
    struct session_foreign_keys *k = &s->foreign_keys;
    const char *database = client_database(s->client);

    /* These statements can add a foreign key or switch enforcement off. */
    const bool outdates_check =
        k->state == SESSION_FOREIGN_KEYS_CHECKED && sql_begins_with(sql, "CREATE ALTER PRAGMA");
    if (outdates_check || strcmp(k->database, database) != 0)
        k->state = SESSION_FOREIGN_KEYS_UNKNOWN;
    /* A script would repeat the warning at each run. A paste with its own settings has chosen how
     * foreign keys are treated. A server without idempotency keys is rqlite, which lacks the PRAGMA
     * that the warning recommends. */
    if (k->state != SESSION_FOREIGN_KEYS_UNKNOWN || s->scripted || s->settings.given ||
        !s->supports_keys)
        return;
    if (!statement_changes_rows(sql) && !sql_begins_with(sql, "DROP"))
        return;
    (void)text_copy(k->database, sizeof(k->database), slice_str(database));
    k->state = SESSION_FOREIGN_KEYS_CHECKED;
    if (foreign_keys_are_ignored(s->client)) {
        foreign_keys_warn(database);
        k->state = SESSION_FOREIGN_KEYS_WARNED;
    }
}
