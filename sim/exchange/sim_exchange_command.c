/* sim_exchange_command.c — the lines of an exchange that are neither requests nor responses: faults,
 * files, credentials and the messages of a WebSocket. */
#include "sim_exchange.h"
#include "sim_http_client.h"
#include "sim_peers.h"
#include "sim_slow.h"
#include <openssl/evp.h>
#include <rq/daemon.h>
#include <rq/util/assert.h>
#include <stdlib.h>

enum { SETTLE_S = 30 };

/* By the index of the server. The first one creates the cluster, so it is the first leader. */
static const char *const roles[] = {"leader", "follower", "third", "replica"};

void sim_player_fail(struct sim_player *p, const char *what, const char *expected, const char *got)
{
    unsigned line = 0;

    p->failed |= p->deviates;
    if (p->failed || p->sim->result->violated)
        return;
    for (const char *c = p->text; c < p->next; c++)
        line += *c == '\n';
    (void)fprintf(stderr, "%s:%u: seed %llu, %s: %s\n  expected %.3000s\n  got      %.3000s\n",
                  p->path, line, (unsigned long long)p->sim->plan.seed,
                  p->connection && p->connection->server ? p->connection->server->name : "-", what,
                  expected, got);
    if (p->failures++ == 0)
        (void)err_set(&p->first_failure, 0, "%s:%u: %s: %.*s", p->path, line, what,
                      (int)strcspn(got, "\r\n"), got);
    p->failed = true;
}

const char *sim_word_skip(const char *line, const char *word)
{
    const size_t len = strlen(word);

    if (strncmp(line, word, len) != 0 || !strchr(" \n", line[len]))
        return NULL;
    return line + len + (line[len] == ' ');
}

static struct slice word_take(const char **text)
{
    const struct slice word = slice_of(*text, strcspn(*text, " "));

    *text += word.len + ((*text)[word.len] == ' ');
    return word;
}

uint64_t sim_player_duration(const char *text)
{
    return (uint64_t)(strtod(text, NULL) * 1e9);
}

/* ---- servers --------------------------------------------------------------------------------- */

/* An exchange ends at its first difference, and so does not start the servers that it has stopped. */
static bool all_stay_down(const struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (!s->servers[i].stays_down)
            return false;
    return true;
}

struct sim_server *sim_player_server(struct sim_player *p, const char *role)
{
    struct sim *s = p->sim;
    struct sim_server *v = p->self;

    for (uint32_t i = 0; i < sizeof(roles) / sizeof(roles[0]); i++)
        if (sim_word_skip(role, roles[i]))
            return &s->servers[i];
    if (sim_word_skip(role, "stranger")) {
        v = &s->outsiders[SIM_ROLE_STRANGER - 1];
        return v->host ? v : sim_outsider_add(s, SIM_ROLE_STRANGER);
    }
    ASSERT(sim_word_skip(role, "self"));
    while (!v || (!p->self && v->stays_down && !all_stay_down(s)))
        v = &s->servers[prng_below(&p->rng, s->plan.node_count)];
    return v;
}

static void role_name(struct sim_player *p, const char *role, const struct sim_server *v)
{
    const char *const values[][2] = {{"", v->api_addr}, {".raft", v->raft_addr}, {".id", v->name}};
    char name[32];

    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        (void)snprintf(name, sizeof(name), "%s%s", role, values[i][0]);
        sim_names_set(&p->names, slice_str(name), slice_str(values[i][1]));
    }
}

void sim_player_roles_name(struct sim_player *p)
{
    const struct sim_server *leader = &p->sim->servers[0];

    for (uint32_t i = 0; i < sizeof(roles) / sizeof(roles[0]); i++)
        role_name(p, roles[i], &p->sim->servers[i]);
    if (p->self)
        role_name(p, "self", p->self);
    sim_names_set(&p->names, slice_str("server"),
                  slice_str(p->self == leader ? leader->api_addr : leader->raft_addr));
}

static void time_pass(struct sim_player *p, const char *duration)
{
    (void)sim_go(p->sim, sim_player_duration(duration), NULL);
}

static void clocks_advance(struct sim_player *p, const char *duration)
{
    for (uint32_t i = 0; i < p->sim->plan.node_count; i++)
        if (!p->to || p->to->at == i)
            host_wall_jump(p->sim->servers[i].host, (int64_t)(strtod(duration, NULL) * 1e9));
    p->to = NULL;
}

