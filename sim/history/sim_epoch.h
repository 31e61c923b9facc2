/* sim_epoch — one ledger of all writes, although loads replace the ledger.
 *
 * A load replaces the whole database. The rows of the ledger are lost, and the new ledger starts
 * with a row for the load. The number of that row is SIM_EPOCH_ROWS times the number of the load.
 * So each row number, and each response that reports the length of the ledger, identifies its
 * epoch. Of an epoch that has ended only the rows are known that a response reported; of the last
 * epoch all rows are known. The concatenated epochs are the order that sim_order.h checks. Pure. */
#ifndef SIM_EPOCH_H
#define SIM_EPOCH_H

#include "sim_order.h"

#define SIM_EPOCH_ROWS UINT64_C(1000000000)
enum { SIM_EPOCH_ORDERS_MAX = 1000 };

struct sim_epoch {
    uint64_t id;        /* 0: before any load; else the number of the load */
    uint64_t base;      /* rows of earlier epochs */
    uint64_t rows;      /* rows of this epoch, including the row of its load */
    uint64_t index_min; /* lowest known Raft index of a write in it; 0: none */
    const struct sim_client_op *load;
    bool seen;
};
struct sim_epochs {
    struct sim_epoch *at; /* in order */
    size_t count;
    uint64_t *ledger; /* the format of sim_order.ledger */
    size_t rows;
    uint64_t order_count; /* possible orders of the epochs; exact up to SIM_EPOCH_ORDERS_MAX */
};
struct sim_epoch_row { /* a row of the ledger at the end of the run */
    uint64_t row, op;
};

/* Builds the ledger, and changes the position of each operation from the reported row number to the
 * place in the whole ledger. Returns false if no such ledger is possible: a violation of C2.
 * order: selects one of the out->order_count possible orders. */
bool sim_epochs_lay(struct sim_client_op *client_ops, size_t count,
                    const struct sim_epoch_row *last, size_t last_rows, uint64_t order,
                    struct sim_epochs *out, struct err_text *why);
void sim_epochs_fini(struct sim_epochs *e);
/* The epoch of a reported row number; NULL: none. */
const struct sim_epoch *sim_epoch_of(const struct sim_epochs *e, uint64_t row);

#endif
