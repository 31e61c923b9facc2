/* sim_copy.c — opens a copy of the database with SQLite, checks it, and reads its ledger. */
#include "sim_copy.h"
#include "sim_text.h"
#include <rq/util/assert.h>
#include <rq/wire/sqlite_file.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

struct reading {
    struct sim *sim;
    struct sim_copy *copy;
};

static void violate(struct reading *v, const char *what, const char *more)
{
    sim_violate(v->sim, v->copy->oracle, "%s %llu: %s: %.200s", v->copy->source,
                (unsigned long long)v->copy->number, what, more);
}

static bool has_version(struct sim *s, const struct sim_copy *copy, const uint8_t *header)
{
    if (header[18] != header[19])
        return false;
    return header[18] == copy->version ||
           sim_skipped(s, SIM_SKIP_VACUUM, copy->may_lack_vacuum && header[18] == 2);
}

/* sqlite3_deserialize does not support the WAL format, so the copy gets format version 1. */
static bool file_open(struct reading *v, sqlite3 *conn, const uint8_t *bytes, size_t len)
{
    if (len < 512 || memcmp(bytes, "SQLite format 3", 16) != 0 ||
        !has_version(v->sim, v->copy, bytes)) {
        violate(v, "not such a file", "wrong header");
        return false;
    }
    uint8_t *copy = sqlite3_malloc64(len);
    ASSERT(copy);
    memcpy(copy, bytes, len);
    copy[18] = copy[19] = 1;
    int rc = sqlite3_deserialize(conn, "main", copy, (sqlite3_int64)len, (sqlite3_int64)len,
                                 SQLITE_DESERIALIZE_FREEONCLOSE);
    ASSERT(rc == SQLITE_OK);
    return true;
}

static bool text_open(struct reading *v, sqlite3 *conn, const uint8_t *bytes, size_t len)
{
    char *sql = malloc(len + 1);

    memcpy(sql, bytes, len);
    sql[len] = '\0';
    bool good = sqlite3_exec(conn, sql, NULL, NULL, NULL) == SQLITE_OK;
    free(sql);
    if (!good)
        violate(v, "cannot be loaded", sqlite3_errmsg(conn));
    return good;
}

static bool ledger_take(struct reading *v, sqlite3_stmt *s)
{
    struct sim_copy *c = v->copy;

    if (c->rows % 64 == 0)
        c->ledger = realloc(c->ledger, (c->rows + 64) * sizeof(*c->ledger));
    uint64_t row = (uint64_t)sqlite3_column_int64(s, 0);
    if (c->rows == 0)
        c->first = row;
    c->ledger[c->rows++] = (uint64_t)sqlite3_column_int64(s, 1);
    return row == c->first + c->rows - 1;
}

static bool value_take(struct reading *v, sqlite3_stmt *s)
{
    int64_t key = sqlite3_column_int64(s, 0);

    if (key >= 0 && key < SIM_ORDER_KEYS_MAX)
        v->copy->values[key] = sqlite3_column_int64(s, 1);
    return key >= 0 && key < SIM_ORDER_KEYS_MAX;
}

static bool is_ok(struct reading *v, sqlite3_stmt *s)
{
    const char *text = (const char *)sqlite3_column_text(s, 0);

    (void)v;
    return text && strcmp(text, "ok") == 0;
}

static bool is_zero(struct reading *v, sqlite3_stmt *s)
{
    (void)v;
    return sqlite3_column_int64(s, 0) == 0;
}

static bool rows_take(struct reading *v, sqlite3 *conn, const char *sql,
                      bool (*take)(struct reading *v, sqlite3_stmt *s))
{
    sqlite3_stmt *s = NULL;
    int rc = sqlite3_prepare_v2(conn, sql, -1, &s, NULL);
    bool good = rc == SQLITE_OK;

    while (good && (rc = sqlite3_step(s)) == SQLITE_ROW)
        good = take(v, s);
    good = good && rc == SQLITE_DONE;
    if (!good)
        violate(v, sql, sqlite3_errmsg(conn));
    (void)sqlite3_finalize(s);
    return good;
}

static bool is_empty(sqlite3 *conn)
{
    sqlite3_stmt *s = NULL;
    bool empty =
        sqlite3_prepare_v2(conn, "SELECT 1 FROM sqlite_schema", -1, &s, NULL) == SQLITE_OK &&
        sqlite3_step(s) == SQLITE_DONE;

    (void)sqlite3_finalize(s);
    return empty;
}

static bool check_content(struct reading *v, const uint8_t *bytes, size_t len)
{
    sqlite3 *conn = NULL;
    int rc = sqlite3_open(":memory:", &conn);

    ASSERT(rc == SQLITE_OK);
    bool good = (v->copy->version ? file_open : text_open)(v, conn, bytes, len) &&
                rows_take(v, conn, "PRAGMA integrity_check", is_ok);
    if (good && !(v->copy->may_be_empty && is_empty(conn)))
        good = rows_take(v, conn, "SELECT n, op FROM ledger ORDER BY n", ledger_take) &&
               rows_take(v, conn, "SELECT k, v FROM kv", value_take) &&
               rows_take(v, conn, "SELECT " SIM_SQL_DEFECTS, is_zero) &&
               rows_take(v, conn, "SELECT " SIM_SQL_SIGN_UP_DEFECTS, is_zero);
    (void)sqlite3_close(conn);
    return good;
}

uint64_t sim_copy_take(struct sim *s, struct sim_copy *c, struct slice bytes)
{
    struct sim_copies *all = s->copies;
    struct reading v = {s, c};
    struct sim_text content = {0};

    sim_evaluated(s, c->oracle);
    c->number = all->count + 1;
    c->taken_ns = world_now_ns(s->world);
    sim_text_put(&content, bytes);
    if (c->packed && !sim_text_gunzip(&content))
        violate(&v, "not such a file", "not whole, or not compressed");
    else
        (void)check_content(&v, sim_text_slice(&content).data, content.len);
    sim_text_free(&content);
    all->at = realloc(all->at, (all->count + 1) * sizeof(*all->at));
    ASSERT(all->at);
    all->at[all->count++] = *c;
    return c->rows ? c->first + c->rows - 1 : 0;
}

void sim_copies_create(struct sim *s)
{
    s->copies = calloc(1, sizeof(*s->copies));
}

void sim_copies_destroy(struct sim *s)
{
    for (size_t i = 0; i < s->copies->count; i++)
        free(s->copies->at[i].ledger);
    free(s->copies->at);
    free(s->copies);
}
