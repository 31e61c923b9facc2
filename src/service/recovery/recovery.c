/* recovery.c — carries out the orders of the operator, one at a time (rq/recovery.h).
 *
 *   a request:  list the store ─► survey ─► plan ─► act ─► wait for the result ─► reply
 *   the file:   survey ─► plan ─► (list the store ─► survey ─► plan) ─► act ─► rename it ─► settled()
 *                  └◄── wait ──┘
 *
 * A node acts in the turn in which its survey has ended, so the facts about itself are current. Nothing is
 * stored before that step, and after it the nodes complete the recovery without this service. So an order
 * can be interrupted and repeated. */
#include "recovery_int.h"

#include <rq/backup/auto_backup.h>
#include <rq/env_task.h>
#include <rq/node/identity.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <inttypes.h>
#include <stdio.h>

enum {
    POLL_MS = 20,
    SURVEY_PAUSE_MS = 200,
    STORE_LIMIT_MS = 20 * 1000,
    REQUEST_LIMIT_MS = 60 * 1000,
    REPORT_BYTES_MAX = 256 * 1024,
    LOST_BYTES_MAX = RAFT_NODES_MAX * (WIRE_NAME_MAX + 1),
    PATH_BYTES = 8192,
};

struct request {
    api_recovery_done_fn *done; /* NULL: there is none */
    void *ctx;
    struct api_recovery_order order;
    char lost[LOST_BYTES_MAX];
    uint64_t deadline_ns;
    bool has_begun; /* the store was listed after it had arrived */
};

struct recovery {
    struct env *env;
    struct node *node;
    struct recovery_config config;
    struct request request;
    struct survey survey;
    struct plan plan;
    enum file_state {
        FILE_NONE, /* there was none, or the node has settled */
        FILE_PENDING,
        FILE_REFUSED, /* only a request or a restart lets the node continue */
    } file;
    uint64_t first_cluster_id;
    uint64_t listed_ns; /* when the store was listed; 0: never */
    bool is_idle;
    struct env_timer store_timer;
    atomic_bool store_cancel;

    struct env_task task; /* its job owns the remaining fields while it runs */
    struct survey_store store;
    const char *new_file_name;
};

static void next(void *ctx);

static void next_after(struct recovery *r, uint64_t ms)
{
    env_task_after(&r->task, ms * ENV_MS_NS, next);
}

static struct facts facts_of(const struct recovery *r)
{
    const struct auto_backup *backup = *r->config.backup;

    return (struct facts){r->node, r->config.raft_addr, &r->survey, &r->store,
                          backup ? auto_backup_rival(backup) : 0};
}

/* ---- the store ------------------------------------------------------------------------------- */

static int store_run(void *ctx)
{
    struct recovery *r = ctx;

    survey_store_list(&r->store, r->env, r->config.backup_path, &r->store_cancel);
    return 0;
}

static void store_timer_fired(struct env_timer *t)
{
    struct recovery *r = t->ctx;

    atomic_store(&r->store_cancel, true);
}

static void store_listed(void *ctx)
{
    struct recovery *r = ctx;

    env_timer_disarm(&r->store_timer);
    r->listed_ns = env_now_ns(r->env);
    next(r);
}

static void store_list(struct recovery *r)
{
    atomic_store(&r->store_cancel, false);
    env_timer_arm(&r->store_timer, STORE_LIMIT_MS * ENV_MS_NS);
    env_task_run(&r->task, ENV_LANE_READ, store_run, store_listed);
}

/* ---- a request ------------------------------------------------------------------------------- */

static void reply(struct recovery *r, int rc, const char *text)
{
    api_recovery_done_fn *done = r->request.done;

    r->request.done = NULL;
    if (!env_task_is_stopping(&r->task))
        next_after(r, 0);
    done(r->request.ctx, rc, text);
}

static void reply_with_plan(struct recovery *r, int rc)
{
    const struct facts f = facts_of(r);
    struct buf text;

    buf_init(&text, REPORT_BYTES_MAX);
    report_put(&text, &f, &r->plan, r->config.api_url);
    const char *report = text_terminate(&text);
    reply(r, text.failed ? ERR_NOMEM : rc, text.failed ? err_text_of(ERR_NOMEM) : report);
    buf_fini(&text);
}

static void backup_ended(void *ctx, int rc, uint64_t index, const char *why)
{
    (void)ctx;
    (void)rc; /* the backup service reports a failure */
    (void)index;
    (void)why;
}

/* The next backup takes the store over. */
static void backup_hasten(const struct recovery *r)
{
    struct err_text unused;

    if (*r->config.backup)
        (void)!auto_backup_now(*r->config.backup, backup_ended, NULL, &unused);
}

static bool has_result(const struct recovery *r)
{
    struct node_status status;

    if (r->plan.action == PLAN_TAKE_OVER)
        return auto_backup_is_owner(*r->config.backup) &&
               facts_of(r).rival_id != r->plan.replaced_id;
    node_status_get(r->node, &status);
    return status.has_leader && status.commit_index >= status.conf_index &&
           node_is_of_cluster(r->node, r->plan.former_id);
}

