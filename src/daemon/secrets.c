/* secrets.c — loads credentials and certificates. */
#include "secrets.h"

#include "flags_int.h"

#include <rq/limits.h>
#include <rq/util/mem.h>

#include <string.h>

static bool given(const char *text)
{
    return text[0] != '\0';
}

static const char *or_null(const char *text)
{
    return given(text) ? text : NULL;
}

/* ---- credentials, and the secret of the nodes ----------------------------------------------- */

/* Loads the user with which this node joins and leaves. Without a usable password the node starts
 * nevertheless, because a member does not need the password. A new node then fails when it tries to
 * join. */
static void join_as_load(struct secrets *s, struct slice json)
{
    const char *user = s->flags->join_as;
    int rc = auth_password_find(json, user, s->join_password);

    s->join_user = rc == ERR_NOT_FOUND ? NULL : user;
    if (rc == ERR_INVALID)
        env_warn(s->env, "rqlited",
                 "the password of user %s is a hash, so this node cannot join as that user: add a "
                 "user with a plain password and the permission join, and name it in -join-as",
                 user);
    if (rc == ERR_NOT_FOUND)
        env_warn(s->env, "rqlited", "user %s of -join-as is not in the credentials file", user);
}

static int credentials_use(struct secrets *s, struct slice json, struct err_text *why)
{
    int rc;
    if (s->auth_queue)
        rc = auth_queue_replace(s->auth_queue, json, why);
    else
        rc = auth_queue_create(s->env, json, &s->auth_queue, why);
    if (rc == 0 && given(s->flags->join_as))
        join_as_load(s, json);
    return rc;
}

static int node_secrets_use(struct secrets *s, struct slice text, struct err_text *why)
{
    struct peer_secrets found;
    int rc = peer_secrets_parse(text, &found, why);

    if (rc == 0)
        s->of_nodes = found;
    mem_wipe(&found, sizeof(found));
    return rc;
}

/* Without -auth, monitoring needs no token. A join needs no user either: it gets here only from a node
 * with the secret or a verified certificate (node_config.peers.joins_need_secret). */
static int jwt_keys_use(struct secrets *s, struct slice text, struct err_text *why)
{
    static const char everyone[] =
        "[{\"username\":\"*\",\"perms\":[\"ready\",\"status\",\"join\",\"join-read-only\"]}]";
    int rc = 0;
    if (!s->auth_queue)
        rc = auth_queue_create(s->env, slice_str(everyone), &s->auth_queue, why);

    return rc ? rc : auth_queue_jwt_keys_set(s->auth_queue, text, why);
}

static int files_load(struct secrets *s, struct err_text *why)
{
    static const char *const failures[] = {"failed to get credential store",
                                           "failed to load -node-secret-file",
                                           "failed to load -auth-jwt-key-file"};
    struct err_text reason = {""};

    s->files[SECRETS_CREDENTIALS] =
        (struct secrets_file){.path = or_null(s->flags->auth), .use = credentials_use};
    s->files[SECRETS_OF_NODES] =
        (struct secrets_file){.path = or_null(s->flags->node_secret_file), .use = node_secrets_use};
    s->files[SECRETS_JWT_KEYS] =
        (struct secrets_file){.path = or_null(s->flags->auth_jwt_key_file), .use = jwt_keys_use};
    for (int i = 0; i < SECRETS_FILE_COUNT; i++) {
        int rc = s->files[i].path ? secrets_file_load(s, &s->files[i], &reason) : 0;
        if (rc != 0)
            return err_set(why, rc, "%s: %s", failures[i], reason.text);
    }
    return 0;
}

/* ---- certificates ---------------------------------------------------------------------------- */

/* Only checks the files; they are read again for each export. */
static int otlp_check(struct env *e, const struct flags *f, struct err_text *why)
{
    struct err_text reason = {""};
    struct tls *tls = NULL;
    const struct tls_config config = {
        .cert_path = or_null(f->otlp_cert),
        .key_path = or_null(f->otlp_key),
        .ca_path = or_null(f->otlp_ca_cert),
        .component = "otlp-metrics",
    };
    int rc = tls_load(e, config, &tls, &reason);
    tls_destroy(tls);
    if (rc == 0)
        return 0;
    return err_set(why, rc,
                   "failed to start OTLP metrics reporting: failed to create TLS config: %s",
                   reason.text);
}

