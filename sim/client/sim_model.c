/* sim_model.c — executes SQL on the model, and encodes the expected results (sim_model.h). */
#include "sim_model.h"
#include "sim_model_rules.h"
#include <ctype.h>
#include <math.h>
#include <rq/util/assert.h>
#include <rq/util/utf8.h>
#include <rq/wire/sqlite_file.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { COLUMNS_MAX = 40, NAME_BYTES = 64 };

struct column {
    char name[NAME_BYTES], type[NAME_BYTES]; /* as reported */
    int at;
};

static bool is_libsql(const struct sim_form *f)
{
    return f->endpoint >= SIM_PIPELINE;
}

/* ---- values ---------------------------------------------------------------------------------- */

static struct slice bytes_of(sqlite3_stmt *s, int i)
{
    const void *bytes = sqlite3_column_blob(s, i);

    return slice_of(bytes, (size_t)sqlite3_column_bytes(s, i));
}

static void base64_put(struct sim_text *out, struct slice bytes, bool padded)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

    sim_text_add(out, "\"");
    for (size_t at = 0; at < bytes.len; at += 3) {
        size_t len = bytes.len - at < 3 ? bytes.len - at : 3;
        char group[] = "====";
        uint32_t bits = 0;
        for (size_t i = 0; i < len; i++)
            bits |= (uint32_t)bytes.data[at + i] << (16 - 8 * i);
        for (size_t i = 0; i <= len; i++)
            group[i] = digits[bits >> (18 - 6 * i) & 63];
        sim_text_put(out, slice_of(group, padded ? 4 : len + 1));
    }
    sim_text_add(out, "\"");
}

static void real_put(struct sim_text *out, double v)
{
    if (isinf(v))
        sim_text_add(out, "%s9e999", v < 0 ? "-" : "");
    else
        sim_text_add(out, "%.17e", v);
}

static void date_of_integer_put(struct sim_text *out, long long v)
{
    bool in_ms = v > 1000000000000 || v < -1000000000000;
    long long ms = in_ms ? (v % 1000 + 1000) % 1000 : 0;
    time_t seconds = (time_t)(in_ms ? v / 1000 - (v % 1000 < 0) : v);
    struct tm t;

    if (!gmtime_r(&seconds, &t) || t.tm_year < -1900 || t.tm_year > 9999 - 1900) {
        sim_text_add(out, "%lld", v);
        return;
    }
    sim_text_add(out, "\"%04d-%02d-%02dT%02d:%02d:%02d.%03lld", t.tm_year + 1900, t.tm_mon + 1,
                 t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec, ms);
    while (out->data[out->len - 1] == '0')
        out->len--;
    sim_text_truncate(out, out->len - (ms == 0));
    sim_text_add(out, "Z\"");
}

/* The generator has no other dates that change. */
static struct slice date_of_text(struct slice text)
{
    if (slice_equal_str(text, "2021-03-04"))
        return slice_str("2021-03-04T00:00:00Z");
    if (slice_equal_str(text, "2021-03-04 05:06:07.890"))
        return slice_str("2021-03-04T05:06:07.89Z");
    return text;
}

static bool is_one_of(const char *type, const char *list)
{
    char word[NAME_BYTES + 2];

    (void)snprintf(word, sizeof(word), ",%s,", type);
    return strstr(list, word) != NULL;
}

static void array_put(struct sim_text *out, struct slice bytes)
{
    sim_text_add(out, "[");
    for (size_t i = 0; i < bytes.len; i++)
        sim_text_add(out, i ? ",%u" : "%u", bytes.data[i]);
    sim_text_add(out, "]");
}

static void text_put(struct sim_text *out, struct slice bytes)
{
    if (utf8_valid(bytes))
        sim_text_add_json(out, bytes);
    else
        array_put(out, bytes);
}

static void blob_put(struct sim_text *out, struct slice bytes, const char *type, bool as_array)
{
    if (is_one_of(type, ",,text,json,varchar(20),"))
        text_put(out, bytes);
    else if (as_array)
        array_put(out, bytes);
    else
        base64_put(out, bytes, true);
}

