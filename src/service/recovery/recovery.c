/* recovery.c — carries out the orders of the operator, one at a time (rq/recovery.h).
 *
 * request_serve and file_obey have the order of the steps. Requests are served while the file waits.
 *
 * A node acts in the turn in which its survey has ended, so the facts about itself are current. Nothing is
 * stored before that step, and after it the nodes complete the recovery without this service. So an order
 * can be interrupted and repeated. */
#include "recovery_int.h"

#include <rq/backup/auto_backup.h>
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
};

struct recovery {
    struct env *env;
    struct node *node;
    struct recovery_config config;
    struct env_proc proc; /* it runs while there is a request or a file */
    struct request request;
    struct survey survey;
    struct plan plan;
    uint64_t first_cluster_id;

    struct survey_store store; /* a job owns it while it runs */
    uint64_t listed_ns;        /* when the store was listed; 0: never */
    struct env_timer store_timer;
    atomic_bool store_cancel;
};

static struct facts facts_of(const struct recovery *r)
{
    const struct auto_backup *backup = *r->config.backup;

    return (struct facts){r->node, r->config.raft_addr, &r->survey, &r->store,
                          backup ? auto_backup_rival(backup) : 0};
}

/* ---- the store ------------------------------------------------------------------------------- */

static int store_run(void *ctx, struct err_text *)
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

static int store_list(struct recovery *r)
{
    atomic_store(&r->store_cancel, false);
    env_timer_arm(&r->store_timer, STORE_LIMIT_MS * ENV_MS_NS);
    const int rc = env_proc_job(&r->proc, ENV_LANE_READ, store_run, r, NULL);
    env_timer_disarm(&r->store_timer);
    r->listed_ns = env_now_ns(r->env);
    return rc;
}

/* ---- a request -------------------------------------------------------------------------------
 *
 * The steps return 0 when they have replied, or ERR_CANCELED: then recovery_stop has. */

static int reply(struct recovery *r, int rc, const char *text)
{
    api_recovery_done_fn *done = r->request.done;

    r->request.done = NULL;
    done(r->request.ctx, rc, text);
    return 0;
}

