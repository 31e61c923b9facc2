/* pg_copy.c — writes the rows of PostgreSQL to a SQLite file, and reads them back.
 *
 * The checksum of a row runs over its columns. Its value after each column is summed over all rows, so the first
 * sum that differs names the column. */
#include "pg_copy.h"

#include "interrupt.h"
#include "progress.h"

#include <rq/util/clamp.h>
#include <rq/util/crc.h>
#include <rq/util/text.h>

#include <sqlite3.h>

enum { STEPS_BETWEEN_CHECKS = 100 * 1000, ROWS_BETWEEN_REPORTS = 1024, SHOWN_BYTES_MAX = 60 };

struct tally {
    uint64_t rows;
    uint64_t *sums; /* for each column */
};

struct copy {
    sqlite3 *db;
    const struct pg_table *table;
    struct postgres_spelling spelling;
    sqlite3_stmt *insert;
    struct buf scratch;
    struct tally sent, stored;
    struct progress progress;
};

static int failed(sqlite3 *db, const char *table, struct err_text *why)
{
    if (sqlite3_errcode(db) == SQLITE_INTERRUPT)
        return ERR_CANCELED;
    if (sqlite3_errcode(db) == SQLITE_FULL)
        return err_set(why, ERR_SQL, "the disk of %s is full: TMPDIR selects another folder",
                       sqlite3_db_filename(db, "main"));
    return err_set(why, ERR_SQL, "SQLite%s%s: %s", table ? ", table " : "", text_or(table, ""),
                   sqlite3_errmsg(db));
}

static int execute(sqlite3 *db, const char *sql, const char *table, struct err_text *why)
{
    if (!sql)
        return ERR_NOMEM;
    return sqlite3_exec(db, sql, NULL, NULL, NULL) == SQLITE_OK ? 0 : failed(db, table, why);
}

static int is_interrupted(void *)
{
    return interrupt_pending();
}

/* Nobody else uses the file, and it is discarded after any failure. So it needs no journal. */
int pg_copy_begin(sqlite3 **out, const char *file, const struct pg_plan *plan, struct err_text *why)
{
    if (sqlite3_open_v2(file, out, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, NULL) != SQLITE_OK)
        return failed(*out, NULL, why);
    sqlite3_progress_handler(*out, STEPS_BETWEEN_CHECKS, is_interrupted, NULL);
    TRY(execute(*out,
                "PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; PRAGMA foreign_keys=OFF;"
                " PRAGMA cache_size=-40000; PRAGMA threads=1; BEGIN",
                NULL, why));
    for (const struct pg_table *t = plan->tables; t; t = t->next)
        TRY(execute(*out, t->create, t->name, why));
    return 0;
}

/* ---- checksums ------------------------------------------------------------------------------- */

static uint32_t checksum_continue(uint32_t crc, const struct postgres_value *v)
{
    uint64_t head[2] = {(uint64_t)v->type, 0};
    const bool has_bytes = v->type == SQLITE_TEXT || v->type == SQLITE_BLOB;

    if (v->type == SQLITE_INTEGER)
        head[1] = (uint64_t)v->integer;
    else if (v->type == SQLITE_FLOAT && (v->real < 0 || v->real > 0)) /* -0.0 equals 0.0 */
        memcpy(&head[1], &v->real, sizeof(v->real));
    else if (has_bytes)
        head[1] = v->bytes.len;
    crc = crc32c(crc, head, sizeof(head));
    return has_bytes && v->bytes.len > 0 ? crc32c(crc, v->bytes.data, v->bytes.len) : crc;
}

static struct postgres_value stored_value(sqlite3_stmt *row, int column)
{
    struct postgres_value v = {.type = sqlite3_column_type(row, column)};

    if (v.type == SQLITE_INTEGER) {
        v.integer = sqlite3_column_int64(row, column);
    } else if (v.type == SQLITE_FLOAT) {
        v.real = sqlite3_column_double(row, column);
    } else {
        v.bytes.data = sqlite3_column_blob(row, column);
        v.bytes.len = (size_t)sqlite3_column_bytes(row, column);
    }
    return v;
}

