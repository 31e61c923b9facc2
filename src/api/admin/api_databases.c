/* api_databases.c — /databases and /databases/NAME: list, show, create, change and drop databases
 * (docs/reference/databases.md). Called by api_route.c. LOOP.
 *
 * A body is validated completely before anything is proposed. Names and limits are read
 * linearizably, unless the level is none; sizes and times are those of this node. */
#include "api_databases.h"

#include <fnmatch.h>
#include <rq/node/identity.h>
#include <rq/util/gzip.h>
#include <rq/util/text.h>

enum { BODY_BYTES_MAX = 16 * 1024, PARAMS_MAX = 64, LISTED_DEFAULT = 1000, LISTED_MAX = 10000 };

static const char *const limit_names[WIRE_DATABASE_SETTINGS] = {
    [WIRE_DATABASE_MAX_BYTES] = "size",
    [WIRE_DATABASE_STATEMENT_MS] = "statement_timeout",
    [WIRE_DATABASE_TRANSACTIONS] = "transactions",
    [WIRE_DATABASE_REQUESTS] = "requests",
};

/* ---- list and show --------------------------------------------------------------------------- */

/* Returns the record as clients see it. */
static struct wire_database record_view(const struct api *a, const struct catalog_record *record)
{
    struct wire_database d = record->database;
    struct err_text why;

    if (node_database_refusal(a->node, d.id, &why) == ERR_NOT_RESTORED)
        d.settings[WIRE_DATABASE_INCOMPLETE] = WIRE_NOT_RESTORED;
    return d;
}

bool api_database_record(struct api_request *r, const struct node_answer *found,
                         struct wire_database *out)
{
    const struct api *a = r->conn->api;
    const struct catalog_record *record =
        found->rc ? NULL : catalog_find_id(node_catalog(a->node), found->database_id);

    if (!record) {
        api_database_failed(r, wire_refusal(found->rc ? found->rc : ERR_NO_DATABASE), found->text);
        return false;
    }
    *out = record_view(a, record);
    return true;
}

void api_database_time_write(struct json_writer *w, const char *key, int64_t wall_ns)
{
    char text[API_TIME_TEXT_MAX];

    json_key_str(w, key);
    if (wall_ns)
        json_string(w, slice_of(text, api_time_wall_text(wall_ns, text)));
    else
        json_null(w);
}

/* Returns the result of the only statement; NULL if the whole request has failed. */
static const struct json_value *result_of(struct api_request *r, const struct node_answer *a)
{
    if (a->rc || a->body.len == 0 || a->body.data[0] != API_BODY_RESULTS)
        return NULL;
    return json_first(
        json_value_parse(slice_of(a->body.data + 1, a->body.len - 1), &r->conn->arena));
}

static void settings_write(struct json_writer *w, const struct json_value *result)
{
    const struct json_value *name = json_first(json_member(result, "columns"));
    const struct json_value *v = json_first(json_first(json_member(result, "values")));
    int64_t value;

    if (!v)
        return;
    json_key_str(w, "settings");
    json_object_begin(w);
    for (; name && v && json_value_i64(v, &value); name = name->next, v = v->next) {
        json_key(w, name->text);
        if (slice_equal_str(name->text, "real_digits"))
            json_u64(w, (uint64_t)value);
        else
            json_bool(w, value != 0);
    }
    json_object_end(w);
}