static void value_put(struct sim_text *out, sqlite3_stmt *s, const struct column *c,
                      const struct sim_form *f)
{
    bool is_date = is_one_of(c->type, ",date,datetime,timestamp,");
    int type = sqlite3_column_type(s, c->at);
    long long integer = type == SQLITE_INTEGER ? sqlite3_column_int64(s, c->at) : 0;

    if (type == SQLITE_INTEGER && is_date)
        date_of_integer_put(out, integer);
    else if (type == SQLITE_INTEGER && strcmp(c->type, "boolean") == 0 &&
             (integer == 0 || integer == 1))
        sim_text_add(out, integer ? "true" : "false");
    else if (type == SQLITE_INTEGER)
        sim_text_add(out, "%lld", integer);
    else if (type == SQLITE_FLOAT)
        real_put(out, sqlite3_column_double(s, c->at));
    else if (type == SQLITE_TEXT)
        text_put(out, is_date ? date_of_text(bytes_of(s, c->at)) : bytes_of(s, c->at));
    else if (type == SQLITE_BLOB)
        blob_put(out, bytes_of(s, c->at), c->type, f->blob_array);
    else
        sim_text_add(out, "null");
}

static void typed_value_put(struct sim_text *out, sqlite3_stmt *s, int i)
{
    int type = sqlite3_column_type(s, i);

    if (type == SQLITE_INTEGER) {
        sim_text_add(out, "{\"type\":\"integer\",\"value\":\"%lld\"", sqlite3_column_int64(s, i));
    } else if (type == SQLITE_FLOAT) {
        sim_text_add(out, "{\"type\":\"float\",\"value\":");
        real_put(out, sqlite3_column_double(s, i));
    } else if (type == SQLITE_TEXT && utf8_valid(bytes_of(s, i))) {
        sim_text_add(out, "{\"type\":\"text\",\"value\":");
        sim_text_add_json(out, bytes_of(s, i));
    } else if (type == SQLITE_TEXT || type == SQLITE_BLOB) {
        sim_text_add(out, "{\"type\":\"blob\",\"base64\":");
        base64_put(out, bytes_of(s, i), false);
    } else {
        sim_text_add(out, "{\"type\":\"null\"");
    }
    sim_text_add(out, "}");
}

/* ---- rows of rqlite's API -------------------------------------------------------------------- */

static int compare_columns(const void *a, const void *b)
{
    return strcmp(((const struct column *)a)->name, ((const struct column *)b)->name);
}

static const char *type_of_value(sqlite3_stmt *s, int i)
{
    static const char *const names[] = {"", "integer", "real", "text", "text", ""};
    const int type = sqlite3_column_type(s, i);

    return type == SQLITE_BLOB && !utf8_valid(bytes_of(s, i)) ? "blob" : names[type];
}

/* The generator has no column whose own name ends like the suffix. */
static void repeated_name_change(struct column *all, int count, int i)
{
    const size_t len = strlen(all[i].name);

    for (int later = i + 1; later < count; later++)
        if (strcmp(all[i].name, all[later].name) == 0)
            (void)snprintf(all[i].name + len, NAME_BYTES - len, ":%d", i + 1);
}

/* Returns the number of columns, in the order of the response. */
static int columns_get(sqlite3_stmt *s, bool has_row, const struct sim_form *f, struct column *all)
{
    int count = sqlite3_column_count(s);

    ASSERT(count <= COLUMNS_MAX);
    for (int i = 0; i < count; i++) {
        bool qualifies = f->qualify_columns && f->endpoint != SIM_EXECUTE;
        const char *table = qualifies ? sqlite3_column_table_name(s, i) : NULL;
        const char *type = sqlite3_column_decltype(s, i);
        all[i].at = i;
        (void)snprintf(all[i].name, NAME_BYTES, "%s%s%s", table ? table : "", table ? "." : "",
                       sqlite3_column_name(s, i));
        if (!type || !*type)
            type = has_row ? type_of_value(s, i) : "";
        (void)snprintf(all[i].type, NAME_BYTES, "%s", type);
        for (char *c = all[i].type; *c; c++)
            *c = (char)tolower(*c);
    }
    if (!f->associative)
        return count;
    for (int i = 0; i < count; i++)
        repeated_name_change(all, count, i);
    qsort(all, (size_t)count, sizeof(*all), compare_columns);
    return count;
}

