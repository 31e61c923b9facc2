/* api_migration.c — online migrations (docs/reference/migrations.md): /db/execute?online, /db/migration and
 * /migrations. LOOP.
 *
 * A request only changes the record in the catalog, and the leader does the work. The response then waits
 * until the record in this node's catalog has ended, so it does not depend on who is the leader. */
#include "api_databases.h"
#include "api_json_tree.h"

#include <rq/node/leader.h>
#include <rq/node/migration.h>
#include <rq/node/version.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

enum { PARAMS_MAX = 64, POLL_MS = 20, RELAY_MS = 3000 };

/* ---- showing a record ------------------------------------------------------------------------ */

static void database_show(cJSON *item, const char *key, const struct catalog *c, uint64_t id)
{
    const struct catalog_record *record = catalog_find_id(c, id);

    if (record)
        api_json_tree_text(item, key, record->database.name);
}

static void rows_show(cJSON *item, struct wire_migration_rows rows)
{
    cJSON *object = api_json_tree_object(item, "rows");

    api_json_tree_u64(object, "inserted", rows.inserted);
    api_json_tree_u64(object, "updated", rows.updated);
    api_json_tree_u64(object, "deleted", rows.deleted);
}

static void progress_show(cJSON *item, const struct node *n, const struct wire_migration *m)
{
    struct node_migration now;

    if (!node_migration_get(n, &now) || now.id != m->id) {
        api_json_tree_text(item, "phase", "waiting");
        return;
    }
    api_json_tree_text(item, "phase", now.phase);
    api_json_tree_u64(item, "done", now.progress.done);
    api_json_tree_u64(item, "total", now.progress.total);
    api_json_tree_u64(item, "rounds", now.rounds);
    rows_show(item, now.progress.rows);
}

static cJSON *record_show(const struct node *n, const struct wire_migration *m)
{
    const struct catalog *c = node_catalog(n);
    cJSON *item = cJSON_CreateObject();
    char error[WIRE_TEXT_MAX + 1];

    database_show(item, "database", c, m->database_id);
    api_json_tree_u64(item, "id", m->id);
    api_json_tree_text(item, "state", wire_migration_state_name(m->state));
    api_json_tree_wall(item, "since", m->changed_ns);
    if (m->fork_id) {
        database_show(item, "base", c, m->base_id);
        database_show(item, "fork", c, m->fork_id);
    }
    if (wire_migration_is_active(m))
        progress_show(item, n, m);
    if (m->has_rows)
        rows_show(item, m->rows);
    (void)text_copy(error, sizeof(error), m->error);
    if (error[0])
        api_json_tree_text(item, "error", error);
    return item;
}

/* ---- GET ------------------------------------------------------------------------------------- */

static void leader_is_missing(struct api_request *r, int rc)
{
    (void)rc;
    api_refuse(r, ERR_NO_LEADER, "no leader has responded, and only the leader knows the progress");
}

/* Returns false if the request was passed to the leader, or has failed. */
static bool is_answered_here(struct api_request *r)
{
    struct node_status status;

    if (!api_node_status(r->conn->api, &status) || !status.has_leader)
        leader_is_missing(r, ERR_NO_LEADER);
    else if (status.role != RAFT_LEADER)
        api_relay_within(r, node_leader_http_address(r->conn->api->node), RELAY_MS,
                         leader_is_missing);
    else
        return true;
    return false;
}

/* An error can quote a row, so the name of a database is not enough to see its migration. */
static void list(struct api_request *r, const struct node_answer *found)
{
    if (found->rc) {
        api_database_failed(r, api_failure_of(found), found->text);
        return;
    }
    const struct node *n = r->conn->api->node;
    const struct catalog *c = node_catalog(n);
    cJSON *root = json_tree_object(), *items = api_json_tree_array(root, "migrations");

    for (uint32_t i = 0; i < c->migrations.count; i++) {
        const struct wire_migration *m = &c->migrations.at[i].stored;
        const struct catalog_record *record = catalog_find_id(c, m->database_id);
        if (record && api_auth_allows(r, AUTH_QUERY, slice_str(record->database.name)))
            api_json_tree_add(items, NULL, record_show(n, m));
    }
    api_json_tree_reply(r, root);
}

void api_migrations(struct api_request *r)
{
    if (is_answered_here(r))
        api_database_find(r, list);
}

/* ---- waiting for the end --------------------------------------------------------------------- */

struct waiter {
    struct api_op op;
    struct env_timer timer;
    uint64_t index; /* of the change that this request has made */
    bool is_stopping;
};

static void waiter_free(struct api_op *op)
{
    struct waiter *w = LIST_ENTRY(op, struct waiter, op);

    env_timer_disarm(&w->timer);
    mem_free(w);
}