static void server_crash(struct sim_player *p, const char *role, enum host_crash kind)
{
    struct sim_server *v = sim_player_server(p, role);

    v->stays_down = true;
    host_crash(v->host, kind);
    time_pass(p, "0.1s"); /* the others notice that its connections have ended */
}

static void server_kill(struct sim_player *p, const char *role)
{
    server_crash(p, role, HOST_CRASH_PROCESS);
}

static void server_unplug(struct sim_player *p, const char *role)
{
    server_crash(p, role, HOST_CRASH_POWER);
    sim_connection_close(&p->usual[sim_player_server(p, role)->at]); /* it has received no FIN */
}

static bool is_down(struct sim *s)
{
    return !host_up(s->watched->host);
}

static void server_stop(struct sim_player *p, const char *role)
{
    struct sim_server *v = p->sim->watched = sim_player_server(p, role);

    v->stays_down = true;
    sim_server_stop(v);
    (void)sim_go(p->sim, SETTLE_S * ENV_S_NS, is_down);
}

static void waits_skip(struct env *e, void *ctx)
{
    struct sim_server *v = ctx;

    (void)e;
    if (v->daemon)
        daemon_stop_skip_waits(v->daemon);
}

static void server_signal(struct sim_player *p, const char *role)
{
    struct sim_server *v = sim_player_server(p, role);

    v->stays_down = true;
    if (v->stopping)
        host_post(v->host, 0, waits_skip, v);
    else
        sim_server_stop(v);
    time_pass(p, "0.001s");
}

static void exit_expect(struct sim_player *p, const char *text)
{
    const uint64_t began_ns = world_now_ns(p->sim->world);
    const char *range = text;
    char got[48];

    p->sim->watched = sim_player_server(p, text);
    (void)word_take(&range);
    const uint64_t most_ns = sim_player_duration(range + strcspn(range, " "));
    const bool exits = is_down(p->sim) || sim_go(p->sim, most_ns, is_down);
    const uint64_t ns = world_now_ns(p->sim->world) - began_ns;
    (void)snprintf(got, sizeof(got), "%s after %.3f s", exits ? "it" : "none", (double)ns / 1e9);
    sim_evaluated(p->sim, SIM_C18);
    if (!exits || ns < sim_player_duration(range))
        sim_player_fail(p, "the exit", text, got);
    (void)sim_go(p->sim, SETTLE_S * ENV_S_NS, is_down);
}

static void server_isolate(struct sim_player *p, const char *role)
{
    struct host *h = sim_player_server(p, role)->host;

    for (uint32_t i = 0; i < p->sim->plan.node_count; i++) {
        struct host *other = p->sim->servers[i].host;
        if (other != h) {
            world_link_set(p->sim->world, h, other, false);
            world_link_set(p->sim->world, other, h, false);
        }
    }
}

static void server_reconnect(struct sim_player *p, const char *role)
{
    struct host *h = sim_player_server(p, role)->host;
    struct host *leader = sim_player_server(p, "leader")->host;

    world_link_set(p->sim->world, h, leader, true);
    world_link_set(p->sim->world, leader, h, true);
}

static void connections_reset(struct sim_player *p, const char *role)
{
    world_reset_all(p->sim->world, sim_player_server(p, "leader")->host,
                    sim_player_server(p, role)->host);
}

static void latency_set(struct sim_player *p, const char *text)
{
    struct host *to = sim_player_server(p, text)->host;

    (void)word_take(&text);
    world_link_tune(p->sim->world, sim_player_server(p, "leader")->host, to,
                    sim_player_duration(text), 0);
}

static void sync_time_set(struct sim_player *p, const char *text)
{
    struct sim_server *v = sim_player_server(p, text);

    (void)word_take(&text);
    sim_disk_config(host_disk(v->host))->sync_ns = sim_player_duration(text);
    v->slowed |= 1U << SIM_SLOW_SYNCS;
}

/* True if all servers that should run have applied the whole log of the leader. */
static bool is_settled(struct sim *s)
{
    struct sim_server *leader = sim_leader(s);
    struct raft_view first, view;

    if (!leader)
        return false;
    raft_view_get(node_raft(leader->node), &first);
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        const struct sim_server *v = &s->servers[i];
        if (v->stays_down)
            continue;
        if (!v->open || !v->clustered)
            return false;
        raft_view_get(node_raft(v->node), &view);
        if (view.hard.term != first.hard.term || sim_applied_index(v) != first.last_index)
            return false;
    }
    return first.committed_in_term;
}

