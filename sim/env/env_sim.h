/* env_sim — a scratch environment on a sim_disk, without a world: for unit tests of log_store and
 * db, and for recovery on a cloned disk (power-loss check).
 *
 * File calls work synchronously, also outside of jobs. Jobs, turns and timers run only in
 * env_sim_pump. Streams and peers are not available, and no variable is set. Time
 * advances only by env_sim_advance and by the cost of disk operations. Nodes in a world get their
 * env from host_start (world.h). */
#ifndef ENV_SIM_H
#define ENV_SIM_H

#include "env/sim_disk.h"
#include <rq/env.h>

/* d: borrowed until env_sim_destroy. The same seed and calls give the same behaviour. */
struct env *env_sim_create(struct sim_disk *d, uint64_t seed);
/* Closes files and locks that a crash left open, and frees the pool. */
void env_sim_destroy(struct env *e);

/* Call fn(ctx) as production code with the memory pool of this environment.
 *
 *   true   fn returned
 *   false  it crashed at a crash point or called env_halt. Its stack and memory are discarded, its
 *          files and locks are closed, its jobs and timers are dropped. The disk is unchanged.
 * Memory that fn allocates stays in the pool until destroy or a crash. Free it in another run,
 * or without a current pool. */
bool env_sim_run(struct env *e, void (*fn)(void *ctx), void *ctx);
/* Crash at the k-th changing disk operation from now (k >= 1); that operation has no effect. 0:
 * off. Only within env_sim_run. */
void env_sim_crash_at_op(struct env *e, uint64_t k);
/* Crash at the k-th call of any env function from now. */
void env_sim_crash_at_call(struct env *e, uint64_t k);
const char *env_sim_halt_reason(const struct env *e); /* NULL: env_halt was not called */

/* Run one thing that is due (job, done callback, turn hook or timer), within env_sim_run. Returns
 * false if nothing was due. */
bool env_sim_pump_one(struct env *e);
/* Run everything that is due. Returns false after a crash. */
bool env_sim_pump(struct env *e);
/* Advance the clocks, then pump. Returns false after a crash. */
bool env_sim_advance(struct env *e, uint64_t ns);
void env_sim_wall_set(struct env *e, int64_t wall_ns);

size_t env_sim_live_blocks(const struct env *e);       /* in the pool: leaks, if all objects are
                                                        * closed */
void env_sim_alloc_fail_at(struct env *e, uint64_t k); /* sim_pool_fail_at on the pool */

#endif
