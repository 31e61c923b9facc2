/* space.h — the disk space of stored row changes (internals/storage.md, "Disk space"). LOOP. */
#ifndef RQ_CDC_SPACE_H
#define RQ_CDC_SPACE_H

#include <rq/cdc.h>

/* Sets the reserve of the disk while the free space is near it; 0: space is ample. Near the
 * reserve, delivered groups are deleted before retention_bytes is reached. */
void cdc_space_set_reserve(struct cdc *c, uint64_t reserve_bytes);
/* Returns the bytes that cdc_append has received for all databases since the last call. */
uint64_t cdc_space_take_appended(struct cdc_common *common);

#endif
