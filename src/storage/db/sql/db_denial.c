/* db_denial.c — says why a client with permissions for tables is refused. */
#include "db_sql_int.h"

#include <rq/util/text.h>
#include <rq/wire/privileges.h>
#include <stdarg.h>

bool db_denial_set(const char *format, ...)
{
    struct db_exec_context *now = db_exec_context();
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(now->denial.text, sizeof(now->denial.text), format, arguments);
    va_end(arguments);
    now->refused = now->denial.text;
    return false;
}

bool db_denial_unless_granted(const struct db_privileges *g, const char *table, unsigned needed)
{
    const unsigned missing = needed & ~wire_privileges_actions(g->list, table);
    struct slice names = slice_str(WIRE_ACTION_NAMES);

    for (unsigned action = 1; names.len > 0; action <<= 1) {
        const struct slice name = text_cut(&names, ' ');
        if (missing & action)
            return db_denial_set(
                "not authorized: this statement needs the permission %.*s for %.200s",
                (int)name.len, (const char *)name.data, table);
    }
    return true;
}
