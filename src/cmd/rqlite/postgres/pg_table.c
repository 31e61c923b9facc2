/* pg_table.c — turns the definition of one table into SQL for SQLite, and into losses. */
#include "pg_catalog.h"
#include "pg_plan.h"

#include <rq/util/text.h>

enum { COLUMNS_MAX = 1600 /* of a table in PostgreSQL */ };

struct definition {
    struct pg_plan *plan;
    struct pg_table *table;
    struct buf create, indexes, select;
    struct buf part; /* an expression, until it is known to be translated */

    /* A generated column can name later ones, so all are read before the first is defined. */
    const char **fields[COLUMNS_MAX]; /* by enum pg_column_field; NULL for NULL */
    struct postgres_column columns[COLUMNS_MAX];
    bool is_generated[COLUMNS_MAX];
    struct postgres_scope scope;

    struct buf keys;                       /* of the index whose rows are being read */
    enum postgres_translation translation; /* the worst of their results */
};

static bool is_true(const char *field)
{
    return field && strcmp(field, "t") == 0;
}

static const char *text_of(struct slice field)
{
    return (const char *)field.data;
}

static void loss_add(struct definition *d, const char *kind, const char *member, const char *detail)
{
    pg_loss_add(d->plan, kind, pg_plan_member_name(d->plan, d->table, slice_str(member)), detail);
}

static void name_put(struct buf *out, const char *before, const char *name, const char *after)
{
    (void)buf_append_str(out, before);
    text_quote(out, slice_str(name), '"');
    (void)buf_append_str(out, after);
}

static void part_put(struct definition *d, const char *before, const char *after)
{
    d->plan->lacks_memory |= d->part.failed != 0;
    (void)buf_append_str(&d->create, before);
    (void)buf_append_slice(&d->create, buf_slice(&d->part));
    (void)buf_append_str(&d->create, after);
}

/* ---- columns --------------------------------------------------------------------------------- */

static bool list_has(struct slice list, const char *name)
{
    while (list.len > 0)
        if (slice_equal_str(text_cut(&list, ','), name))
            return true;
    return false;
}

static enum postgres_form form_of_type(const char **f)
{
    if (is_true(f[PG_COLUMN_IGNORES_DIFFERENCES]))
        return POSTGRES_OTHER;
    if (is_true(f[PG_COLUMN_IS_ARRAY]))
        return POSTGRES_ARRAY;
    if (f[PG_COLUMN_LABELS])
        return POSTGRES_ENUM;
    if (is_true(f[PG_COLUMN_IS_WHOLE]))
        return POSTGRES_WHOLE;
    return postgres_form_of(slice_str(f[PG_COLUMN_TYPE]));
}

static enum postgres_form form_choose(struct definition *d, const char **f)
{
    const char *name = pg_plan_member_name(d->plan, d->table, slice_str(f[PG_COLUMN_NAME]));
    const enum postgres_form form = form_of_type(f);

    if (list_has(d->plan->choices->as_text, name))
        return POSTGRES_OTHER;
    if (form == POSTGRES_OTHER)
        pg_loss_add(d->plan, "type", name,
                    is_true(f[PG_COLUMN_IGNORES_DIFFERENCES])
                        ? "a collation that is not deterministic"
                        : f[PG_COLUMN_TYPE]);
    if (form != POSTGRES_DECIMAL || !pg_loss_is_accepted(d->plan->choices, "rounding", name))
        return form;
    pg_loss_add(d->plan, "rounding", name, "");
    return POSTGRES_ROUNDED;
}

static int column_take(void *ctx, const struct slice *row, struct err_text *)
{
    struct definition *d = ctx;
    const char **f = arena_alloc(&d->plan->arena, PG_COLUMN_FIELDS * sizeof(*f));

    if (!f || d->scope.count == COLUMNS_MAX)
        return ERR_NOMEM;
    for (int i = 0; i < PG_COLUMN_FIELDS; i++)
        f[i] = row[i].data ? pg_plan_keep(d->plan, row[i]) : NULL;
    d->fields[d->scope.count] = f;
    d->columns[d->scope.count++] = (struct postgres_column){
        .name = f[PG_COLUMN_NAME], .type = f[PG_COLUMN_TYPE], .form = form_choose(d, f)};
    return 0;
}

