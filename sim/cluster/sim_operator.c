/* sim_operator.c — writes the command line and the files of a server. */
#include "sim_operator.h"
#include "sim_peers.h"
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <rq/auth.h>
#include <rq/util/assert.h>
#include <rq/util/text_file.h>
#include <stdarg.h>

#define ULL unsigned long long

/* Appends to the text that is being written. */
static void PRINTF_LIKE(2, 0) text_add_list(struct sim_process *p, const char *fmt, va_list args)
{
    p->text_len +=
        (size_t)vsnprintf(p->text + p->text_len, sizeof(p->text) - p->text_len, fmt, args);
    ASSERT(p->text_len + 1 < sizeof(p->text));
}

static void PRINTF_LIKE(2, 3) text_add(struct sim_process *p, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    text_add_list(p, fmt, args);
    va_end(args);
}

/* Begins the next argument; text_add continues it. */
static void PRINTF_LIKE(2, 3) flag(struct sim_process *p, const char *fmt, ...)
{
    va_list args;

    ASSERT((size_t)p->argc + 1 < sizeof(p->argv) / sizeof(p->argv[0]));
    p->argv[p->argc++] = p->text + ++p->text_len;
    va_start(args, fmt);
    text_add_list(p, fmt, args);
    va_end(args);
}

/* Begins a file; text_add continues it. */
static void file(struct sim_process *p, const char *path, const char *text)
{
    ASSERT(p->file_count + 1 < sizeof(p->files) / sizeof(p->files[0]));
    p->files[p->file_count++] = (struct host_text){path, p->text + ++p->text_len};
    text_add(p, "%s", text);
}

static void variable(struct sim_process *p, const char *name, const char *value)
{
    ASSERT(p->variable_count + 1 < sizeof(p->variables) / sizeof(p->variables[0]));
    p->variables[p->variable_count++] = (struct host_text){name, value};
}

static const char *bool_text(bool value)
{
    return value ? "true" : "false";
}

/* ---- the node -------------------------------------------------------------------------------- */

static void node_flags(const struct sim_server *v, struct sim_process *p)
{
    static const char *const levels[] = {"OFF", "WARN", "WARN", "INFO", "trace"};
    const struct sim_plan *plan = &v->sim->plan;
    const struct sim_node_plan *n = v->plan;

    flag(p, "-node-id=%s", v->name);
    flag(p, "-http-addr=%s", v->api_addr);
    flag(p, "-raft-addr=%s", v->raft_addr);
    flag(p, "-raft-non-voter=%s", bool_text(n->replica));
    flag(p, "-on-disk=%s", bool_text(n->on_disk));
    flag(p, "-raft-log-level=%s", levels[prng_mix(plan->seed, v->at) % 5]);
    flag(p, "-raft-heartbeat-timeout=%llums", (ULL)plan->heartbeat_timeout_ms);
    flag(p, "-raft-election-timeout=%llums", (ULL)plan->heartbeat_timeout_ms);
    flag(p, "-raft-leader-lease-timeout=%llums", (ULL)plan->heartbeat_timeout_ms / 2);
    flag(p, "-cluster-connect-timeout=2s");
    flag(p, "-raft-snap=%llu", (ULL)n->snapshot_entries);
    flag(p, "-compress-snap-transport=%s", bool_text(v->at % 2));
    flag(p, "-raft-remove-shutdown=%s", bool_text(n->remove_shutdown));
    flag(p, "-raft-cluster-remove-shutdown=%s", bool_text(n->leaves));
    if (n->priority)
        flag(p, "-raft-priority=%u", n->priority);
    if (n->reap_voter_ms)
        flag(p, "-raft-reap-node-timeout=%llums", (ULL)n->reap_voter_ms);
    if (n->reap_replica_ms)
        flag(p, "-raft-reap-read-only-node-timeout=%llums", (ULL)n->reap_replica_ms);
    flag(p, "-db-max-ro-conns=%u", n->reader_count);
    flag(p, "-db-write-timeout=20s");
    flag(p, "-shutdown-timeout=%llums", 2 * (ULL)plan->heartbeat_timeout_ms);
    flag(p, "-auto-vacuum-int=%llums", (ULL)n->vacuum_interval_ms);
    flag(p, "-auto-optimize-int=%llums", (ULL)n->optimize_interval_ms);
    flag(p, "-tx-concurrent=%s", bool_text(plan->all_concurrent));
    flag(p, "-tx-lock-idle=%llums", (ULL)plan->holder_idle_ms);
    flag(p, "-tx-lock-timeout=%llums", (ULL)plan->holder_ms);
    flag(p, "-tx-busy-timeout=%llums", (ULL)plan->writer_wait_ms);
}

