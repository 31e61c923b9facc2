/* sim_import_file.c — generates the files of imports, and checks their tables (sim_import_file.h). */
#include "sim_import_file.h"
#include "sim_cause.h"
#include <rq/util/assert.h>
#include <rq/util/gzip.h>
#include <rq/util/text.h>
#include <sqlite3.h>

enum { ROWS_MAX = 120, BATCHES_MAX = 6, COMPRESSED_BYTES_MAX = 1024 * 1024 };

/* In most seeds a step of an import has 2 to 6 KB, so the largest files need several. */
void sim_import_file_draw(struct sim_import_file *f, uint32_t number, struct prng *r)
{
    *f = (struct sim_import_file){.number = number};
    f->table = (enum sim_import_table)prng_below(r, 3);
    f->rows = (uint32_t)prng_range(r, 1, ROWS_MAX);
    f->note_digits = (uint32_t)PICK(r, 3, 3, 60);
    f->is_json = prng_chance_ppm(r, 250000);
    f->is_compressed = prng_chance_ppm(r, 300000);
    if (prng_chance_ppm(r, 650000))
        f->batch_rows = 1 + f->rows / (uint32_t)prng_range(r, 1, BATCHES_MAX);
    if (f->table != SIM_IMPORT_CREATED && prng_chance_ppm(r, 300000))
        f->bad_row = (uint32_t)prng_range(r, 1, f->rows);
}

void sim_import_file_table_put(const struct sim_import_file *f, struct sim_text *out)
{
    ASSERT(f->table != SIM_IMPORT_CREATED);
    sim_text_add(out,
                 "CREATE TABLE IF NOT EXISTS import_%u(n INTEGER%s, note TEXT CHECK(note!='bad'))",
                 f->number, f->table == SIM_IMPORT_UNIQUE ? " PRIMARY KEY" : "");
}

static void rows_put(const struct sim_import_file *f, struct sim_text *out)
{
    if (!f->is_json)
        sim_text_add(out, "n,note\n");
    for (uint32_t n = 1; n <= f->rows; n++) {
        sim_text_add(out, f->is_json ? "{\"n\":%u,\"note\":\"" : "%u,", n);
        if (n == f->bad_row)
            sim_text_add(out, "bad");
        else
            sim_text_add(out, "%u/%0*u", f->number, (int)f->note_digits, n);
        sim_text_add(out, "%s\n", f->is_json ? "\"}" : "");
    }
}

void sim_import_file_put(const struct sim_import_file *f, struct sim_text *out)
{
    struct sim_text plain = {0};
    struct buf compressed;

    if (!f->is_compressed) {
        rows_put(f, out);
        return;
    }
    rows_put(f, &plain);
    buf_init(&compressed, COMPRESSED_BYTES_MAX);
    struct gzip *g = gzip_new();
    ASSERT(g);
    const int rc = gzip_add(g, sim_text_slice(&plain), true, &compressed);
    ASSERT(rc == 0);
    sim_text_put(out, buf_slice(&compressed));
    gzip_free(g);
    buf_fini(&compressed);
    sim_text_free(&plain);
}

uint32_t sim_import_file_reachable(const struct sim_import_file *f)
{
    if (f->bad_row == 0)
        return f->rows;
    return f->batch_rows ? (f->bad_row - 1) / f->batch_rows * f->batch_rows : 0;
}

/* Returns the number before the delimiter, and removes both; 0 if there is none. */
static uint64_t number_take(struct slice *rest, char delimiter)
{
    uint64_t number;

    return text_number(text_cut(rest, delimiter), UINT32_MAX, &number) ? number : 0;
}

bool sim_import_file_is_refused_by(const struct sim_import_file *f, const char *error)
{
    const uint64_t line = f->bad_row + !f->is_json;
    struct slice rest = slice_str(error);

    if (f->bad_row == 0 || !text_contains(rest, "CHECK constraint failed"))
        return false;
    if (text_take(&rest, "line "))
        return number_take(&rest, ':') == line;
    /* A node that is short of memory cannot search for the row. */
    return text_take(&rest, "one of the lines ") && number_take(&rest, ' ') <= line &&
           text_take(&rest, "to ") && number_take(&rest, ':') >= line;
}

/* ---- the table ------------------------------------------------------------------------------- */

struct content {
    bool exists;
    int64_t rows, distinct_rows, last_row, changed_rows;
};

static struct content content_read(const struct sim_import_file *f, sqlite3 *copy)
{
    struct content found = {0};
    sqlite3_stmt *query = NULL;
    char sql[SIM_SQL_MAX];

    (void)snprintf(sql, sizeof(sql),
                   "SELECT count(*), count(DISTINCT n), max(n), "
                   "sum(typeof(n)!='integer' OR n<1 OR note IS NOT printf('%u/%%0%ud',n)) "
                   "FROM import_%u",
                   f->number, f->note_digits, f->number);
    if (sqlite3_prepare_v2(copy, sql, -1, &query, NULL) == SQLITE_OK &&
        sqlite3_step(query) == SQLITE_ROW)
        found =
            (struct content){true, sqlite3_column_int64(query, 0), sqlite3_column_int64(query, 1),
                             sqlite3_column_int64(query, 2), sqlite3_column_int64(query, 3)};
    (void)sqlite3_finalize(query);
    return found;
}

/* Returns NULL if the content is possible. */
static const char *fault_of(const struct sim_import_file *f, const struct content *c)
{
    const int64_t batch_rows = f->batch_rows ? f->batch_rows : f->rows;

    if (c->changed_rows > 0)
        return "a row differs from the file";
    if (c->distinct_rows != c->rows)
        return "a row was imported twice";
    if (c->last_row != c->rows)
        return "a row is missing before a later one";
    if (c->rows % batch_rows != 0 && c->rows != f->rows)
        return "it has a part of a transaction";
    if (c->rows < f->least)
        return "it lacks rows that were reported as imported";
    if (c->rows > f->most)
        return "it has rows that were reported as not imported";
    if (f->table == SIM_IMPORT_CREATED && c->exists && c->rows == 0)
        return "an import that has failed has created it";
    return NULL;
}

void sim_import_file_check(const struct sim_import_file *f, struct sim *s, struct sqlite3 *copy)
{
    const struct content found = content_read(f, copy);
    const char *fault = fault_of(f, &found);
    const bool may_lack_keys =
        f->was_repeated && found.distinct_rows < found.rows && sim_clocks_may_expire_keys(s);

    sim_evaluated(s, SIM_C21);
    if (fault && !sim_skipped(s, SIM_SKIP_KEY_EXPIRED, may_lack_keys))
        sim_violate(s, SIM_C21, "import_%u has %lld rows, and the responses allow %u to %u: %s",
                    f->number, (long long)found.rows, f->least, f->most, fault);
}
