/* sim_application — an application in the process of a node. Its threads are jobs of that host, and
 * use rq/local.h.
 *
 *      sim_application.c         struct local and its host; start and stop; oracle L9
 *      sim_application_thread.c  the transactions of a thread; oracle C20
 *      sim_application_sql.c     their SQL for each kind of database, and their records */
#ifndef SIM_APPLICATION_H
#define SIM_APPLICATION_H

#include "env/sim_mutex.h"
#include "sim_election.h"
#include "sim_page_copy.h"
#include "sim_tenant_model.h"
#include <rq/local.h>

enum { SIM_THREADS_MAX = 4 };

struct sim_thread {
    struct env_job job; /* must be the first field */
    struct sim_application *app;
    /* Of its connection. */
    struct local_conn *conn;
    struct local_options options;
    enum { SIM_USES_DEFAULT, SIM_USES_COUNTER, SIM_USES_TENANT } uses;
    struct sim_visit visit;
    struct sim_text spill;
    uint32_t generation;   /* of copy.before, which may have only the first pages */
    uint32_t replacements; /* when it saw this epoch (sim_epoch.h) */
    uint64_t epoch;        /* UINT64_MAX: none yet */
    /* Of its transaction. */
    struct sim_page_copy copy;
    struct sim_text rows; /* what it has read of a database other than `default` */
    bool in_commit;
    bool was_overtaken; /* its bundle has ended during its pause */
    uint32_t busy_left;
    bool led;                                        /* its node, at the start */
    int64_t counter, counter_of_all, counter_of_app; /* it has read; was shown at the start */
};

struct sim_application {
    struct sim *sim;
    struct sim_server *server;
    struct prng rng;
    enum { SIM_APPLICATION_WORKLOAD, SIM_APPLICATION_FINAL, SIM_APPLICATION_SERVED } progress;
    uint64_t incarnation; /* of the host; the other fields belong to it */
    struct local *local;  /* NULL: it was destroyed */
    struct local_host host;
    struct sim_mutex mutex;
    struct sim_thread threads[SIM_THREADS_MAX];
    uint32_t threads_running;
    uint64_t changes; /* calls of database_changed */
    int64_t counter;  /* the highest value that a thread has shown */
    bool stopped;
};

struct sim_applications {
    struct sim_application of[SIM_NODES_MAX];
    /* Each transaction in SIM_COUNTER_DATABASE adds 1 to a counter. */
    int64_t counter;     /* the highest value that any thread has shown */
    int64_t counter_max; /* commits that have not certainly failed */
};

static inline bool sim_thread_chance(struct sim_thread *t, uint32_t percent)
{
    return prng_below(&t->app->rng, 100) < percent;
}

/* sim_application_thread.c: each opens and closes one connection. */
void sim_thread_workload(struct sim_thread *t);
void sim_thread_alone(struct sim_thread *t); /* for sim_election.h */
bool sim_thread_final(struct sim_thread *t); /* true: it has committed and read */

/* sim_application_sql.c: like the functions of sim_page_copy.h, for any database. */
void sim_thread_op_begin(struct sim_thread *t, bool writes, enum local_level level);
void sim_thread_op_run(struct sim_thread *t);
void sim_thread_op_commit(struct sim_thread *t);
void sim_thread_op_end(struct sim_thread *t, int rc);

#endif