static void result_await(void *ctx)
{
    struct recovery *r = ctx;
    struct err_text text;

    if (has_result(r)) {
        if (r->plan.action == PLAN_REPLACE)
            backup_hasten(r);
        if (r->plan.action == PLAN_TAKE_OVER)
            (void)err_set(&text, 0,
                          "This cluster now owns the store, and has replaced %016" PRIx64 ".\n",
                          r->plan.replaced_id);
        else
            (void)err_set(&text, 0, "Cluster %016" PRIx64 " has replaced %016" PRIx64 ".\n%s",
                          node_cluster_id(r->node), r->plan.replaced_id,
                          r->plan.lost.count > 0
                              ? "Let the lost nodes join it with empty directories.\n"
                              : "");
        reply(r, 0, text.text);
    } else if (env_now_ns(r->env) >= r->request.deadline_ns) {
        reply(r, ERR_TIMEOUT,
              "the order was accepted, but has not taken effect yet. Check the logs of the nodes, "
              "and run `rqlited recover` again to see the state");
    } else {
        env_task_after(&r->task, POLL_MS * ENV_MS_NS, result_await);
    }
}

static int plan_execute(struct recovery *r)
{
    const struct plan *p = &r->plan;

    env_warn(r->env, "cluster", "%s %016" PRIx64 "%s%s",
             p->recovery.is_copy ? "forming a copy of cluster" : "the operator replaces",
             p->replaced_id, p->loss.text[0] != '\0' ? ", although " : "", p->loss.text);
    if (p->action == PLAN_RECOVER)
        return node_recover(r->node, &p->recovery);
    if (p->action == PLAN_REPLACE)
        return node_replace_former(r->node, p->former_id);
    auto_backup_take_over(*r->config.backup, p->replaced_id);
    backup_hasten(r);
    return 0;
}

static void request_decide(struct recovery *r)
{
    const struct api_recovery_order *order = &r->request.order;
    const struct facts f = facts_of(r);
    struct node_status status;

    node_status_get(r->node, &status);
    if (status.has_leader && status.role != RAFT_LEADER) {
        reply(r, ERR_NOT_LEADER, NULL);
        return;
    }
    plan_for_request(&f, order, &r->plan);
    if (r->plan.action == PLAN_REFUSE) {
        reply_with_plan(r, ERR_INVALID);
    } else if (r->plan.action == PLAN_NOTHING || order->replace_id == 0) {
        reply_with_plan(r, 0);
    } else if (!plan_is_ordered(&r->plan, order)) {
        reply_with_plan(r, ERR_INVALID);
    } else {
        const int rc = plan_execute(r);
        if (rc == 0)
            result_await(r);
        else
            reply(r, rc, err_text_of(rc));
    }
}

int recovery_request(struct recovery *r, const struct api_recovery_order *order,
                     api_recovery_done_fn *done, void *ctx, struct err_text *why)
{
    struct request *q = &r->request;

    if (q->done)
        return err_set(why, ERR_BUSY, "another request for a recovery is running: try again");
    if (!text_copy(q->lost, sizeof(q->lost), order->lost))
        return err_set(why, ERR_INVALID, "the list of the lost nodes is too long");
    q->done = done;
    q->ctx = ctx;
    q->order = *order;
    q->order.lost = slice_str(q->lost);
    q->deadline_ns = env_now_ns(r->env) + REQUEST_LIMIT_MS * ENV_MS_NS;
    q->has_begun = false;
    if (r->is_idle)
        next_after(r, 0);
    r->is_idle = false;
    return 0;
}

/* ---- the file -------------------------------------------------------------------------------- */

/* A file that stayed could act at some later start, when the other nodes happen to be down. */
static int rename_run(void *ctx)
{
    const struct recovery *r = ctx;
    char folder[PATH_BYTES], from[PATH_BYTES + 32], to[PATH_BYTES + 32];

    (void)snprintf(folder, sizeof(folder), "%s/raft", r->config.dir);
    (void)snprintf(from, sizeof(from), "%s/peers.json", folder);
    (void)snprintf(to, sizeof(to), "%s/%s", folder, r->new_file_name);
    int rc = env_file_rename(r->env, from, to);
    if (rc == 0)
        rc = env_dir_sync(r->env, folder);
    if (rc != 0)
        env_error(r->env, "store", "cannot rename %s: %s. Remove it", from, err_text_of(rc));
    return 0;
}

static void settle(void *ctx)
{
    struct recovery *r = ctx;

    if (r->file == FILE_PENDING)
        env_log(r->env, "store", "node recovered successfully using %s/raft/peers.json",
                r->config.dir);
    r->file = FILE_NONE;
    next_after(r, 0);
    r->config.settled(r->config.ctx);
}

