/* sim_mount — a host that runs rq/mount_replica.h, with SQLite programs above it. Each thread of the mount
 * and each program is a job of that host. Files call only files further down:
 *
 *      sim_mount.c          start, faults and stop of the host; threads; its lease; oracle L8
 *      sim_mount_program.c  the SQL of a program, and what it records for the oracles
 *      sim_mount_vfs.c      makes the system calls that SQLite's unix VFS would make
 *      sim_mount_kernel.c   descriptors, the page cache, and SIGKILL
 *      sim_mount_link.c     blocking requests to the cluster */
#ifndef SIM_MOUNT_H
#define SIM_MOUNT_H

#include "env/sim_mem.h"
#include "env/sim_mutex.h"
#include "sim_election.h"
#include "sim_lease.h"
#include "sim_workload_int.h"
#include <rq/mount_replica.h>
#include <setjmp.h>

#define SIM_MOUNT_DATABASE "default"
#define SIM_MOUNT_LAST_ROW "2" /* of `child`; another client writes it at the end */
enum { SIM_PROGRAMS_MAX = 3, SIM_DESCRIPTORS_MAX = 8, SIM_REGION_BYTES = 32768 };

/* A process with one thread. */
struct sim_program {
    struct sim_mount *mount;
    uint64_t owner;        /* of its locks */
    struct sim_pool *pool; /* the memory of its SQLite; NULL: it does not run */
    struct sim_descriptor {
        struct mount_file *file; /* NULL: unused */
        enum mount_kind kind;
    } descriptors[SIM_DESCRIPTORS_MAX];
    uint64_t kill_in; /* counts down at the start and the end of each system call; 0: off */
    jmp_buf killed;
    bool page_first;     /* it writes the page of a frame before the header, as SQLite 3.55 does */
    bool may_be_refused; /* it has asked for a journal mode that a mount does not support */
    bool commits;        /* it is within COMMIT */
    bool in_doubt;       /* the mount has reported an unknown outcome */
};

struct sim_mount {
    struct sim *sim;
    struct host *host;
    struct prng rng;
    uint32_t number; /* from 1 */
    struct mount_config config;
    uint32_t program_count;
    uint64_t last_owner;
    struct sim_text request; /* scratch space of the links */
    enum {                   /* the steps of oracle L8 */
           SIM_MOUNT_WORKLOAD,
           SIM_MOUNT_FINAL,
           SIM_MOUNT_OPENED,
           SIM_MOUNT_CAUGHT_UP,
           SIM_MOUNT_WROTE,
           SIM_MOUNT_SERVED
    } progress;
    /* Of the current incarnation. */
    enum { SIM_MOUNT_RUNNING, SIM_MOUNT_STOPPING, SIM_MOUNT_STOPPED } state;
    struct mount *mount;
    struct sim_mutex mutex;
    struct sim_page_cache *cache;
    struct sim_program programs[SIM_PROGRAMS_MAX];
    uint32_t programs_running, threads_running;
    /* Its programs write with the token of this grant. Both change only while no program runs. */
    const struct sim_grant *grant; /* NULL: without a token */
    uint64_t active_ns;            /* when it became the holder; 0: it is none */
    bool ends_programs;            /* none may start */
};

static inline bool sim_mount_chance(struct sim_mount *m, uint32_t percent)
{
    return prng_below(&m->rng, 100) < percent;
}

/* sim_mount_program.c */
void sim_program_workload(struct sim_program *p);
void sim_program_alone(struct sim_program *p); /* for sim_election.h */
void sim_program_final(struct sim_program *p); /* advances sim_mount.progress, if it can */

/* sim_mount_vfs.c: returns the name of a VFS for the new process on this thread. */
const char *sim_mount_vfs(struct sim_program *p);

/* sim_mount_kernel.c */
void sim_kernel_start(struct sim_mount *m); /* also sets the cache functions of m->config.host */
void sim_kernel_stop(struct sim_mount *m);
/* Runs a process until it returns or is killed, and closes its files. */
void sim_kernel_run(struct sim_program *p, void (*program)(struct sim_program *p));
/* System calls of the process on this thread. They return the results of rq/mount_replica.h. */
int sim_kernel_open(enum mount_kind kind, struct sim_descriptor **out);
void sim_kernel_close(struct sim_descriptor *d);
int sim_kernel_size(enum mount_kind kind, uint64_t *bytes);
int sim_kernel_remove(enum mount_kind kind);
int sim_kernel_read(struct sim_descriptor *d, void *dst, size_t len, uint64_t offset, size_t *got);
int sim_kernel_write(struct sim_descriptor *d, struct slice bytes, uint64_t offset);
int sim_kernel_truncate(struct sim_descriptor *d, uint64_t bytes);
int sim_kernel_lock(struct sim_descriptor *d, enum env_file_lock lock, uint64_t first,
                    uint64_t count); /* count 0: to the end */
enum env_file_lock sim_kernel_lock_test(struct sim_descriptor *d, uint64_t offset);
void *sim_kernel_map(struct sim_descriptor *d, uint32_t region);
void sim_kernel_sleep(uint64_t ns); /* 0: only a point at which other threads may run */

/* sim_mount_link.c: sets the link functions. */
void sim_mount_links_provide(struct mount_host *host);

#endif
