/* fuzz_trees.c — fuzzes the parser of b-trees, which reads the pages that programs commit. The input is a
 * series of edits to a database that has all kinds of pages. Each has a page, two bytes for an offset,
 * and a value. Page 0 ends a commit instead; its value is the number of pages that are cut off. */
#include "db_btree_int.h"
#include "fuzz_int.h"
#include <sqlite3.h>

enum { PAGE = WIRE_PAGE_BYTES, PAGES_MAX = 200, EDIT_BYTES = 4, TREES = 4 };

static uint8_t intact[PAGES_MAX][PAGE], states[DB_SIDES][PAGES_MAX][PAGE];
static uint32_t intact_count;

/* The roots are the pages 1 to TREES. */
static void intact_make(void)
{
    sqlite3_int64 len = 0;
    sqlite3 *conn;

    ASSERT(sqlite3_open(":memory:", &conn) == SQLITE_OK);
    ASSERT(
        sqlite3_exec(
            conn,
            "CREATE TABLE t(k, v); CREATE INDEX i ON t(k);"
            "CREATE TABLE w(k PRIMARY KEY, v) WITHOUT ROWID;"
            "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 40)"
            " INSERT INTO t SELECT printf('%*d', i % 5 * 300, i), zeroblob(i / 39 * 9000) FROM c;"
            "INSERT INTO w SELECT * FROM t; DELETE FROM t WHERE rowid % 8 = 0",
            NULL, NULL, NULL) == SQLITE_OK);
    uint8_t *bytes = sqlite3_serialize(conn, "main", &len, 0);
    ASSERT(bytes && (size_t)len <= sizeof(intact));
    memcpy(intact, bytes, (size_t)len);
    intact_count = (uint32_t)(len / PAGE);
    sqlite3_free(bytes);
    (void)sqlite3_close(conn);
}

static int page_read(void *ctx, uint32_t number, uint8_t *page)
{
    const struct db_pages *file = ctx;

    ASSERT(db_pages_have(file, number));
    memcpy(page, states[file->sum % DB_SIDES][number - 1], PAGE);
    return 0;
}

static int record_decode(void *scratch, const struct db_record *r)
{
    static const uint32_t fields[] = {1, 0};
    struct db_value values[2];
    volatile uint8_t last;

    if (db_record_fields(r, fields, 2, scratch, values) == 0 && values[0].bytes.len > 0)
        last = values[0].bytes.data[values[0].bytes.len - 1];
    (void)last;
    return 0;
}

static void commit_compare(struct db_trees **t, struct db_comparison *c)
{
    struct db_tree trees[TREES];
    struct buf scratch;

    buf_init(&scratch, 1 << 20);
    for (uint32_t i = 0; i < TREES; i++)
        trees[i] = (struct db_tree){.roots = {i + 1, i + 1}};
    c->trees = trees;
    c->tree_count = TREES;
    int rc = db_trees_compare(*t, c);
    for (int i = 0; rc == 0 && i < TREES * DB_SIDES; i++)
        rc = db_trees_visit(*t, c, &trees[i / DB_SIDES], (enum db_side)(i % DB_SIDES),
                            record_decode, &scratch);
    ASSERT(rc == 0 || rc == ERR_INVALID);
    c->trees = NULL;
    c->tree_count = 0;
    if (!db_trees_follow(*t, c)) {
        db_trees_destroy(*t);
        *t = db_trees_create();
    }
    buf_fini(&scratch);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct db_trees *t = db_trees_create();
    struct db_comparison c = {.tree_count = 0};
    struct buf written;

    if (intact_count == 0)
        intact_make();
    buf_init(&written, SIZE_MAX / 2);
    for (uint64_t side = 0; side < DB_SIDES; side++) {
        memcpy(states[side], intact, (size_t)intact_count * PAGE);
        c.files[side] = (struct db_pages){page_read, &c.files[side], intact_count, PAGE, side};
    }
    for (size_t at = 0; at + EDIT_BYTES <= size; at += EDIT_BYTES) {
        const uint32_t number = data[at] % (intact_count + 1);
        uint8_t (*after)[PAGE] = states[c.files[DB_AFTER].sum % DB_SIDES];
        if (number > 0) {
            after[number - 1][get_be16(data + at + 1) % PAGE] = data[at + 3];
            (void)buf_append(&written, &number, sizeof(number));
            continue;
        }
        c.files[DB_AFTER].count = intact_count - data[at + 3] % intact_count;
        c.written = buf_slice(&written);
        commit_compare(&t, &c);
        buf_truncate(&written, 0);
        c.files[DB_BEFORE].count = c.files[DB_AFTER].count;
        c.files[DB_BEFORE].sum = c.files[DB_AFTER].sum++;
        memcpy(states[c.files[DB_AFTER].sum % DB_SIDES], after, (size_t)intact_count * PAGE);
    }
    buf_fini(&written);
    db_trees_destroy(t);
    return 0;
}