/* ---- the cluster ----------------------------------------------------------------------------- */

/* The list names the voters, beginning after this server. */
static void join_list(const struct sim_server *v, struct sim_process *p, bool with_self)
{
    const struct sim *s = v->sim;
    const char *separator = "";

    flag(p, "-join=");
    for (uint32_t i = 1; i <= s->plan.voter_count; i++) {
        const struct sim_server *o = &s->servers[(v->at + i) % s->plan.voter_count];
        if (o == v && !with_self)
            continue;
        text_add(p, "%s%s", separator,
                 s->plan.services.start == SIM_START_JOIN_URL ? o->api_url : o->raft_addr);
        separator = ",";
    }
}

static void discovery_flags(const struct sim_server *v, struct sim_process *p)
{
    enum sim_start start = v->sim->plan.services.start;
    static const char *const modes[] = {[SIM_START_DNS] = "dns",
                                        [SIM_START_DNS_SRV] = "dns-srv",
                                        [SIM_START_CONSUL] = "consul-kv",
                                        [SIM_START_ETCD] = "etcd-kv"};

    flag(p, "-disco-mode=%s", modes[start]);
    if (start == SIM_START_CONSUL) {
        flag(p, "-disco-config={\"datacenter\":\"dc 1\",\"token_file\":\"/etc/consul-token\"}");
        variable(p, "CONSUL_HTTP_ADDR", "http://consul:8500");
        file(p, "/etc/consul-token", TEXT_FILE_MARK SIM_TOKEN "\r\n");
    } else if (start == SIM_START_ETCD) { /* the first endpoint does not exist */
        flag(p, "-disco-config=/etc/etcd.json");
        variable(p, "ETCD_PASSWORD", "secret");
        file(p, "/etc/etcd.json",
             "{\"endpoints\":[\"gone:2379\",\"http://etcd:2379/"
             "\"],\"username\":\"root\",\"password\":\"$ETCD_PASSWORD\"}");
    } else {
        flag(p, "-disco-config={\"name\":\"nodes.sim\",%s}",
             start == SIM_START_DNS ? "\"port\":4002" : "\"service\":\"raft\"");
    }
}

/* A server that runs with -join does not use the discovery service, so that may not know the
 * leader. */
static bool any_joins(const struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->servers[i].process->joins)
            return true;
    return false;
}

/* A server keeps the flags of its first start, or drops -join when it is a member. To make a
 * removed or moved server join again, the operator restarts it with -join. */
static void cluster_flags(const struct sim_server *v, struct sim_process *p)
{
    const struct sim_plan *plan = &v->sim->plan;
    enum sim_start start = plan->services.start;
    bool listed = start < SIM_START_EXPECT || (start == SIM_START_EXPECT && v->plan->replica);
    bool keeps = plan->services.keeps_join && !v->failure[0];
    bool has_others = plan->voter_count > 1 || v->at > 0;

    p->joins = has_others && (v->rejoins || (v->wiped && any_joins(v->sim)) ||
                              (listed && !v->bootstrap && (!v->was_member || keeps)));
    flag(p, "-join-attempts=20");
    flag(p, "-join-interval=300ms");
    if (p->joins || (!listed && start == SIM_START_EXPECT))
        join_list(v, p, !p->joins);
    if (p->joins || listed)
        return;
    if (start >= SIM_START_DNS)
        discovery_flags(v, p);
    if (start <= SIM_START_DNS_SRV && !v->plan->replica)
        flag(p, "-bootstrap-expect=%u", plan->voter_count);
}

/* ---- credentials ----------------------------------------------------------------------------- */

