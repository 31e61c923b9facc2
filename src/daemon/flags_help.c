/* flags_help.c — prints the usage text of -h (docs/reference/flags.md), and the meaning of each flag,
 * in groups.
 * Type and default come from the table of flags. A test checks that this file contains every flag
 * exactly once. */
#include "flags_int.h"

#include <rq/http.h>
#include <rq/util/assert.h>
#include <rq/util/text.h>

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
    {"query-log", "log statements with their values: stderr for all, or a configuration file"},

    {NULL, "HTTP API"},
    {"http-addr", "address the HTTP API listens on"},
    {"http-adv-addr", "address of the HTTP API that is advertised; unset: -http-addr"},
    {"http-allow-origin", "the other origin whose web pages may use the node, or *; unset: none"},
    {"http-pprof", "serve /debug/pprof, which has only the command line"},
    {"http-allow-host", "further host names of a node on loopback without credentials, or *"},
    {"database-domain", "the host NAME.DOMAIN chooses the database NAME; unset: no host does"},
    {"database-auto-create", "create a database at its first use, if the user may create it"},
    {"libsql-local-reads", "libSQL's clients read this node's copy, without asking the leader"},

    {NULL, "Between nodes"},
    {"raft-addr", "address this node listens on for other nodes"},
    {"raft-adv-addr", "address that is advertised to other nodes; unset: -raft-addr"},
    {"cluster-connect-timeout", "limit on connecting to another node"},
    {"node-max-request-size", "largest request that another node may forward, bytes; 0: any"},
    {"compress-snap-transport", "compress snapshots that are sent to other nodes"},

    {NULL, "Security: users and secrets"},
    {"auth", "JSON file of users, passwords and permissions; reloaded when it changes"},
    {"auth-jwt-key-file", "file with Ed25519 public keys; accepts the tokens (JWT) that they have "
                          "signed, as libSQL's server does"},
    {"node-secret-file",
     "file with a secret that other nodes must know; during a rotation, several on separate lines"},
    {"raft-insecure", "let nodes without a secret connect to the Raft port, although this node has "
                      "credentials or -node-secret-file"},

    {NULL, "Security: TLS"},
    {"http-cert", "PEM certificate; with -http-key the API uses HTTPS"},
    {"http-key", "PEM private key"},
    {"http-ca-cert", "PEM file of the authorities that sign clients' certificates"},
    {"http-verify-client", "clients must show a certificate of -http-ca-cert"},
    {"http-verify-common-name", "… whose subject has this common name"},
    {"http-no-verify", "accept any certificate of https:// addresses in -join"},
    {"node-cert", "PEM certificate; with -node-key nodes use TLS with each other"},
    {"node-key", "PEM private key"},
    {"node-ca-cert", "PEM file of the authorities that sign nodes' certificates"},
    {"node-no-verify", "accept any certificate of another node"},
    {"node-verify-client", "nodes that call must show a certificate"},
    {"node-verify-server-name", "name that other nodes' certificates must have"},
    {"node-verify-common-name", "common name that certificates of calling nodes must have"},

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
    {"auto-optimize-int", "period of a full ANALYZE; 0: no automatic statistics"},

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
    {"write-queue-tx", "each queued request is one transaction"},
    {"write-queue-retry", "drop a batch after so many repetitions; unset: never"},

    {NULL, "Transactions over several requests"},
    {"tx-concurrent", "transactions are concurrent, unless a database has its own setting"},
    {"tx-idle-timeout", "a transaction is rolled back after so long without a request"},
    {"tx-timeout", "a transaction is rolled back so long after its beginning"},
    {"tx-max-open", "transactions that clients of this node may have open"},
    {"tx-lock-idle", "while other writes wait, an idle transaction loses the writer after so long"},
    {"tx-lock-timeout", "while other writes wait, a transaction may hold the writer for so long"},
    {"tx-busy-timeout", "a write waits for transactions at most so long"},

    {NULL, "Backups"},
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

    {NULL, "Row changes and monitoring"},
    {"cdc-config",
     "capture row changes: a URL, stdout, stream (only /db/changes), or a configuration file"},
    {"cdc-as", "accepted for compatibility; has no effect"},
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
enum { HELP_COUNT = sizeof(help_table) / sizeof(help_table[0]), TYPOS_MAX = 3 };

