/* health_rules.c — the table of conditions. A test compares it with docs/reference/monitoring.md. */
#include <rq/health.h>

#include <rq/util/assert.h>

static const struct health_rule rules[HEALTH_KINDS] = {
    [HEALTH_NO_LEADER] =
        {"no_leader", .is_critical = true, .effect = HEALTH_STOPS_WRITES, .delay_s = 3,
         .remedy = "Start any missing voters; if none is missing, check the disks and the network. "
                   "If voters are lost permanently, run `rqlited recover` "
                   "(docs/use/lost-quorum.md)."},
    [HEALTH_COMMITS_STALLED] = {"commits_stalled", .is_critical = true,
                                .effect = HEALTH_STOPS_WRITES,
                                .remedy =
                                    "Check the disk and the network of this node. Writes continue "
                                    "when a majority of the voters stores entries again."},
    [HEALTH_APPLY_STALLED] =
        {"apply_stalled", .is_critical = true, .effect = HEALTH_STOPS_NODE,
         .remedy = "Check the disk and the memory of this node. Restart it if both are in order."},
    [HEALTH_READS_STALLED] =
        {"reads_stalled", .is_critical = true, .effect = HEALTH_STOPS_NODE,
         .remedy = "Check the disk of this node, and send clients to other nodes meanwhile."},
    [HEALTH_REQUESTS_FAILING] =
        {"requests_failing", .is_critical = true,
         .remedy = "The other conditions name the reason. If they have ended, see the log."},
    [HEALTH_NOT_READY] = {"not_ready", .delay_s = 10,
                          .remedy = "Wait if the node is starting or catching up. Otherwise see "
                                    "docs/use/troubleshooting.md."},
    [HEALTH_LEADER_UNSTABLE] =
        {"leader_unstable",
         .remedy = "Check the network and the disks, or raise -raft-heartbeat-timeout."},
    [HEALTH_MEMBER_UNREACHABLE] =
        {"member_unreachable", .delay_s = 3,
         .remedy = "Start this node, or check its network. Remove it if it will not return."},
    [HEALTH_MEMBER_BEHIND] = {"member_behind", .effect = HEALTH_STOPS_NODE, .delay_s = 10,
                              .remedy =
                                  "It catches up by itself. If the number grows, compare its disk, "
                                  "processor and network with those of the other nodes."},
    [HEALTH_DATABASE_BEHIND] = {"database_behind", .may_name_database = true, .linger_s = 3,
                                .remedy = "It catches up after a large write. A load waits for "
                                          "older reads, which GET /db/running of this node lists."},
    [HEALTH_BUILDS_DIFFER] = {"builds_differ", .delay_s = 1800,
                              .remedy =
                                  "Finish the upgrade, and use the same extensions on all nodes."},
    [HEALTH_DISK_SLOW] = {"disk_slow", .delay_s = 1, .linger_s = 3,
                          .remedy = "Look for other users of the disk of this node and for a limit "
                                    "of its volume, or replace the disk."},
    [HEALTH_LINK_SLOW] = {"link_slow", .delay_s = 1, .linger_s = 3,
                          .remedy = "Check the network of this node for lost packets, a limit of "
                                    "the bandwidth, and other traffic."},
    [HEALTH_CPU_SLOW] =
        {"cpu_slow", .delay_s = 1, .linger_s = 3,
         .remedy = "Look for other processes, a CPU quota or swapping on the host of this node."},
    [HEALTH_DISK_FULL] =
        {"disk_full", .may_name_database = true, .is_critical = true, .linger_s = 2,
         .remedy = "Enlarge the disk of this node, or free some space, or raise its quota. "
                   "store.disk.usage in /status shows what uses it."},
    [HEALTH_DISK_LOW] =
        {"disk_low", .delay_s = 300,
         .remedy = "Enlarge the disk of this node, or free some space, before writes are refused."},
    [HEALTH_MEMORY_LOW] =
        {"memory_low", .may_name_database = true, .linger_s = 10,
         .remedy = "Give this node more memory, use -on-disk, or send smaller requests."},
    [HEALTH_CLOCK_WRONG] = {"clock_wrong", .delay_s = 2, .linger_s = 4,
                            .remedy = "Check the time synchronization of the host of this node."},
    [HEALTH_WRITER_HELD] =
        {"writer_held", .may_name_database = true, .delay_s = 1, .linger_s = 1,
         .remedy = "GET /db/writers names the holder, and can end it. Keep transactions short, "
                   "or use concurrent mode (the setting concurrent_transactions)."},
    [HEALTH_DATABASE_DAMAGED] = {"database_damaged", .is_critical = true,
                                 .remedy = "The node repairs it if another member has an intact "
                                           "copy; otherwise restore a backup. Check the disk."},
    [HEALTH_DATABASE_REPAIRED] = {"database_repaired", .linger_s = 3600,
                                  .remedy = "Check the disk of this node."},
    [HEALTH_SNAPSHOTS_FAILING] =
        {"snapshots_failing", .may_name_database = true, .delay_s = 60,
         .remedy = "Remove the cause, because the log grows until the database takes a snapshot."},
    [HEALTH_BACKUP_FAILING] = {"backup_failing", .linger_s = 8, .may_name_database = true,
                               .remedy = "Check the store and the credentials of -auto-backup. "
                                         "Then try `.backup --now` in the shell."},
    [HEALTH_BACKUP_OLD] = {"backup_old", .may_name_database = true, .is_critical = true,
                           .delay_s = 300,
                           .remedy = "See auto_backups in /status of the leader, and save a copy "
                                     "with `.backup` meanwhile."},
    [HEALTH_BACKUP_DAMAGED] = {"backup_damaged", .may_name_database = true,
                               .remedy = "See auto_backups in /status of the leader, and find out "
                                         "what changes the objects in the store."},
    [HEALTH_BACKUP_UNVERIFIED] = {"backup_unverified", .may_name_database = true,
                                  .remedy =
                                      "See auto_backups.verification in /status of the leader."},
    [HEALTH_WEBHOOK_FAILING] = {"webhook_failing", .may_name_database = true,
                                .remedy = "Check the endpoint of -cdc-config. Changes are kept "
                                          "until max_queue_bytes is reached."},
    [HEALTH_CERTIFICATE_EXPIRING] =
        {"certificate_expiring",
         .remedy =
             "Renew it (docs/use/rotation.md). The node reads the new file without a restart."},
    [HEALTH_CERTIFICATE_REFUSED] =
        {"certificate_refused", .delay_s = 3,
         .remedy = "Correct the files before this node restarts, because it would then use them."},
    [HEALTH_CREDENTIALS_REFUSED] =
        {"credentials_refused", .delay_s = 3,
         .remedy = "Correct the file, whose error is in the log. The next start would fail."},
    [HEALTH_LOG_LINES_DROPPED] =
        {"log_lines_dropped", .linger_s = 10,
         .remedy = "Check the program that reads the standard error of this node."},
    [HEALTH_QUORUM_AT_RISK] = {"quorum_at_risk", .is_critical = true, .delay_s = 60,
                               .remedy = "Start the unreachable voters, or remove those that will "
                                         "not return, before any other node is stopped."},
    [HEALTH_BACKUP_DISPUTED] = {"backup_disputed", .is_critical = true,
                                .remedy = "Decide which cluster the store is for. Stop the other "
                                          "one, or give it another place for its backups."},
    [HEALTH_CLUSTER_IS_COPY] = {"cluster_is_copy",
                                .remedy = "Unless this is a drill, run that command."},
    [HEALTH_APPLICATION_DOWN] =
        {"application_down", .may_name_database = true, .delay_s = 2,
         .remedy = "Start it on one of its hosts, which `.applications` "
                   "lists. If it has ended for good, use `.applications remove NAME`."},
    [HEALTH_MIGRATION_ABANDONED] = {"migration_abandoned", .may_name_database = true,
                                    .remedy =
                                        "Its two copies of the database use disk space. End it "
                                        "with `rqlite -D NAME online switch`, or with `cancel`."},
};

const struct health_rule *health_rule(enum health_kind kind)
{
    ASSERT(kind < HEALTH_KINDS);
    return &rules[kind];
}

const char *health_severity(enum health_kind kind)
{
    return health_rule(kind)->is_critical ? "critical" : "warning";
}
