/* host_info.h — facts about the machine and the process. Any thread. */
#ifndef RQ_EMBED_HOST_INFO_H
#define RQ_EMBED_HOST_INFO_H

#include <rq/api.h>

/* Fills out with the network interfaces, ordered by name. Returns their number, at most max. */
uint32_t host_info_interfaces(struct api_interface *out, uint32_t max);
/* Returns the current use of CPU and descriptors. */
void host_info_usage(struct api_process_usage *out);
uint64_t host_info_cpu_ns(void); /* of all threads; 0: unknown */
/* Returns the memory that this process may use, in bytes: that of the machine, or the limit of the
 * control group (cgroups(7)) or RLIMIT_DATA. 0: unknown. */
uint64_t host_info_memory_max(void);

#endif