static void settle(struct sim_player *p, const char *unused)
{
    (void)unused;
    if (!sim_go(p->sim, SETTLE_S * ENV_S_NS, is_settled))
        sim_violate(p->sim, SIM_L1, "%s: the nodes do not catch up", p->path);
}

static void elect(struct sim_player *p, const char *role)
{
    struct sim_server *v = sim_player_server(p, role), *leader;

    settle(p, "");
    for (int i = 0; i < SETTLE_S && (leader = sim_leader(p->sim)) && leader != v; i++) {
        leader->successor = v->name;
        sim_server_transfer(leader);
        time_pass(p, "0.3s");
        leader->successor = NULL;
        settle(p, "");
    }
    /* After a difference, the node may be down because the rest of its exchange was skipped. */
    if (sim_leader(p->sim) != v && p->failures == 0)
        sim_violate(p->sim, SIM_L1, "%s: leadership does not move to %s", p->path, v->name);
}

static void heal(struct sim_player *p, const char *unused)
{
    (void)unused;
    world_links_heal(p->sim->world);
    for (uint32_t i = 0; i < p->sim->plan.node_count; i++) {
        p->sim->servers[i].stays_down = false;
        sim_server_start(&p->sim->servers[i]);
    }
    time_pass(p, "3s"); /* for the connections between followers */
    elect(p, "leader");
}

static bool has_started_or_failed(struct sim *s)
{
    return is_down(s) || s->watched->clustered;
}

static void stranger_start(struct sim_player *p, const char *flags)
{
    struct sim_server *v = p->sim->watched = sim_player_server(p, "stranger");
    size_t count = 0;
    char *rest;

    sim_text_truncate(&p->flags, 0);
    sim_text_put(&p->flags, slice_str(flags));
    for (char *at = p->flags.data; (p->flag_list[count++] = strtok_r(at, " ", &rest)); at = NULL)
        ASSERT(count < sizeof(p->flag_list) / sizeof(p->flag_list[0]));
    v->more.flags = p->flag_list;
    v->stays_down = false;
    sim_server_start(v);
    v->more.flags = NULL;
    (void)sim_go(p->sim, SETTLE_S * ENV_S_NS, has_started_or_failed);
}

static void stranger_launch(struct sim_player *p, const char *flags)
{
    server_kill(p, "stranger");
    sim_disk_wipe(host_disk(sim_player_server(p, "stranger")->host));
    stranger_start(p, flags);
}

static void stranger_restart(struct sim_player *p, const char *flags)
{
    server_kill(p, "stranger");
    stranger_start(p, flags);
}

static void stranger_copy(struct sim_player *p, const char *unused)
{
    (void)unused;
    if (p->copy)
        sim_disk_destroy(p->copy);
    p->copy = sim_disk_clone_synced(host_disk(sim_player_server(p, "stranger")->host),
                                    prng_u64(&p->rng), NULL);
}

static void stranger_revert(struct sim_player *p, const char *flags)
{
    ASSERT(p->copy);
    server_kill(p, "stranger");
    sim_disk_destroy(host_disk_swap(sim_player_server(p, "stranger")->host,
                                    sim_disk_clone(p->copy, prng_u64(&p->rng))));
    stranger_start(p, flags);
}

static void stranger_fails(struct sim_player *p, const char *pattern)
{
    const struct sim_server *v = p->sim->watched = sim_player_server(p, "stranger");

    if (!sim_go(p->sim, SETTLE_S * ENV_S_NS, is_down) ||
        !sim_notation_match(&p->names, pattern, slice_str(v->failure), NULL))
        sim_player_fail(p, "the reason of the exit", pattern, v->failure);
}

static void file_write(struct sim_player *p, const char *text)
{
    struct sim_text path = {0}, content = {0};

    sim_text_put(&path, word_take(&text));
    sim_notation_bytes(text, &content);
    if (p->to)
        sim_disk_file_put(host_disk(p->to->host), path.data, content.data, content.len);
    for (uint32_t i = 0; !p->to && i < p->sim->plan.node_count; i++)
        sim_disk_file_put(host_disk(p->sim->servers[i].host), path.data, content.data, content.len);
    p->to = NULL;
    sim_text_free(&path);
    sim_text_free(&content);
}

