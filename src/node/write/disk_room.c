/* disk_room.c — tells how much room the disk has now. disk_reserve.c has the answers for the LOOP, which
 * cannot wait for the disk. */
#include "write_module_int.h"

int disk_room_measure(struct env *e, const char *dir, struct disk_room *out)
{
    uint64_t size;

    out->reserve_bytes = 0;
    TRY(env_disk_free(e, dir, &out->free_bytes));
    TRY(env_disk_size(e, dir, &size));
    out->reserve_bytes = limit_disk_reserve(size);
    return 0;
}

uint64_t disk_room_spare(const struct disk_room *room)
{
    return room->free_bytes - min_u64(room->free_bytes, room->reserve_bytes);
}