static int https_load(struct env *e, const struct flags *f, struct tls **out, struct err_text *why)
{
    struct err_text reason = {""};
    const struct tls_config config = {
        .cert_path = or_null(f->http_cert),
        .key_path = or_null(f->http_key),
        .ca_path = or_null(f->http_ca_cert),
        .verify_client = f->http_verify_client,
        .common_name = or_null(f->http_verify_common_name),
        .no_verify = f->http_no_verify,
        .http = true,
        .component = "http",
    };
    int rc = tls_load(e, config, out, &reason);
    if (rc != 0)
        return err_set(why, rc, "failed to start HTTP server: %s", reason.text);
    if (given(f->http_cert))
        env_log(e, "http",
                "secure HTTPS server enabled with cert %s, key %s%s%s, mutual TLS %s%s%s%s",
                f->http_cert, f->http_key, given(f->http_ca_cert) ? ", CA cert " : "",
                f->http_ca_cert, f->http_verify_client ? "enabled" : "disabled",
                given(f->http_verify_common_name) ? ", required client CN \"" : "",
                f->http_verify_common_name, given(f->http_verify_common_name) ? "\"" : "");
    return 0;
}

/* TLS between nodes. A CA without a certificate would look like encryption but have no effect, so
 * it is refused. */
static int node_tls_load(struct env *e, const struct flags *f, struct tls **out,
                         struct err_text *why)
{
    struct err_text reason = {""};
    char host[256];
    const struct tls_config config = {
        .node_host = flags_host_of(f->raft_adv_addr, host, sizeof(host)),
        .cert_path = or_null(f->node_cert),
        .key_path = or_null(f->node_key),
        .ca_path = or_null(f->node_ca_cert),
        .verify_client = f->node_verify_client,
        .common_name = or_null(f->node_verify_common_name),
        .no_verify = f->node_no_verify,
        .server_name = or_null(f->node_verify_server_name),
        .component = "mux",
    };
    if (!given(f->node_cert))
        return err_set(
            why, ERR_INVALID,
            "failed to create cluster client: -node-ca-cert needs -node-cert and -node-key");
    int rc = tls_load(e, config, out, &reason);
    if (rc != 0)
        return err_set(why, rc, "failed to start node mux: %s", reason.text);
    bool named = f->node_verify_client && given(f->node_verify_common_name);
    env_log(e, "rqlited",
            "enabling node-to-node encryption with cert: %s, key: %s%s%s, mutual TLS %s%s%s%s",
            f->node_cert, f->node_key, given(f->node_ca_cert) ? ", CA cert " : "", f->node_ca_cert,
            f->node_verify_client ? "enabled" : "disabled",
            named ? ", required peer common name \"" : "", named ? f->node_verify_common_name : "",
            named ? "\"" : "");
    return 0;
}

static void exposure_log(struct env *e, const struct flags *f)
{
    if (flags_http_is_open(f))
        env_warn(e, "rqlited",
                 "this node asks for no credentials: anyone who can reach %s can read and change "
                 "all data; use -auth",
                 f->http_addr);
    if (flags_checks_nodes(f))
        return;
    if (f->raft_insecure)
        env_warn(e, "rqlited",
                 "with -raft-insecure, anyone who can reach %s can read and change all data; give "
                 "all nodes -node-secret-file, and then remove that flag",
                 f->raft_addr);
    else if (flags_has_credentials(f))
        env_warn(e, "rqlited",
                 "once this cluster has several nodes, a program on this machine that poses as one "
                 "at %s can read and change all data; use -node-secret-file or -node-verify-client",
                 f->raft_addr);
    else if (!flags_is_loopback(f->raft_addr))
        env_warn(e, "rqlited",
                 "the Raft port is not protected: anyone who can reach %s can read and change all "
                 "data; use -node-secret-file or -node-verify-client",
                 f->raft_addr);
}

int secrets_load(struct env *e, const struct flags *f, struct secrets *out, struct err_text *why)
{
    *out = (struct secrets){.env = e, .flags = f};
    env_proc_init(&out->watch, e);
    /* A warning would not be enough: the port would be open to everyone. */
    if (f->http_verify_client && !given(f->http_cert))
        return err_set(why, ERR_INVALID, "-http-verify-client needs -http-cert and -http-key");
    if (f->node_verify_client && !given(f->node_cert))
        return err_set(why, ERR_INVALID, "-node-verify-client needs -node-cert and -node-key");
    int rc = files_load(out, why);
    if (rc == 0 && (given(f->http_cert) || flags_join_by_https(f)))
        rc = https_load(e, f, &out->tls, why);
    if (rc == 0 && (given(f->node_cert) || given(f->node_ca_cert)))
        rc = node_tls_load(e, f, &out->node_tls, why);
    if (rc == 0 && given(f->http_cert) && strcmp(f->http_cert, f->node_cert) == 0)
        tls_share_certificate(out->tls, out->node_tls);
    if (rc == 0 && (given(f->otlp_cert) || given(f->otlp_ca_cert)))
        rc = otlp_check(e, f, why);
    if (rc == 0)
        exposure_log(e, f);
    if (rc != 0)
        secrets_destroy(out);
    return rc;
}

void secrets_destroy(struct secrets *s)
{
    auth_queue_destroy(s->auth_queue);
    tls_destroy(s->tls);
    tls_destroy(s->node_tls);
    mem_wipe(s, sizeof(*s));
}