uint32_t sim_user_perms(const struct sim *s, const struct sim_server *v, uint32_t user)
{
    const uint32_t all = (2U * AUTH_JOIN_READ_REPLICA - 1) & ~(uint32_t)AUTH_ALL;
    uint32_t drawn = (uint32_t)prng_mix(s->plan.world.seed, user);

    if (user == SIM_USER_COUNT)
        return drawn & (AUTH_READY | AUTH_STATUS);
    return v && v->at == user ? all : drawn & all;
}

static void user_add(const struct sim_server *v, struct sim_process *p, uint32_t user,
                     const char *password)
{
    static const char *const names[] = {
#define PERM_NAME_(name, text) text,
        AUTH_PERM_TABLE(PERM_NAME_)
#undef PERM_NAME_
    };

    if (user == SIM_USER_COUNT)
        text_add(p, ",{\"username\":\"*\",\"perms\":[\"cdc-hwm-update\"");
    else
        text_add(p, ",{\"username\":\"u%u\",\"password\":\"%s\",\"perms\":[\"cdc-hwm-update\"",
                 user, password);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (sim_user_perms(v->sim, v, user) >> i & 1)
            text_add(p, ",\"%s\"", names[i]);
    text_add(p, "]}");
}

static void auth_flags(const struct sim_server *v, struct sim_process *p)
{
    static const char hash[] = "$2b$04$SimulatedSaltSimulate.WQdQyT/3TNOx7vGRajkXakrV6f..gTu";
    uint64_t hashed = prng_mix(v->sim->plan.world.seed, 0x68617368U) % 8; /* bcrypt takes 1 ms */

    if (hashed % 2 == 0) { /* as during a rotation: each node proves one of two secrets */
        flag(p, "-node-secret-file=/etc/secret");
        file(p, "/etc/secret",
             v->at % 2 ? TEXT_FILE_MARK "the first secret\nthe second secret\n"
                       : " the second secret\r\n\nthe first secret");
    } else {
        flag(p, "-raft-insecure");
    }
    flag(p, "-auth=/etc/users.json");
    flag(p, "-join-as=%s", v->role == SIM_ROLE_INTRUDER ? "reader" : "member");
    file(p, "/etc/users.json", "");
    text_add(
        p,
        "[{\"username\":\"member\",\"password\":\"m\",\"perms\":[\"join\",\"join-read-only\","
        "\"remove\"%s},"
        "{\"username\":\"reader\",\"password\":\"r\",\"perms\":[\"join-read-only\",\"query\"]},",
        v->sim->plan.application_count ? ",\"pages\",\"query\",\"execute\",\"databases\"],"
                                         "\"databases\":{\"*\":[\"pages\",\"query\",\"execute\"]}"
                                       : "]");
    text_add(p, "{\"username\":\"client\",\"password\":\"%s\",\"perms\":[\"all\"]}",
             hashed < 2 ? hash : "secret");
    for (uint32_t user = 0; user <= SIM_USER_COUNT; user++)
        user_add(v, p, user, hashed == 0 && user % 4 == 0 ? hash : "secret");
    text_add(p, "]");
}

/* ---- backups --------------------------------------------------------------------------------- */

static void s3_keys(enum sim_keys keys, struct sim_process *p)
{
    switch (keys) {
    case SIM_KEYS_CONFIG:
        variable(p, "KEY", SIM_STORE_KEY);
        break;
    case SIM_KEYS_VARIABLES:
        variable(p, "AWS_ACCESS_KEY_ID", SIM_STORE_KEY);
        variable(p, "AWS_SECRET_ACCESS_KEY", "s");
        break;
    case SIM_KEYS_PROFILE:
        variable(p, "HOME", "/home");
        variable(p, "AWS_PROFILE", "db");
        file(p, "/home/.aws/credentials",
             "[default]\naws_access_key_id = OTHER\n# comment\n[db]\naws_access_key_id "
             "= " SIM_STORE_KEY "\naws_secret_access_key=s\n");
        file(p, "/home/.aws/config", "[profile db]\nregion = eu-west-1\n");
        break;
    case SIM_KEYS_WEB_IDENTITY:
        variable(p, "AWS_ROLE_ARN", "arn:aws:iam::1:role/db");
        variable(p, "AWS_WEB_IDENTITY_TOKEN_FILE", "/run/token");
        variable(p, "AWS_ENDPOINT_URL_STS", "http://keys/sts");
        file(p, "/run/token", SIM_TOKEN "\n");
        break;
    case SIM_KEYS_CONTAINER:
        variable(p, "AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://keys/container");
        variable(p, "AWS_CONTAINER_AUTHORIZATION_TOKEN", SIM_TOKEN);
        break;
    case SIM_KEYS_INSTANCE:
    case SIM_KEYS_COUNT:
        variable(p, "AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://keys");
        break;
    }
}

