/* db_schema_pages.c — lists the pages that SQLite reads with the schema. A program that writes one of
 * them may have changed the schema, whatever the schema cookie says (db_page_commit.c). */
#include "db_btree_int.h"
#include "db_int.h"

static void number_add(struct buf *list, uint32_t number)
{
    if (number)
        db_append_u32(list, number);
}

/* Reads the page whose number is at this offset of the list. Only a cycle makes the list longer
 * than the file. */
static int listed_read(const struct db_pages *file, const struct buf *list, size_t at,
                       uint8_t *page)
{
    const uint32_t number = get_u32(buf_slice(list).data + at);

    if (buf_len(list) / 4 > file->count || !db_pages_have(file, number))
        return ERR_INVALID;
    return file->read(file->ctx, number, page);
}

int db_schema_pages(const struct db_pages *file, struct slice roots, struct buf *out)
{
    uint8_t page[DB_PAGE_BYTES];
    struct db_btree_page p;
    struct buf overflows;
    size_t next = 0;
    int rc = 0;

    buf_init(&overflows, LIMIT_ENTRY_BYTES);
    number_add(out, 1);
    (void)buf_append_slice(out, roots);
    /* `out` is also the queue of the pages to visit: first those of the b-trees, then overflow pages. */
    for (; rc == 0 && next < buf_len(out); next += 4) {
        rc = listed_read(file, out, next, page);
        if (rc || !db_btree_page_get(&p, page, get_u32(buf_slice(out).data + next), file->usable))
            continue;
        for (size_t i = 0; db_btree_is_interior(&p) && i <= p.cell_count; i++)
            number_add(out, db_btree_child(&p, i));
        for (size_t i = 0; i < p.cell_count; i++)
            number_add(&overflows, db_btree_cell_get(&p, i).overflow);
    }
    if (rc == 0)
        rc = overflows.failed ? overflows.failed : buf_append_slice(out, buf_slice(&overflows));
    for (; rc == 0 && next < buf_len(out); next += 4) {
        rc = listed_read(file, out, next, page);
        if (rc == 0)
            number_add(out, get_be32(page)); /* the next page of the chain */
    }
    buf_fini(&overflows);
    return rc ? rc : out->failed;
}
