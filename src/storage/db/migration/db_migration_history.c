/* db_migration_history.c — describes a migration for /db/history and for the log of schema changes.
 *
 * The statements of a tool are in the history of its fork, which the switch drops. So they are described by
 * their effect on the schema. An entry has room for few commands, and an operator must find a DROP among them.
 * So the most important ones are chosen, and keep their order. */
#include "db_migration_int.h"

#include <rq/wire/catalog.h>

enum rank { DROPS_TABLE, CHANGES_SCHEMA, OTHER, RANKS };

struct listing {
    struct buf *out; /* NULL: the commands are only counted */
    struct slice user;
    uint32_t counts[RANKS]; /* with `out`: how many more there is room for */
    bool has_memory;
};

static enum rank rank_of(struct slice sql)
{
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    if (sql_tokens_take(&t, "DROP TABLE"))
        return DROPS_TABLE;
    return sql_changes_schema(sql) ? CHANGES_SCHEMA : OTHER;
}

static void command_add(struct listing *l, struct slice sql)
{
    uint32_t *count = &l->counts[rank_of(sql)];

    if (!l->out) {
        ++*count;
    } else if (*count > 0) {
        --*count;
        wire_delta_command(l->out, l->user, slice_trim(sql));
    }
}

static void change_add(void *ctx, struct db_object *old, struct db_object *now)
{
    struct listing *l = ctx;
    char *text = db_schema_change_text(old, now);

    l->has_memory &= text != NULL;
    if (text)
        command_add(l, slice_str(text));
    sqlite3_free(text);
}

static void commands_add(struct listing *l, const struct wire_migration *run,
                         const struct db_schema *source, const struct db_schema *target)
{
    struct wire_cmd cmd;
    struct slice text, sql;
    uint32_t param_count;

    if (run->statements.len == 0) {
        db_schema_changes(source, target, DB_CHANGES_FIRST, change_add, l);
        db_schema_changes(source, target, DB_CHANGES_LAST, change_add, l);
        return;
    }
    if (wire_cmd_open(run->statements, false, &cmd))
        UNREACHABLE(); /* they were executed */
    while (wire_cmd_next(&cmd, &text, &param_count) == 0)
        while (sql_split_next(&text, &sql))
            command_add(l, sql);
}

void db_migration_history_put(struct buf *out, const struct wire_migration *run,
                              const struct db_schema *source, const struct db_schema *target)
{
    struct listing l = {
        .user = wire_catalog_change_user(&(struct wire_catalog_change){.user = run->user}),
        .has_memory = true};
    uint32_t room = WIRE_COMMANDS_MAX - 2; /* beside the two comments */
    bool is_complete = true;
    char title[WIRE_COMMAND_TEXT_MAX];

    commands_add(&l, run, source, target);
    for (enum rank rank = DROPS_TABLE; rank < RANKS; rank++) {
        is_complete &= l.counts[rank] <= room;
        l.counts[rank] = l.counts[rank] < room ? l.counts[rank] : room;
        room -= l.counts[rank];
    }
    (void)snprintf(title, sizeof(title), "-- switch of the online migration %llu",
                   (unsigned long long)run->id);
    wire_delta_command(out, l.user, slice_str(title));
    l.out = out;
    commands_add(&l, run, source, target);
    if (!is_complete)
        wire_delta_command(out, slice_str(""), slice_str("-- this entry has more commands"));
    if (!l.has_memory)
        out->failed = ERR_NOMEM;
}