/* It fits a screen of 24 lines and 80 columns. */
static const char usage[] =
    "rqlited: SQLite replicated by Raft, with an HTTP API.\n"
    "\n"
    "Usage: rqlited [flags] <data directory>\n"
    "       rqlited cluster -h   set up a cluster with TLS, users and backups\n"
    "       rqlited backup -h    list, verify or restore an automatic backup\n"
    "       rqlited recover -h   recover from a lost quorum\n"
    "       rqlited data -h      read the directory of a stopped node\n"
    "\n"
    "  -node-id NAME         the name of this node, which must never change\n"
    "  -http-addr HOST:PORT  for clients (default localhost:4001)\n"
    "  -raft-addr HOST:PORT  for other nodes (default localhost:4002)\n"
    "  -join ADDRESSES       become a member of the cluster of these nodes\n"
    "  -bootstrap-expect N   create a cluster when N nodes of -join have started\n"
    "  -on-disk              for a database that does not fit in memory. Either\n"
    "                        way, each write is on disk before it is acknowledged\n"
    "\n"
    "Start a node, and a second one on the same machine. Then connect with rqlite.\n"
    "  rqlited -node-id 1 ~/node1\n"
    "  rqlited -node-id 2 -http-addr localhost:4003 -raft-addr localhost:4004 \\\n"
    "      -join http://localhost:4001 ~/node2\n"
    "\n"
    "`rqlited help flags` lists all flags, `rqlited help WORD` those about a word.\n";

static const char syntax[] =
    "Write -flag value or -flag=value, with one or two dashes, before the data directory.\n"
    "For a flag without a type, write -flag or -flag=false. A duration is 90s, 1m30s or 500ms.\n";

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

const char *flags_usage(void)
{
    return usage;
}

static void flag_describe(struct buf *out, const struct help *h)
{
    static const char *const kinds[] = {" string", "", " int", " uint", " duration"};
    const struct cli_flag *row = flags_row_find(h->name, strlen(h->name));
    char value[80];

    ASSERT(row != NULL);
    default_text(row, value, sizeof(value));
    (void)buf_printf(out, "  -%s%s\n      %s%s\n", h->name, kinds[row->kind], h->meaning, value);
}

static bool contains_nocase(const char *text, const char *word)
{
    for (const size_t len = strlen(word); strlen(text) >= len; text++)
        if (slice_equal_nocase(slice_of(text, len), slice_str(word)))
            return true;
    return false;
}

bool flags_describe(struct buf *out, const char *word)
{
    const char *title = "";
    bool is_title_shown = false, found = false;

    for (const struct help *h = help_table; h < help_table + HELP_COUNT; h++) {
        if (!h->name) {
            title = h->meaning;
            is_title_shown = false;
        } else if (contains_nocase(title, word) || contains_nocase(h->name, word) ||
                   contains_nocase(h->meaning, word)) {
            if (!is_title_shown)
                (void)buf_printf(out, "%s\n%s\n", found ? "" : syntax, title);
            is_title_shown = found = true;
            flag_describe(out, h);
        }
    }
    return found;
}

const char *flags_nearest(const char *argument)
{
    const char *name = argument + strspn(argument, "-");
    const struct slice typed = slice_of(name, strcspn(name, "="));
    const char *nearest = NULL;
    size_t least = TYPOS_MAX + 1;

    for (const struct help *h = help_table; h < help_table + HELP_COUNT; h++) {
        const size_t distance = h->name ? text_distance(typed, slice_str(h->name)) : SIZE_MAX;
        if (distance < least && distance < typed.len / 2 + 1) {
            least = distance;
            nearest = h->name;
        }
    }
    return least > 0 ? nearest : NULL;
}
