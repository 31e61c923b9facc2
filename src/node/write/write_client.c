/* write_client.c — describes the client of a write for operators, and tells other members when the
 * client has lost the writer (internals/transactions.md, "Ending a holder"). Those messages may be lost. */
#include "write_module_int.h"

#include <rq/sql/redact.h>
#include <rq/util/text.h>

/* ---- the description ------------------------------------------------------------------------- */

void write_client_init(struct write_client *c, const struct request_pending *req)
{
    const struct wire_forward *f = &req->args.f;
    const struct catalog_record *record = request_running_database(req);
    const bool has_token = slice_equal_str(f->user, AUTH_TOKEN_USER);

    *c = (struct write_client){.id = request_running_id(req),
                               .number = f->transaction,
                               .lease_token = f->lease_token,
                               .database_id = record ? record->database.id : NODE_UNKNOWN_DATABASE,
                               .node = req->args.origin ? req->args.origin : req->node->id,
                               .began_ns = req->submitted_ns,
                               .seen_ns = req->submitted_ns,
                               .origin = f->client};
    (void)text_copy(c->user, sizeof(c->user), has_token ? slice_str("(a token)") : f->user);
}

void write_client_statement_set(struct write_client *c, struct slice sql, bool is_valid_sql)
{
    if (sql.len == 0)
        return;
    (void)text_copy(c->last_statement, sizeof(c->last_statement), sql);
    c->is_valid_sql = is_valid_sql;
}

static void part_append(struct err_text *out, const char *label, const char *value)
{
    const size_t len = strlen(out->text);

    if (value[0] != '\0')
        (void)snprintf(out->text + len, sizeof(out->text) - len, ", %s %s", label, value);
}

const char *write_client_text(struct node *n, const struct write_client *c, struct err_text *out)
{
    const struct catalog_record *record = catalog_find_id(&n->catalog, c->database_id);
    const struct wire_member *member = node_member(n, c->node);
    const struct slice sql = slice_str(c->last_statement);
    char statement[sizeof(c->last_statement)];

    (void)err_set(out, 0, "database %s", record ? record->database.name : "(dropped)");
    part_append(out, "user", c->user);
    part_append(out, "node", member ? member->name : "");
    part_append(out, "client", c->origin.address);
    part_append(out, "program", c->origin.program);
    part_append(out, "last statement:",
                c->is_valid_sql ? sql_redact(sql, statement, sizeof(statement))
                                : sql_redact_unchecked(sql, statement, sizeof(statement)));
    return out->text;
}

/* ---- the loss of the writer ------------------------------------------------------------------ */

void node_writers_listen(struct node *n, node_writer_lost_fn *lost, void *ctx)
{
    n->write->clients.lost = lost;
    n->write->clients.lost_ctx = ctx;
}

/* Forgets the oldest entry of the database that has the most, so that a tenant displaces its own. */
static void ended_room_make(struct write_clients *all)
{
    uint32_t largest = 0, chosen = 0;

    for (uint32_t i = 0; i + largest < all->ended_count; i++) {
        uint32_t count = 0;
        for (uint32_t k = i; k < all->ended_count; k++)
            count += all->ended[k].database_id == all->ended[i].database_id;
        if (count > largest) {
            largest = count;
            chosen = i;
        }
    }
    all->ended_count--;
    memmove(all->ended + chosen, all->ended + chosen + 1,
            (all->ended_count - chosen) * sizeof(all->ended[0]));
}

static void loss_note(struct node *n, const struct wire_writer_lost *lost)
{
    struct write_clients *all = &n->write->clients;

    if (lost->is_ended && all->ended_count == WRITE_CLIENTS_ENDED_MAX)
        ended_room_make(all);
    if (lost->is_ended)
        all->ended[all->ended_count++] = *lost;
    if (all->lost)
        all->lost(all->lost_ctx, lost);
}

static void loss_send(struct node *n, raft_id to, const struct wire_writer_lost *lost)
{
    const peer_conn conn = peer_conns_to(n, to);
    struct buf *out = peer_frame_begin(n->peers, conn, WIRE_WRITER_LOST, 0);

    if (!out)
        return;
    (void)wire_writer_lost_put(out, lost);
    (void)peer_frame_send(n->peers, conn);
}

void write_client_report_lost(struct node *n, const struct write_client *c)
{
    const struct wire_writer_lost lost = {.database_id = c->database_id, .number = c->number};

    if (c->node == n->id)
        loss_note(n, &lost);
    else
        loss_send(n, c->node, &lost);
}

void write_client_report_ended(struct node *n, const struct write_client *c)
{
    const struct wire_writer_lost lost = {
        .database_id = c->database_id, .number = c->number, .is_ended = true};
    const struct wire_conf *conf = node_conf(n);

    ASSERT(c->number != 0);
    loss_note(n, &lost);
    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (conf->members[i].id != n->id)
            loss_send(n, conf->members[i].id, &lost);
}

void write_client_on_frame(struct node *n, struct slice body)
{
    struct wire_writer_lost lost;

    if (wire_writer_lost_get(body, &lost) == 0)
        loss_note(n, &lost);
}

bool write_client_is_ended(const struct database *d, uint64_t number)
{
    const struct write_clients *all = &d->node->write->clients;

    for (uint32_t i = 0; i < all->ended_count; i++)
        if (all->ended[i].number == number && all->ended[i].database_id == d->id)
            return true;
    return false;
}

/* ---- loads ----------------------------------------------------------------------------------- */

bool write_client_load_note(const struct request_pending *req)
{
    struct database *d = req->database;
    struct write_load *load = &d->write->load;
    struct wire_cmd cmd;

    if (request_command(req) <= WIRE_CMD_QUERY || wire_cmd_open(req->args.f.payload, false, &cmd))
        return true;
    if (cmd.kind == WIRE_CMD_LOAD_DROP && cmd.load.id == load->client.number)
        load->term = 0;
    if (cmd.kind != WIRE_CMD_LOAD_CHUNK && cmd.kind != WIRE_CMD_LOAD_INSTALL)
        return true;
    if (write_client_is_ended(d, cmd.load.id))
        return false;
    if (cmd.load.id != load->client.number)
        write_client_init(&load->client, req);
    load->client.number = cmd.load.id;
    load->client.seen_ns = env_now_ns(d->env);
    load->term = d->node->view.hard.term;
    load->ticket = request_pending_ticket(req);
    load->installs = cmd.kind == WIRE_CMD_LOAD_INSTALL;
    return true;
}