/* Appends the types of the columns (s NULL), or the values of the current row. */
static void list_put(struct sim_text *out, sqlite3_stmt *s, const struct column *all, int count,
                     const struct sim_form *f)
{
    sim_text_add(out, f->associative ? "{" : "[");
    for (int i = 0; i < count; i++) {
        sim_text_separate(out);
        if (f->associative)
            sim_text_add(out, "\"%s\":", all[i].name);
        if (s)
            value_put(out, s, &all[i], f);
        else
            sim_text_add_json(out, slice_str(all[i].type));
    }
    sim_text_add(out, f->associative ? "}" : "]");
}

/* rc: of the first step. Returns that of the last one. */
static int rows_put(struct sim_text *out, sqlite3_stmt *s, int rc, const struct sim_form *f)
{
    struct column all[COLUMNS_MAX];
    int count = columns_get(s, rc == SQLITE_ROW, f, all);

    for (int i = 0; i < count && !f->associative; i++)
        sim_text_add(out, "%s\"%s\"%s", i ? "," : "\"columns\":[", all[i].name,
                     i + 1 < count ? "" : "],");
    if (count > 0) {
        sim_text_add(out, "\"types\":");
        list_put(out, NULL, all, count, f);
    }
    if (rc != SQLITE_ROW && !f->associative)
        return rc;
    sim_text_separate(out);
    sim_text_add(out, f->associative ? "\"rows\":[" : "\"values\":[");
    for (; rc == SQLITE_ROW; rc = sqlite3_step(s)) {
        sim_text_separate(out);
        list_put(out, s, all, count, f);
    }
    sim_text_add(out, "]");
    return rc;
}

static bool begins_with_one_of(sqlite3_stmt *s, const char *list)
{
    const char *sql = sqlite3_sql(s), *comment_end = strstr(sql, "*/");
    char word[16] = "";

    (void)sscanf(comment_end ? comment_end + 2 : sql + strspn(sql, ";"), " %15[A-Za-z]", word);
    return is_one_of(word, list);
}

static bool changes_rows(sqlite3_stmt *s)
{
    return !sqlite3_stmt_readonly(s) &&
           begins_with_one_of(s, ",INSERT,REPLACE,UPDATE,DELETE,delete,WITH,");
}

static bool only_reads(sqlite3_stmt *s)
{
    return sqlite3_stmt_readonly(s) && !begins_with_one_of(s, ",CREATE,DROP,");
}

/* Only a text that changes rows has an id and a count
 * (reference/http-api.md, "last_insert_id and rows_affected"). */
static void counts_put(struct sim_text *out, sqlite3 *model)
{
    const long long id = sqlite3_last_insert_rowid(model), changes = sqlite3_changes64(model);

    if (id)
        sim_text_add(out, "\"last_insert_id\":%lld", id);
    if (changes) {
        sim_text_separate(out);
        sim_text_add(out, "\"rows_affected\":%lld", changes);
    }
}

static bool inserts_rows(sqlite3_stmt *s)
{
    return begins_with_one_of(s, ",INSERT,REPLACE,WITH,") && strstr(sqlite3_sql(s), "INTO");
}

/* The server hides the ids of the rows that a virtual table inserts for itself. */
static int step_first(sqlite3_stmt *s)
{
    sqlite3 *model = sqlite3_db_handle(s);
    const int64_t id = sqlite3_last_insert_rowid(model);
    const int rc = sqlite3_step(s);

    if (!inserts_rows(s))
        sqlite3_set_last_insert_rowid(model, id);
    return rc;
}

/* has_changed: an earlier statement of the text has changed rows; this one is added. */
static int entry_put(struct sim_text *out, sqlite3_stmt *s, const struct sim_form *f,
                     bool *has_changed)
{
    bool has_rows = (changes_rows(s) && sqlite3_column_count(s) > 0) ||
                    (f->endpoint != SIM_EXECUTE && only_reads(s));
    int rc = step_first(s);

    sim_text_add(out, "{");
    if (has_rows)
        rc = rows_put(out, s, rc, f);
    while (rc == SQLITE_ROW)
        rc = sqlite3_step(s);
    *has_changed |= changes_rows(s) && sqlite3_changes64(sqlite3_db_handle(s)) > 0;
    if (!has_rows && *has_changed)
        counts_put(out, sqlite3_db_handle(s));
    if (f->timings) {
        sim_text_separate(out);
        sim_text_add(out, "\"time\":\"*\"");
    }
    if (f->associative && !has_rows) {
        sim_text_separate(out);
        sim_text_add(out, "\"rows\":null");
    }
    sim_text_add(out, "}");
    return rc;
}

