/* env_room.c — compares the free space of a disk with its reserve. */
#include <rq/env_room.h>

#include <rq/limits.h>
#include <rq/util/clamp.h>

int disk_room_measure(struct env *e, const char *path, struct disk_room *out)
{
    *out = (struct disk_room){};
    TRY(env_disk_free(e, path, &out->free_bytes));
    TRY(env_disk_size(e, path, &out->size_bytes));
    out->reserve_bytes = limit_disk_reserve(out->size_bytes);
    return 0;
}

uint64_t disk_room_spare(const struct disk_room *room)
{
    return room->free_bytes - min_u64(room->free_bytes, room->reserve_bytes);
}

uint64_t disk_room_spare_at(struct env *e, const char *path)
{
    struct disk_room room;

    return disk_room_measure(e, path, &room) == 0 ? disk_room_spare(&room) : UINT64_MAX;
}

uint64_t disk_room_free_at(struct env *e, const char *path)
{
    uint64_t free_bytes;

    return env_disk_free(e, path, &free_bytes) == 0 ? free_bytes : UINT64_MAX;
}
