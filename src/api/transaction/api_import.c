/* api_import.c — the requests to /db/import, up to the end of the check of the file. */
#include "api_import.h"
#include "api_choice.h"

#include <rq/json/value.h>
#include <rq/util/text.h>

enum {
    DATABASE_IMPORTS_MAX = 4,
    STORE_BYTES = 1024 * 1024, /* are gathered for one job */
    /* Text can take several times the space of its rows. */
    FILE_BYTES_PER_DATABASE_BYTE = 4,
};

/* ---- receiving and checking ------------------------------------------------------------------ */

static void sample_built(void *import)
{
    struct api_import *m = import;

    if (m->task.rc)
        api_import_fail_by_job(m);
    else
        api_import_succeed(m);
}

static void checked(void *import)
{
    struct api_import *m = import;

    if (m->task.rc) {
        api_import_fail_by_job(m);
        return;
    }
    m->facts = import_facts(m->work.reader);
    m->work.end = m->facts.rows;
    if (!m->facts.is_checked)
        env_task_run(&m->task, ENV_LANE_READ, api_import_check_run, checked);
    else if (!m->is_dry_run)
        api_import_write(m);
    else if (m->facts.rows > 0)
        env_task_run(&m->task, ENV_LANE_READ, api_import_step_run, sample_built);
    else
        api_import_succeed(m);
}

static void stored(void *import)
{
    struct api_import *m = import;
    struct api_conn *c = m->op.conn;

    if (m->task.rc) {
        api_import_fail_by_job(m);
        return;
    }
    if (!m->has_body) {
        api_conn_body_want(c);
        return;
    }
    m->phase = API_IMPORT_CHECKING;
    buf_reset(&m->work.received, 0);
    api_conn_cancelable(c);
    if (api_params_has(&c->request.params, API_FLAG_PROGRESS))
        api_import_progress_begin(m);
    env_task_run(&m->task, ENV_LANE_READ, api_import_check_run, checked);
}

/* Returns 0, or ERR_TOO_BIG for a file of this size, before it has been read. */
static int size_check(const struct api_import *m, uint64_t bytes, struct err_text *why)
{
    const struct catalog_record *record =
        catalog_find_id(node_catalog(m->api->node), m->database_id);
    const uint64_t limit = record ? record->database.settings[WIRE_DATABASE_MAX_BYTES] : 0;

    if (!m->options.batch_rows && !m->options.after && bytes > IMPORT_TRANSACTION_BYTES)
        return import_size_refuse(&m->options, why);
    if (limit && bytes / FILE_BYTES_PER_DATABASE_BYTE > limit)
        return err_set(why, ERR_TOO_BIG,
                       "the file has more than %d times the size limit of the database: divide it",
                       FILE_BYTES_PER_DATABASE_BYTE);
    return 0;
}

static void body_received(struct api_request *r, struct slice bytes, bool is_last)
{
    struct api_import *m = api_import_of(r);
    struct err_text why = {""};

    m->received_bytes += bytes.len;
    m->has_body = is_last;
    int rc = size_check(m, m->received_bytes, &why);
    if (rc == 0)
        rc = buf_append_slice(&m->work.received, bytes);
    if (rc)
        api_import_fail(m, rc, why.text);
    else if (is_last || buf_len(&m->work.received) >= STORE_BYTES)
        env_task_run(&m->task, ENV_LANE_READ, api_import_store_run, stored);
    else
        api_conn_body_want(r->conn);
}

/* ---- the table ------------------------------------------------------------------------------- */

static const char columns_query[] =
    "SELECT c.name, c.type, c.hidden, c.pk, t.type"
    " FROM pragma_table_xinfo(?1) c LEFT JOIN pragma_table_list(?1) t ON t.schema = 'main'";

/* rows: of columns_query. */
static int columns_add(struct api_import *m, const struct json_value *rows)
{
    bool has_key = false, is_virtual = false;
    int rc = 0;

    for (const struct json_value *row = json_first(rows); rc == 0 && row; row = row->next) {
        const struct json_value *name = row->child, *type = name->next, *hidden = type->next;
        const struct json_value *key = hidden->next, *table_type = key->next;
        is_virtual = slice_equal_str(table_type->text, "virtual");
        has_key |= !slice_equal_str(key->text, "0");
        m->counts_rows = slice_equal_str(table_type->text, "table");
        if (!slice_equal_str(hidden->text, "1")) /* those control a virtual table */
            rc = import_column_add(m->work.reader, name->text, type->text,
                                   !slice_equal_str(hidden->text, "0"));
    }
    if (is_virtual)
        import_notation_keep(m->work.reader);
    if (!has_key) /* otherwise the rowid could replace it */
        import_rowid_allow(m->work.reader);
    return rc;
}

