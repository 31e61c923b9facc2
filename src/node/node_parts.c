/* node_parts.c — creates and frees the private state of all subfolders. */
#include "node_root_int.h"

/* Lowest first. */
static const struct node_part *const parts[] = {
    &replication_node_part, &membership_node_part, &slot_node_part,  &request_node_part,
    &forward_node_part,     &read_node_part,       &write_node_part, &apply_node_part,
    &dispatch_node_part,    &snapshot_node_part,   &load_node_part,  &database_node_part,
    &speed_node_part};
enum { PART_COUNT = sizeof(parts) / sizeof(parts[0]) };

size_t node_parts_bytes(void)
{
    size_t bytes = 0;

    for (size_t i = 0; i < PART_COUNT; i++)
        bytes += node_part_aligned(parts[i]->bytes);
    return bytes;
}

void node_parts_init(struct node *n, void *memory)
{
    char *next = memory;

    for (size_t i = 0; i < PART_COUNT; i++) {
        parts[i]->init(n, next);
        next += node_part_aligned(parts[i]->bytes);
    }
}

void node_parts_fini(struct node *n)
{
    for (size_t i = PART_COUNT; i-- > 0;)
        if (parts[i]->fini)
            parts[i]->fini(n);
}
