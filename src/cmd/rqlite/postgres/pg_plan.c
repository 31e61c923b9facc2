/* pg_plan.c — finds the tables of a schema, and checks the user's choices against them. */
#include "pg_plan.h"

#include <rq/util/text.h>

/* A partitioned table is read as a whole. Any other is read without the tables that inherit from it. */
static const char tables_sql[] =
    "SELECT c.oid, relname, CASE relkind WHEN 'r' THEN 'ONLY ' ELSE '' END || c.oid::regclass,"
    "  (SELECT sum(greatest(reltuples, 0))::bigint FROM pg_class WHERE relkind = 'r' AND"
    "    oid = ANY (ARRAY(SELECT relid::oid FROM pg_partition_tree(c.oid)) || c.oid))"
    " FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace"
    " WHERE nspname = $1 AND relkind IN ('r', 'p') AND NOT relispartition ORDER BY relname DESC";

static int table_add(void *ctx, const struct slice *row, struct err_text *)
{
    struct pg_plan *plan = ctx;
    struct pg_table *t = arena_alloc(&plan->arena, sizeof(*t));

    if (!t)
        return ERR_NOMEM;
    *t = (struct pg_table){.next = plan->tables,
                           .oid = pg_plan_keep(plan, row[0]),
                           .name = pg_plan_keep(plan, row[1]),
                           .relation = pg_plan_keep(plan, row[2])};
    if (!text_number(row[3], UINT64_MAX, &t->estimated_rows))
        t->estimated_rows = 0;
    plan->tables = t;
    return 0;
}

static int tables_lock(struct pg_plan *plan, struct err_text *why)
{
    struct buf sql;

    buf_init(&sql, PG_TEXT_BYTES_MAX);
    for (const struct pg_table *t = plan->tables; t; t = t->next)
        (void)buf_printf(&sql, "%s %s", t == plan->tables ? "LOCK TABLE" : ",", t->relation);
    (void)buf_append_str(&sql, " IN ACCESS SHARE MODE");
    const char *text = text_terminate(&sql);
    const int rc =
        sql.failed ? ERR_NOMEM : pg_source_query(plan->source, text, NULL, NULL, NULL, why);
    buf_fini(&sql);
    return rc;
}

/* After TRUNCATE and some forms of ALTER TABLE, a table looks empty to all earlier snapshots. So the locks
 * precede the first query of the transaction, which takes its snapshot, and the tables are listed twice. */
static int transaction_begin(struct pg_plan *plan, struct err_text *why)
{
    const struct pg_table *locked = plan->tables;

    TRY(pg_source_query(plan->source, "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY", NULL,
                        NULL, NULL, why));
    TRY(tables_lock(plan, why));
    plan->tables = NULL;
    TRY(pg_source_query(plan->source, tables_sql, plan->choices->schema, table_add, plan, why));
    const struct pg_table *seen = plan->tables;
    for (; locked && seen && strcmp(locked->relation, seen->relation) == 0; seen = seen->next)
        locked = locked->next;
    if (locked || seen)
        return err_set(why, ERR_INVALID, "tables were created or dropped just now: try again");
    return 0;
}

static bool has_column(const struct pg_plan *plan, struct slice name)
{
    for (const struct pg_table *t = plan->tables; t; t = t->next) {
        struct slice column = name;
        if (!text_take(&column, t->name) || !text_take(&column, "."))
            continue;
        for (size_t i = 0; i < t->column_count; i++)
            if (slice_equal_str(column, t->columns[i].name))
                return true;
    }
    return false;
}

static int choices_check(const struct pg_plan *plan, struct err_text *why)
{
    for (struct slice rest = plan->choices->as_text; rest.len > 0;) {
        const struct slice name = text_cut(&rest, ',');
        if (!has_column(plan, name))
            return err_set(why, ERR_INVALID,
                           "--text takes TABLE.COLUMN, and there is no column %.*s", (int)name.len,
                           (const char *)name.data);
    }
    for (struct slice rest = plan->choices->accepted; rest.len > 0;) {
        struct slice item = text_cut(&rest, ',');
        const struct slice kind = text_cut(&item, ':');
        if (!pg_loss_effect(kind))
            return err_set(
                why, ERR_INVALID,
                "--accept takes KIND or KIND:NAME as the plan shows them, and there is no "
                "kind %.*s",
                (int)kind.len, (const char *)kind.data);
    }
    return 0;
}

int pg_plan_make(struct pg_plan *plan, struct pg_source *source, const struct pg_choices *choices,
                 struct err_text *why)
{
    *plan = (struct pg_plan){.source = source, .choices = choices, .losses_end = &plan->losses};
    arena_init(&plan->arena, SIZE_MAX / 4);
    TRY(pg_source_query(source, tables_sql, choices->schema, table_add, plan, why));
    if (!plan->tables)
        return err_set(
            why, ERR_INVALID,
            "the schema %s has no tables: check the database in the URL, or give --schema",
            choices->schema);
    TRY(transaction_begin(plan, why));
    for (struct pg_table *t = plan->tables; t; t = t->next)
        TRY(pg_table_define(plan, t, why));
    TRY(pg_losses_of_schema_add(plan, why));
    return plan->lacks_memory ? ERR_NOMEM : choices_check(plan, why);
}

void pg_plan_fini(struct pg_plan *plan)
{
    arena_fini(&plan->arena);
}