/* JSON cannot say that an array begins at another subscript than 1. PostgreSQL prints such a one with a
 * bracket, and it then arrives in a form that is refused. */
static void selection_add(struct definition *d, const struct postgres_column *c)
{
    (void)buf_append_str(&d->select, buf_len(&d->select) == 0 ? "SELECT " : ", ");
    if (c->form == POSTGRES_ARRAY) {
        name_put(&d->select, "CASE WHEN array_dims(", c->name, ") ~ '\\[(?!1:)' THEN ");
        name_put(&d->select, "'array ' || ", c->name, "::text ELSE ");
        name_put(&d->select, "to_json(", c->name, ")::text END");
    } else {
        name_put(&d->select, "", c->name, "");
    }
}

/* INTEGER PRIMARY KEY would make up a key for a row without one, which PostgreSQL refuses. */
static void type_put(struct definition *d, const struct postgres_column *c, const char **f)
{
    const bool is_integer_key =
        (c->form == POSTGRES_INTEGER || c->form == POSTGRES_WHOLE) && is_true(f[PG_COLUMN_IS_KEY]);

    if (is_integer_key && is_true(f[PG_COLUMN_COUNTS_ALONE])) {
        (void)buf_append_str(&d->create, "INTEGER PRIMARY KEY AUTOINCREMENT");
        d->table->sequence = f[PG_COLUMN_SEQUENCE];
    } else {
        (void)buf_append_str(&d->create,
                             is_integer_key ? "BIGINT" : postgres_form_declared(c->form));
        if (f[PG_COLUMN_SEQUENCE])
            loss_add(d, "sequence", c->name, f[PG_COLUMN_SEQUENCE]);
    }
    if (is_true(f[PG_COLUMN_IS_NOT_NULL]))
        (void)buf_append_str(&d->create, " NOT NULL");
}

static void default_put(struct definition *d, const struct postgres_column *c,
                        const char *expression)
{
    const char *zone = pg_source_time_zone(d->plan->source);

    buf_truncate(&d->part, 0);
    const enum postgres_translation result =
        postgres_default_translate(slice_str(expression), c, d->scope.spelling, &d->part);
    if (result == POSTGRES_UNTRANSLATED || result == POSTGRES_FOLDS_ASCII) {
        loss_add(d, "default", c->name, expression);
        return;
    }
    if (result == POSTGRES_USES_UTC && !text_is_one_of(slice_str(zone), "UTC Etc/UTC GMT Etc/GMT"))
        loss_add(d, "time-zone", c->name, zone);
    part_put(d, " DEFAULT (", ")");
}

/* Returns false if the column becomes an ordinary one. */
static bool generation_put(struct definition *d, const struct postgres_column *c, const char **f)
{
    buf_truncate(&d->part, 0);
    if (is_true(f[PG_COLUMN_IS_KEY]) ||
        postgres_expression_translate(slice_str(f[PG_COLUMN_EXPRESSION]), &d->scope, c, &d->part) !=
            POSTGRES_TRANSLATED) {
        loss_add(d, "generated", c->name, f[PG_COLUMN_EXPRESSION]);
        return false;
    }
    part_put(d, " GENERATED ALWAYS AS (", ") ");
    (void)buf_append_str(&d->create, f[PG_COLUMN_GENERATION]);
    return true;
}

/* What PostgreSQL's type has refused. */
static void type_check_put(struct definition *d, const struct postgres_column *c, const char **f)
{
    if (c->form == POSTGRES_BOOLEAN) {
        name_put(&d->create, " CHECK (", c->name, " IN (0, 1))");
    } else if (c->form == POSTGRES_ENUM) {
        name_put(&d->create, " CHECK (", c->name, " IN (");
        (void)buf_printf(&d->create, "%s))", f[PG_COLUMN_LABELS]);
    } else if (f[PG_COLUMN_LENGTH]) {
        name_put(&d->create, " CHECK (length(", c->name, ") <= ");
        (void)buf_printf(&d->create, "%s)", f[PG_COLUMN_LENGTH]);
    }
}

