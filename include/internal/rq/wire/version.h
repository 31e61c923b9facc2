/* version.h — the cluster versions that this build supports (docs/reference/versions.md).
 *
 * A cluster version names one set of formats: log entries, frames, snapshots and backups. A release
 * that changes any of them raises CLUSTER_VERSION_MAX, and writes the new format only when
 * node_cluster_version() has reached that number. tests/next/next_release.patch is an example.
 * Pure: any thread. */
#ifndef RQ_WIRE_VERSION_H
#define RQ_WIRE_VERSION_H

#include <stdint.h>

enum {
    CLUSTER_VERSION_FIRST = 1, /* the formats of release 1.2, which are only read */
    CLUSTER_VERSION_MIN = 2,   /* those of release 1.3: the oldest that this build writes */
    CLUSTER_VERSION_1_4 = 3,   /* the formats of release 1.4 */
    CLUSTER_VERSION_MAX = 3,
};

/* WIRE_HELLO has the supported range as versions of the protocol between nodes. Those are higher by
 * this number, because the protocol had nine versions before there were cluster versions. */
enum { WIRE_PROTOCOL_OFFSET = 9 };

/* Both ends are included. Zeros: unknown. */
struct version_range {
    uint32_t min, max;
};

static inline struct version_range version_range_of_build(void)
{
    return (struct version_range){CLUSTER_VERSION_MIN, CLUSTER_VERSION_MAX};
}

static inline bool version_range_has(struct version_range range, uint32_t version)
{
    return version >= range.min && version <= range.max;
}

#endif
