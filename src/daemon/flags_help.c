/* flags_help.c — prints the usage text of -h (daemon.md §1.2): the meaning of each flag, in groups.
 * Type and default come from the table of flags. A test checks that this file contains every flag
 * exactly once. */
#include "flags_int.h"

#include <rq/http.h>
#include <rq/util/assert.h>

#include <stdio.h>
#include <string.h>

struct help {
    const char *name; /* NULL: meaning is the title of a group */
    const char *meaning;
};

static const struct help help_table[] = {
    {NULL, "General"},
    {"version", "print the version and exit"},
    {"node-id",
     "name of the node, unique in the cluster, never to be changed; unset: its advertised "
     "Raft address"},
    {"extensions-path", "SQLite extensions: files, directories, archives, comma-separated"},

    {NULL, "Log"},
    {"log-level", "lowest level that is logged: debug, info, warn or error"},
    {"log-format", "text, or json: one object on each line"},
    {"log-timezone",
     "UTC, local or a name like Europe/Berlin; unset: UTC, without an offset in text lines"},
    {"log-slow", "log requests that compute or wait for the writer this long; 0: off"},

    {NULL, "HTTP API"},
    {"http-addr", "address the HTTP API listens on"},
    {"http-adv-addr", "address of the HTTP API that is advertised; unset: -http-addr"},
    {"http-allow-origin", "the other origin whose web pages may use the node, or *; unset: none"},
    {"database-domain", "the host NAME.DOMAIN chooses the database NAME; unset: no host does"},
    {"database-auto-create", "create a database at its first use, if the user may create it"},
    {"libsql-local-reads", "libSQL's clients read this node's copy, without asking the leader"},
    {"http-ca-cert", "PEM file of the authorities that sign clients' certificates"},
    {"http-cert", "PEM certificate; with -http-key the API uses HTTPS"},
    {"http-key", "PEM private key"},
    {"http-verify-client", "clients must show a certificate of -http-ca-cert"},
    {"http-verify-common-name", "… whose subject has this common name"},
    {"http-no-verify", "accept any certificate of https:// addresses in -join"},
    {"auth", "JSON file of users, passwords and permissions; reloaded when it changes"},

    {NULL, "Between nodes"},
    {"raft-addr", "address this node listens on for other nodes"},
    {"raft-adv-addr", "address that is advertised to other nodes; unset: -raft-addr"},
    {"auth-jwt-key-file", "file with Ed25519 public keys; accepts the tokens (JWT) that they have "
                          "signed, as libSQL's server does"},
    {"node-secret-file",
     "file with a secret that other nodes must know; during a rotation, several on separate lines"},
    {"node-ca-cert", "PEM file of the authorities that sign nodes' certificates"},
    {"node-cert", "PEM certificate; with -node-key nodes use TLS with each other"},
    {"node-key", "PEM private key"},
    {"node-no-verify", "accept any certificate of another node"},
    {"node-verify-client", "nodes that call must show a certificate"},
    {"node-verify-server-name", "name that other nodes' certificates must have"},
    {"node-verify-common-name", "common name that certificates of calling nodes must have"},
    {"cluster-connect-timeout", "limit on connecting to another node"},
    {"compress-snap-transport", "compress snapshots that are sent to other nodes"},

    {NULL, "Forming a cluster"},
    {"join", "become a member through these nodes: http://host:4001 (API) or host:4002 (Raft), "
             "comma-separated"},
    {"join-attempts", "rounds over the whole -join list"},
    {"join-interval", "pause between two rounds"},
    {"join-as", "user of the -auth file on whose behalf this node joins and leaves"},
    {"bootstrap-expect",
     "create the cluster when so many voters of the -join list have announced themselves"},
    {"bootstrap-expect-timeout", "limit on that"},
    {"disco-mode", "find other nodes by consul-kv, etcd-kv, dns or dns-srv"},
    {"disco-key", "prefix of the key in Consul or etcd"},
    {"disco-config", "configuration of -disco-mode: JSON, or the path of a file with it"},

    {NULL, "SQLite"},
    {"on-disk", "keep the working database in a file, not in memory; what is acknowledged is on "
                "disk either way"},
    {"on-disk-path", "that file; unset: db.sqlite in the data directory"},
    {"on-disk-startup", "accepted for compatibility; has no effect"},
    {"fk", "enforce foreign keys; on all nodes or none"},
    {"fk-rebuild-prefix", "DROP TABLE t keeps child rows if the table PREFIXt has their parents"},
    {"io-uring",
     "under high load, serve many sockets with one system call if the kernel allows it"},
    {"db-write-timeout", "a write may compute for so long, unless it has db_timeout; 0: no limit"},
    {"db-max-open", "open databases besides default, at most; 0: by the memory, up to 1024"},
    {"db-idle-timeout", "close such a database after this time without use; 0: never"},
    {"db-max-ro-conns", "connections that read at the same time, at most; 0: 1024"},
    {"db-read-timeout", "a read may compute for so long, unless it has db_timeout; 0: no limit"},
    {"auto-vacuum-int", "period of automatic VACUUM; 0: off"},
    {"auto-optimize-int", "period of automatic ANALYZE; 0: off"},

    {NULL, "Raft"},
    {"raft-log-level", "lowest level of Raft's log lines: ERROR, WARN, INFO, DEBUG"},
    {"raft-non-voter", "join as a read replica: it has all data, never votes, never leads"},
    {"raft-snap", "log entries between two snapshots; if not given, a large one can wait longer"},
    {"raft-snap-wal-size", "size of SQLite's WAL that causes a snapshot, bytes; 0: off"},
    {"raft-snap-int", "how often both are looked at"},
    {"scrub-interval", "verify all stored pages within this time; 0: never"},
    {"raft-priority", "the healthy voter with the highest priority becomes the leader; 0 to 1000"},
    {"raft-leader-lease-timeout",
     "a leader without quorum contact steps down after this; 0: 500ms"},
    {"raft-heartbeat-timeout",
     "a follower waits 1x to 2x this for its leader before it calls an election"},
    {"raft-election-timeout", "a candidate waits 1x to 2x this before it calls the next one"},
    {"raft-commit-timeout",
     "how far followers may lag under steady writes; below 10ms: no batching delays"},
    {"raft-apply-timeout", "how long a write waits during a leadership transfer"},
    {"raft-remove-shutdown",
     "when this node is removed from the cluster, its Raft part shuts down"},
    {"raft-cluster-remove-shutdown", "on graceful shutdown leave the cluster first"},
    {"shutdown-timeout",
     "how long a stop waits for health checks, for transactions, and for requests"},
    {"raft-shutdown-stepdown", "on graceful shutdown a leader hands leadership over first"},
    {"raft-reap-node-timeout",
     "the leader removes voters that were out of reach for so long; unset: never"},
    {"raft-reap-read-only-node-timeout", "the same for read replicas"},
    {"raft-no-freelist-sync", "accepted for old command lines (no effect)"},

    {NULL, "Queued writes"},
    {"write-queue-capacity", "requests in the queue; beyond, writers wait"},
    {"write-queue-batch-size", "requests written together"},
    {"write-queue-timeout", "how long a request waits for others to be written with"},
    {"write-queue-tx", "each batch is one transaction"},

    {NULL, "Transactions over several requests"},
    {"tx-concurrent", "transactions are concurrent, unless a database has its own setting"},
    {"tx-idle-timeout", "a transaction is rolled back after so long without a request"},
    {"tx-timeout", "a transaction is rolled back so long after its beginning"},
    {"tx-max-open", "transactions that clients of this node may have open"},
    {"tx-lock-idle", "while other writes wait, an idle transaction loses the writer after so long"},
    {"tx-lock-timeout", "while other writes wait, a transaction may hold the writer for so long"},
    {"tx-busy-timeout", "a write waits for transactions at most so long"},

    {NULL, "Services"},
    {"auto-backup",
     "configuration file of automatic backups to S3, Google Cloud Storage or a directory"},
    {"restore-to",
     "with -auto-restore: restore the log archive to this time (RFC 3339), or \"latest\""},
    {"restore-index", "with -auto-restore: restore the log archive to this log index"},
    {"restore-database", "restore only the database with this name, as the database default"},
    {"restore-cluster", "id of the cluster to restore, if the log archive contains several"},
    {"restore-as-of",
     "with -auto-restore: read a versioned S3 bucket as it was at this time (RFC 3339)"},
    {"auto-restore", "configuration file of the backup that a new cluster starts with"},
    {"cdc-config",
     "capture row changes: a URL, stdout, stream (only /db/changes), or a configuration file"},
    {"otlp-endpoint", "host:port of an OpenTelemetry collector (gRPC)"},
    {"otlp-interval", "export period"},
    {"otlp-insecure", "without TLS"},
    {"otlp-no-verify", "accept any certificate of the collector"},
    {"otlp-ca-cert", "PEM file of the authorities that sign the collector's certificate"},
    {"otlp-cert", "PEM certificate for the collector"},
    {"otlp-key", "PEM private key"},
    {"cpu-profile", "accepted; the file is created, empty"},
    {"mem-profile", "accepted; the file is created, empty"},
    {"trace-profile", "accepted; the file is created, empty"},
};