static void recorder_set(struct sim_player *p, const char *status)
{
    char *delay;

    p->sim->peers->recorder_status = (int)strtol(status, &delay, 10);
    p->sim->peers->recorder_delay_ns = sim_player_duration(delay);
}

static void recorded_expect(struct sim_player *p, const char *pattern)
{
    struct buf *recorded = &p->sim->peers->recorded;
    struct sim_text got = {0};

    sim_text_put(&got, buf_slice(recorded));
    buf_reset(recorded, 0);
    if (!sim_notation_match(&p->names, pattern, sim_text_slice(&got), NULL))
        sim_player_fail(p, "requests to the recorder", pattern, sim_text_str(&got));
    sim_text_free(&got);
}

/* ---- names and credentials ------------------------------------------------------------------- */

uint64_t sim_player_number(const struct sim_player *p, const char *name)
{
    const struct sim_text *value = sim_names_get(&p->names, slice_str(name));

    return value ? strtoull(value->data, NULL, 10) : 0;
}

static void name_define(struct sim_player *p, const char *text)
{
    const struct slice name = word_take(&text);

    sim_names_set(&p->names, name, slice_str(text));
}

static int base64url_digit(int base64_digit)
{
    if (base64_digit == '+')
        return '-';
    if (base64_digit == '/')
        return '_';
    return base64_digit;
}

static void base64_put(struct sim_text *out, struct slice bytes, bool for_url)
{
    unsigned char text[1024];

    ASSERT(bytes.len < sizeof(text) / 2);
    const int len = EVP_EncodeBlock(text, bytes.data, (int)bytes.len);
    for (const unsigned char *c = text; c < text + len && !(for_url && *c == '='); c++)
        sim_text_add(out, "%c", for_url ? base64url_digit(*c) : *c);
}

static void password_use(struct sim_player *p, const char *credentials)
{
    sim_text_add(&p->headers, "Authorization: Basic ");
    base64_put(&p->headers, slice_str(credentials), false);
    sim_text_add(&p->headers, "\r\n");
}

/* All bytes of private key N have the value N. */
static void token_sign(struct sim_player *p, const char *text)
{
    uint8_t secret[32], signature[64];
    size_t len = sizeof(signature);
    struct sim_text token = {0};

    memset(secret, word_take(&text).data[0] - '0', sizeof(secret));
    base64_put(&token, slice_str("{\"alg\":\"EdDSA\"}"), true);
    sim_text_add(&token, ".");
    base64_put(&token, slice_str(text), true);
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, secret, sizeof(secret));
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool ok = key && context && EVP_DigestSignInit(context, NULL, NULL, NULL, key) == 1 &&
              EVP_DigestSign(context, signature, &len, sim_text_slice(&token).data, token.len) == 1;
    ASSERT(ok);
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    sim_names_set(&p->names, slice_str("token.claims"), sim_text_slice(&token));
    const size_t claims_len = token.len;
    sim_text_add(&token, ".");
    base64_put(&token, slice_of(signature, len), true);
    sim_names_set(&p->names, slice_str("token.signature"), slice_str(token.data + claims_len));
    sim_names_set(&p->names, slice_str("token"), sim_text_slice(&token));
    sim_text_free(&token);
}

static void database_use(struct sim_player *p, const char *name)
{
    const bool is_default = strcmp(name, WIRE_DEFAULT_DATABASE) == 0;

    sim_text_truncate(&p->database, 0);
    sim_text_put(&p->database, slice_str(is_default ? "" : name));
    sim_names_set(&p->names, slice_str("id.bytes"), slice_str(is_default ? "40" : "46"));
}

static void header_keep(struct sim_player *p, const char *header)
{
    sim_text_truncate(&p->always, 0);
    if (*header)
        sim_text_add(&p->always, "%s\r\n", header);
}

/* ---- connections ----------------------------------------------------------------------------- */

static void server_choose(struct sim_player *p, const char *role)
{
    p->to = sim_player_server(p, role);
}

static void request_repeat(struct sim_player *p, const char *duration)
{
    p->within_ns = sim_player_duration(duration);
}