/* ---- results for libSQL ---------------------------------------------------------------------- */

static void optional_put(struct sim_text *out, const char *text)
{
    if (text && *text)
        sim_text_add_json(out, slice_str(text));
    else
        sim_text_add(out, "null");
}

static void cols_put(struct sim_text *out, sqlite3_stmt *s, int count)
{
    sim_text_add(out, "\"cols\":[");
    for (int i = 0; i < count; i++) {
        sim_text_separate(out);
        sim_text_add(out, "{\"name\":\"%s\",\"decltype\":", sqlite3_column_name(s, i));
        optional_put(out, sqlite3_column_decltype(s, i));
        sim_text_add(out, "}");
    }
    sim_text_add(out, "]");
}

static int result_put(struct sim_text *out, sqlite3_stmt *s, const struct sim_form *f)
{
    bool cursor = f->endpoint == SIM_CURSOR;
    int rc = step_first(s);

    if (rc != SQLITE_ROW && rc != SQLITE_DONE)
        return rc;
    sim_text_add(out, cursor ? "{\"type\":\"step_begin\",\"step\":%u," : "{", f->step);
    /* In SQLite 3.53, ADD COLUMN reports a column of its internal check, which is no result. */
    cols_put(out, s, begins_with_one_of(s, ",ALTER,") ? 0 : sqlite3_column_count(s));
    sim_text_add(out, cursor ? "}" : ",\"rows\":[");
    for (; rc == SQLITE_ROW; rc = sqlite3_step(s)) {
        if (f->no_rows)
            continue;
        sim_text_separate(out);
        sim_text_add(out, cursor ? "{\"type\":\"row\",\"row\":[" : "[");
        for (int i = 0; i < sqlite3_column_count(s); i++) {
            sim_text_separate(out);
            typed_value_put(out, s, i);
        }
        sim_text_add(out, cursor ? "]}" : "]");
    }
    if (rc != SQLITE_DONE)
        return rc;
    long long changes = changes_rows(s) ? sqlite3_changes64(sqlite3_db_handle(s)) : 0;
    sim_text_add(out, "%s,\"affected_row_count\":%lld,\"last_insert_rowid\":",
                 cursor ? ",{\"type\":\"step_end\"" : "]", changes);
    long long id = sqlite3_last_insert_rowid(sqlite3_db_handle(s));
    if (!inserts_rows(s))
        sim_text_add(out, "null}");
    else if (f->any_id && changes == 0)
        sim_text_add(out, "\"*\"}");
    else
        sim_text_add(out, "\"%lld\"}", id);
    return rc;
}

/* ---- texts ----------------------------------------------------------------------------------- */

static const char *error_code(sqlite3 *model, int rc, const char *text)
{
    if (rc == SQLITE_CONSTRAINT)
        return "SQLITE_CONSTRAINT";
    if (rc == SQLITE_MISMATCH)
        return "SQLITE_MISMATCH";
    if (strstr(text, "syntax error"))
        return "SQL_PARSE_ERROR";
    if (sqlite3_error_offset(model) >= 0)
        return "SQL_INPUT_ERROR";
    return "SQLITE_UNKNOWN";
}

