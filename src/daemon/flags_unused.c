/* flags_unused.c — finds flags that are valid, but do not do what they say (docs/reference/flags.md). They
 * are not refused, because rqlite accepts the same command lines. */
#include "flags_int.h"
#include "node_config.h"

#include <rq/limits.h>
#include <rq/util/assert.h>

#include <string.h>
#include <strings.h>

/* If the rule applies, each of its flags that differs from the default gets a warning. */
struct rule {
    const char *names; /* separated by spaces */
    bool applies;
    const char *text;
};

bool flags_join_by_https(const struct flags *f)
{
    for (uint32_t i = 0; i < f->join_count; i++)
        if (strncasecmp(f->joins[i], "https://", 8) == 0)
            return true;
    return false;
}

bool flags_is_default(const struct flags *f, const struct cli_flag *row)
{
    const void *value = (const char *)f + row->offset;
    const void *usual = (const char *)flags_defaults() + row->offset;

    if (row->kind == CLI_TEXT)
        return strcmp(*(const char *const *)value, *(const char *const *)usual) == 0;
    return memcmp(value, usual, row->kind == CLI_BOOL ? sizeof(bool) : sizeof(int64_t)) == 0;
}

static void rules_log(struct env *e, const struct flags *f, const struct rule *rules, size_t count)
{
    for (const struct rule *r = rules; r < rules + count; r++) {
        for (const char *at = r->names; r->applies && *at != '\0'; at += strspn(at, " ")) {
            const struct cli_flag *row = flags_row_find(at, strcspn(at, " "));
            ASSERT(row != NULL);
            if (!flags_is_default(f, row))
                env_warn(e, "rqlited", "-%s %s", row->name, r->text);
            at += strlen(row->name);
        }
    }
}

static void combinations_log(struct env *e, const struct flags *f)
{
    bool https = flags_join_by_https(f), joins = f->join_count > 0;
    bool dns = strncmp(f->disco_mode, "dns", 3) == 0, key_value = f->disco_mode[0] && !dns;
    bool bootstraps = dns || (joins && f->bootstrap_expect > 0);
    const struct rule rules[] = {
        {"on-disk-startup raft-no-freelist-sync", true, "has no effect in this program"},
        {"cdc-as", true, "has no effect: members report their progress without a user"},
        {"cpu-profile mem-profile trace-profile", true, "has no effect: the file stays empty"},
        {"http-ca-cert", !f->http_verify_client && (!https || f->http_no_verify),
         "has no effect without -http-verify-client, or a verified https:// address in -join"},
        {"http-no-verify", !https, "has no effect without an https:// address in -join"},
        {"node-no-verify node-verify-server-name", !f->node_cert[0],
         "has no effect without -node-cert"},
        {"node-verify-server-name", f->node_no_verify, "has no effect with -node-no-verify"},
        {"node-ca-cert", f->node_no_verify && !f->node_verify_client,
         "has no effect with -node-no-verify"},
        {"raft-insecure",
         !f->node_secret_file[0] &&
             (flags_checks_node_certificates(f) || !flags_has_credentials(f)),
         "has no effect with -node-verify-client, or without credentials and -node-secret-file"},
        {"join-as", !f->auth[0], "has no effect without -auth, which has the password"},
        {"join-attempts join-interval", bootstraps,
         "has no effect with -bootstrap-expect or DNS discovery: see -bootstrap-expect-timeout"},
        {"join-attempts join-interval", !joins && !dns && !key_value,
         "has no effect without -join"},
        {"bootstrap-expect", !joins && !dns,
         "has no effect without -join or DNS discovery: a new node creates a cluster alone"},
        {"bootstrap-expect-timeout", !bootstraps,
         "has no effect without -bootstrap-expect and -join, or DNS discovery"},
        {"disco-key", !key_value, "has no effect without -disco-mode consul-kv or etcd-kv"},
        {"disco-config", !dns && !key_value, "has no effect without -disco-mode"},
        {"raft-snap-wal-size", f->raft_snap_int == 0,
         "has no effect on snapshots with -raft-snap-int 0"},
        {"auto-vacuum-int auto-optimize-int raft-reap-node-timeout "
         "raft-reap-read-only-node-timeout raft-priority "
         "raft-shutdown-stepdown raft-leader-lease-timeout tx-lock-idle tx-lock-timeout",
         f->raft_non_voter, "has no effect on a read replica: set it on the voters"},
        {"auto-backup", f->raft_non_voter,
         "uploads nothing from a read replica: set it on the voters"},
        {"query-log", strcasecmp(f->log_level, "warn") == 0, "has no effect with -log-level warn"},
        {"otlp-interval", !f->otlp_endpoint[0], "has no effect without -otlp-endpoint"},
        {"otlp-ca-cert", f->otlp_no_verify, "has no effect with -otlp-no-verify"},
    };

    rules_log(e, f, rules, sizeof(rules) / sizeof(rules[0]));
}

static void values_log(struct env *e, const struct flags *f)
{
    static const char one[] = "is too low: 1 is used", usual[] = "is 0: the default is used";
    const struct rule rules[] = {
        {"raft-log-level",
         node_config_raft_log(f->raft_log_level) == NODE_RAFT_LOG_INFO &&
             strcasecmp(f->raft_log_level, "INFO") != 0,
         "is not a known level: INFO is used"},
        {"db-max-ro-conns", f->db_max_ro_conns > LIMIT_NODE_READERS,
         "is too high: the maximum is used"},
        {"join-attempts", f->join_attempts < 1, one},
        {"write-queue-capacity", f->write_queue_capacity < 1, one},
        {"write-queue-batch-size", f->write_queue_batch_size < 1, one},
        {"tx-max-open", f->tx_max_open < 1, one},
        {"raft-snap", f->raft_snap == 0, usual},
        {"tx-idle-timeout", f->tx_idle_timeout == 0, usual},
        {"tx-timeout", f->tx_timeout == 0, usual},
        {"tx-lock-idle", f->tx_lock_idle == 0, usual},
        {"tx-lock-timeout", f->tx_lock_timeout == 0, usual},
        {"tx-busy-timeout", f->tx_busy_timeout == 0, usual},
    };
    const struct cli_flags all = flags_rows();

    rules_log(e, f, rules, sizeof(rules) / sizeof(rules[0]));
    for (const struct cli_flag *row = all.table; row < all.table + all.count; row++)
        if ((row->kind == CLI_INT || row->kind == CLI_TIME) &&
            *(const int64_t *)(const void *)((const char *)f + row->offset) < 0)
            env_warn(e, "rqlited", "-%s is negative: 0 is used", row->name);
}

void flags_log_unused(struct env *e, const struct flags *f)
{
    combinations_log(e, f);
    values_log(e, f);
}
