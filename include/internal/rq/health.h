/* health.h — the table of conditions, and the conditions that one node has found
 * (use/troubleshooting.md, "Ask the cluster", internals/cluster.md, "Conditions"). LOOP only; nothing
 * here waits or allocates.
 *
 * At each check, the code that measures something calls health_raise for what is wrong now. The
 * table decides when that becomes a condition, and when the condition ends. */
#ifndef RQ_HEALTH_H
#define RQ_HEALTH_H

#include <rq/env.h>
#include <rq/util/buf.h>

/* Members exchange these numbers, so new ones go to the end. */
enum health_kind {
    HEALTH_NO_LEADER,
    HEALTH_COMMITS_STALLED,
    HEALTH_APPLY_STALLED,
    HEALTH_READS_STALLED,
    HEALTH_REQUESTS_FAILING,
    HEALTH_NOT_READY,
    HEALTH_LEADER_UNSTABLE,
    HEALTH_MEMBER_UNREACHABLE,
    HEALTH_MEMBER_BEHIND,
    HEALTH_DATABASE_BEHIND,
    HEALTH_BUILDS_DIFFER,
    HEALTH_DISK_SLOW,
    HEALTH_LINK_SLOW,
    HEALTH_CPU_SLOW,
    HEALTH_DISK_FULL,
    HEALTH_DISK_LOW,
    HEALTH_MEMORY_LOW,
    HEALTH_CLOCK_WRONG,
    HEALTH_WRITER_HELD,
    HEALTH_DATABASE_DAMAGED,
    HEALTH_DATABASE_REPAIRED,
    HEALTH_SNAPSHOTS_FAILING,
    HEALTH_BACKUP_FAILING,
    HEALTH_BACKUP_OLD,
    HEALTH_BACKUP_DAMAGED,
    HEALTH_BACKUP_UNVERIFIED,
    HEALTH_WEBHOOK_FAILING,
    HEALTH_CERTIFICATE_EXPIRING,
    HEALTH_LOG_LINES_DROPPED,
    HEALTH_QUORUM_AT_RISK,
    HEALTH_BACKUP_DISPUTED,
    HEALTH_CLUSTER_IS_COPY,
    HEALTH_APPLICATION_DOWN,
    HEALTH_MIGRATION_ABANDONED,
    HEALTH_CERTIFICATE_REFUSED,
    HEALTH_CREDENTIALS_REFUSED,
    HEALTH_KINDS
};

enum health_effect {
    HEALTH_NO_EFFECT,
    HEALTH_STOPS_WRITES, /* no node is ready, except for reads */
    /* The node at fault is not ready, not even for reads. If it leads, writes stop too. */
    HEALTH_STOPS_NODE,
};

struct health_rule {
    const char *name;
    bool is_critical;
    bool may_name_database; /* then tenants must not see its cause */
    enum health_effect effect;
    uint32_t delay_s;  /* the condition begins when every check has raised it for so long */
    uint32_t linger_s; /* it ends when no check has raised it for longer than this */
    const char *remedy;
};
const struct health_rule *health_rule(enum health_kind kind);
const char *health_severity(enum health_kind kind); /* "critical" or "warning" */

enum {
    HEALTH_CHECK_MS = 500,
    HEALTH_FINDINGS_MAX = 64, /* of one node; it ignores further ones */
    HEALTH_LIST_MAX = 128,
    HEALTH_NODE_BYTES = 256,
    HEALTH_CAUSE_BYTES = 512,
    HEALTH_REPORT_BYTES_MAX = 64 * 1024,
};

/* The texts are borrowed from the source of the condition. */
struct health_condition {
    enum health_kind kind;
    const char *node;     /* the member at fault; "": none in particular */
    const char *reporter; /* the member that has measured it */
    const char *cause;
    uint32_t age_s;
};

/* Has one condition for each pair of kind and node; the critical ones are first. */
struct health_list {
    uint32_t count;
    struct health_condition items[HEALTH_LIST_MAX];
};
/* No effect if the list has the pair. A full list loses its last condition. */
void health_list_add(struct health_list *list, const struct health_condition *c);

/* Zeroed at first. The owner sets the first two fields; the others are private. */
struct health {
    struct env *env;
    const char *self; /* the name of this node; borrowed */
    /* Counts checks instead of reading a clock, so that a paused process blames no other node. */
    uint64_t now_ms;
    uint32_t count;
    struct health_finding {
        enum health_kind kind;
        bool has_begun;
        uint64_t first_ms, last_ms; /* the checks that have raised it */
        char node[HEALTH_NODE_BYTES], cause[HEALTH_CAUSE_BYTES];
    } findings[HEALTH_FINDINGS_MAX];
};

/* node: copied; NULL: this node. The cause is a clause with figures. Tenants can read it, so it has
 * no SQL and no name of a user, nor that of a database unless the rule allows it.
 * Within one check, the first cause of a pair counts. */
void health_raise(struct health *h, enum health_kind kind, const char *node, const char *fmt, ...)
    PRINTF_LIKE(4, 5);
/* Call it every HEALTH_CHECK_MS. Begins and ends conditions, with one log line each. Returns true if
 * any has begun or ended. */
bool health_check_end(struct health *h);
void health_list_own(const struct health *h, struct health_list *list); /* adds to the list */

/* A report has the conditions of one node; it is empty if there are none. Errors are in out->failed. */
void health_report_put(const struct health *h, struct buf *out);
/* Adds the conditions of a report to the list, up to the first malformed one. It skips the kinds of
 * later versions. */
void health_list_report(struct slice report, const char *reporter, struct health_list *list);

#endif