static void error_put(struct sim_text *out, sqlite3 *model, int rc, const struct sim_form *f)
{
    const char *text = rc == SQLITE_READONLY ? "attempt to change database via query operation"
                                             : sqlite3_errmsg(model);
    const char *code = error_code(model, rc, text);
    struct sim_text message = {0};

    if (!is_libsql(f)) {
        sim_text_add(out, "{%s\"error\":", f->associative ? "\"?rows\":[]," : "");
        sim_text_add_json(out, slice_str(text));
        sim_text_add(out, ",\"error_v2\":{\"message\":");
        sim_text_add_json(out, slice_str(text));
        sim_text_add(out, ",\"?sqlite\":{\"code\":%d,\"...\":0}}}", rc & 0xFF);
        return;
    }
    if (f->endpoint == SIM_CURSOR) {
        sim_text_separate(out);
        sim_text_add(out, "{\"type\":\"step_error\",\"step\":%u,\"error\":", f->step);
    }
    /* The server follows the transactions of a stream itself, and has its own texts for them. The
     * text of an input error ends with an offset, which differs for a statement with parameters. */
    const char *ending = text;
    if (strstr(text, "savepoint"))
        ending = "";
    else if (strstr(code, "INPUT"))
        ending = ")";
    sim_text_add(&message, "*%s", ending);
    sim_text_add(out, "{\"message\":");
    sim_text_add_json(out, sim_text_slice(&message));
    sim_text_add(out, ",\"code\":\"%s\",\"?extended_code\":\"*\"}%s", code,
                 f->endpoint == SIM_CURSOR ? "}" : "");
    sim_text_free(&message);
}

/* The texts of the server's own refusals are not part of the model. */
static void refusal_put(struct sim_text *out, const struct sim_form *f)
{
    if (!is_libsql(f)) {
        sim_text_add(out, "{%s\"error\":\"*\",\"error_v2\":{\"...\":0}}",
                     f->associative ? "\"?rows\":[]," : "");
        return;
    }
    if (f->endpoint == SIM_CURSOR) {
        sim_text_separate(out);
        sim_text_add(out, "{\"type\":\"step_error\",\"step\":%u,\"error\":", f->step);
    }
    sim_text_add(out, "{\"message\":\"*\",\"code\":\"*\"}%s", f->endpoint == SIM_CURSOR ? "}" : "");
}

bool sim_model_run(sqlite3 *model, const char *sql, const struct sim_form *f, struct sim_text *out)
{
    size_t start = out->len;
    bool has_changed = false;
    int rc = SQLITE_DONE;

    if (strstr(sql, "changes()")) /* tests/upstream/sqlite_fts5_replaces_changes.sh */
        (void)sqlite3_exec(model, "SAVEPOINT flush;RELEASE flush", NULL, NULL, NULL);
    while (*sql && rc == SQLITE_DONE) {
        sqlite3_stmt *s = NULL;
        if (f->endpoint != SIM_QUERY && sim_model_refuses(model, sql, is_libsql(f))) {
            sim_text_truncate(out, start);
            refusal_put(out, f);
            return false;
        }
        /* tests/upstream/sqlite_stale_schema_after_rollback.sh */
        (void)sqlite3_exec(model, "SELECT 1 FROM sqlite_schema LIMIT 1", NULL, NULL, NULL);
        rc = sqlite3_prepare_v2(model, sql, -1, &s, &sql);
        if (s) /* the last statement has the result (reference/http-api.md, "Executing statements") */
            sim_text_truncate(out, start);
        if (s && f->endpoint == SIM_QUERY && !only_reads(s))
            rc = SQLITE_READONLY;
        else if (s)
            rc = is_libsql(f) ? result_put(out, s, f) : entry_put(out, s, f, &has_changed);
        else if (rc == SQLITE_OK)
            rc = SQLITE_DONE;
        if (s && f->endpoint != SIM_QUERY)
            sim_model_follow(model, s, rc);
        if (rc != SQLITE_DONE && f->endpoint != SIM_CURSOR)
            sim_text_truncate(out, start);
        if (rc != SQLITE_DONE)
            error_put(out, model, rc, f);
        (void)sqlite3_finalize(s);
    }
    if (out->len == start)
        sim_text_add(out, f->associative ? "{\"?rows\":[]}" : "{}");
    return rc == SQLITE_DONE;
}

bool sim_model_describe(sqlite3 *model, const char *sql, struct sim_text *out)
{
    sqlite3_stmt *s = NULL;
    int rc = sqlite3_prepare_v2(model, sql, -1, &s, NULL);

    if (rc != SQLITE_OK) {
        error_put(out, model, rc, &(struct sim_form){.endpoint = SIM_PIPELINE});
        return false;
    }
    sim_text_add(out, "{\"params\":[");
    for (int i = 1; i <= sqlite3_bind_parameter_count(s); i++) {
        sim_text_separate(out);
        sim_text_add(out, "{\"name\":");
        optional_put(out, sqlite3_bind_parameter_name(s, i));
        sim_text_add(out, "}");
    }
    sim_text_add(out, "],");
    cols_put(out, s, sqlite3_column_count(s));
    sim_text_add(out, ",\"is_explain\":false,\"is_readonly\":%s}",
                 only_reads(s) ? "true" : "false");
    (void)sqlite3_finalize(s);
    return true;
}