/* settings: the result of their PRAGMA; may be NULL. */
static void record_write(struct json_writer *w, const struct wire_database *d,
                         const struct json_value *settings, bool with_index)
{
    char text[32];

    json_object_begin(w);
    json_key_str(w, "name");
    json_string_str(w, d->name);
    json_key_str(w, "id");
    json_u64(w, d->id);
    if (with_index) {
        json_key_str(w, "altered_index");
        json_u64(w, d->altered_index);
    }
    if (d->path[0]) {
        json_key_str(w, "path");
        json_string_str(w, d->path);
    }
    json_key_str(w, "size");
    json_u64(w, d->local.bytes);
    api_database_time_write(w, "created", d->created_ns);
    api_database_time_write(w, "last_write", d->local.written_ns);
    json_key_str(w, "limits");
    json_object_begin(w);
    for (unsigned i = 0; i < WIRE_DATABASE_SETTINGS; i++) {
        const uint64_t value = d->settings[i];
        if (!limit_names[i] || value == 0)
            continue;
        json_key_str(w, limit_names[i]);
        if (i == WIRE_DATABASE_STATEMENT_MS)
            json_string(w, slice_of(text, http_duration_text((int64_t)(value * ENV_MS_NS), text)));
        else
            json_u64(w, value);
    }
    json_object_end(w);
    settings_write(w, settings);
    if (d->settings[WIRE_DATABASE_INCOMPLETE]) {
        json_key_str(w, d->settings[WIRE_DATABASE_INCOMPLETE] == WIRE_NOT_RESTORED ? "not_restored"
                                                                                   : "incomplete");
        json_bool(w, true);
    }
    json_object_end(w);
}

