/* recover_tool.c — `rqlited recover`: sends the order of the operator to /recover of a running node. */
#include "subcommand.h"

#include <rq/env_fetch.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

#include <stdio.h>

enum { TIMEOUT_MS = 120 * 1000, CONNECT_MS = 10 * 1000, TEXT_BYTES_MAX = 1024 * 1024 };

struct options {
    const char *replace, *lost, *user, *ca_cert, *cert, *key;
    bool accept_loss;
};

static void order_put(struct buf *out, const struct options *o)
{
    struct json_writer w;

    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "replace", o->replace);
    json_put_text(&w, "lost", text_or(o->lost, ""));
    json_put_bool(&w, "accept_loss", o->accept_loss);
    json_object_end(&w);
}

static int request_send(struct subcommand_call *call, struct slice order, struct buf *answer,
                        int *status, struct err_text *why)
{
    const struct options *o = call->options;
    const char *node = call->operands[0];
    const char *login = text_or(o->user, text_or(env_variable(call->env, "RQLITE_USER"), ""));
    struct slice password = slice_str(login);
    char url[2048], user[512];
    struct env_fetch f = {
        .method = order.len > 0 ? "POST" : "GET",
        .url = url,
        .user = login[0] != '\0' ? user : NULL,
        .body.head = order,
        .tls = {.ca_file = text_or(o->ca_cert, env_variable(call->env, "RQLITE_CA_CERT")),
                .cert_file = o->cert,
                .key_file = o->key},
        .timeout_ms = TIMEOUT_MS,
        .connect_ms = CONNECT_MS,
        .http1 = true,
        .answer = answer};

    if (strchr(node, ',') || strstr(node, "rqlite://") || strstr(node, "rqlites://"))
        return err_set(why, ERR_INVALID,
                       "give the URL of one node that has survived, such as https://node1:4001");
    if ((text_or(f.tls.ca_file, NULL) || o->cert) && (f.user || strchr(node, '@')) &&
        !slice_begins_with(slice_str(node), "https://"))
        return err_set(why, ERR_INVALID,
                       "a certificate is given, but the password would be sent without TLS: begin "
                       "the address with https://, or remove -ca-cert, RQLITE_CA_CERT and -cert");
    (void)text_copy(user, sizeof(user), text_cut(&password, ':'));
    f.password = login + strlen(login) - password.len;
    (void)snprintf(url, sizeof(url), "%s%s%srecover", strstr(node, "://") ? "" : "http://", node,
                   node[strlen(node) - 1] == '/' ? "" : "/");
    const int rc = env_fetch(call->env, &f, call->cancel, why);
    *status = f.status;
    if (order.len > 0 && (rc == ERR_CANCELED || rc == ERR_TIMEOUT))
        return err_set(why, ERR_IO,
                       "no answer yet, but the order may still take effect. To see the state, run "
                       "this command without -replace");
    return rc;
}

static int answer_print(struct subcommand_call *call, int status, const char *text,
                        struct err_text *why)
{
    if (status == 401 || status == 403)
        return err_set(
            why, ERR_DENIED,
            "-user must have the name and the password of a user who may `remove` and `load`");
    if (status == 404)
        return err_set(why, ERR_NOT_FOUND, "that server is not rqlited 1.3 or later");
    if (status != 200 && status != 409)
        return err_set(why, ERR_IO, "%.*s", (int)strcspn(text, "\n"), text);
    if (call->json)
        json_put_text(call->json, "report", text);
    subcommand_print(call, "%s", text);
    return status == 200 ? 0 : err_set(why, ERR_INVALID, "the node has refused");
}

static int recover_run(struct subcommand_call *call, struct err_text *why)
{
    const struct options *o = call->options;
    struct buf order, answer;
    uint64_t id = 0;
    int status = 0;

    if (!o->replace && (o->lost || o->accept_loss))
        return err_set(why, ERR_INVALID,
                       "-lost and -accept-loss need -replace. Omit them to see the plan");
    if (o->replace && (!hex_parse(slice_str(o->replace), &id) || id == 0))
        return err_set(why, ERR_INVALID,
                       "-replace must be the id of a cluster. Omit it to see the plan");
    buf_init(&order, TEXT_BYTES_MAX);
    buf_init(&answer, TEXT_BYTES_MAX);
    if (o->replace)
        order_put(&order, o);
    int rc =
        order.failed ? order.failed : request_send(call, buf_slice(&order), &answer, &status, why);
    if (rc == 0)
        rc = answer_print(call, status, text_terminate(&answer), why);
    buf_fini(&order);
    buf_fini(&answer);
    return rc;
}

#define OPTION(name, field, value, meaning)                                                        \
    {{name, CLI_TEXT, offsetof(struct options, field)}, value, meaning}

static const struct subcommand tool = {
    .operands = {"URL"},
    .summary = "Form a new cluster from the nodes that have survived a lost quorum.",
    .details =
        "URL is the HTTP API of a running survivor. Without -replace, nothing is changed: the "
        "node\n"
        "asks the other members and the backup, and prints its plan and the command for it.\n"
        "On a cluster with a leader, the command takes over a backup that another cluster owns.\n"
        "It can be interrupted and repeated.\n",
    .options = {OPTION("replace", replace, "CLUSTER", "the id of the cluster that ends"),
                OPTION("lost", lost, "ID,ID", "its members that will not return"),
                {{"accept-loss", CLI_BOOL, offsetof(struct options, accept_loss)},
                 NULL,
                 "go on although the backup may have writes that the survivors lack"},
                OPTION("user", user, "NAME:PASSWORD", "by default $RQLITE_USER"),
                OPTION("ca-cert", ca_cert, "PATH", "for https; by default $RQLITE_CA_CERT"),
                OPTION("client-cert", cert, "PATH", "if the node verifies its clients"),
                OPTION("client-key", key, "PATH", "the key of -client-cert")},
    .options_bytes = sizeof(struct options),
    .run = recover_run,
};

const struct subcommand_family recover_tool = {"recover", &tool, 1, .uses_sqlite = false};
