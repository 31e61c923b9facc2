/* host_info.h — information of the operating system for /status and memory limits. Called by
 * main.c. */
#ifndef RQ_DAEMON_MACHINE_H
#define RQ_DAEMON_MACHINE_H

#include <rq/api.h>

/* Fills out with the network interfaces, ordered by name. Returns their number, at most max. */
uint32_t host_info_interfaces(struct api_interface *out, uint32_t max);
/* Returns the memory of this process in bytes: resident and mapped. 0: unknown. */
void host_info_memory(uint64_t *resident, uint64_t *mapped);

/* Returns the memory that this process may use, in bytes: that of the machine, or the limit of the
 * control group (cgroups(7)) or RLIMIT_DATA. 0: unknown. */
uint64_t machine_memory_max(void);

#endif