static void document_begin(const struct api_request *r, struct json_writer *w, struct buf *text)
{
    buf_init(text, (size_t)LISTED_MAX * 1024);
    json_writer_init(w, text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
}

static bool is_brief(const struct api_request *r)
{
    return api_params_has(&r->params, API_FLAG_BRIEF);
}

/* A database that cannot be read is shown without its settings. */
static void show(struct api_request *r, const struct node_answer *settings)
{
    struct wire_database d;
    struct json_writer w;
    struct buf text;

    if (!api_database_record(r, &(struct node_answer){.database_id = r->database_id}, &d))
        return;
    document_begin(r, &w, &text);
    record_write(&w, &d, result_of(r, settings), is_brief(r));
    api_reply_buf(r, API_TYPE_JSON, &text);
    buf_fini(&text);
}

static void settings_read(struct api_request *r, const struct node_answer *found)
{
    struct wire_database d;

    if (!api_database_record(r, found, &d))
        return;
    r->database_id = d.id;
    if (is_brief(r))
        show(r, &(struct node_answer){.rc = 0});
    else
        api_database_settings(r, NULL, show);
}

struct listing {
    char match[2 * WIRE_DATABASE_MAX + 2], after[WIRE_DATABASE_MAX + 1];
    uint64_t limit;
    struct buf permitted; /* patterns */
};

static int listing_parse(struct api_request *r, struct listing *l, struct err_text *why)
{
    struct http_param params[PARAMS_MAX];
    uint32_t count = 0;

    if (http_query_parse(r->query_raw, &r->conn->arena, params, PARAMS_MAX, &count, why))
        return err_set(why, ERR_NOMEM, "out of memory"); /* the router has checked the syntax */
    for (const struct http_param *p = params; p < params + count; p++) {
        bool fits = true;
        if (slice_equal_str(p->key, "limit")) {
            if (!text_number(p->value, LISTED_MAX, &l->limit) || l->limit == 0)
                return err_set(why, ERR_INVALID, "limit must be a number from 1 to %d", LISTED_MAX);
        } else if (slice_equal_str(p->key, "match")) {
            fits = text_copy(l->match, sizeof(l->match), p->value);
        } else if (slice_equal_str(p->key, "after")) {
            fits = text_copy(l->after, sizeof(l->after), p->value);
        }
        if (!fits)
            return err_set(why, ERR_INVALID, "a parameter is too long");
    }
    return 0;
}

/* The client's pattern is tested last, because the time of the match could reveal names that the
 * client may not see. */
static bool is_listed(const struct listing *l, const char *name)
{
    return strcmp(name, l->after) > 0 && auth_patterns_match(buf_slice(&l->permitted), name) &&
           fnmatch(l->match, name, 0) == 0;
}

/* Writes one page of the list, in the order of names. If more names match, "next" is the last name
 * of this page. */
static void listing_write(struct api_request *r, const struct listing *l, struct json_writer *w)
{
    const struct catalog *c = node_catalog(r->conn->api->node);
    const char *last = "";
    uint64_t count = 0;

    json_object_begin(w);
    json_key_str(w, "databases");
    json_array_begin(w);
    for (uint32_t i = catalog_seek(c, slice_str(l->after)); i < c->count && count <= l->limit;
         i++) {
        const struct catalog_record *record = c->by_name[i];
        if (wire_database_is_in_trash(&record->database) || !is_listed(l, record->database.name))
            continue;
        count++; /* one match beyond the limit shows that there is a next page */
        if (count <= l->limit) {
            const struct wire_database d = record_view(r->conn->api, record);
            record_write(w, &d, NULL, false);
            last = record->database.name;
        }
    }
    json_array_end(w);
    if (count > l->limit) {
        json_key_str(w, "next");
        json_string_str(w, last);
    }
    json_object_end(w);
}

static void list(struct api_request *r, const struct node_answer *found)
{
    struct listing l = {.match = "*", .limit = LISTED_DEFAULT};
    struct json_writer w;
    struct err_text why;
    struct buf text;

    if (found->rc) {
        api_database_failed(r, api_failure_of(found), found->text);
        return;
    }
    const int rc = listing_parse(r, &l, &why);
    if (rc) {
        api_database_failed(r, wire_refusal(rc), why.text);
        return;
    }
    document_begin(r, &w, &text);
    buf_init(&l.permitted, 2 * AUTH_FILE_MAX);
    text.failed = api_auth_patterns(r, &l.permitted);
    listing_write(r, &l, &w);
    buf_fini(&l.permitted);
    api_reply_buf(r, API_TYPE_JSON, &text);
    buf_fini(&text);
}

void api_databases(struct api_request *r)
{
    api_database_find(r, list);
}

/* ---- create, change and drop ----------------------------------------------------------------- */

int api_database_body(struct api_request *r, const struct json_value **first, struct err_text *why)
{
    const struct slice body = r->message->body;
    struct json_value *root = NULL;
    int rc = 0;

    if (body.len > 0 && body.len <= BODY_BYTES_MAX)
        rc = json_value_read(body, JSON_VALUE_UNIQUE, &r->conn->arena, &root);
    *first = json_first(root);
    if (rc == ERR_NOMEM)
        return err_set(why, rc, "%s", err_text_of(rc));
    if (body.len > 0 && (!root || root->kind != JSON_VALUE_OBJECT))
        return err_set(why, ERR_INVALID,
                       "the body must be a JSON object of at most %d bytes, without repeated keys",
                       BODY_BYTES_MAX);
    return 0;
}

int api_database_bad_field(const struct json_value *v, const char *problem, struct err_text *why)
{
    char key[64];

    (void)text_copy(key, sizeof(key), v->key);
    return err_set(why, ERR_INVALID, "\"%s\" %s", key, problem);
}

static int limit_parse(const struct json_value *v, struct wire_catalog_change *change,
                       struct err_text *why)
{
    int64_t value = 0;
    unsigned i = 0;

    while (i < WIRE_DATABASE_SETTINGS &&
           !(limit_names[i] && slice_equal_str(v->key, limit_names[i])))
        i++;
    if (i == WIRE_DATABASE_SETTINGS)
        return api_database_bad_field(
            v, "is unknown: the limits are size, statement_timeout, transactions and requests",
            why);
    if (v->kind != JSON_VALUE_NULL && i == WIRE_DATABASE_STATEMENT_MS) {
        if (v->text.len == 0 || http_duration_parse(v->text, &value) ||
            (value != 0 && value < (int64_t)ENV_MS_NS))
            return api_database_bad_field(v, "must be a duration of at least \"1ms\", or null",
                                          why);
        value /= (int64_t)ENV_MS_NS;
    } else if (v->kind != JSON_VALUE_NULL && (!json_value_i64(v, &value) || value < 0)) {
        return api_database_bad_field(v, "must be an integer that is not negative, or null", why);
    }
    change->given |= (uint8_t)(1U << i);
    change->settings[i] = (uint64_t)value;
    return 0;
}

static struct slice setting_text(const struct json_value *v)
{
    if (v->kind == JSON_VALUE_TRUE || v->kind == JSON_VALUE_FALSE)
        return slice_str(v->kind == JSON_VALUE_TRUE ? "true" : "false");
    return v->text;
}

static int field_parse(const struct json_value *v, struct api_database_plan *plan,
                       struct err_text *why)
{
    const bool creates = plan->change.operation == WIRE_CATALOG_CREATE;
    int rc = 0;

    if (slice_equal_str(v->key, "limits")) {
        if (v->kind != JSON_VALUE_OBJECT)
            return api_database_bad_field(v, "must be an object", why);
        for (v = v->child; v && rc == 0; v = v->next)
            rc = limit_parse(v, &plan->change, why);
    } else if (slice_equal_str(v->key, "settings")) {
        if (v->kind != JSON_VALUE_OBJECT)
            return api_database_bad_field(v, "must be an object", why);
        for (v = v->child; v && rc == 0; v = v->next)
            rc = wire_settings_set(&plan->settings, v->key, setting_text(v), why);
    } else if (slice_equal_str(v->key, creates ? "from" : "name")) {
        if (v->kind != JSON_VALUE_STRING || !wire_database_name_is_valid(v->text))
            return api_database_bad_field(v, "is invalid: " API_DATABASE_NAME_RULE, why);
        if (creates)
            plan->from = v->text;
        else if (!slice_equal(v->text, plan->change.name))
            plan->change.new_name = v->text;
    } else if (!creates && slice_equal_str(v->key, "trash")) {
        plan->to_trash = true;
        if (v->kind != JSON_VALUE_TRUE)
            return api_database_bad_field(v, "must be true; POST /trash brings a database back",
                                          why);
    } else if (creates && slice_equal_str(v->key, "exact")) {
        plan->is_exact = v->kind == JSON_VALUE_TRUE;
        if (v->kind != JSON_VALUE_TRUE && v->kind != JSON_VALUE_FALSE)
            return api_database_bad_field(v, "must be true or false", why);
    } else if (creates && slice_equal_str(v->key, "at")) {
        if (v->text.len == 0)
            return api_database_bad_field(v, "must be a time or an index of the log", why);
        plan->at = v->text;
    } else {
        return api_database_bad_field(
            v,
            creates ? "is unknown: the fields are limits, settings, from, at and exact"
                    : "is unknown: the fields are name, limits, settings and trash",
            why);
    }
    return rc;
}

/* The path is a parameter, because the body can be a database file. */
static int path_parse(struct api_request *r, struct slice *path, struct err_text *why)
{
    for (struct slice rest = r->query_raw; rest.len > 0;) {
        struct slice value = text_cut(&rest, '&');
        if (!text_take(&value, "path="))
            continue;
        if (http_percent_decode(value, true, &r->conn->arena, path, &(struct slice){0}))
            return err_set(why, ERR_NOMEM, "out of memory"); /* the router has checked the syntax */
        if (!wire_database_path_is_valid(*path))
            return err_set(why, ERR_INVALID,
                           "path must be a relative path of at most %d bytes, without . and ..",
                           WIRE_DATABASE_PATH_MAX);
    }
    return 0;
}

/* The only condition is the if_index of a drop. */
static int condition_parse(const struct api_request *r, struct wire_catalog_change *c,
                           struct err_text *why)
{
    if (!api_write_options_refused(r))
        return 0;
    if (c->operation != WIRE_CATALOG_DROP || r->params.has_if || r->params.has_is ||
        http_header_find(r->message, "Idempotency-Key"))
        return err_set(why, ERR_INVALID,
                       "this endpoint supports neither an Idempotency-Key nor a condition");
    if (!text_number(r->params.if_index, UINT64_MAX, &c->if_index) || c->if_index == 0)
        return err_set(why, ERR_INVALID, "if_index must be an integer above 0");
    return 0;
}

static int plan_parse(struct api_request *r, struct api_database_plan *plan, struct err_text *why)
{
    const enum wire_catalog_operation operation = plan->change.operation;
    const struct json_value *v;

    if (condition_parse(r, &plan->change, why))
        return ERR_INVALID;
    plan->file =
        operation == WIRE_CATALOG_CREATE &&
        (r->body_open || api_body_is_sqlite(r->message->body) || gzip_is_start(r->message->body));
    int rc = path_parse(r, &plan->change.path, why);
    if (rc || plan->file)
        return rc;
    rc = api_database_body(r, &v, why);
    if (rc == 0 && operation == WIRE_CATALOG_DROP && v)
        return api_database_bad_field(v, "is unknown: DELETE has no fields", why);
    if (rc == 0 && operation == WIRE_CATALOG_ALTER && !v && plan->change.path.len == 0)
        return err_set(why, ERR_INVALID, "the body must have \"name\", \"limits\" or \"settings\"");
    for (; v && rc == 0; v = v->next)
        rc = field_parse(v, plan, why);
    /* Settings and the catalog would need two log entries, of which only one might take effect. */
    if (rc == 0 && operation == WIRE_CATALOG_ALTER && wire_settings_pack(plan->settings) &&
        (plan->change.given || plan->change.new_name.len > 0 || plan->change.path.len > 0))
        return err_set(why, ERR_INVALID,
                       "send \"settings\" in a PATCH without \"name\" and \"limits\"");
    if (rc == 0 && plan->to_trash &&
        (plan->change.given || plan->change.new_name.len > 0 || plan->change.path.len > 0 ||
         wire_settings_pack(plan->settings)))
        return err_set(why, ERR_INVALID, "send \"trash\" in a PATCH without other changes");
    if (rc == 0 && plan->at.len > 0 && plan->from.len == 0)
        return err_set(why, ERR_INVALID, "\"at\" requires \"from\"");
    if (rc == 0 && plan->is_exact && (plan->from.len == 0 || plan->at.len > 0))
        return err_set(why, ERR_INVALID, "\"exact\" requires \"from\" without \"at\"");
    return rc;
}

void api_database_changed(struct api_request *r, const struct node_answer *a)
{
    /* 503 would promise that nothing has changed. */
    if (a->rc && err_http_status(a->rc) >= 500 && !wire_changed_nothing(a->outcome)) {
        struct err_text why;
        (void)err_set(&why, 0, "%.300s; the request may have been executed",
                      text_or(a->text, err_text_of(a->rc)));
        api_reply_error(r, 502, api_failure_of(a), why.text);
        return;
    }
    if (a->rc == ERR_ABORTED && r->params.has_if_index)
        api_refuse(r, ERR_CONDITION, a->text);
    else if (a->rc)
        api_database_failed(r, api_failure_of(a), a->text);
    else
        api_reply(r,
                  &(struct api_reply){.status = r->message->method == HTTP_METHOD_PUT ? 201 : 200,
                                      .content_type = API_TYPE_JSON,
                                      .parts = {slice_str("{}")}});
}

/* The router has checked only the permission `databases` for the present name. */
static bool change_is_permitted(struct api_request *r, const struct wire_catalog_change *c)
{
    if (wire_catalog_alters_limits(c) && !api_auth_also(r, AUTH_LIMITS, c->name, api_database))
        return false;
    return c->new_name.len == 0 || api_auth_also(r, AUTH_DATABASES, c->new_name, api_database);
}

/* Each step of a request reads the plan from its body again. */
static int plan_read(struct api_request *r, struct api_database_plan *plan, struct err_text *why)
{

    *plan = (struct api_database_plan){
        .change = {.operation = WIRE_CATALOG_ALTER, .name = api_database_name(r)}};
    if (r->message->method == HTTP_METHOD_PUT)
        plan->change.operation = WIRE_CATALOG_CREATE;
    else if (r->message->method == HTTP_METHOD_DELETE)
        plan->change.operation = WIRE_CATALOG_DROP;
    return plan_parse(r, plan, why);
}

/* For the steps before the first change. Returns false after a response. */
static bool plan_get(struct api_request *r, struct api_database_plan *plan)
{
    struct err_text why;
    const int rc = plan_read(r, plan, &why);

    if (rc)
        api_database_failed(r, wire_refusal(rc == ERR_NOMEM ? rc : ERR_INVALID), why.text);
    return rc == 0;
}

static void settings_changed(struct api_request *r, const struct node_answer *a)
{
    const struct json_value *result = result_of(r, a);
    const struct slice name = api_database_name(r);
    const bool created = r->message->method == HTTP_METHOD_PUT;
    struct slice error = json_member_text(result, "error");
    struct err_text why;

    /* After a PUT, each failure must say that the database exists nevertheless. */
    const bool succeeded = result && error.len == 0;
    if (succeeded || (a->rc && !created)) {
        api_database_changed(r, a);
        return;
    }
    if (!result)
        error = slice_str(text_or(a->text, "their result is unknown"));
    (void)err_set(&why, 0, "the database %.*s%s: %.*s", (int)name.len, (const char *)name.data,
                  created ? " was created, but its settings need a PATCH" : "", (int)error.len,
                  (const char *)error.data);
    struct wire_failure f = {a->rc ? a->rc : ERR_NOMEM, WIRE_OUTCOME_UNKNOWN};
    if (result) /* a creation without its settings has taken effect in part */
        f = created ? (struct wire_failure){ERR_INVALID, WIRE_OUTCOME_UNKNOWN}
                    : wire_refusal(ERR_INVALID);
    api_reply_error(r, result ? 400 : 502, f, why.text);
}

static void settings_change(struct api_request *r, const struct node_answer *created)
{
    struct api_database_plan plan;

    if (created->rc) {
        api_database_changed(r, created);
        return;
    }
    const int rc = plan_read(r, &plan, NULL);
    if (rc)
        settings_changed(r, &(struct node_answer){.rc = rc, .text = err_text_of(rc)});
    else
        api_database_settings(r, &plan.settings, settings_changed);
}

/* The catalog is current now. A missing source is reported after the permission for it was checked. */
static void fork_begin(struct api_request *r, const struct node_answer *found)
{
    struct api_database_plan plan;

    if (found->rc && found->rc != ERR_NO_DATABASE) {
        api_database_failed(r, api_failure_of(found), found->text);
        return;
    }
    if (!plan_get(r, &plan))
        return;
    const struct catalog_record *source = catalog_find(node_catalog(r->conn->api->node), plan.from);
    if (source)
        wire_database_limits_inherit(plan.change.settings, plan.change.given,
                                     source->database.settings);
    plan.created = wire_settings_pack(plan.settings) ? settings_change : NULL;
    api_database_create_from(r, &plan);
}

void api_database(struct api_request *r)
{
    struct api_database_plan plan;

    if (r->message->method == HTTP_METHOD_GET) {
        api_database_find(r, settings_read);
        return;
    }
    if (!plan_get(r, &plan))
        return;
    const bool has_settings = wire_settings_pack(plan.settings) != 0;
    if (has_settings && !api_auth_also(r, AUTH_EXECUTE, r->database, api_database))
        return;
    if (plan.to_trash)
        api_trash_put(r);
    else if (plan.file)
        api_database_create_from(r, &plan);
    else if (plan.from.len > 0)
        api_database_find_at(r, WIRE_LEVEL_LINEARIZABLE, fork_begin);
    else if (has_settings && plan.change.operation == WIRE_CATALOG_ALTER)
        api_database_settings(r, &plan.settings, settings_changed);
    else if (change_is_permitted(r, &plan.change))
        api_database_change(r, &plan.change, has_settings ? settings_change : api_database_changed);
}