static void file_retire(struct recovery *r, const char *new_name, env_task_step_fn *then)
{
    r->new_file_name = new_name;
    env_task_run(&r->task, ENV_LANE_READ, rename_run, then);
}

static void file_refuse(struct recovery *r)
{
    struct err_text text;

    (void)err_set(&text, 0,
                  "raft/peers.json is refused: %.280s. It is now peers.refused. Restart this node "
                  "to continue with its cluster, or see: rqlited recover %.100s",
                  r->plan.reason.text, r->config.api_url);
    node_recovery_wait(r->node, text.text, false);
    r->file = FILE_REFUSED;
    file_retire(r, "peers.refused", next);
}

static void file_decide(struct recovery *r)
{
    const struct facts f = facts_of(r);
    const bool knows_store =
        r->listed_ns != 0 && env_now_ns(r->env) - r->listed_ns <= STORE_LIMIT_MS * ENV_MS_NS;

    if (!knows_store)
        r->store.state = STORE_NOT_CONFIGURED;
    plan_for_file(&f, r->config.listed, &r->plan);
    if (r->plan.action == PLAN_NOTHING) {
        node_recovery_skip(r->node);
        file_retire(r, "peers.info", settle);
    } else if (r->plan.action == PLAN_REFUSE) {
        file_refuse(r);
    } else if (r->plan.action == PLAN_WAIT) {
        node_recovery_wait(r->node, r->plan.reason.text, true);
        next_after(r, SURVEY_PAUSE_MS);
    } else if (!knows_store) {
        store_list(r);
    } else {
        next_after(r, plan_execute(r) == 0 ? 0 : SURVEY_PAUSE_MS);
    }
}

static bool has_entered(const struct recovery *r)
{
    return node_cluster_id(r->node) != r->first_cluster_id;
}

/* The file stays until the first entry of the new cluster is durable here, so that a start after a crash
 * repeats the recovery. */
static void entry_await(struct recovery *r)
{
    struct wire_identity *self = &r->survey.self;

    node_identity_get(r->node, self);
    if (self->is_incomplete || self->conf.cluster_id != self->cluster_id)
        next_after(r, POLL_MS);
    else if (r->file == FILE_PENDING)
        file_retire(r, "peers.info", settle);
    else
        settle(r);
}

/* ---- the next step --------------------------------------------------------------------------- */

static void surveyed(void *ctx)
{
    struct recovery *r = ctx;
    const bool is_for_request = r->request.done && r->request.has_begun;

    if (is_for_request && env_now_ns(r->env) >= r->request.deadline_ns)
        reply(r, ERR_NOT_READY, "a node is still reading its directory: try again");
    else if (survey_is_incomplete(&r->survey))
        next_after(r, POLL_MS);
    else if (is_for_request)
        request_decide(r);
    else if (has_entered(r))
        next_after(r, 0);
    else
        file_decide(r);
}

static void survey_run(struct recovery *r)
{
    if (survey_begin(&r->survey, r->config.raft_addr, r->config.listed) == 0)
        return;
    if (r->request.done)
        reply(r, ERR_NOMEM, err_text_of(ERR_NOMEM));
    else
        next_after(r, SURVEY_PAUSE_MS);
}

static void next(void *ctx)
{
    struct recovery *r = ctx;

    if (r->request.done && !r->request.has_begun) {
        r->request.has_begun = true;
        store_list(r);
    } else if (r->request.done || (r->file == FILE_PENDING && !has_entered(r))) {
        survey_run(r);
    } else if (r->file != FILE_NONE && has_entered(r)) {
        entry_await(r);
    } else if (r->file == FILE_REFUSED) {
        next_after(r, SURVEY_PAUSE_MS); /* a request to another node can include this one */
    } else {
        r->is_idle = true;
    }
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct recovery *recovery_start(struct env *e, struct node *n, const struct recovery_config *config)
{
    struct recovery *r = mem_zalloc(sizeof(*r));

    if (!r)
        return NULL;
    r->env = e;
    r->node = r->survey.node = n;
    r->config = *config;
    r->survey.done = surveyed;
    r->survey.ctx = r;
    r->file = config->listed ? FILE_PENDING : FILE_NONE;
    r->first_cluster_id = node_cluster_id(n);
    env_timer_init(&r->store_timer, e, store_timer_fired, r);
    env_task_init(&r->task, e, r);
    next_after(r, 0);
    return r;
}

void recovery_stop(struct recovery *r, void (*stopped)(void *ctx), void *ctx)
{
    r->node = r->survey.node = NULL;
    env_timer_disarm(&r->store_timer);
    atomic_store(&r->store_cancel, true);
    env_task_stop(&r->task, NULL, stopped, ctx);
    if (r->request.done)
        reply(r, ERR_CANCELED, "the node is stopping");
}

void recovery_destroy(struct recovery *r)
{
    if (!r)
        return;
    ASSERT(r->survey.asking == 0);
    mem_free(r->survey.answers);
    mem_free(r->store.listing.at);
    mem_free(r);
}