static int rows_read_back(struct copy *c, struct err_text *why)
{
    char *sql = sqlite3_mprintf("SELECT * FROM \"%w\"", c->table->name);
    sqlite3_stmt *row = NULL;
    int rc = sql ? sqlite3_prepare_v2(c->db, sql, -1, &row, NULL) : SQLITE_NOMEM;

    sqlite3_free(sql);
    for (; rc == SQLITE_OK && sqlite3_step(row) == SQLITE_ROW; c->stored.rows++) {
        uint32_t crc = 0;
        for (size_t i = 0; i < c->table->column_count; i++) {
            const struct postgres_value v = stored_value(row, (int)i);
            crc = checksum_continue(crc, &v);
            c->stored.sums[i] += crc;
        }
    }
    if (rc == SQLITE_OK)
        rc = sqlite3_finalize(row);
    return rc == SQLITE_OK ? 0 : failed(c->db, c->table->name, why);
}

static int tallies_compare(const struct copy *c, struct err_text *why)
{
    const struct pg_table *t = c->table;

    if (c->sent.rows != c->stored.rows)
        return err_set(why, ERR_CORRUPT, "%s has %llu rows in PostgreSQL, but %llu in the copy",
                       t->name, (unsigned long long)c->sent.rows,
                       (unsigned long long)c->stored.rows);
    for (size_t i = 0; i < t->column_count; i++)
        if (c->sent.sums[i] != c->stored.sums[i])
            return err_set(
                why, ERR_CORRUPT,
                "SQLite has other values in %s.%s than PostgreSQL: to copy them as text, "
                "add --text %s.%s",
                t->name, t->columns[i].name, t->name, t->columns[i].name);
    return 0;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static int value_refuse(const struct pg_table *t, const struct postgres_column *column,
                        struct slice text, struct err_text *why)
{
    const bool may_round = column->form == POSTGRES_DECIMAL && !slice_equal_str(text, "NaN");

    return err_set(why, ERR_INVALID,
                   "%s.%s has a value without an exact form in SQLite (%.*s): add --text %s.%s%s",
                   t->name, column->name, (int)min_u64(text.len, SHOWN_BYTES_MAX),
                   (const char *)text.data, t->name, column->name,
                   may_round ? ", or --accept rounding" : "");
}

/* The bytes can be in the scratch buffer, which the next column may use. */
static int value_bind(sqlite3_stmt *s, int number, const struct postgres_value *v)
{
    switch (v->type) {
    case SQLITE_INTEGER:
        return sqlite3_bind_int64(s, number, v->integer);
    case SQLITE_FLOAT:
        return sqlite3_bind_double(s, number, v->real);
    case SQLITE_TEXT:
        return sqlite3_bind_text64(s, number, (const char *)v->bytes.data, v->bytes.len,
                                   SQLITE_TRANSIENT, SQLITE_UTF8);
    case SQLITE_BLOB:
        return sqlite3_bind_blob64(s, number, v->bytes.data, v->bytes.len, SQLITE_TRANSIENT);
    default:
        return sqlite3_bind_null(s, number);
    }
}

/* The value of a generated column counts for the checksum too, which so tests its translation. */
static int row_take(void *ctx, const struct slice *row, struct err_text *why)
{
    struct copy *c = ctx;
    const struct pg_table *t = c->table;
    uint32_t crc = 0;
    int bound = 0;

    for (size_t i = 0; i < t->column_count; i++) {
        struct postgres_value v = {.type = SQLITE_NULL};
        const int rc = row[i].data ? postgres_value_convert(t->columns[i].form, c->spelling, row[i],
                                                            &c->scratch, &v)
                                   : 0;
        if (rc)
            return rc == ERR_INVALID ? value_refuse(t, &t->columns[i], row[i], why) : rc;
        crc = checksum_continue(crc, &v);
        c->sent.sums[i] += crc;
        if (!t->is_generated[i] && value_bind(c->insert, ++bound, &v) != SQLITE_OK)
            return failed(c->db, t->name, why);
    }
    (void)sqlite3_step(c->insert);
    if (sqlite3_reset(c->insert) != SQLITE_OK)
        return failed(c->db, t->name, why);
    c->progress.rows = ++c->sent.rows;
    if (c->sent.rows % ROWS_BETWEEN_REPORTS == 0)
        progress_at(&c->progress, c->sent.rows);
    return 0;
}

static int insert_prepare(struct copy *c, struct err_text *why)
{
    sqlite3_str *text = sqlite3_str_new(c->db);
    const char *separator = "(";

    sqlite3_str_appendf(text, "INSERT INTO \"%w\" VALUES", c->table->name);
    for (size_t i = 0; i < c->table->column_count; i++) {
        if (!c->table->is_generated[i]) {
            sqlite3_str_appendf(text, "%s?", separator);
            separator = ", ";
        }
    }
    sqlite3_str_appendall(text, ")");
    char *sql = sqlite3_str_finish(text);
    const int rc = sql ? sqlite3_prepare_v2(c->db, sql, -1, &c->insert, NULL) : SQLITE_NOMEM;
    sqlite3_free(sql);
    return rc == SQLITE_OK ? 0 : failed(c->db, c->table->name, why);
}

/* ---- the sequence ---------------------------------------------------------------------------- */

/* SQLite continues after this number, or after the largest key if that is larger. */
static int position_take(void *ctx, const struct slice *row, struct err_text *why)
{
    const struct copy *c = ctx;
    char *sql = sqlite3_mprintf("DELETE FROM sqlite_sequence WHERE name = %Q;"
                                " INSERT INTO sqlite_sequence VALUES(%Q, CAST(%Q AS INTEGER))",
                                c->table->name, c->table->name, (const char *)row[0].data);
    const int rc = execute(c->db, sql, c->table->name, why);

    sqlite3_free(sql);
    return rc;
}

static int sequence_copy(struct copy *c, struct pg_source *source, struct err_text *why)
{
    char *sql =
        sqlite3_mprintf("SELECT last_value - (NOT is_called)::int FROM %s", c->table->sequence);
    const int rc = sql ? pg_source_query(source, sql, NULL, position_take, c, why) : ERR_NOMEM;

    sqlite3_free(sql);
    return rc;
}

/* ---- a table --------------------------------------------------------------------------------- */

/* The sequence comes first, so that the rows raise it. */
static int table_copy(struct copy *c, struct pg_source *source, struct err_text *why)
{
    if (c->table->sequence)
        TRY(sequence_copy(c, source, why));
    TRY(insert_prepare(c, why));
    TRY(pg_source_query(source, c->table->select, NULL, row_take, c, why));
    TRY(rows_read_back(c, why));
    TRY(tallies_compare(c, why));
    return execute(c->db, c->table->indexes, c->table->name, why);
}

int pg_copy_table(sqlite3 *db, const struct pg_plan *plan, const struct pg_table *t,
                  struct pg_copied *out, struct err_text *why)
{
    uint64_t *sums = mem_zalloc(mem_array_bytes(2 * t->column_count, sizeof(*sums)));

    if (!sums)
        return ERR_NOMEM;
    struct copy c = {.db = db,
                     .table = t,
                     .spelling = plan->choices->spelling,
                     .sent.sums = sums,
                     .stored.sums = sums + t->column_count};
    buf_init(&c.scratch, SIZE_MAX / 4);
    progress_begin(&c.progress, t->name, t->estimated_rows);
    const int rc = table_copy(&c, plan->source, why);
    progress_end(&c.progress);
    *out = (struct pg_copied){.rows = c.sent.rows, .checksum = sums[t->column_count - 1]};
    (void)sqlite3_finalize(c.insert);
    buf_fini(&c.scratch);
    mem_free(sums);
    return rc;
}

/* A key and its parent can differ as soon as only one of them is copied as text. */
int pg_copy_end(sqlite3 *db, struct err_text *why)
{
    sqlite3_stmt *violation = NULL;
    int rc = 0;

    if (sqlite3_prepare_v2(db, "PRAGMA foreign_key_check", -1, &violation, NULL) != SQLITE_OK)
        return failed(db, NULL, why);
    if (sqlite3_step(violation) == SQLITE_ROW)
        rc = err_set(
            why, ERR_INVALID,
            "a row of %s has no parent in %s: repair it in PostgreSQL, or give both keys the "
            "same form",
            (const char *)sqlite3_column_text(violation, 0),
            (const char *)sqlite3_column_text(violation, 2));
    if (sqlite3_finalize(violation) != SQLITE_OK)
        return failed(db, NULL, why);
    return rc ? rc : execute(db, "COMMIT", NULL, why);
}
