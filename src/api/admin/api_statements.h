/* api_statements.h — /db/statements (reference/monitoring.md, "Statements"), and the list in which it
 * merges the statements of all members (api_statement_list.c). LOOP. */
#ifndef RQ_API_STATEMENTS_H
#define RQ_API_STATEMENTS_H

#include "api_int.h"

void api_statements(struct api_request *r);

/* Of one member. A single database never has more, so its totals are exact. */
enum { API_STATEMENTS_MAX = 512 };

struct api_statement_list {
    struct arena arena;
    struct buf rows; /* `failed` is set if any memory was short */
    uint64_t omitted_calls;
    int order;
};

/* Returns the number of the measure with this name, for `order`; -1: there is none. */
int api_statement_order(struct slice name);
void api_statement_list_init(struct api_statement_list *l, int order);
void api_statement_list_fini(struct api_statement_list *l);
/* Adds the first statements of this node to an empty list. database: NULL for all. */
void api_statement_list_add_local(struct api_statement_list *l, const struct api *a,
                                  const struct catalog_record *database);
/* Adds what another member has written with `raw` (untrusted). Returns 0, ERR_INVALID, ERR_NOMEM. */
int api_statement_list_add_raw(struct api_statement_list *l, struct slice json) MUST_USE;
/* Sorts the list, and writes its members of the response. raw: exact, and with histograms. */
void api_statement_list_put(struct api_statement_list *l, uint64_t limit, bool raw,
                            struct json_writer *w);

#endif