static int reply_with_plan(struct recovery *r, int rc)
{
    const struct facts f = facts_of(r);
    [[gnu::cleanup(buf_fini)]] struct buf text;

    buf_init(&text, REPORT_BYTES_MAX);
    report_put(&text, &f, &r->plan, r->config.api_url);
    const char *report = text_terminate(&text);
    return text.failed ? reply(r, ERR_NOMEM, err_text_of(ERR_NOMEM)) : reply(r, rc, report);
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

static bool is_overdue(const struct recovery *r)
{
    return env_now_ns(r->env) >= r->request.deadline_ns;
}

static int result_await(struct recovery *r)
{
    struct err_text text;

    while (!has_result(r)) {
        if (is_overdue(r))
            return reply(r, ERR_TIMEOUT,
                         "the order was accepted, but has not taken effect yet. Check the logs of "
                         "the nodes, and run `rqlited recover` again to see the state");
        TRY(env_proc_sleep(&r->proc, POLL_MS * ENV_MS_NS));
    }
    if (r->plan.action == PLAN_REPLACE)
        backup_hasten(r);
    if (r->plan.action == PLAN_TAKE_OVER)
        (void)err_set(&text, 0,
                      "This cluster now owns the store, and has replaced %016" PRIx64 ".\n",
                      r->plan.replaced_id);
    else
        (void)err_set(
            &text, 0, "Cluster %016" PRIx64 " has replaced %016" PRIx64 ".\n%s",
            node_cluster_id(r->node), r->plan.replaced_id,
            r->plan.lost.count > 0 ? "Let the lost nodes join it with empty directories.\n" : "");
    return reply(r, 0, text.text);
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

static int request_decide(struct recovery *r)
{
    const struct api_recovery_order *order = &r->request.order;
    const struct facts f = facts_of(r);
    struct node_status status;

    node_status_get(r->node, &status);
    if (status.has_leader && status.role != RAFT_LEADER)
        return reply(r, ERR_NOT_LEADER, NULL);
    plan_for_request(&f, order, &r->plan);
    if (r->plan.action == PLAN_REFUSE)
        return reply_with_plan(r, ERR_INVALID);
    if (r->plan.action == PLAN_NOTHING || order->replace_id == 0)
        return reply_with_plan(r, 0);
    if (!plan_is_ordered(&r->plan, order))
        return reply_with_plan(r, ERR_INVALID);
    const int rc = plan_execute(r);
    return rc == 0 ? result_await(r) : reply(r, rc, err_text_of(rc));
}

static int request_serve(struct recovery *r)
{
    TRY(store_list(r));
    for (;;) {
        const int rc = survey_run(&r->survey, r->config.raft_addr, r->config.listed);
        if (rc == ERR_CANCELED)
            return rc;
        if (rc != 0)
            return reply(r, rc, err_text_of(rc));
        if (is_overdue(r))
            return reply(r, ERR_NOT_READY, "a node is still reading its directory: try again");
        if (!survey_is_incomplete(&r->survey))
            return request_decide(r);
        TRY(env_proc_sleep(&r->proc, POLL_MS * ENV_MS_NS));
    }
}

static void requests_run(void *ctx)
{
    struct recovery *r = ctx;

    while (r->request.done && request_serve(r) == 0) {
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
    if (!env_proc_is_running(&r->proc) && env_proc_start(&r->proc, requests_run, NULL, r) != 0)
        return err_set(why, ERR_NOMEM, "out of memory");
    q->done = done;
    q->ctx = ctx;
    q->order = *order;
    q->order.lost = slice_str(q->lost);
    q->deadline_ns = env_now_ns(r->env) + REQUEST_LIMIT_MS * ENV_MS_NS;
    env_proc_wake(&r->proc);
    return 0;
}

/* ---- the file -------------------------------------------------------------------------------- */

struct renaming {
    const struct recovery *recovery;
    const char *new_name;
};

/* A file that stayed could act at some later start, when the other nodes happen to be down. */
static int rename_run(void *ctx, struct err_text *)
{
    const struct renaming *renaming = ctx;
    const struct recovery *r = renaming->recovery;
    char folder[PATH_BYTES], from[PATH_BYTES + 32], to[PATH_BYTES + 32];

    (void)snprintf(folder, sizeof(folder), "%s/raft", r->config.dir);
    (void)snprintf(from, sizeof(from), "%s/peers.json", folder);
    (void)snprintf(to, sizeof(to), "%s/%s", folder, renaming->new_name);
    int rc = env_file_rename(r->env, from, to);
    if (rc == 0)
        rc = env_dir_sync(r->env, folder);
    if (rc != 0)
        env_error(r->env, "store", "cannot rename %s: %s. Remove it", from, err_text_of(rc));
    return 0;
}

static int file_rename(struct recovery *r, const char *new_name)
{
    struct renaming renaming = {r, new_name};

    return env_proc_job(&r->proc, ENV_LANE_READ, rename_run, &renaming, NULL);
}

/* Waits for this time, or serves a request instead. */
static int file_pause(struct recovery *r, uint64_t ms)
{
    if (!r->request.done &&
        env_proc_wait(&r->proc, env_now_ns(r->env) + ms * ENV_MS_NS) == ERR_CANCELED)
        return ERR_CANCELED;
    return r->request.done ? request_serve(r) : 0;
}

static bool has_entered(const struct recovery *r)
{
    return node_cluster_id(r->node) != r->first_cluster_id;
}

/* Waits until the first entry of the new cluster is durable here. The file stays until then, so that a start
 * after a crash repeats the recovery. */
static int entry_await(struct recovery *r)
{
    struct wire_identity *self = &r->survey.self;

    for (;;) {
        node_identity_get(r->node, self);
        if (!self->is_incomplete && self->conf.cluster_id == self->cluster_id)
            return 0;
        TRY(file_pause(r, POLL_MS));
    }
}

static int file_retire(struct recovery *r)
{
    TRY(file_rename(r, "peers.info"));
    env_log(r->env, "store", "node recovered successfully using %s/raft/peers.json", r->config.dir);
    return 0;
}

/* Only a request or a restart lets the node continue. A request to another node can include this one. */
static int file_refuse(struct recovery *r)
{
    struct err_text text;

    (void)err_set(&text, 0,
                  "raft/peers.json is refused: %.280s. It is now peers.refused. Restart this node "
                  "to continue with its cluster, or see: rqlited recover %.100s",
                  r->plan.reason.text, r->config.api_url);
    node_recovery_wait(r->node, text.text, false);
    TRY(file_rename(r, "peers.refused"));
    while (!has_entered(r))
        TRY(file_pause(r, SURVEY_PAUSE_MS));
    return entry_await(r);
}

/* Repeats the survey until it is complete, or the node has entered the new cluster. */
static int file_survey(struct recovery *r)
{
    while (!has_entered(r)) {
        const int rc = survey_run(&r->survey, r->config.raft_addr, r->config.listed);
        if (rc == ERR_CANCELED || (rc == 0 && !survey_is_incomplete(&r->survey)))
            return rc;
        TRY(file_pause(r, rc == 0 ? POLL_MS : SURVEY_PAUSE_MS));
    }
    return 0;
}

/* The store is only listed when the node would act without it. The plan is then made again. */
static int file_plan_follow(struct recovery *r, bool knows_store)
{
    if (r->plan.action == PLAN_WAIT)
        node_recovery_wait(r->node, r->plan.reason.text, true);
    else if (!knows_store)
        return store_list(r);
    else if (plan_execute(r) == 0)
        return env_proc_sleep(&r->proc, 0);
    return file_pause(r, SURVEY_PAUSE_MS);
}

/* Returns 0 when the node takes part in a cluster again, or ERR_CANCELED. */
static int file_obey(struct recovery *r)
{
    for (;;) {
        TRY(file_survey(r));
        if (has_entered(r))
            break;
        const struct facts f = facts_of(r);
        const bool knows_store =
            r->listed_ns != 0 && env_now_ns(r->env) - r->listed_ns <= STORE_LIMIT_MS * ENV_MS_NS;
        if (!knows_store)
            r->store.state = STORE_NOT_CONFIGURED;
        plan_for_file(&f, r->config.listed, &r->plan);
        if (r->plan.action == PLAN_REFUSE)
            return file_refuse(r);
        if (r->plan.action == PLAN_NOTHING) {
            node_recovery_skip(r->node);
            return file_retire(r);
        }
        TRY(file_plan_follow(r, knows_store));
    }
    TRY(entry_await(r));
    return file_retire(r);
}

static void file_run(void *ctx)
{
    struct recovery *r = ctx;

    if (env_proc_is_stopping(&r->proc) || file_obey(r) != 0)
        return;
    r->config.settled(r->config.ctx);
    requests_run(r);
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
    r->survey.proc = &r->proc;
    r->first_cluster_id = node_cluster_id(n);
    env_timer_init(&r->store_timer, e, store_timer_fired, r);
    env_proc_init(&r->proc, e);
    if (config->listed && env_proc_start(&r->proc, file_run, NULL, r) != 0) {
        mem_free(r);
        return NULL;
    }
    return r;
}

void recovery_stop(struct recovery *r, void (*stopped)(void *ctx), void *ctx)
{
    r->node = r->survey.node = NULL;
    atomic_store(&r->store_cancel, true);
    env_proc_stop(&r->proc, stopped, ctx);
    if (r->request.done)
        (void)reply(r, ERR_CANCELED, "the node is stopping");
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