static const char *const help_head[] = {
    "",
    "rqlited: SQLite replicated by Raft, with an HTTP API.",
    "",
    "Usage: rqlited [flags] <data directory>",
    "       rqlited cluster init|add-user|renew ...    prepare a secured cluster",
    "       rqlited backup list|verify|restore ...     read an automatic backup",
    "       rqlited recover ... URL                    recover from a lost quorum",
    "       rqlited data inspect|verify|export ...     read the directory of a stopped node",
    "",
    "One node, on localhost:4001:",
    "  rqlited -node-id 1 ~/node1",
    "Two more on the same machine that join it:",
    "  rqlited -node-id 2 -http-addr localhost:4003 -raft-addr localhost:4004 -join "
    "http://localhost:4001 ~/node2",
    "  rqlited -node-id 3 -http-addr localhost:4005 -raft-addr localhost:4006 -join "
    "http://localhost:4001 ~/node3",
    "Three at once, each started with the same list (here the first):",
    "  rqlited -node-id 1 -http-addr h1:4001 -raft-addr h1:4002 -bootstrap-expect 3 -join "
    "h1:4002,h2:4002,h3:4002 data",
    "",
    "-flag value, -flag=value, and the same with two dashes; -flag or -flag=false for those "
    "without a type.",
    "Durations: 90s, 1m30s, 500ms. Flags stand before the data directory; the last of a kind "
    "counts.",
};

