/* sim_page_copy — for clients that read and commit pages. In place of a VFS they copy all pages of
 * a snapshot to a database in memory, and commit those that their SQL has changed. Transactions are
 * recorded like those of sim_transaction_client.c. */
#ifndef SIM_PAGE_COPY_H
#define SIM_PAGE_COPY_H

#include "sim_workload_int.h"
#include <rq/wire/pages.h>
#include <sqlite3.h>

struct sim_page_copy {
    struct sim *sim;
    struct sim_text before, after; /* the file of the snapshot, and after the SQL */
    struct sim_client_op op;
    bool commits; /* op is recorded already, at these positions: */
    size_t op_at, history_at;
};

static inline uint32_t sim_file_page_count(const struct sim_text *file)
{
    return (uint32_t)(file->len / WIRE_PAGE_BYTES);
}

static inline uint8_t *sim_file_page(const struct sim_text *file, uint32_t number)
{
    return (uint8_t *)file->data + (size_t)(number - 1) * WIRE_PAGE_BYTES;
}

sqlite3 *sim_page_copy_open(struct sim_page_copy *c); /* a database with the pages of `before` */
void sim_page_copy_close(struct sim_page_copy *c, sqlite3 *conn); /* stores it in `after` */
bool sim_page_copy_differs(const struct sim_page_copy *c, uint32_t number); /* a page of `after` */
void sim_page_copy_fini(struct sim_page_copy *c);

/* An operation on `default`:   begin ─► run ─► commit, if it gets that far ─► end */
void sim_page_copy_begin(struct sim_page_copy *c, struct prng *r, bool writes);
void sim_page_copy_run(struct sim_page_copy *c, struct prng *r);
/* Records an unknown outcome, because the client may stop at any time. */
void sim_page_copy_commit(struct sim_page_copy *c);
void sim_page_copy_end(struct sim_page_copy *c, int rc); /* rc: as from client_pages_commit */

#endif