static int table_take(struct api_import *m, const struct json_value *result, struct err_text *why)
{
    const struct slice error = json_member_text(result, "error"), table = m->options.table;
    const struct json_value *rows = json_member(result, "values");

    if (error.len > 0)
        return err_set(why, ERR_SQL, "%.*s", (int)error.len, (const char *)error.data);
    /* A repeated request may find the table that its first attempt has created. */
    if (import_creates_table(&m->options) && json_first(rows) && (!m->has_key || m->is_dry_run))
        return err_set(why, ERR_INVALID, "table %.*s already exists: omit --create to add rows",
                       (int)table.len, (const char *)table.data);
    if (import_creates_table(&m->options))
        return 0;
    if (!json_first(rows))
        return err_set(why, ERR_INVALID,
                       "no such table: %.*s. --create makes the table from the columns of the file",
                       (int)table.len, (const char *)table.data);
    return columns_add(m, rows);
}

static void table_found(void *conn, const struct node_answer *a)
{
    struct api_request *r = &((struct api_conn *)conn)->request;
    struct api_import *m = api_import_of(r);
    struct err_text why = {""};
    struct arena arena;

    r->ticket = 0;
    if (a->rc) {
        api_import_fail(m, a->rc, a->text);
        return;
    }
    arena_init(&arena, LIMIT_ENTRY_BYTES);
    const struct json_value *results = api_import_results(a->body, &arena, &why);
    const int rc = results ? table_take(m, json_first(results), &why) : ERR_SQL;
    arena_fini(&arena);
    if (rc) {
        api_import_fail(m, rc, why.text);
        return;
    }
    m->phase = API_IMPORT_RECEIVING;
    r->body = body_received;
    api_conn_body_want(r->conn);
}