/* The private key of a service account, made once for the process. Only the length of its text can
 * affect a run, so that length is fixed. */
static const char *account_key(void)
{
    enum { BITS = 1024, PEM_BYTES = 916 };
    static char pem[2 * PEM_BYTES];

    while (strlen(pem) != PEM_BYTES) {
        EVP_PKEY *key = EVP_RSA_gen(BITS);
        BIO *text = BIO_new(BIO_s_mem());
        int written = key && text && PEM_write_bio_PrivateKey(text, key, NULL, NULL, 0, NULL, NULL);
        ASSERT(written);
        pem[BIO_read(text, pem, sizeof(pem) - 1)] = '\0';
        BIO_free(text);
        EVP_PKEY_free(key);
    }
    return pem;
}

static void account_file(struct sim_process *p)
{
    file(p, "/etc/account.json",
         "{\"client_email\":\"db@sim\",\"token_uri\":\"http://keys/oauth\",\"private_key\":\"");
    for (const char *line = account_key(); *line; line += strcspn(line, "\n") + 1)
        text_add(p, "%.*s\\n", (int)strcspn(line, "\n"), line);
    text_add(p, "\"}");
}

/* One file serves -auto-backup and -auto-restore. Each start of a node changes its key. */
static void store_files(const struct sim_services *x, uint64_t incarnation, struct sim_process *p)
{
    if (x->encrypts) {
        file(p, "/etc/age.pub", incarnation % 2 ? SIM_AGE_RECIPIENT : SIM_AGE_OTHER_RECIPIENT);
        if (!x->lacks_identity)
            file(p, "/etc/age.key", SIM_AGE_IDENTITIES);
    }
    file(p, "/etc/backup.json", "{\"version\":1,");
    if (x->encrypts)
        text_add(
            p, "\"age_recipients_file\":\"/etc/age.pub\",\"age_identity_file\":\"/etc/age.key\",");
    text_add(p,
             "\"interval\":\"%ums\",\"vacuum\":%s,\"no_compress\":%s,\"timestamp\":%s,\"timeout\":"
             "\"10s\",",
             x->backup_ms, bool_text(x->vacuum), bool_text(!x->compress), bool_text(x->timestamp));
    text_add(p,
             "\"archive\":%s,\"archive_interval\":\"%ums\",\"archive_snapshot_interval\":\"%ums\","
             "\"archive_retention\":\"%ums\",\"export\":%s,",
             bool_text(x->archive), x->archive_ms, x->archive_snapshot_ms, x->retention_ms,
             bool_text(!x->omits_export));
    if (x->part_bytes != 0)
        text_add(p, "\"archive_piece_size\":%u,", 2 * x->part_bytes);
    if (x->merge_count != 0)
        text_add(p, "\"archive_merge_count\":%u,", x->merge_count);
    if (x->grace_ms != 0)
        text_add(p, "\"archive_grace_period\":\"%ums\",", x->grace_ms);
    if (x->verify_ms != 0)
        text_add(p, "\"verify_interval\":\"%ums\",", x->verify_ms);
    if (x->store == SIM_STORE_S3) {
        text_add(p,
                 "\"type\":\"s3\",\"sub\":{\"endpoint\":\"" SIM_STORE_URL
                 "\",\"force_path_style\":true,\"bucket\":\"b\",\"path\":\"" SIM_BACKUP_PATH
                 "\",\"server_side_encryption\":\"aws:kms\",\"sse_kms_key_id\":\"" SIM_KMS_KEY
                 "\",\"part_size\":%u%s}}",
                 x->part_bytes,
                 x->keys == SIM_KEYS_CONFIG
                     ? ",\"access_key_id\":\"${KEY}\",\"secret_access_key\":\"s\""
                     : "");
        s3_keys(x->keys, p);
    } else if (x->store == SIM_STORE_GCS) {
        text_add(p,
                 "\"type\":\"gcs\",\"sub\":{\"endpoint\":\"" SIM_STORE_URL
                 "/\",\"bucket\":\"b\",\"name\":\"" SIM_BACKUP_PATH
                 "\",\"kms_key_name\":\"" SIM_KMS_KEY
                 "\",\"credentials_path\":\"/etc/account.json\",\"part_size\":%u}}",
                 x->part_bytes);
        account_file(p);
    } else {
        text_add(p, "\"type\":\"file\",\"sub\":{\"dir\":\"/backups\",\"name\":\"" SIM_BACKUP_NAME
                    "\"}}");
    }
}

