/* search.h — what the ways of finding a cluster have in common: their context, and waits that end
 * early when the search is over. All of them run in the procedure that has called cluster_enter.
 *
 * In this module, ERR_CANCELED only means that the procedure was canceled, or that a watch has ended. */
#ifndef RQ_CLUSTER_SEARCH_H
#define RQ_CLUSTER_SEARCH_H

#include <rq/cluster.h>

struct search {
    struct env *env;
    struct env_proc *proc;
    struct node *node; /* search_create_cluster replaces it; NULL after that was canceled */
    const struct cluster_config *config;
    struct disco *disco; /* NULL: no discovery */
};

/* As the functions of struct cluster_owner. */
bool search_may_create(const struct search *s);
int search_create_cluster(struct search *s, const struct wire_conf *initial_members) MUST_USE;

/* A condition that ends waits. It is polled, because the node announces no change of its membership. */
struct watch {
    bool (*is_over)(void *ctx);
    void *ctx;
    uint64_t interval_ns;
    uint64_t due_ns; /* of the next check */
    bool has_ended;  /* is_over() has returned true */
};

/* These return 0 or ERR_CANCELED. w may be NULL. */
int search_sleep(const struct search *s, struct watch *w, uint64_t ns) MUST_USE;
/* Waits until *flag is set. Whoever sets it calls env_proc_wake. */
int search_await(const struct search *s, struct watch *w, const bool *flag) MUST_USE;

/* Receives the result of a request of the node. Those cannot be canceled, so it is not on the stack. */
struct reply;
/* Returns NULL without memory. If the request does not begin, mem_free frees it. */
struct reply *reply_create(const struct search *s);
void reply_arrived(void *reply, int rc, const char *why); /* the callback of the request */
/* Takes r over. Returns the result of the request with its text, or ERR_CANCELED. why may be NULL. */
int reply_await(struct reply *r, struct watch *w, struct err_text *why) MUST_USE;

#endif
