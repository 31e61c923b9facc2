/* env_room.h — tells how much room a disk has now. run() of any lane. */
#ifndef RQ_ENV_ROOM_H
#define RQ_ENV_ROOM_H

#include <rq/env.h>

struct disk_room {
    uint64_t size_bytes;
    uint64_t free_bytes;    /* including the reserve */
    uint64_t reserve_bytes; /* it depends on the size of the disk */
};

/* Measures the disk that has this path. Returns the error of env. */
int disk_room_measure(struct env *e, const char *path, struct disk_room *out) MUST_USE;
/* Returns what is free beyond the reserve. Only work that frees space may take more. */
uint64_t disk_room_spare(const struct disk_room *room);
/* Both in one call. Returns UINT64_MAX after an error, which leaves it to the write to fail. */
uint64_t disk_room_spare_at(struct env *e, const char *path);
/* The same including the reserve, for work that may use it or that has a reserve of its own. */
uint64_t disk_room_free_at(struct env *e, const char *path);

#endif