static void connection_choose(struct sim_player *p, const char *number)
{
    const size_t i = strtoul(number, NULL, 10);

    ASSERT(i < SIM_NUMBERED_CONNECTIONS);
    p->connection = &p->numbered[i];
    p->is_numbered = true;
}

static void disconnect(struct sim_player *p, const char *unused)
{
    (void)unused;
    sim_connection_close(p->connection);
}

static void half_close(struct sim_player *p, const char *unused)
{
    (void)unused;
    sim_connection_shutdown(p->connection);
}

static void silence_expect(struct sim_player *p, const char *duration)
{
    time_pass(p, duration);
    if (p->connection->in.len > 0 || p->connection->ended)
        sim_player_fail(p, "input", "none yet", sim_text_str(&p->connection->in));
}

static void bytes_expect(struct sim_player *p, const char *pattern)
{
    struct sim_connection *c = p->connection;
    size_t end = 0;

    while (!p->failed && !sim_notation_match(&p->names, pattern, sim_text_slice(&c->in), &end)) {
        if (!sim_connection_wait(c, c->sent_ns + SIM_RESPONSE_LIMIT_NS)) {
            sim_player_fail(p, "input", pattern, sim_text_str(&c->in));
            return;
        }
    }
    sim_connection_consume(c, end, NULL);
}

static void end_expect(struct sim_player *p, const char *duration)
{
    const uint64_t end_ns = world_now_ns(p->sim->world) + sim_player_duration(duration);

    while (sim_connection_wait(p->connection, end_ns))
        continue;
    if (!p->connection->ended)
        sim_player_fail(p, "the connection", "its end", sim_text_str(&p->connection->in));
}

static void message_send(struct sim_player *p, const char *text)
{
    struct sim_text frames = {0};

    sim_socket_message_add(&frames, &(struct sim_http_client){.sim = p->sim, .rng = &p->rng}, text);
    sim_connection_send(p->connection, sim_text_slice(&frames));
    sim_text_free(&frames);
}

static void message_expect(struct sim_player *p, const char *pattern)
{
    struct sim_text *got = &p->response.body;

    sim_evaluated(p->sim, SIM_C18);
    if (!sim_connection_message(p->connection, got) ||
        !sim_notation_match(&p->names, pattern, sim_text_slice(got), NULL))
        sim_player_fail(p, "message", pattern, sim_text_str(got));
}

bool sim_player_command(struct sim_player *p, const char *line)
{
    static const struct {
        const char *word;
        void (*run)(struct sim_player *p, const char *rest);
        bool uses_connection;
    } commands[] = {
        {"to", server_choose, false},
        {"as", password_use, false},
        {"within", request_repeat, false},
        {"always", header_keep, false},
        {"use", database_use, false},
        {"define", name_define, false},
        {"token", token_sign, false},
        {"file", file_write, false},
        {"wait", time_pass, false},
        {"clocks", clocks_advance, false},
        {"settle", settle, false},
        {"kill", server_kill, false},
        {"unplug", server_unplug, false},
        {"stop", server_stop, false},
        {"signal", server_signal, false},
        {"exits", exit_expect, false},
        {"isolate", server_isolate, false},
        {"reconnect", server_reconnect, false},
        {"reset", connections_reset, false},
        {"latency", latency_set, false},
        {"syncs", sync_time_set, false},
        {"elect", elect, false},
        {"heal", heal, false},
        {"recorder", recorder_set, false},
        {"recorded", recorded_expect, false},
        {"launch", stranger_launch, false},
        {"restart", stranger_restart, false},
        {"copy", stranger_copy, false},
        {"revert", stranger_revert, false},
        {"store", sim_player_store_command, false},
        {"fails", stranger_fails, false},
        {"connection", connection_choose, false},
        {"disconnect", disconnect, true},
        {"half-close", half_close, true},
        {"silent", silence_expect, true},
        {"arrives", bytes_expect, true},
        {"ends", end_expect, true},
        {"send", message_send, true},
        {"receive", message_expect, true},
    };

    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        const char *rest = sim_word_skip(line, commands[i].word);
        if (!rest)
            continue;
        if (commands[i].uses_connection) {
            ASSERT(p->connection && p->connection->server);
            p->is_numbered = false;
        }
        commands[i].run(p, rest);
        return true;
    }
    return false;
}
