/* speed_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use speed_int.h. */
#ifndef RQ_NODE_SPEED_MODULE_INT_H
#define RQ_NODE_SPEED_MODULE_INT_H

#include "node_int.h"

/* ---- speed_samples.c ------------------------------------------------------------------------- */

struct speed_samples {
    struct speed_sample {
        uint64_t at_ms;
        struct wire_duration took;
    } newest_first[SPEED_SAMPLES];
    uint32_t count;
};

uint32_t speed_ms(uint64_t ns); /* rounded up; at least 1 */
/* explained_ns: this much of the time does not count for least_ms. */
void speed_samples_add(struct speed_samples *s, uint64_t now_ms, uint64_t ns,
                       uint64_t explained_ns);
void speed_samples_expire(struct speed_samples *s, uint64_t now_ms);
/* least_ms is 0 with fewer than SPEED_SAMPLES values. */
struct wire_duration speed_samples_range(const struct speed_samples *s);

/* ---- speed_machine.c ------------------------------------------------------------------------- */

struct speed_machine {
    struct env_meter_totals totals; /* at the end of the last interval … */
    uint64_t totals_ns;             /* … which was at this time */
    uint64_t own_work_ns; /* how long an ordinary disk may be busy with this process's traffic */
    struct speed_samples log, files, lateness;
    struct env_job probe;
    bool is_probing;
    uint64_t probe_cpu_ns;       /* the result of the job */
    uint64_t cpu_valid_until_ms; /* for cpu_permille of the report */
};

/* late_ns: the delay of the timer of this interval. */
void speed_machine_end_interval(struct node *n, uint64_t late_ns);
/* Updates `log` and `files` of the report, also with operations that have not ended. */
void speed_machine_report_disk(struct node *n);

/* ---- speed_links.c --------------------------------------------------------------------------- */

struct speed_member {
    raft_id id;
    struct wire_speed report;
    uint64_t report_valid_until_ms;
    uint64_t start_id; /* of the process that the round trips belong to */

    peer_conn conn;         /* of the requests */
    uint64_t asked_ns;      /* of the last request */
    uint64_t waiting_ns;    /* time of the oldest request without a reply; 0: none */
    uint64_t trial_bytes;   /* the traffic that this request stands for; 0: it is no trial */
    uint64_t round_trip_ns; /* of the last reply that was no trial; 0: none */
    struct speed_samples round_trips, trials;

    struct peer_traffic traffic; /* of all its connections, at the end of the last interval */
    uint64_t interval_bytes;     /* the recent maximum in one interval */
    uint64_t heard_ms;           /* end of the last interval in which bytes arrived */
};

void speed_links_end_interval(struct node *n);
void speed_links_send(struct node *n);

/* ---- leader_choice.c ------------------------------------------------------------------------- */

enum leader_reason {
    LEADER_STAYS,
    LEADER_SLOW_LOG,
    LEADER_SLOW_FILES,
    LEADER_SLOW_CPU,
    LEADER_SLOW_LINKS,
    LEADER_LOWER_PRIORITY,
};

struct leader_field {
    uint32_t quorum;
    uint64_t stall_ms; /* a disk that needs longer has stalled */
    struct wire_speed leader;
    uint32_t count; /* the other voters that have a recent report of this term */
    struct leader_candidate {
        raft_id id;
        struct wire_speed speed;
    } candidates[RAFT_NODES_MAX];
};

/* Returns why a candidate with this report should replace the leader. */
enum leader_reason leader_choice_reason(const struct leader_field *f, const struct wire_speed *c);
/* Returns the best of those candidates, which points into f; NULL: the leader stays. */
const struct leader_candidate *leader_choice_best(const struct leader_field *f);
bool leader_choice_is_stalled(const struct leader_field *f);

/* ---- leader_placement.c ---------------------------------------------------------------------- */

struct leader_placement {
    struct leader_attempts { /* within one term */
        uint64_t term;
        enum leader_reason reason; /* it has held since since_ms */
        uint64_t since_ms;
        uint64_t next_ms, pause_ms;
    } attempts;
    uint64_t lost_ms;   /* when this node last lost leadership */
    uint64_t rest_ms;   /* for this long after that, it does not claim leadership; 0: never lost */
    bool was_slow;      /* at that time */
    struct slow_files { /* the first of the recent leaders with slow database files */
        raft_id leader;
        uint32_t took_ms;
        uint64_t valid_until_ms;
    } slow_files;
};

/* May start a transfer or an election, so it must not run within a step of Raft. */
void leader_placement_check(struct node *n);
bool leader_placement_rests(const struct node *n);

/* ---- speed.c --------------------------------------------------------------------------------- */

struct speed_module {
    struct node *node;
    struct env_timer timer;
    uint64_t due_ns;
    struct wire_speed report; /* of this node */
    uint64_t expected_index;  /* a node that has not applied it after an interval is behind */
    bool declines;            /* node_decline_leadership */
    struct speed_machine machine;
    struct speed_member members[RAFT_NODES_MAX];
    struct leader_placement placement;
};

#endif
