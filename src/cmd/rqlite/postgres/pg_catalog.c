/* pg_catalog.c — the texts of the queries of pg_catalog.h. */
#include "pg_catalog.h"

/* quote_ident() would leave out the quotes of words that only SQLite reserves. */
#define QUOTED(name) "'\"' || replace(" name ", '\"', '\"\"') || '\"'"

/* The type of each column, and all types below it while they are domains. */
#define WITH_TYPES                                                                                 \
    "WITH RECURSIVE types(attnum, type, modifier) AS ("                                            \
    "  SELECT attnum, atttypid, atttypmod FROM pg_attribute"                                       \
    "  WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped"                                    \
    "  UNION ALL SELECT attnum, typbasetype, typtypmod FROM types JOIN pg_type ON oid = type"      \
    "  WHERE typtype = 'd')"

/* A modifier is stored as 4 more than its value. That of numeric has the scale in its 11 lowest bits, as a
 * signed number. */
const char pg_catalog_columns[] = WITH_TYPES
    " SELECT attname, format_type(t.oid, NULL), typcategory = 'A',"
    "  CASE typtype WHEN 'e' THEN array_to_string(ARRAY(SELECT '''' || replace(enumlabel, '''', "
    "'''''')"
    "   || '''' FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder), ', ') END,"
    "  CASE WHEN t.oid IN ('varchar'::regtype, 'bpchar'::regtype) AND modifier > 4 THEN modifier - "
    "4 END,"
    "  t.oid = 'numeric'::regtype AND modifier > 4 AND (modifier - 4) & 2047 NOT BETWEEN 1 AND "
    "1023,"
    "  attcollation IN (SELECT oid FROM pg_collation WHERE NOT collisdeterministic),"
    "  attnotnull OR attnum IN (SELECT attnum FROM types JOIN pg_type ON oid = type WHERE "
    "typnotnull),"
    "  coalesce(pg_get_expr(adbin, adrelid),"
    "   (SELECT pg_get_expr(typdefaultbin, 0) FROM pg_type WHERE oid = atttypid)),"
    "  CASE attgenerated WHEN 's' THEN 'STORED' WHEN 'v' THEN 'VIRTUAL' END,"
    "  s.seqrelid::regclass,"
    "  s.seqincrement = 1 AND NOT s.seqcycle AND NOT EXISTS (SELECT FROM pg_depend"
    "   JOIN pg_attrdef o ON o.oid = objid JOIN pg_class c ON c.oid = o.adrelid"
    "   WHERE classid = o.tableoid AND refclassid = c.tableoid AND refobjid = s.seqrelid"
    "   AND o.oid IS DISTINCT FROM d.oid AND NOT c.relispartition),"
    "  EXISTS (SELECT FROM pg_constraint WHERE conrelid = $1 AND contype = 'p' AND conkey = "
    "ARRAY[attnum])"
    " FROM types JOIN pg_attribute USING (attnum) JOIN pg_type t ON t.oid = type AND typtype <> 'd'"
    " LEFT JOIN pg_attrdef d ON adrelid = $1 AND adnum = attnum"
    " LEFT JOIN pg_sequence s ON s.seqrelid = coalesce("
    "  CASE WHEN attidentity <> '' THEN pg_get_serial_sequence($1::regclass::text, "
    "attname)::regclass END,"
    "  (SELECT refobjid FROM pg_depend WHERE classid = d.tableoid AND objid = d.oid AND "
    "pg_get_expr(adbin,"
    "   adrelid) = format('nextval(%L::regclass)', refobjid::regclass) LIMIT 1))"
    " WHERE attrelid = $1 ORDER BY attnum";

const char pg_catalog_checks[] = WITH_TYPES
    " SELECT conname, pg_get_expr(conbin, conrelid), NULL, convalidated FROM pg_constraint"
    "  WHERE conrelid = $1 AND contype = 'c'"
    " UNION ALL SELECT conname, pg_get_expr(conbin, 0), attname, convalidated FROM types"
    "  JOIN pg_attribute USING (attnum) JOIN pg_constraint ON contypid = type"
    "  WHERE attrelid = $1 AND contype = 'c' ORDER BY 1, 3";

/* An index that is not valid may lack rows, but one that is ready already rejects duplicates. */
const char pg_catalog_indexes[] =
    "SELECT relname, pg_get_indexdef(indexrelid) || CASE WHEN indisvalid THEN '' ELSE ' (invalid)' "
    "END,"
    "  indisvalid AND amname IN ('btree', 'hash') AND NOT indisexclusion AND NOT EXISTS (SELECT"
    "   FROM pg_collation WHERE oid = indcollation[n - 1] AND NOT collisdeterministic AND oid NOT "
    "IN"
    "   (SELECT attcollation FROM pg_attribute WHERE attrelid = indrelid AND attnum = indkey[n - "
    "1])),"
    "  indisprimary, indisunique,"
    "  NOT indimmediate OR to_jsonb(i) ->> 'indnullsnotdistinct' = 'true',"
    "  pg_get_expr(indpred, indrelid), pg_get_indexdef(indexrelid, n, false),"
    "  indoption[n - 1] & 1 = 1, n = indnkeyatts"
    " FROM pg_index i JOIN pg_class c ON c.oid = indexrelid JOIN pg_am ON pg_am.oid = relam,"
    "  generate_series(1, indnkeyatts) AS n"
    " WHERE indrelid = $1 ORDER BY relname, n";

#define COLUMN_LIST(table, numbers)                                                                \
    "(SELECT string_agg(" QUOTED("attname") ", ', ' ORDER BY n) FROM unnest(" numbers              \
                                            ") WITH ORDINALITY AS k(attnum, n) JOIN pg_attribute " \
                                            "USING (attnum) WHERE attrelid = " table ")"
#define ACTION(event, code)                                                                        \
    "coalesce(' ON " event " ' || CASE " code " WHEN 'r' THEN 'RESTRICT' WHEN 'c' THEN 'CASCADE'"  \
    " WHEN 'n' THEN 'SET NULL' WHEN 'd' THEN 'SET DEFAULT' END, '')"

/* clang-format off */
const char pg_catalog_foreign_keys[] =
    "SELECT conname, pg_get_constraintdef(k.oid),"
    "  CASE WHEN convalidated AND parent.relnamespace = child.relnamespace AND NOT parent.relispartition"
    "   AND (confmatchtype = 's' OR cardinality(conkey) = 1)"
    "   AND to_jsonb(k) ->> 'confdelsetcols' IS NULL AND to_jsonb(k) ->> 'conperiod' IS DISTINCT FROM 'true'"
    "  THEN 'CONSTRAINT ' || " QUOTED("conname") " || ' FOREIGN KEY (' || " COLUMN_LIST("conrelid", "conkey")
    "   || ') REFERENCES ' || " QUOTED("parent.relname") " || ' (' || " COLUMN_LIST("confrelid", "confkey")
    "   || ')' || " ACTION("DELETE", "confdeltype") " || " ACTION("UPDATE", "confupdtype")
    "   || CASE WHEN condeferred THEN ' DEFERRABLE INITIALLY DEFERRED' ELSE '' END END"
    " FROM pg_constraint k JOIN pg_class child ON child.oid = conrelid"
    "  JOIN pg_class parent ON parent.oid = confrelid"
    " WHERE conrelid = $1 AND contype = 'f' AND conparentid = 0 ORDER BY conname";
/* clang-format on */
