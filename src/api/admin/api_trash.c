/* api_trash.c — moves a database to the trash, and serves /trash for operators
 * (docs/reference/databases.md#the-trash). LOOP. */
#include "api_databases.h"

#include <rq/json/fields.h>
#include <rq/node/clock.h>
#include <rq/node/version.h>
#include <stdio.h>
#include <stdlib.h>

/* With fewer versions than the cluster has databases, one name cannot displace all others. */
enum { LISTED_MAX = 10000, VERSIONS_MAX = 2000 };

static uint32_t version_count(const struct catalog *c, const char *name)
{
    uint32_t position = 0, count = 0;

    for (const struct wire_database *d; (d = catalog_trash_next(c, &position));)
        count += strcmp(d->trash.former_name, name) == 0;
    return count;
}

static void removal_propose(struct api_request *r, const struct node_answer *found)
{
    const struct node *node = r->conn->api->node;
    char name[WIRE_DATABASE_MAX + 1];
    struct wire_database d;

    if (!api_database_record(r, found, &d))
        return;
    if (version_count(node_catalog(node), d.name) >= VERSIONS_MAX) {
        api_refuse(r, ERR_TOO_BIG,
                   "the trash has 2000 databases with this name: drop this one with DELETE");
        return;
    }
    (void)snprintf(name, sizeof(name), WIRE_TRASH_PREFIX "%llu", (unsigned long long)d.id);
    const struct wire_catalog_change change = {.operation = WIRE_CATALOG_ALTER,
                                               .name = slice_str(d.name),
                                               .id = d.id,
                                               .new_name = slice_str(name),
                                               .given = 1U << WIRE_DATABASE_INCOMPLETE,
                                               .settings[WIRE_DATABASE_INCOMPLETE] = WIRE_IN_TRASH,
                                               .trash_ns = node_time(node).latest_ns};
    api_database_change(r, &change, api_database_changed);
}

void api_trash_put(struct api_request *r)
{
    api_database_find_at(r, WIRE_LEVEL_LINEARIZABLE, removal_propose);
}

static void entry_write(struct json_writer *w, const struct wire_database *d)
{
    json_object_begin(w);
    json_put_u64(w, "id", d->id);
    json_put_text(w, "name", d->trash.former_name);
    if (d->path[0])
        json_put_text(w, "path", d->path);
    json_put_u64(w, "size", d->local.bytes);
    api_database_time_write(w, "removed", d->trash.since_ns);
    json_object_end(w);
}

static int removal_compare(const void *a, const void *b)
{
    const struct wire_database *const *x = a, *const *y = b;

    if ((*x)->trash.since_ns != (*y)->trash.since_ns)
        return (*x)->trash.since_ns < (*y)->trash.since_ns ? -1 : 1;
    return (*x)->id<(*y)->id ? -1 : (*x)->id>(*y)->id;
}

static void list(struct api_request *r, const struct catalog *c)
{
    const size_t pointer_bytes = sizeof(struct wire_database *);
    const struct wire_database **all = mem_alloc(mem_array_bytes(c->count, pointer_bytes));
    uint32_t position = 0, count = 0;
    struct json_writer w;
    struct buf text;

    if (!all) {
        api_refuse(r, ERR_NOMEM, NULL);
        return;
    }
    for (const struct wire_database *d; (d = catalog_trash_next(c, &position));)
        all[count++] = d;
    qsort(all, count, pointer_bytes, removal_compare);
    buf_init(&text, (size_t)LISTED_MAX * 1024);
    json_writer_init(&w, &text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    json_object_begin(&w);
    json_key_str(&w, "databases");
    json_array_begin(&w);
    for (uint32_t i = count > LISTED_MAX ? count - LISTED_MAX : 0; i < count; i++)
        entry_write(&w, all[i]);
    mem_free(all);
    json_array_end(&w);
    json_object_end(&w);
    api_reply_buf(r, API_TYPE_JSON, &text);
    buf_fini(&text);
}

/* name: NULL if the request has none. */
static int body_parse(struct api_request *r, uint64_t *id, struct slice *name, struct err_text *why)
{
    const struct json_value *v;
    int64_t number = 0;
    int rc = api_database_body(r, &v, why);

    for (; rc == 0 && v; v = v->next) {
        if (slice_equal_str(v->key, "id")) {
            if (!json_value_i64(v, &number))
                rc = api_database_bad_field(v, "must be an integer", why);
        } else if (name && slice_equal_str(v->key, "name")) {
            *name = v->text;
            if (v->kind != JSON_VALUE_STRING || !wire_database_name_is_valid(v->text))
                rc = api_database_bad_field(v, "is invalid: " API_DATABASE_NAME_RULE, why);
        } else {
            rc = api_database_bad_field(v, "is unknown", why);
        }
    }
    if (rc == 0 && number <= 0)
        return err_set(why, ERR_INVALID, "the body must have the \"id\" that GET /trash shows");
    *id = (uint64_t)number;
    return rc;
}

static void entry_change(struct api_request *r, const struct catalog *c, bool returns)
{
    struct slice name = slice_str("");
    struct err_text why;
    uint64_t id = 0;
    const int rc = body_parse(r, &id, returns ? &name : NULL, &why);

    if (rc) {
        api_database_failed(r, wire_refusal(rc), why.text);
        return;
    }
    const struct catalog_record *record = catalog_find_id(c, id);
    if (!record || !wire_database_is_in_trash(&record->database)) {
        api_database_failed(r, wire_refusal(ERR_NO_DATABASE),
                            "the trash has no database with this id");
        return;
    }
    const struct wire_database *d = &record->database;
    struct wire_catalog_change change =
        wire_trash_change(returns ? WIRE_CATALOG_ALTER : WIRE_CATALOG_DROP, d);
    if (returns)
        change.new_name = name.len > 0 ? name : slice_str(d->trash.former_name);
    api_database_change(r, &change, api_database_changed);
}

static void catalog_found(struct api_request *r, const struct node_answer *found)
{
    if (found->rc) {
        api_database_failed(r, api_failure_of(found), found->text);
        return;
    }
    const struct catalog *c = node_catalog(r->conn->api->node);
    if (r->message->method == HTTP_METHOD_GET)
        list(r, c);
    else
        entry_change(r, c, r->message->method == HTTP_METHOD_POST);
}

void api_trash(struct api_request *r)
{
    if (api_auth_also(r, AUTH_LIMITS, r->database, api_trash))
        api_database_find(r, catalog_found);
}