static void waiter_stop(struct api_op *op)
{
    LIST_ENTRY(op, struct waiter, op)->is_stopping = true;
}

/* As for any statement, a failure has the status 200 in /db/execute. */
static void end_reply(struct api_request *r, const struct wire_migration *m)
{
    const bool is_execute = api_params_has(&r->params, API_FLAG_ONLINE);
    const bool was_canceled =
        m->state == WIRE_MIGRATION_CANCELED && r->message->method != HTTP_METHOD_DELETE;
    char error[WIRE_TEXT_MAX + 1];

    (void)text_copy(error, sizeof(error),
                    was_canceled ? slice_str("the migration was canceled") : m->error);
    if (error[0] && !is_execute && r->message->method == HTTP_METHOD_POST) {
        api_reply_error(r, 409, wire_refusal(ERR_INVALID), error);
        return;
    }
    cJSON *root = json_tree_object();
    if (is_execute) {
        cJSON *result = cJSON_CreateObject();
        if (error[0])
            api_json_tree_text(result, "error", error);
        api_json_tree_add(api_json_tree_array(root, "results"), NULL, result);
    }
    api_json_tree_add(root, "migration", record_show(r->conn->api->node, m));
    api_json_tree_reply(r, root);
}

static void waiter_check(struct env_timer *t)
{
    struct waiter *w = t->ctx;
    struct api_request *r = &w->op.conn->request;
    const struct node *n = r->conn->api->node;
    const struct catalog *c = n && !w->is_stopping ? node_catalog(n) : NULL;
    const struct wire_migration *m =
        c ? catalog_migrations_find(&c->migrations, r->database_id) : NULL;

    if (c && (c->index < w->index || (m && m->id <= w->index && wire_migration_is_active(m)))) {
        env_timer_arm(t, POLL_MS * ENV_MS_NS);
        return;
    }
    const bool is_own = m && m->id <= w->index;
    r = api_op_end(&w->op);
    waiter_free(&w->op);
    if (is_own)
        end_reply(r, m);
    else
        api_reply_error(r, 502, (struct wire_failure){ERR_CANCELED, WIRE_OUTCOME_UNKNOWN},
                        c ? "the database was dropped, or another migration has followed"
                          : "this node is stopping, and the migration continues: GET /migrations "
                            "shows it");
}

static void change_done(struct api_request *r, const struct node_answer *a)
{
    if (a->rc) {
        api_database_changed(r, a);
        return;
    }
    struct waiter *w = api_op_begin(r, sizeof(*w));
    if (!w)
        return;
    w->op.disconnected = waiter_free;
    w->op.stopping = waiter_stop;
    w->index = a->raft_index;
    env_timer_init(&w->timer, r->conn->api->env, waiter_check, w);
    env_timer_arm(&w->timer, 0);
}

/* ---- changes --------------------------------------------------------------------------------- */

struct options {
    struct wire_migration migration;
    struct slice base, fork, id;
};

/* Other requests ignore an unknown parameter. Here it may be a misspelled `rehearse`. */
static const char other_params[] =
    "online rehearse transaction timeout retries redirect pretty timings";

/* Returns 0, ERR_INVALID or ERR_NOMEM. */
static int options_parse(struct api_request *r, struct options *o, struct err_text *why)
{
    struct http_param params[PARAMS_MAX];
    uint32_t count = 0;
    const int rc = http_query_parse(r->query_raw, &r->conn->arena, params, PARAMS_MAX, &count, why);

    if (rc)
        return rc == ERR_NOMEM ? rc : err_set(why, ERR_INVALID, "the query is too long");
    for (const struct http_param *p = params; p < params + count; p++) {
        struct slice *text = NULL;
        if (slice_equal_str(p->key, "dropped"))
            text = &o->migration.dropped;
        else if (slice_equal_str(p->key, "renamed"))
            text = &o->migration.renamed;
        else if (slice_equal_str(p->key, "base"))
            text = &o->base;
        else if (slice_equal_str(p->key, "fork"))
            text = &o->fork;
        else if (slice_equal_str(p->key, "id"))
            text = &o->id;
        else if (!text_is_one_of(p->key, other_params))
            return err_set(why, ERR_INVALID, "a migration does not support the parameter %.*s",
                           (int)min_u64(p->key.len, 40), (const char *)p->key.data);
        if (text && (text->len > 0 || p->value.len > WIRE_MIGRATION_NAMES_MAX))
            return err_set(why, ERR_INVALID, "give %.*s once, with at most %d bytes",
                           (int)p->key.len, (const char *)p->key.data, WIRE_MIGRATION_NAMES_MAX);
        if (text)
            *text = p->value;
    }
    o->migration.rehearses = api_params_has(&r->params, API_FLAG_REHEARSE);
    if (o->id.len > 0 && !text_number(o->id, INT64_MAX, &o->migration.id))
        return err_set(why, ERR_INVALID, "id must be that of the migration");
    if (api_write_options_refused(r) || r->lease_token)
        return err_set(why, ERR_INVALID, "a migration supports no Idempotency-Key and no lease");
    return 0;
}

