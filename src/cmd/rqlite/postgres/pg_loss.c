/* pg_loss.c — the kinds of what a copy cannot carry over, and the objects that are lost as a whole. */
#include "pg_plan.h"

#include <rq/util/text.h>

static const struct {
    const char *name, *effect;
} kinds[] = {
    {"schema", "left out, with its tables; --schema copies one to another database"},
    {"foreign-table", "left out"},
    {"large-object", "left out; columns keep only their numbers"},
    {"type", "stored as the text that PostgreSQL prints, and compared as such"},
    {"rounding", "numbers with more than 15 digits are rounded"},
    {"inheritance", "each table keeps only its own rows"},
    {"partition",
     "merged into one table, without the constraints, defaults and indexes of single partitions"},
    {"sequence", "left out; the application must supply these numbers"},
    {"default", "left out"},
    {"time-zone", "this default takes the time in UTC, not in the time zone of the session"},
    {"generated", "an ordinary column with the present values"},
    {"check", "left out"},
    {"index", "left out, with any constraint that it enforces"},
    {"uniqueness", "checked at once, and NULLs always count as different"},
    {"ascii", "kept, but lower() and upper() change only the letters A to Z"},
    {"foreign-key", "left out"},
    {"view", "left out, with any stored rows; create it again in SQLite's dialect"},
    {"trigger", "left out"},
    {"function", "left out"},
    {"extension", "left out"},
    {"policy", "left out, so each reader of the table sees all rows"},
    {"privilege", "left out; give permissions with the flag -auth"},
    {"comment", "left out"},
};
enum { KIND_COUNT = sizeof(kinds) / sizeof(kinds[0]) };

/* Each row is a kind and a name. What belongs to a partition is named after its whole table. */
static const char losses_sql[] =
    "WITH own AS (SELECT oid FROM pg_namespace WHERE nspname = $1),"
    " rel AS (SELECT c.*, root.relname::text AS name FROM pg_class c"
    "  JOIN pg_class root ON root.oid = coalesce(pg_partition_root(c.oid), c.oid)"
    "  WHERE root.relnamespace IN (TABLE own) AND c.relkind IN ('r', 'p')),"
    " defaults AS (SELECT attrelid, attname, pg_get_expr(adbin, adrelid) AS expression FROM rel"
    "  JOIN pg_attribute ON attrelid = rel.oid AND attnum > 0 AND NOT attisdropped"
    "  LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)),"
    " extended AS (SELECT classid, objid FROM pg_depend WHERE deptype = 'e'),"
    " other AS (SELECT * FROM pg_class WHERE relnamespace IN (TABLE own) AND NOT relispartition"
    "  AND (tableoid, oid) NOT IN (TABLE extended))"
    " SELECT 'schema', nspname::text FROM pg_namespace n WHERE nspname NOT IN ($1, "
    "'information_schema')"
    "  AND nspname !~ '^pg_' AND (oid IN (SELECT pronamespace FROM pg_proc"
    "   WHERE (tableoid, oid) NOT IN (TABLE extended)) OR oid IN (SELECT relnamespace FROM pg_class"
    "   WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND oid NOT IN (SELECT oid FROM rel)))"
    " UNION SELECT 'foreign-table', relname FROM other WHERE relkind = 'f'"
    " UNION SELECT 'view', relname FROM other WHERE relkind IN ('v', 'm')"
    " UNION SELECT 'sequence', relname FROM other s WHERE relkind = 'S' AND NOT EXISTS (SELECT"
    "  FROM pg_depend WHERE refobjid = s.oid AND classid = 'pg_attrdef'::regclass) AND NOT EXISTS"
    "  (SELECT FROM pg_depend WHERE objid = s.oid AND deptype = 'i')"
    " UNION SELECT 'large-object', 'all' WHERE EXISTS (SELECT FROM pg_largeobject_metadata)"
    " UNION SELECT 'inheritance', name FROM rel WHERE relkind = 'r' AND NOT relispartition"
    "  AND oid IN (SELECT inhparent FROM pg_inherits UNION SELECT inhrelid FROM pg_inherits)"
    " UNION SELECT 'partition', name FROM rel WHERE relispartition AND oid IN ("
    "  SELECT conrelid FROM pg_constraint WHERE conislocal AND conparentid = 0 AND coninhcount = 0"
    "  UNION SELECT part.attrelid FROM defaults part JOIN defaults whole USING (attname)"
    "   WHERE whole.attrelid = pg_partition_root(part.attrelid)"
    "   AND part.expression IS DISTINCT FROM whole.expression"
    "  UNION SELECT indrelid FROM pg_index WHERE indexrelid NOT IN (SELECT inhrelid FROM "
    "pg_inherits))"
    " UNION SELECT 'trigger', name || '.' || tgname FROM rel JOIN pg_trigger ON tgrelid = rel.oid"
    "  WHERE NOT tgisinternal"
    " UNION SELECT 'trigger', name || '.' || rulename FROM rel JOIN pg_rewrite ON ev_class = "
    "rel.oid"
    " UNION SELECT 'function', proname FROM pg_proc WHERE pronamespace IN (TABLE own)"
    "  AND (tableoid, oid) NOT IN (TABLE extended)"
    " UNION SELECT 'extension', extname FROM pg_extension WHERE extname <> 'plpgsql'"
    " UNION SELECT 'policy', name FROM rel WHERE relrowsecurity"
    " UNION SELECT 'privilege', name FROM rel WHERE EXISTS (SELECT FROM aclexplode(relacl)"
    "  WHERE grantee <> relowner) OR oid IN (SELECT attrelid FROM pg_attribute WHERE attacl <> "
    "'{}')"
    " UNION SELECT 'comment', name FROM rel JOIN pg_description ON objoid = rel.oid"
    "  AND classoid = 'pg_class'::regclass"
    " ORDER BY 2";

const char *pg_loss_kind_at(size_t position)
{
    return position < KIND_COUNT ? kinds[position].name : NULL;
}

const char *pg_loss_effect(struct slice kind)
{
    for (size_t i = 0; i < KIND_COUNT; i++)
        if (slice_equal_str(kind, kinds[i].name))
            return kinds[i].effect;
    return NULL;
}

bool pg_loss_is_accepted(const struct pg_choices *choices, const char *kind, const char *name)
{
    for (struct slice rest = choices->accepted; rest.len > 0;) {
        struct slice item = text_cut(&rest, ',');
        if (text_take(&item, kind) &&
            (item.len == 0 || (text_take(&item, ":") && slice_equal_str(item, name))))
            return true;
    }
    return false;
}

void pg_loss_add(struct pg_plan *plan, const char *kind, const char *name, const char *detail)
{
    struct pg_loss *loss = arena_alloc(&plan->arena, sizeof(*loss));

    plan->lacks_memory |= !loss;
    if (!loss)
        return;
    *loss = (struct pg_loss){.kind = pg_plan_keep(plan, slice_str(kind)),
                             .name = pg_plan_keep(plan, slice_str(name)),
                             .detail = pg_plan_keep(plan, slice_str(detail))};
    *plan->losses_end = loss;
    plan->losses_end = &loss->next;
}

static int row_add(void *plan, const struct slice *row, struct err_text *)
{
    pg_loss_add(plan, (const char *)row[0].data, (const char *)row[1].data, "");
    return 0;
}

int pg_losses_of_schema_add(struct pg_plan *plan, struct err_text *why)
{
    return pg_source_query(plan->source, losses_sql, plan->choices->schema, row_add, plan, why);
}
