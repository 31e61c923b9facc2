/* cluster_nodes.c — the nodes of a cluster folder. Their flags are the only record of them, so an
 * operator can edit those files, and the tools follow. */
#include "cluster_int.h"

#include <rq/http.h>
#include <rq/util/text.h>

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/socket.h>

enum { HTTP_PORT = 4001, ID_BYTES_MAX = 200 };

static bool id_is_valid(const char *id)
{
    return cluster_text_is_of(id, NAME_CHARACTERS) && strlen(id) <= ID_BYTES_MAX;
}

static const char *text_of(struct cluster_folder *f, struct slice s)
{
    return cluster_folder_text(f, "%.*s", (int)s.len, (const char *)s.data);
}

/* host: an IPv6 address has its brackets. */
static bool host_is_valid(struct cluster_folder *f, const char *host)
{
    const size_t len = strlen(host);
    struct in6_addr address;

    if (host[0] == '[' && host[len - 1] == ']')
        return inet_pton(AF_INET6, text_of(f, slice_of(host + 1, len - 2)), &address) == 1 &&
               !IN6_IS_ADDR_UNSPECIFIED(&address);
    if (cluster_text_is_of(host, "0123456789."))
        return inet_pton(AF_INET, host, &address) == 1 && strcmp(host, "0.0.0.0") != 0;
    return cluster_text_is_of(host, NAME_CHARACTERS);
}

int cluster_node_parse(struct cluster_folder *f, struct slice text, struct cluster_node *out,
                       struct err_text *why)
{
    const char *whole = text_of(f, text);
    const char *id = strchr(whole, '=') ? text_of(f, text_cut(&text, '=')) : NULL;
    const char *address = text_of(f, text), *colon = strrchr(address, ':');
    uint64_t port = HTTP_PORT;

    if (colon && strchr(colon, ']'))
        colon = NULL;
    const char *host = colon ? text_of(f, slice_of(address, (size_t)(colon - address))) : address;
    if (!host_is_valid(f, host) ||
        (colon && (!text_number(slice_str(colon + 1), UINT16_MAX - 1, &port) || port == 0)))
        return err_set(why, ERR_INVALID,
                       "\"%s\" is not [ID=]HOST[:PORT], such as db1.example.com, 10.0.0.1:4001 or "
                       "a=[2001:db8::1]",
                       whole);
    out->id = id ? id : host;
    if (!id_is_valid(out->id))
        return err_set(why, ERR_INVALID,
                       "\"%s\" needs an ID of letters, digits and characters of ._-, as in ID=HOST",
                       whole);
    out->http_port = (unsigned)port;
    out->http_addr = cluster_folder_text(f, "%s:%u", host, out->http_port);
    out->raft_addr = cluster_folder_text(f, "%s:%u", host, out->http_port + 1);
    return 0;
}

int cluster_nodes_compare(const struct cluster_node *a, const struct cluster_node *b,
                          struct err_text *why)
{
    if (strcasecmp(a->id, b->id) == 0)
        return err_set(why, ERR_EXISTS,
                       "two nodes would have the ID %s: give each its own, as in ID=HOST:PORT",
                       a->id);
    if (strcasecmp(a->http_addr, b->http_addr) == 0 ||
        strcasecmp(a->http_addr, b->raft_addr) == 0 || strcasecmp(a->raft_addr, b->http_addr) == 0)
        return err_set(why, ERR_EXISTS,
                       "the nodes %s and %s would use the same port: each takes PORT and PORT+1",
                       a->id, b->id);
    if (flags_is_loopback(a->raft_addr) != flags_is_loopback(b->raft_addr))
        return err_set(why, ERR_INVALID,
                       "the nodes %s and %s could not reach each other, because only one has a "
                       "loopback address",
                       a->id, b->id);
    return 0;
}

/* ---- flags ----------------------------------------------------------------------------------- */

static int words_append(struct cluster_folder *f, const char *name, struct cluster_command *c,
                        struct err_text *why)
{
    static const char spaces[] = " \t\r\n";
    struct slice content;
    const int rc = cluster_folder_read_text(f, name, &content, why);

    if (rc != 0)
        return rc;
    const char *at = (const char *)content.data;
    if (strpbrk(at, "\"'\\$`")) /* the shell and systemd would not agree on their meaning */
        return err_set(why, ERR_INVALID, "%s/%s must have no quotes, backslashes or $", f->path,
                       name);
    for (at += strspn(at, spaces); *at; at += strspn(at, spaces)) {
        if (c->count == CLUSTER_WORDS_MAX - 1)
            return err_set(why, ERR_TOO_BIG, "%s/%s has too many flags", f->path, name);
        c->words[c->count++] = text_of(f, slice_of(at, strcspn(at, spaces)));
        at += strcspn(at, spaces);
    }
    return 0;
}

int cluster_command_read(struct cluster_folder *f, const char *id, struct cluster_command *out,
                         struct err_text *why)
{
    const char *name = cluster_folder_text(f, "node-%s.flags", id);
    struct err_text reason = {""};

