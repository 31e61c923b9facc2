/* pg_plan.h — reads the catalog of PostgreSQL, and decides what becomes of each object: SQL for SQLite, or a
 * loss (docs/reference/from-postgresql.md). */
#ifndef RQ_SHELL_PG_PLAN_H
#define RQ_SHELL_PG_PLAN_H

#include "pg_source.h"

#include <rq/shell_text/postgres.h>
#include <rq/util/mem.h>

enum { PG_TEXT_BYTES_MAX = 1 << 26 };

struct pg_choices { /* the lists are separated by commas */
    const char *schema;
    struct slice accepted; /* KIND or KIND:NAME */
    struct slice as_text;  /* TABLE.COLUMN */
    struct postgres_spelling spelling;
};

struct pg_loss {
    struct pg_loss *next;
    const char *kind, *name;
    const char *detail; /* may be "" */
};

struct pg_table {
    struct pg_table *next;
    const char *oid, *name;
    const char *relation;    /* for FROM in PostgreSQL */
    uint64_t estimated_rows; /* 0: unknown */

    struct postgres_column *columns;
    bool *is_generated; /* for each column: SQLite computes it */
    size_t column_count;

    const char *select;   /* for PostgreSQL: all columns */
    const char *sequence; /* in PostgreSQL, if the key has AUTOINCREMENT; otherwise NULL */
    const char *create;   /* for SQLite: before the rows */
    const char *indexes;  /* after the rows; each statement ends a line */
};

struct pg_plan {
    struct pg_table *tables;
    struct pg_loss *losses; /* in the order of their discovery */
    bool depends_on_spelling;

    /* private */
    struct pg_source *source;
    const struct pg_choices *choices;
    struct pg_loss **losses_end;
    struct arena arena;
    bool lacks_memory;
};

/* Begins a transaction that sees one state, and locks the tables against changes of their definition.
 * source, choices: borrowed as long as the plan exists.
 * In any case, call pg_plan_fini. Returns 0; ERR_INVALID, ERR_NOMEM, or an error of pg_source_query. */
int pg_plan_make(struct pg_plan *plan, struct pg_source *source, const struct pg_choices *choices,
                 struct err_text *why) MUST_USE;
void pg_plan_fini(struct pg_plan *plan);

/* ---- pg_loss.c ------------------------------------------------------------------------------- */

/* Returns what happens to the objects of a kind of loss; NULL if there is no such kind. */
const char *pg_loss_effect(struct slice kind);
/* Returns the kinds, in the order in which they are shown; NULL after the last one. */
const char *pg_loss_kind_at(size_t position);
bool pg_loss_is_accepted(const struct pg_choices *choices, const char *kind, const char *name);
/* The texts are copied. */
void pg_loss_add(struct pg_plan *plan, const char *kind, const char *name, const char *detail);
/* Adds the objects that are no part of a table's definition. */
int pg_losses_of_schema_add(struct pg_plan *plan, struct err_text *why) MUST_USE;

/* ---- for the files of the plan --------------------------------------------------------------- */

/* These return memory of the plan. If there is none, they set lacks_memory, and return "". */
const char *pg_plan_keep(struct pg_plan *plan, struct slice text);
const char *pg_plan_keep_buf(struct pg_plan *plan, const struct buf *text);
const char *pg_plan_member_name(struct pg_plan *plan, const struct pg_table *t,
                                struct slice member);

/* pg_table.c: completes a table that has its first four members. */
int pg_table_define(struct pg_plan *plan, struct pg_table *t, struct err_text *why) MUST_USE;

#endif