static int table_find(struct api_import *m, struct api_request *r)
{
    struct buf *payload = &r->conn->payload;

    buf_truncate(payload, 0);
    wire_cmd_begin(payload, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    wire_cmd_statement(payload, slice_str(columns_query));
    wire_cmd_param(payload, &(struct wire_param){.type = WIRE_TEXT, .bytes = m->options.table});
    const int rc = wire_cmd_finish(payload);
    struct node_request request = api_node_request(r, WIRE_QUERY, buf_slice(payload));
    request.f.encode_options = API_ENCODE_ONLY_ERROR_V1;
    request.leader_may_read = true;
    return rc ? rc : api_submit(m->api, &request, table_found, r->conn, &r->ticket);
}

/* ---- the request ----------------------------------------------------------------------------- */

/* An option that was mistyped and then ignored would change the rows. */
static int options_parse(struct api_import *m, struct slice query, struct err_text *why)
{
    enum { PARAMS_MAX = 64 };
    struct http_param params[PARAMS_MAX];
    const char *copy = arena_dup(&m->arena, query.data, query.len);
    uint32_t count = 0;
    int rc = copy ? http_query_parse(slice_of(copy, query.len), &m->arena, params, PARAMS_MAX,
                                     &count, why)
                  : ERR_NOMEM;

    for (const struct http_param *p = params; rc == 0 && p < params + count; p++) {
        m->is_dry_run |= slice_equal_str(p->key, "dry_run") && !text_is_one_of(p->value, "false 0");
        if (text_is_one_of(p->key, "dry_run progress timeout db_timeout retries pretty"))
            continue;
        /* A sum, so that their order does not matter. These three may differ in a repetition. */
        if (!text_is_one_of(p->key, "after create name"))
            m->options_hash +=
                prng_hash(prng_hash(0, p->key.data, p->key.len), p->value.data, p->value.len);
        rc = import_option_set(&m->options, p->key, p->value, why);
        if (rc == ERR_NOT_FOUND)
            return err_set(why, ERR_INVALID, "an import has no option %.*s", (int)p->key.len,
                           (const char *)p->key.data);
    }
    if (rc == 0 && m->options.table.len == 0)
        return err_set(why, ERR_INVALID, "name the table, as in /db/import?table=cities");
    return rc;
}

/* Sets *out to a hash of the user and the Idempotency-Key; 0 if there is no key. */
static int key_read(const struct api_request *r, uint64_t *out, struct err_text *why)
{
    const struct slice user = api_auth_user(r);
    struct slice key;
    const int rc = api_write_options_key(r, &key, why);

    *out = 0;
    if (rc == 0 && key.len > 0)
        *out = prng_hash(prng_hash(0, user.data, user.len), key.data, key.len) | 1;
    return rc;
}

/* Returns NODE_UPLOADS if no place is free for that database. */
static uint32_t place_find(const struct api *a, uint64_t database_id)
{
    bool is_taken[NODE_UPLOADS] = {false};
    uint32_t own = 0, place = 0;

    for (const struct list *l = a->imports.next; l != &a->imports; l = l->next) {
        const struct api_import *other = LIST_ENTRY(l, struct api_import, link);
        is_taken[other->place] = true;
        own += other->database_id == database_id && other->phase != API_IMPORT_ENDED;
    }
    while (place < NODE_UPLOADS && is_taken[place])
        place++;
    return own < DATABASE_IMPORTS_MAX ? place : NODE_UPLOADS;
}

static void disconnected(struct api_op *op)
{
    api_import_end(LIST_ENTRY(op, struct api_import, op));
}

static void import_init(struct api_import *m, const struct api_request *r, uint32_t place)
{
    struct api *a = r->conn->api;

    m->op.disconnected = disconnected;
    m->api = a;
    m->place = place;
    m->database_id = r->database_id;
    list_push_back(&a->imports, &m->link);
    arena_init(&m->arena, LIMIT_ENTRY_BYTES);
    env_task_init(&m->task, a->env, m);
    m->work.memory = api_conn_account(r->conn, NODE_MEMORY_EXECUTION);
    node_upload_path(a->node, place, m->work.path);
    buf_init(&m->work.received, SIZE_MAX / 4);
    import_step_init(&m->work.step);
    import_step_init(&m->batch.step);
}

static int request_read(struct api_import *m, const struct api_request *r, struct err_text *why)
{
    const struct slice type = http_header_value(r->message, "Content-Type");
    int rc = options_parse(m, r->query_raw, why);

    m->imported = m->options.after;
    if (rc == 0 && slice_begins_with(type, "multipart/"))
        rc = err_set(why, ERR_INVALID, "send the file itself, as with curl --data-binary @FILE");
    if (rc == 0)
        rc = key_read(r, &m->key, why);
    m->has_key = m->key != 0;
    if (!m->has_key)
        m->key = env_random_u64(m->api->env);
    return rc ? rc : size_check(m, api_body_announced_bytes(r->message), why);
}

static void begin(struct api_request *r, const struct node_answer *found)
{
    const uint32_t place = place_find(r->conn->api, r->database_id);
    struct err_text why = {""};

    if (found->rc) {
        api_database_failed(r, api_failure_of(found), found->text);
        return;
    }
    if (!r->conn->api->node || place == NODE_UPLOADS) {
        api_refuse(r, r->conn->api->node ? ERR_FULL : ERR_NOT_OPEN, NULL);
        return;
    }
    struct api_import *m = api_op_begin(r, sizeof(*m));
    if (!m)
        return;
    import_init(m, r, place);
    int rc = request_read(m, r, &why);
    if (rc == 0 && !(m->work.reader = import_create(&m->options, api_import_source(m))))
        rc = ERR_NOMEM;
    if (rc == 0)
        rc = table_find(m, r);
    if (rc)
        api_import_fail(m, rc, why.text);
}

/* The response to the import itself says how far it has come. */
static void cancel(struct api_request *r)
{
    const struct list *all = &r->conn->api->imports;
    struct err_text why = {"name the import with its Idempotency-Key"};
    bool is_found = false;
    uint64_t key;

    if (key_read(r, &key, &why) || key == 0) {
        api_refuse(r, ERR_INVALID, why.text);
        return;
    }
    for (const struct list *l = all->next; l != all; l = l->next) {
        struct api_import *m = LIST_ENTRY(l, struct api_import, link);
        if (m->key != key || m->phase == API_IMPORT_ENDED ||
            !slice_equal(m->op.conn->request.database, r->database))
            continue;
        is_found = m->is_canceled = true;
        if (m->phase < API_IMPORT_COMMITTING)
            api_import_fail(m, ERR_ABORTED, API_IMPORT_CANCELED_TEXT);
    }
    if (is_found)
        api_reply_json(r, slice_str("{}"));
    else
        api_refuse(r, ERR_NOT_FOUND, "this node runs no import with that key");
}

void api_import(struct api_request *r)
{
    r->has_json_errors = true;
    if (r->message->method == HTTP_METHOD_DELETE)
        cancel(r);
    else
        api_choice_prepare(r, true, begin);
}
