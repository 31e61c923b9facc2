/* api_backup.c — GET /db/backup: passes the parameters to src/node, and sends the bytes to the
 * client as they arrive (reference/loads.md, "Downloads"). A small backup is one response with a known
 * length; a larger one is sent in parts. If it fails then, the connection closes without an end of the
 * body. */
#include "api_int.h"

#include <rq/catalog.h>
#include <rq/util/endian.h>
#include <rq/util/text.h>

static enum wire_backup_format format_of(const struct api_params *p)
{
    if (slice_equal_str_nocase(p->fmt, "sql"))
        return WIRE_BACKUP_SQL;
    if (slice_equal_str_nocase(p->fmt, "delete"))
        return WIRE_BACKUP_DELETE;
    return api_params_has(p, API_FLAG_VACUUM) ? WIRE_BACKUP_VACUUM : WIRE_BACKUP_BINARY;
}

/* Splits comma-separated names. Returns their number. */
static uint32_t tables_split(struct slice list, struct buf *out)
{
    uint32_t count = 0;
    while (list.len > 0) {
        const struct slice name = slice_trim(text_cut(&list, ','));
        if (name.len > 0) {
            wire_backup_table(out, name);
            count++;
        }
    }
    return count;
}

/* ---- the reply of src/node ------------------------------------------------------------------- */

static void backup_refused(struct api_request *r, int rc, const char *text)
{
    const struct wire_failure f = wire_refusal(rc); /* a backup only reads */

    if (api_leader_refused(r, f) || api_not_ready_explained(r, f, text))
        return;
    if (rc == ERR_NOT_LEADER)
        api_reply_error(r, 500, f, NULL);
    else if (rc == ERR_NO_DATABASE || rc == ERR_NOT_FOUND) /* the latter: a name in `tables` */
        api_refuse(r, rc, text);
    else if (rc == ERR_NOT_OPEN)
        api_refuse(r, rc, "store not open");
    else
        api_reply_error(r, rc == ERR_FULL || rc == ERR_NOMEM ? 503 : 500, f, text);
}

static void backup_over(struct api_request *r)
{
    struct api *a = r->conn->api;
    a->backup_wall_ns = env_wall_ns(a->env);
}

/* Returns the size of the SQLite file that begins with these bytes; 0: it is no such file. With
 * HTTP/1.0, the length shows an incomplete backup even behind a relay that hides a reset.
 * Source: https://sqlite.org/fileformat2.html §1.3 */
static uint64_t file_bytes(struct slice start)
{
    enum { PAGE_SIZE_AT = 16, PAGE_COUNT_AT = 28, HEADER_BYTES = 100 };

    if (start.len < HEADER_BYTES || !api_body_is_sqlite(start))
        return 0;
    return get_be32(start.data + PAGE_COUNT_AT) * ((uint64_t)start.data[PAGE_SIZE_AT] << 8);
}

/* A client that has chosen nothing may take the response for a backup of the whole cluster. Status and
 * body must stay as in rqlite, so a header and the log tell it. Returns that header; empty: none. */
static struct slice omission_report(const struct api_request *r)
{
    const struct api *a = r->conn->api;
    const bool has_chosen = r->names_database || r->database.len > 0 || r->params.tables.len > 0;

    if (has_chosen || !a->node || node_catalog(a->node)->count <= 1)
        return slice_of(NULL, 0);
    env_warn(a->env, "http",
             "GET /db/backup saves only the database default, but the cluster has more: use the "
             "shell's .backup --all, or /databases/NAME/db/backup");
    return slice_str("X-Rqlite-Warning: this backup has only the database default, but the cluster "
                     "has more\r\n");
}

static void backup_first(struct api_request *r, const struct node_answer *answer)
{
    const struct api_reply reply = {
        .status = 200,
        .content_type = format_of(&r->params) == WIRE_BACKUP_SQL ? "application/sql"
                                                                 : "application/octet-stream",
        .headers = omission_report(r),
        .total_bytes = file_bytes(answer->body),
        .parts = {answer->body},
    };
    if (answer->more) {
        api_reply_begin(r, &reply);
    } else {
        backup_over(r);
        api_reply(r, &reply);
    }
}

static void backup_replied(void *ctx, const struct node_answer *answer)
{
    struct api_conn *c = ctx;
    struct api_request *r = &c->request;
    ASSERT(c->busy);
    ASSERT(r->ticket != 0);
    if (!answer->more)
        r->ticket = 0;
    if (answer->rc != 0 && r->in_parts) {
        api_reply_abort(r, answer->text ? answer->text : err_text_of(answer->rc));
    } else if (answer->rc != 0) {
        backup_refused(r, answer->rc, answer->text);
    } else if (!r->in_parts) {
        backup_first(r, answer);
    } else if (answer->more) {
        api_reply_part(r, answer->body);
    } else {
        backup_over(r);
        api_reply_end(r, answer->body, slice_of(NULL, 0));
    }
}

/* ---- the request ----------------------------------------------------------------------------- */

/* Writes the payload to c->payload. Returns 0, ERR_NOMEM or ERR_TOO_BIG. */
static int payload_build(struct api_request *r)
{
    struct api_conn *c = r->conn;
    struct wire_backup b = {
        .format = format_of(&r->params),
        .compress = api_params_has(&r->params, API_FLAG_COMPRESS),
    };
    buf_reset(&c->text, 64 * 1024);
    if (b.format == WIRE_BACKUP_SQL)
        b.table_count = tables_split(r->params.tables, &c->text);
    b.tables = buf_slice(&c->text);
    return c->text.failed ? c->text.failed : wire_backup_put(&c->payload, &b);
}

/* Returns NULL, or the text for a 400. */
static const char *params_refusal(const struct api_params *p)
{
    if (p->fmt.len > 0 && !text_is_one_of(p->fmt, "binary delete sql"))
        return "fmt must be binary, delete or sql";
    if (p->tables.len > 0 && format_of(p) != WIRE_BACKUP_SQL)
        return "tables requires fmt=sql: a database file has all tables";
    if (api_params_has(p, API_FLAG_NOLEADER) &&
        (p->freshness_ns > 0 || p->wait_index > 0 || (p->has_level && p->level != WIRE_LEVEL_NONE)))
        return "a backup with noleader can be of any age: omit noleader, or level, freshness and "
               "wait_index";
    return NULL;
}

void api_backup(struct api_request *r)
{
    struct api_conn *c = r->conn;
    const struct api_params *p = &r->params;
    const char *refusal = params_refusal(p);
    if (refusal) {
        api_refuse(r, ERR_INVALID, refusal);
        return;
    }
    if (api_params_has(p, API_FLAG_VACUUM) && format_of(p) != WIRE_BACKUP_VACUUM) {
        api_reply_error(r, 500, wire_refusal(ERR_INVALID), "invalid backup format");
        return;
    }
    int rc = payload_build(r);
    struct node_request request = api_node_request(r, WIRE_BACKUP, buf_slice(&c->payload));
    if (api_params_has(p, API_FLAG_NOLEADER))
        request.f.level = WIRE_LEVEL_NONE;
    request.f.in_parts = true;
    request.redirect = api_params_has(p, API_FLAG_REDIRECT);
    api_conn_cancelable(c);
    if (rc == 0)
        rc = api_submit(c->api, &request, backup_replied, c, &r->ticket);
    if (rc != 0)
        backup_refused(r, rc, NULL);
}