/* ---- databases ------------------------------------------------------------------------------- */

sqlite3 *sim_model_open(void)
{
    sqlite3 *model = NULL;
    int rc = sqlite3_open(":memory:", &model);

    ASSERT(rc == SQLITE_OK);
    (void)sqlite3_exec(model, "PRAGMA temp_store=MEMORY", NULL, NULL, NULL);
    return model;
}

sqlite3 *sim_model_restore(struct slice backup, bool is_text)
{
    enum { AT_VERSIONS = 18, HEADER_BYTES = 100 };
    sqlite3 *model = sim_model_open();
    int rc = SQLITE_NOTADB;

    if (is_text) {
        rc = sqlite3_exec(model, (const char *)backup.data, NULL, NULL, NULL);
    } else if (backup.len > HEADER_BYTES) {
        uint8_t *copy = sqlite3_malloc64(backup.len);
        ASSERT(copy);
        memcpy(copy, backup.data, backup.len);
        copy[AT_VERSIONS] = copy[AT_VERSIONS + 1] = 1; /* a database in memory has no WAL */
        rc = sqlite3_deserialize(model, "main", copy, (sqlite3_int64)backup.len,
                                 (sqlite3_int64)backup.len, SQLITE_DESERIALIZE_FREEONCLOSE);
    }
    if (rc == SQLITE_OK && sqlite3_get_autocommit(model))
        return model;
    (void)sqlite3_close(model);
    return NULL;
}

void sim_model_reset(sqlite3 *model)
{
    struct sim_text sql = {0};

    if (!sqlite3_get_autocommit(model))
        sim_text_add(&sql, "ROLLBACK;");
    sim_model_collect(
        model, "SELECT 'DROP TABLE IF EXISTS temp.'||name||';' FROM sqlite_temp_schema", &sql);
    sim_text_add(&sql, "PRAGMA foreign_keys=OFF;CREATE TEMP TABLE IF NOT EXISTS empty(x);"
                       "DELETE FROM empty");
    int rc = sqlite3_exec(model, sql.data, NULL, NULL, NULL);
    ASSERT(rc == SQLITE_OK);
    sqlite3_set_last_insert_rowid(model, 0);
    sim_text_free(&sql);
}

void sim_model_collect(sqlite3 *model, const char *sql, struct sim_text *out)
{
    sqlite3_stmt *s = NULL;

    (void)sqlite3_prepare_v2(model, sql, -1, &s, NULL);
    while (s && sqlite3_step(s) == SQLITE_ROW)
        sim_text_put(out, bytes_of(s, 0));
    (void)sqlite3_finalize(s);
}

void sim_model_content(sqlite3 *model, const char *prefix, struct sim_text *out)
{
    const struct sim_form form = {.endpoint = SIM_PIPELINE, .any_id = true};
    struct sim_text sql = {0}, queries = {0};

    sim_text_add(&sql,
                 "SELECT 'SELECT rowid,* FROM '||name||' ORDER BY 1;'||iif(name GLOB '*fts','',"
                 "'SELECT * FROM '||name||' ORDER BY 1;')" SIM_MODEL_TABLES,
                 prefix);
    sim_model_collect(model, sql.data, &queries);
    sim_text_add(&queries,
                 "SELECT name,sql FROM sqlite_schema WHERE name GLOB '%s*' ORDER BY 1;"
                 "SELECT * FROM sqlite_sequence WHERE name GLOB '%s*' ORDER BY 1;"
                 "SELECT rowid FROM %sfts WHERE body MATCH 'red' ORDER BY 1;",
                 prefix, prefix, prefix);
    /* Each is executed, also after one that fails for its kind of table. */
    for (char *at = queries.data, *end; (end = strchr(at, ';')); at = end + 1) {
        *end = '\0';
        (void)sim_model_run(model, at, &form, out);
    }
    sim_text_free(&sql);
    sim_text_free(&queries);
}
