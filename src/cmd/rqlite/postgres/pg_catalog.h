/* pg_catalog.h — the queries that describe one table of PostgreSQL 12 or later, and the columns of their
 * results. $1 is the oid of the table. */
#ifndef RQ_SHELL_PG_CATALOG_H
#define RQ_SHELL_PG_CATALOG_H

extern const char pg_catalog_columns[];
enum pg_column_field {
    PG_COLUMN_NAME,
    PG_COLUMN_TYPE, /* without a modifier; of a domain, the type that it is based on */
    PG_COLUMN_IS_ARRAY,
    PG_COLUMN_LABELS,              /* of an enum, as a list in SQL; otherwise NULL */
    PG_COLUMN_LENGTH,              /* of varchar(n) and char(n); otherwise NULL */
    PG_COLUMN_IS_WHOLE,            /* numeric(p, 0) */
    PG_COLUMN_IGNORES_DIFFERENCES, /* its collation can take different texts for equal */
    PG_COLUMN_IS_NOT_NULL,
    PG_COLUMN_EXPRESSION,   /* of its default or its generation; may be NULL */
    PG_COLUMN_GENERATION,   /* "STORED", "VIRTUAL" or NULL */
    PG_COLUMN_SEQUENCE,     /* whose next value is its default; may be NULL */
    PG_COLUMN_COUNTS_ALONE, /* that sequence serves only this column, in steps of 1 */
    PG_COLUMN_IS_KEY,       /* it is the whole primary key */
    PG_COLUMN_FIELDS,
};

extern const char pg_catalog_checks[];
enum pg_check_field {
    PG_CHECK_NAME,
    PG_CHECK_EXPRESSION,
    PG_CHECK_COLUMN, /* for the check of a domain; otherwise NULL */
    PG_CHECK_IS_VALID,
};

/* One row for each key of each index. */
extern const char pg_catalog_indexes[];
enum pg_index_field {
    PG_INDEX_NAME,
    PG_INDEX_DEFINITION,
    PG_INDEX_IS_ORDINARY, /* a B-tree or a hash, and no exclusion constraint */
    PG_INDEX_IS_PRIMARY,
    PG_INDEX_IS_UNIQUE,
    PG_INDEX_HAS_OWN_RULES, /* DEFERRABLE, or NULLS NOT DISTINCT */
    PG_INDEX_PREDICATE,     /* may be NULL */
    PG_INDEX_KEY,
    PG_INDEX_KEY_DESCENDS,
    PG_INDEX_KEY_IS_LAST,
};

extern const char pg_catalog_foreign_keys[];
enum pg_foreign_key_field {
    PG_FOREIGN_KEY_NAME,
    PG_FOREIGN_KEY_DEFINITION,
    PG_FOREIGN_KEY_CLAUSE, /* for SQLite; NULL: there is none with the same meaning */
};

#endif