/* ---- all services ---------------------------------------------------------------------------- */

static void capture_flags(const struct sim_plan *plan, struct sim_process *p)
{
    static const char *const endpoints[] = {"http://user:secret@webhook/changes", "stdout",
                                            "stream"};
    const struct sim_services *x = &plan->services;

    flag(p, "-cdc-config=/etc/cdc.json");
    file(p, "/etc/cdc.json",
         "{\"service_id\":\"sim\",\"transmit_min_backoff\":\"200ms\",\"transmit_max_backoff\":"
         "\"1s\",");
    text_add(p,
             "\"endpoint\":\"%s\",\"table_filter\":\"%s\",\"row_ids_only\":%s,\"max_batch_delay\":%"
             "s,\"transmit_retry_policy\":%d,\"retention_bytes\":%d}",
             endpoints[x->sink], x->all_tables ? "" : "^led.er$", bool_text(x->row_ids_only),
             plan->seed % 2 ? "1000000" : "\"200ms\"", plan->seed % 3 == 0,
             x->short_history ? 65536 : 0);
}

static void member_flags(const struct sim_server *v, struct sim_process *p)
{
    const struct sim_plan *plan = &v->sim->plan;

    cluster_flags(v, p);
    if (plan->services.store != SIM_STORE_NONE && !v->plan->replica)
        flag(p, "-auto-backup=/etc/backup.json");
    if (plan->services.stored == SIM_STORED_ORIGIN && !p->joins && !v->plan->replica)
        flag(p, "-auto-restore=/etc/backup.json");
    if (plan->captures && !v->plan->replica)
        capture_flags(plan, p);
    if (plan->services.otlp) {
        flag(p, "-otlp-endpoint=collector:4317");
        flag(p, "-otlp-insecure");
        flag(p, "-otlp-interval=3s");
    }
}

void sim_operator_configure(struct sim_server *v)
{
    const struct sim_services *x = &v->sim->plan.services;
    struct sim_process *p = v->process;

    memset(p, 0, sizeof(*p));
    flag(p, "rqlited");
    node_flags(v, p);
    if (x->auth)
        auth_flags(v, p);
    if (x->store != SIM_STORE_NONE)
        store_files(x, host_incarnation(v->host), p);
    if (v->role == SIM_ROLE_MEMBER)
        member_flags(v, p);
    if (v->role == SIM_ROLE_INTRUDER) {
        join_list(v, p, false);
        flag(p, "-join-attempts=2");
    }
    if (v->role == SIM_ROLE_RESTORED)
        flag(p, "-auto-restore=/etc/backup.json");
    for (const char *const *more = v->more.flags; more && *more; more++) {
        flag(p, "%s", *more);
        if (strncmp(*more, "-auth", 5) == 0) /* no simulated host has a loopback address */
            flag(p, "-raft-insecure");
    }
    if (v->more.secret) {
        flag(p, "-node-secret-file=/etc/secret");
        file(p, "/etc/secret", v->more.secret);
    }
    flag(p, "data");
    if (v->more.file)
        file(p, "x", v->more.file);
}
