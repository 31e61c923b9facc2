/* sim_mutex — a mutex between the jobs and the loop of one host. Implemented in host_job.c.
 *
 * Each call is a point at which a job may be suspended (world_config.switch_every). A job that
 * finds the mutex locked is suspended until it is unlocked. The loop cannot be suspended: it runs
 * the owner until that unlocks the mutex. A deadlock fails an assertion, as does a job that returns
 * with a locked mutex. Outside of hosts there is one thread, and the calls only check the pairing.
 */
#ifndef SIM_MUTEX_H
#define SIM_MUTEX_H

#include <stdint.h>

struct host;

/* Zeroed: unlocked. Not recursive. The end of an incarnation does not access it. */
struct sim_mutex {
    bool locked, contended;
    struct running_job *owner; /* NULL: not a job */
};

void sim_mutex_lock(struct sim_mutex *m);
bool sim_mutex_try(struct sim_mutex *m); /* false: it is locked */
void sim_mutex_unlock(struct sim_mutex *m);

/* Call in a job: unlocks m, which may be NULL, until sim_mutex_wake for the same channel, at most
 * for ns. */
void sim_mutex_wait(struct sim_mutex *m, const void *channel, uint64_t ns);
void sim_mutex_wake(struct host *h, const void *channel); /* all jobs of h that wait for it */

#endif