/* Returns 0, ERR_INVALID, ERR_TOO_BIG or ERR_NOMEM. */
static int statements_read(struct api_request *r, struct buf *payload, struct err_text *why)
{
    const struct slice body = r->message->body;
    const uint16_t flags =
        api_params_has(&r->params, API_FLAG_TRANSACTION) ? WIRE_CMD_TRANSACTION : 0;
    uint32_t count = 1;
    int rc = ERR_TOO_BIG;

    if (body.len > WIRE_MIGRATION_STATEMENTS_MAX)
        rc = ERR_TOO_BIG;
    else if (slice_begins_with(http_header_value(r->message, "Content-Type"), "text/plain"))
        rc = api_body_plain(body, WIRE_CMD_EXECUTE, flags, payload);
    else
        rc = api_body_decode(body, WIRE_CMD_EXECUTE, flags, &r->conn->arena, payload, &count, why);
    if (rc == ERR_TOO_BIG)
        return err_set(why, rc,
                       "the statements of a migration have at most %d kB: execute longer ones on a "
                       "fork, with `rqlite online`",
                       WIRE_MIGRATION_STATEMENTS_MAX / 1024);
    if (rc == 0 && db_disallowed_pragma(buf_slice(payload)))
        return err_set(why, ERR_INVALID, "disallowed pragma");
    return rc;
}

/* Gets the id of a fork, or responds and returns false. Its content will replace the database, and it
 * will be dropped. */
static bool fork_find(struct api_request *r, struct slice name, uint64_t *id)
{
    if (!wire_database_name_is_valid(name)) {
        api_refuse(r, ERR_INVALID, "base and fork must be names of databases");
        return false;
    }
    if (!api_auth_also(r, AUTH_DATABASES | AUTH_BACKUP | AUTH_DELETED_DATA, name, api_migration))
        return false;
    const struct catalog_record *record = catalog_find(node_catalog(r->conn->api->node), name);
    if (!record) {
        api_database_failed(r, wire_refusal(ERR_NO_DATABASE),
                            "the base or the fork does not exist");
        return false;
    }
    *id = record->database.id;
    return true;
}

static enum wire_migration_state state_of(enum http_method method)
{
    if (method == HTTP_METHOD_PUT)
        return WIRE_MIGRATION_OPEN;
    return method == HTTP_METHOD_POST ? WIRE_MIGRATION_RUNNING : WIRE_MIGRATION_CANCELING;
}

static void change_propose(struct api_request *r, const struct node_answer *found)
{
    struct options o = {.migration.state = state_of(r->message->method)};
    struct wire_migration *m = &o.migration;
    struct err_text why = {""};
    struct wire_database d;
    struct buf statements;

    if (!api_database_record(r, found, &d))
        return;
    r->database_id = d.id;
    buf_init(&statements, WIRE_MIGRATION_STATEMENTS_MAX);
    int rc = options_parse(r, &o, &why);
    if (rc == 0 && m->state == WIRE_MIGRATION_RUNNING &&
        api_params_has(&r->params, API_FLAG_ONLINE))
        rc = statements_read(r, &statements, &why);
    m->statements = buf_slice(&statements);
    if (m->state == WIRE_MIGRATION_RUNNING &&
        node_cluster_version(r->conn->api->node) >= CLUSTER_VERSION_1_4)
        m->user = api_auth_user(r);
    if (rc)
        api_refuse(r, rc, why.text[0] ? why.text : NULL);
    else if (m->state != WIRE_MIGRATION_OPEN ||
             (fork_find(r, o.base, &m->base_id) && fork_find(r, o.fork, &m->fork_id)))
        api_database_change(r,
                            &(struct wire_catalog_change){.operation = WIRE_CATALOG_MIGRATE,
                                                          .name = slice_str(d.name),
                                                          .id = d.id,
                                                          .migration = *m},
                            change_done);
    buf_fini(&statements);
}

void api_migration(struct api_request *r)
{
    if (api_auth_also(r, API_MIGRATION_PERMS, r->database, api_migration))
        api_database_find_at(r, WIRE_LEVEL_LINEARIZABLE, change_propose);
}