    if (!id_is_valid(id) || !cluster_folder_has(f, name))
        return err_set(why, ERR_NOT_FOUND,
                       "%s has no node %s: the IDs are in the names of its files node-ID.flags",
                       f->path, id);
    out->count = 0;
    int rc = words_append(f, "flags", out, why);
    rc = rc ? rc : words_append(f, name, out, why);
    if (rc != 0)
        return rc;
    out->words[out->count] = "data"; /* the unit adds the directory */
    if (flags_parse(out->count + 1, out->words, NULL, &out->flags, &reason) != FLAGS_RUN)
        return err_set(why, ERR_INVALID, "the flags of node %s in %s are invalid: %s", id, f->path,
                       reason.text);
    return 0;
}

struct id_scan {
    struct cluster_folder *folder;
    struct cluster_ids *ids;
    bool is_full;
};

static void id_add(void *ctx, const char *name)
{
    struct id_scan *scan = ctx;
    struct slice rest = slice_str(name);
    const char *dot = strrchr(name, '.');

    if (!text_take(&rest, "node-") || !dot || strcmp(dot, ".flags") != 0)
        return;
    scan->is_full = scan->ids->count == CLUSTER_NODES_MAX;
    if (!scan->is_full)
        scan->ids->at[scan->ids->count++] =
            text_of(scan->folder, slice_of(rest.data, rest.len - strlen(dot)));
}

static int id_compare(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

int cluster_ids_list(struct cluster_folder *f, struct cluster_ids *out, struct err_text *why)
{
    struct id_scan scan = {.folder = f, .ids = out};

    out->count = 0;
    const int rc = env_dir_list(f->env, f->path, id_add, &scan);
    if (rc != 0)
        return err_set(why, rc, "cannot list %s: %s", f->path, err_text_of(rc));
    if (scan.is_full)
        return err_set(why, ERR_TOO_BIG, "%s has too many nodes: delete the files of former ones",
                       f->path);
    if (out->count == 0)
        return err_set(why, ERR_NOT_FOUND,
                       "%s has no nodes: name the folder of `rqlited cluster init`", f->path);
    qsort((void *)out->at, out->count, sizeof(out->at[0]), id_compare);
    return 0;
}

/* ---- new nodes and certificates -------------------------------------------------------------- */

static const char *host_of(struct cluster_folder *f, const char *addr)
{
    struct slice host, port;

    return http_host_port_split(slice_str(addr), &host, &port) == 0 ? text_of(f, host) : "";
}

int cluster_node_certify(struct cluster_folder *f, const char *id, uint64_t days, int64_t *expiry_s,
                         struct err_text *why)
{
    struct cluster_certificate certificate = {.id = id, .days = days};
    struct slice names = slice_str("");
    struct cluster_command command;
    int rc = cluster_command_read(f, id, &command, why);

    if (rc == 0 && cluster_folder_has(f, "names"))
        rc = cluster_folder_read_text(f, "names", &names, why);
    if (rc != 0)
        return rc;
    certificate.names = cluster_folder_text(
        f, "%s %s %s %s localhost 127.0.0.1", host_of(f, command.flags.raft_adv_addr),
        host_of(f, command.flags.http_adv_addr), command.flags.node_verify_server_name,
        (const char *)names.data);
    rc = cluster_certificate_sign(f, &certificate, why);
    *expiry_s = certificate.expiry_s;
    return rc;
}

/* A node listens on all addresses, because its own host may resolve its name to a loopback address, or
 * may be behind a translation of addresses. */
static void addresses_append(const struct cluster_node *n, struct buf *out)
{
    const char *all = n->http_addr[0] == '[' ? "[::]" : "0.0.0.0";

    if (flags_is_loopback(n->http_addr)) {
        (void)buf_printf(out, "-http-addr %s\n-raft-addr %s\n", n->http_addr, n->raft_addr);
        return;
    }
    (void)buf_printf(out, "-http-addr %s:%u -http-adv-addr %s\n", all, n->http_port, n->http_addr);
    (void)buf_printf(out, "-raft-addr %s:%u -raft-adv-addr %s\n", all, n->http_port + 1,
                     n->raft_addr);
}

int cluster_node_add(struct cluster_folder *f, const struct cluster_node *node, const char *more,
                     uint64_t days, struct err_text *why)
{
    const char *cert = cluster_folder_text(f, "node-%s.pem", node->id);
    const char *key = cluster_folder_text(f, "node-%s.key", node->id);
    struct buf *out = cluster_folder_add(f, cluster_folder_text(f, "node-%s.flags", node->id));
    struct cluster_command command;
    int64_t expiry_s;

    (void)buf_printf(out, "-node-id %s\n", node->id);
    addresses_append(node, out);
    (void)buf_printf(out, "-http-cert %s -http-key %s\n-node-cert %s -node-key %s\n%s", cert, key,
                     cert, key, more);
    if (cluster_folder_has(f, cert) && cluster_folder_has(f, key)) /* from the operator's own CA */
        return cluster_command_read(f, node->id, &command, why);
    return cluster_node_certify(f, node->id, days, &expiry_s, why);
}
