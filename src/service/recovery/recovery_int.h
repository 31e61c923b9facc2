/* recovery_int.h — the parts of the recovery service. recovery.c calls the others.
 *
 *   recovery_survey.c   collects the facts
 *   recovery_plan.c     decides from them; it changes nothing
 *   recovery_report.c   describes a plan for the operator
 *   peers_file.c        reads raft/peers.json */
#ifndef RQ_RECOVERY_INT_H
#define RQ_RECOVERY_INT_H

#include <rq/archive/lineage.h>
#include <rq/env_proc.h>
#include <rq/node/recovery.h>
#include <rq/recovery.h>

/* ---- recovery_survey.c ----------------------------------------------------------------------- */

struct survey_answer {
    struct survey *survey;
    char addr[WIRE_ADDR_MAX + 1];
    enum { ANSWER_NONE, ANSWER_REFUSAL, ANSWER_IDENTITY } kind;
    struct err_text refusal;
    struct wire_identity identity;
};

struct survey {
    /* These are as of the end of the survey. */
    struct wire_identity self;
    struct wire_conf previous; /* see node_previous_conf; without members: none */
    uint32_t count;
    struct survey_answer *answers; /* mem_free frees it */

    struct node *node;
    struct env_proc *proc;
    uint32_t asking; /* inquiries cannot be canceled, so the survey must outlive the node */
};

/* Asks the nodes at the addresses of the old members, and at those of `listed`, which may be NULL, and waits
 * for their answers. Returns 0, ERR_NOMEM or ERR_CANCELED. In the body of s->proc. */
int survey_run(struct survey *s, const char *own_addr, const struct wire_conf *listed) MUST_USE;
/* Returns true if the survey must be repeated, because some facts were not known yet. */
bool survey_is_incomplete(const struct survey *s);
/* These return NULL if there is none. */
const struct survey_answer *survey_at(const struct survey *s, const char *addr);
const struct survey_answer *survey_of_member(const struct survey *s, const struct wire_member *m);
/* Unlike survey_of_member, it also finds this node. */
const struct wire_identity *survey_identity_of(const struct survey *s, const struct wire_member *m);

struct survey_store {
    enum { STORE_NOT_CONFIGURED, STORE_UNREADABLE, STORE_LISTED } state;
    struct err_text why; /* if it is unreadable */
    struct archive_listing listing;
};
/* path: the file of -auto-backup. run() */
void survey_store_list(struct survey_store *s, struct env *e, const char *path,
                       const atomic_bool *cancel);

/* ---- recovery_plan.c ------------------------------------------------------------------------- */

struct facts { /* all borrowed */
    const struct node *node;
    const char *raft_addr;
    const struct survey *survey;
    const struct survey_store *store;
    uint64_t rival_id; /* auto_backup_rival */
};

struct plan {
    enum plan_action {
        PLAN_REFUSE,    /* `reason` says why, and what the operator can do */
        PLAN_WAIT,      /* for what `reason` names */
        PLAN_NOTHING,   /* the cluster is as the operator wants it */
        PLAN_RECOVER,   /* node_recover */
        PLAN_REPLACE,   /* node_replace_former */
        PLAN_TAKE_OVER, /* auto_backup_take_over */
    } action;
    struct err_text reason;
    /* The order must repeat these three. */
    uint64_t replaced_id;
    struct wire_conf lost;
    struct err_text loss; /* writes that still exist, and that the cluster will lack; "": none */
    uint64_t former_id;   /* the cluster of replaced_id, which may be one of its branches */
    struct node_recovery recovery;
};

void plan_for_request(const struct facts *f, const struct api_recovery_order *order,
                      struct plan *p);
void plan_for_file(const struct facts *f, const struct wire_conf *listed, struct plan *p);
/* Returns true if the order names all that the plan needs. Otherwise p->reason says what it lacks. */
bool plan_is_ordered(struct plan *p, const struct api_recovery_order *order);

static inline const struct wire_member *member_in(const struct wire_conf *conf, raft_id id)
{
    for (uint32_t i = 0; i < conf->count; i++)
        if (conf->members[i].id == id)
            return &conf->members[i];
    return NULL;
}

/* ---- peers_file.c ---------------------------------------------------------------------------- */

/* text: untrusted. Returns 0, or ERR_INVALID or ERR_NOMEM with rqlite's text. Pure. */
int peers_file_parse(struct slice text, struct wire_conf *out, struct err_text *why) MUST_USE;

/* ---- recovery_report.c ----------------------------------------------------------------------- */

/* Appends the facts, the plan, and the command that orders it. */
void report_put(struct buf *out, const struct facts *f, const struct plan *p, const char *api_url);

#endif