/* Formats the default. An empty text, false and 0 are not printed. */
static void default_text(const struct cli_flag *row, char *dst, size_t cap)
{
    const void *field = (const char *)flags_defaults() + row->offset;
    char value[64] = "";
    switch (row->kind) {
    case CLI_TEXT:
        (void)snprintf(value, sizeof(value), "%s", *(const char *const *)field);
        break;
    case CLI_BOOL:
        (void)snprintf(value, sizeof(value), "%s", *(const bool *)field ? "true" : "");
        break;
    case CLI_INT:
        (void)snprintf(value, sizeof(value), "%lld", (long long)*(const int64_t *)field);
        break;
    case CLI_UINT:
        (void)snprintf(value, sizeof(value), "%llu", (unsigned long long)*(const uint64_t *)field);
        break;
    case CLI_TIME:
        value[http_duration_text(*(const int64_t *)field, value)] = '\0';
        break;
    }
    bool silent = value[0] == '\0' || strcmp(value, "0") == 0 || strcmp(value, "0s") == 0;
    dst[0] = '\0';
    if (!silent)
        (void)snprintf(dst, cap, " (default %s)", value);
}

void flags_usage(void (*line)(void *ctx, const char *text), void *ctx)
{
    static const char *const kinds[] = {" string", "", " int", " uint", " duration"};
    char text[400], value[80];
    for (size_t i = 0; i < sizeof(help_head) / sizeof(help_head[0]); i++)
        line(ctx, help_head[i]);
    for (size_t i = 0; i < sizeof(help_table) / sizeof(help_table[0]); i++) {
        const struct help *h = &help_table[i];
        if (!h->name) {
            line(ctx, "");
            line(ctx, h->meaning);
            continue;
        }
        const struct cli_flag *row = flags_row_find(h->name, strlen(h->name));
        ASSERT(row != NULL);
        default_text(row, value, sizeof(value));
        (void)snprintf(text, sizeof(text), "  -%s%s", h->name, kinds[row->kind]);
        line(ctx, text);
        (void)snprintf(text, sizeof(text), "      %s%s", h->meaning, value);
        line(ctx, text);
    }
}
