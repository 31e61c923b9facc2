/* api_import.c — the requests to /db/import, and the procedure of an import. */
#include "api_import.h"
#include "api_choice.h"

#include <rq/util/text.h>

enum { DATABASE_IMPORTS_MAX = 4 };

/* ---- the procedure --------------------------------------------------------------------------- */

static void batch_fini(struct api_import_batch *b)
{
    import_step_fini(&b->step);
}

static int import_perform(struct api_import *m, struct err_text *why)
{
    TRY(api_import_table_find(m, why));
    TRY(api_import_file_receive(m, why));
    api_conn_cancelable(m->op.conn);
    if (api_params_has(&api_import_request(m)->params, API_FLAG_PROGRESS))
        api_import_progress_begin(m);
    TRY(api_import_file_check(m, why));
    if (m->is_dry_run)
        return api_import_sample_build(m, why);

    [[gnu::cleanup(batch_fini)]] struct api_import_batch b = {.has_table =
                                                                  m->facts.create.len == 0};
    import_step_init(&b.step);
    while (!b.has_table || m->imported < m->facts.rows) {
        TRY(api_import_batch_begin(m, &b, why));
        TRY(api_import_batch_insert(m, &b, why));
        if (b.failure.rc == 0)
            TRY(api_import_batch_commit(m, &b));
        api_import_transaction_end(m);
        /* A statement may have failed only because an earlier request has imported the same rows, or
         * because of changes that are never committed. So the leader is asked about it too. */
        if (m->is_in_doubt || b.failure.rc == ERR_SQL)
            TRY(api_import_batch_ask(m, &b, why));
        if (b.failure.rc == 0)
            api_import_batch_count(m, &b);
        else
            TRY(api_import_batch_repeat_check(m, &b, why));
    }
    return 0;
}

static void import_run(void *import)
{
    struct api_import *m = import;
    struct err_text why = {""};

    if (m->phase == API_IMPORT_ENDED) /* in the turn in which it began */
        return;
    const int rc = import_perform(m, &why);
    if (rc == 0)
        api_import_succeed(m);
    else if (m->phase != API_IMPORT_ENDED)
        api_import_fail(m, rc, why.text);
    api_import_file_remove(m);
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
    arena_init(&m->answer.arena, LIMIT_ENTRY_BYTES);
    env_proc_init(&m->proc, a->env);
    buf_init(&m->body.unstored, SIZE_MAX / 4);
    import_step_init(&m->builder.step);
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
    return rc ? rc : api_import_size_check(m, api_body_announced_bytes(r->message), why);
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
    if (rc == 0)
        rc = api_import_file_create(m);
    if (rc == 0)
        rc = env_proc_start(&m->proc, import_run, NULL, m);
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
        if (m->phase < API_IMPORT_DECIDING)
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
