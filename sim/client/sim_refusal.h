/* sim_refusal — what each error response promises (http-api.md §11.6). All clients decide by this
 * one table, and the checks of the history then hold the server to the promise. */
#ifndef SIM_REFUSAL_H
#define SIM_REFUSAL_H

#include "sim_http_client.h"

enum sim_promise {
    SIM_NO_REFUSAL,   /* the table has no such response */
    SIM_MAY_BE_DONE,  /* the outcome is unknown */
    SIM_NOT_EXECUTED, /* this request has changed nothing; an earlier attempt may have */
    SIM_ROLLED_BACK,  /* the same, and its transaction has ended and will never commit */
};

/* text: a body, or an error in it. */
enum sim_promise sim_refusal_find(int status, const char *text);
/* The same for a response that is known to be an error. One that the table does not have violates
 * C15, and so does one whose cause has not occurred. Never returns SIM_NO_REFUSAL. */
enum sim_promise sim_refusal_check(const struct sim_http_client *client, int status,
                                   const char *text);

static inline enum sim_op_end sim_refusal_end(const struct sim_answer *a)
{
    return sim_refusal_check(a->client, a->status, a->body) == SIM_MAY_BE_DONE ? SIM_END_INFO
                                                                               : SIM_END_FAIL;
}

#endif