static void column_define(struct definition *d, size_t i)
{
    const struct postgres_column *c = &d->columns[i];
    const char **f = d->fields[i];

    d->plan->depends_on_spelling |= postgres_form_is_spelled(c->form);
    selection_add(d, c);
    name_put(&d->create, i == 0 ? "\n  " : ",\n  ", c->name, " ");
    type_put(d, c, f);
    if (f[PG_COLUMN_GENERATION])
        d->is_generated[i] = generation_put(d, c, f);
    else if (f[PG_COLUMN_EXPRESSION] && !f[PG_COLUMN_SEQUENCE])
        default_put(d, c, f[PG_COLUMN_EXPRESSION]);
    type_check_put(d, c, f);
}

/* ---- constraints and indexes ----------------------------------------------------------------- */

/* Stored rows may violate a check that is NOT VALID, and SQLite would take that for damage. */
static int check_take(void *ctx, const struct slice *row, struct err_text *)
{
    struct definition *d = ctx;
    struct postgres_scope scope = d->scope;
    const char *name = text_of(row[PG_CHECK_NAME]);

    if (!is_true(text_of(row[PG_CHECK_IS_VALID]))) {
        loss_add(d, "check", name, "it is NOT VALID: VALIDATE CONSTRAINT would let it be copied");
        return 0;
    }
    for (size_t i = 0; i < scope.count; i++)
        if (slice_equal_str(row[PG_CHECK_COLUMN], d->columns[i].name))
            scope.value = &d->columns[i];
    buf_truncate(&d->part, 0);
    const enum postgres_translation result =
        postgres_expression_translate(row[PG_CHECK_EXPRESSION], &scope, NULL, &d->part);
    if (result != POSTGRES_TRANSLATED)
        loss_add(d, result == POSTGRES_FOLDS_ASCII ? "ascii" : "check", name,
                 text_of(row[PG_CHECK_EXPRESSION]));
    if (result != POSTGRES_UNTRANSLATED) {
        name_put(&d->create, ",\n  CONSTRAINT ", name, " ");
        part_put(d, "CHECK (", ")");
    }
    return 0;
}

static void index_expression_add(struct definition *d, struct slice expression)
{
    const enum postgres_translation result =
        postgres_expression_translate(expression, &d->scope, NULL, &d->keys);

    if (result != POSTGRES_TRANSLATED && d->translation != POSTGRES_UNTRANSLATED)
        d->translation = result;
}

static void index_define(struct definition *d, const struct slice *row)
{
    const char *name = text_of(row[PG_INDEX_NAME]), *definition = text_of(row[PG_INDEX_DEFINITION]);

    if (d->translation == POSTGRES_UNTRANSLATED) {
        pg_loss_add(d->plan, "index", name, definition);
        return;
    }
    if (d->translation == POSTGRES_FOLDS_ASCII)
        pg_loss_add(d->plan, "ascii", name, definition);
    if (is_true(text_of(row[PG_INDEX_HAS_OWN_RULES])))
        pg_loss_add(d->plan, "uniqueness", name, "it is DEFERRABLE, or has NULLS NOT DISTINCT");
    if (!is_true(text_of(row[PG_INDEX_IS_PRIMARY]))) {
        const bool is_unique = is_true(text_of(row[PG_INDEX_IS_UNIQUE]));
        name_put(&d->indexes, is_unique ? "CREATE UNIQUE INDEX " : "CREATE INDEX ", name, " ON ");
        name_put(&d->indexes, "", d->table->name, " (");
        (void)buf_append_slice(&d->indexes, buf_slice(&d->keys));
        (void)buf_append_str(&d->indexes, ";\n");
    } else if (!d->table->sequence) {
        (void)buf_append_str(&d->create, ",\n  PRIMARY KEY (");
        (void)buf_append_slice(&d->create, buf_slice(&d->keys));
    }
}

