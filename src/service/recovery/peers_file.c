/* peers_file.c — reads and validates raft/peers.json, with which an operator asks for a recovery.
 * The refusals have the words of rqlite, because scripts search for them
 * (reference/cluster.md, "Recovery").
 *
 *   [{"id": "a", "address": "10.9.0.1:4002"},
 *    {"id": "b", "address": "10.9.0.2:4002", "non_voter": true}] */
#include "recovery_int.h"

#include <rq/config.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdio.h>

enum { FILE_BYTES_MAX = 1024 * 1024, ARENA_BYTES = 64 * FILE_BYTES_MAX, PATH_BYTES = 8192 };

static const struct config_key server_keys[] = {
    {.name = "id", .type = CONFIG_TEXT},
    {.name = "address", .type = CONFIG_TEXT},
    {.name = "non_voter", .type = CONFIG_BOOL},
    {},
};

/* Returns true for "host:port" with one colon, not counting colons in brackets. */
static bool is_host_port(struct slice a)
{
    size_t colons = 0, last = 0;
    bool bracket = a.len > 0 && a.data[0] == '[';

    for (size_t i = 0; i < a.len; i++) {
        if (a.data[i] == ':') {
            colons++;
            last = i;
        }
    }
    return colons > 0 && (bracket ? last > 0 && a.data[last - 1] == ']' : colons == 1);
}

static int server_check(const struct json_value *server, struct err_text *why)
{
    const char *id = config_text(server, "id"), *address = config_text(server, "address");

    if (id[0] == '\0')
        return config_refuse(why, server, "id", "empty ID in configuration: set \"id\"");
    if (address[0] == '\0')
        return config_refuse(why, server, "address",
                             "empty address in configuration: set \"address\"");
    if (strstr(address, "://"))
        return config_refuse(why, server, "address",
                             "protocol specified in address: %.200s: write only HOST:PORT",
                             address);
    if (!is_host_port(slice_str(address)) || strlen(address) > WIRE_ADDR_MAX)
        return config_refuse(why, server, "address",
                             "invalid address in configuration: %.200s: write HOST:PORT", address);
    if (strlen(id) > WIRE_NAME_MAX)
        return config_refuse(why, server, "id",
                             "invalid ID in configuration: it has more than %d bytes",
                             WIRE_NAME_MAX);
    return 0;
}

static int conflicts_refuse(const struct json_value *server, const struct wire_member *m,
                            const struct wire_conf *earlier, struct err_text *why)
{
    for (uint32_t i = 0; i < earlier->count; i++) {
        const struct wire_member *other = &earlier->members[i];
        if (strcmp(other->name, m->name) == 0)
            return config_refuse(why, server, "id",
                                 "found duplicate ID in configuration: %s: list each node once",
                                 m->name);
        if (strcmp(other->addr, m->addr) == 0)
            return config_refuse(
                why, server, "address",
                "found duplicate address in configuration: %s: list each node once", m->addr);
        if (other->id == m->id)
            return config_refuse(why, server, "id",
                                 "this node ID collides with another, choose another: %s", m->name);
    }
    return 0;
}

static int server_add(const struct json_value *server, struct wire_conf *out, struct err_text *why)
{
    int rc = config_check(server, server_keys, why);

    rc = rc ? rc : server_check(server, why);
    if (rc != 0)
        return rc;
    const struct slice id = slice_str(config_text(server, "id"));
    const bool is_replica = config_bool(server, "non_voter");
    struct wire_member m = {.id = wire_member_id(id), .voter = !is_replica, .replica = is_replica};
    (void)text_copy(m.name, sizeof(m.name), id);
    (void)text_copy(m.addr, sizeof(m.addr), slice_str(config_text(server, "address")));
    rc = conflicts_refuse(server, &m, out, why);
    if (rc == 0)
        wire_conf_insert(out, &m);
    return rc;
}

static int servers_read(const struct json_value *root, struct wire_conf *out, struct err_text *why)
{
    bool has_voter = false;

    if (root->kind != JSON_VALUE_ARRAY)
        return config_refuse(why, root, NULL, "this must be an array of nodes: put it in [ ]");
    if (root->count > RAFT_NODES_MAX)
        return config_refuse(why, root, NULL, "more than %d nodes in configuration",
                             RAFT_NODES_MAX);
    memset(out, 0, sizeof(*out));
    for (const struct json_value *server = root->child; server; server = server->next) {
        const int rc = server_add(server, out, why);
        if (rc != 0)
            return rc;
        has_voter |= !config_bool(server, "non_voter");
    }
    if (has_voter)
        return 0;
    return config_refuse(why, root, NULL,
                         "need at least one voter in configuration: list a node without non_voter");
}

int peers_file_parse(struct slice text, struct wire_conf *out, struct err_text *why)
{
    const struct json_value *root;
    struct arena arena;

    arena_init(&arena, ARENA_BYTES);
    int rc = config_parse(text, NULL, &arena, &root, why);
    if (rc == 0)
        rc = servers_read(root, out, why);
    arena_fini(&arena);
    return rc;
}

int recovery_file_read(struct env *e, const char *dir, const char *node_id, struct wire_conf *out,
                       struct err_text *why)
{
    char path[PATH_BYTES];
    struct err_text reason = {""};
    struct buf text;

    (void)snprintf(path, sizeof(path), "%s/raft/peers.json", dir);
    buf_init(&text, FILE_BYTES_MAX);
    int rc = env_file_load(e, path, &text, NULL);
    if (rc != ERR_NOT_FOUND)
        env_log(e, "store", "attempting node recovery using %s", path);
    if (rc == 0)
        rc = peers_file_parse(buf_slice(&text), out, &reason);
    buf_fini(&text);
    if (rc != 0)
        return err_set(why, rc, "failed to read peers file: %.300s: %s", path,
                       text_or(reason.text, err_text_of(rc)));
    if (!member_in(out, wire_member_id(slice_str(node_id))))
        return err_set(why, ERR_INVALID, "failed to recover node: this node's ID is not in %.300s",
                       path);
    return 0;
}
