/* env_meter.h — measures how well the machine serves this process
 * (internals/cluster.md, "Slow leaders"). */
#ifndef RQ_ENV_METER_H
#define RQ_ENV_METER_H

#include <rq/env.h>

/* As env_file_read, env_file_write and env_file_truncate, but env_meter_* reports their time. run() */
int env_meter_read(struct env_file *f, void *dst, size_t len, uint64_t offset,
                   size_t *got) MUST_USE;
int env_meter_write(struct env_file *f, const void *src, size_t len, uint64_t offset) MUST_USE;
int env_meter_truncate(struct env_file *f, uint64_t size) MUST_USE;

/* Returns a lower bound for the age of the oldest such operation that is running; 0: none is. The
 * bound is as exact as the calls of this function are frequent. LOOP. */
uint64_t env_meter_running_ns(struct env *e);

struct env_meter_operations { /* those above that have ended */
    uint64_t count, ns;
};
/* Sums that never decrease. The last three are those of the whole process; 0: unknown. */
struct env_meter_totals {
    struct env_meter_operations reads, writes; /* a truncation counts as a write */
    uint64_t cpu_ns;
    uint64_t read_bytes, written_bytes; /* of block devices; reads from the cache do not count */
};
struct env_meter_totals env_meter_totals(struct env *e); /* LOOP */

/* Computes for `ns` of real time, and returns how much processor time the whole process has got
 * meanwhile. So the result does not depend on how busy the process is. run() */
uint64_t env_meter_cpu_probe(struct env *e, uint64_t ns);

#endif