static int index_key_take(void *ctx, const struct slice *row, struct err_text *)
{
    struct definition *d = ctx;

    if (!is_true(text_of(row[PG_INDEX_IS_ORDINARY])))
        d->translation = POSTGRES_UNTRANSLATED;
    if (slice_begins_with(row[PG_INDEX_KEY],
                          "('")) /* SQLite would take a lone string for a column */
        (void)buf_append_byte(&d->keys, '+');
    index_expression_add(d, row[PG_INDEX_KEY]);
    if (is_true(text_of(row[PG_INDEX_KEY_DESCENDS])))
        (void)buf_append_str(&d->keys, " DESC");
    if (!is_true(text_of(row[PG_INDEX_KEY_IS_LAST])))
        return buf_append_str(&d->keys, ", ");
    (void)buf_append_str(&d->keys, row[PG_INDEX_PREDICATE].data ? ") WHERE " : ")");
    if (row[PG_INDEX_PREDICATE].data)
        index_expression_add(d, row[PG_INDEX_PREDICATE]);
    TRY(d->keys.failed);
    index_define(d, row);
    buf_truncate(&d->keys, 0);
    d->translation = POSTGRES_TRANSLATED;
    return 0;
}

static int foreign_key_take(void *ctx, const struct slice *row, struct err_text *)
{
    struct definition *d = ctx;

    if (!row[PG_FOREIGN_KEY_CLAUSE].data) {
        loss_add(d, "foreign-key", text_of(row[PG_FOREIGN_KEY_NAME]),
                 text_of(row[PG_FOREIGN_KEY_DEFINITION]));
        return 0;
    }
    return buf_printf(&d->create, ",\n  %s", text_of(row[PG_FOREIGN_KEY_CLAUSE]));
}

/* ---- the whole table ------------------------------------------------------------------------- */

static int catalog_read(struct definition *d, const char *sql, pg_row_fn *each,
                        struct err_text *why)
{
    return pg_source_query(d->plan->source, sql, d->table->oid, each, d, why);
}

static int results_keep(struct definition *d)
{
    struct pg_table *t = d->table;

    t->create = pg_plan_keep_buf(d->plan, &d->create);
    t->indexes = pg_plan_keep_buf(d->plan, &d->indexes);
    t->select = pg_plan_keep_buf(d->plan, &d->select);
    t->columns = arena_alloc(&d->plan->arena, d->scope.count * sizeof(*t->columns));
    t->is_generated = arena_alloc(&d->plan->arena, d->scope.count * sizeof(*t->is_generated));
    if (!t->columns || !t->is_generated)
        return ERR_NOMEM;
    t->column_count = d->scope.count;
    memcpy(t->columns, d->columns, t->column_count * sizeof(*t->columns));
    memcpy(t->is_generated, d->is_generated, t->column_count * sizeof(*t->is_generated));
    return 0;
}

static int define(struct definition *d, struct err_text *why)
{
    TRY(catalog_read(d, pg_catalog_columns, column_take, why));
    if (d->scope.count == 0)
        return err_set(why, ERR_INVALID,
                       "the table %s has no column, and SQLite needs one: add one", d->table->name);
    name_put(&d->create, "CREATE TABLE ", d->table->name, " (");
    for (size_t i = 0; i < d->scope.count; i++)
        column_define(d, i);
    TRY(catalog_read(d, pg_catalog_indexes, index_key_take, why));
    TRY(catalog_read(d, pg_catalog_checks, check_take, why));
    TRY(catalog_read(d, pg_catalog_foreign_keys, foreign_key_take, why));
    (void)buf_append_str(&d->create, "\n);\n");
    (void)buf_printf(&d->select, " FROM %s", d->table->relation);
    return results_keep(d);
}

int pg_table_define(struct pg_plan *plan, struct pg_table *t, struct err_text *why)
{
    struct definition *d = mem_zalloc(sizeof(*d));

    if (!d)
        return ERR_NOMEM;
    struct buf *const texts[] = {&d->create, &d->indexes, &d->select, &d->part, &d->keys};
    enum { TEXT_COUNT = sizeof(texts) / sizeof(texts[0]) };
    d->plan = plan;
    d->table = t;
    d->scope.columns = d->columns;
    d->scope.spelling = plan->choices->spelling;
    d->translation = POSTGRES_TRANSLATED;
    for (size_t i = 0; i < TEXT_COUNT; i++)
        buf_init(texts[i], PG_TEXT_BYTES_MAX);
    const int rc = define(d, why);
    for (size_t i = 0; i < TEXT_COUNT; i++)
        buf_fini(texts[i]);
    mem_free(d);
    return rc;
}
