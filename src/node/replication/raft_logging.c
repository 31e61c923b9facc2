/* raft_logging.c — writes log lines about changes of the Raft state, limited by -raft-log-level.
 * Called by raft_driver.c and node_peer_frames.c after each change; does not change any state. The
 * texts are those of rqlite, because operators search for them. */
#include "replication_module_int.h"
#include <stdarg.h>

void raft_logging_line(const struct node *n, enum node_raft_log level, const char *fmt, ...)
{
    static const char *const names[] = {
        [NODE_RAFT_LOG_ERROR] = "[ERROR]", [NODE_RAFT_LOG_WARN] = "[WARN] ",
        [NODE_RAFT_LOG_INFO] = "[INFO] ",  [NODE_RAFT_LOG_DEBUG] = "[DEBUG]",
        [NODE_RAFT_LOG_TRACE] = "[TRACE]",
    };
    char text[WIRE_TEXT_MAX + 1];
    va_list args;

    ASSERT(level > NODE_RAFT_LOG_OFF && level <= NODE_RAFT_LOG_TRACE);
    if (level > n->config.raft_log)
        return;
    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    enum env_log_level severity = ENV_LOG_INFO; /* -raft-log-level has already selected the line */
    if (level == NODE_RAFT_LOG_ERROR)
        severity = ENV_LOG_ERROR;
    else if (level == NODE_RAFT_LOG_WARN)
        severity = ENV_LOG_WARN;
    env_log_at(n->env, severity, "raft", "%s %s", names[level], text);
}

static const char *vote_name(const struct node *n)
{
    if (n->view.hard.vote == 0)
        return "";
    return n->view.hard.vote == n->id ? "own" : "other";
}

static void log_follower(const struct node *n, const struct raft_driver_previous *was)
{
    const struct wire_member *m = node_member(n, n->view.leader);

    if (was->role == RAFT_LEADER && n->view.leader == 0 && was->term == n->view.hard.term)
        raft_logging_line(n, NODE_RAFT_LOG_WARN,
                          "failed to contact quorum of nodes, stepping down: term=%llu",
                          (unsigned long long)was->term);
    raft_logging_line(
        n, NODE_RAFT_LOG_INFO,
        "entering follower state: follower=\"Node at %s [Follower]\" leader-address=%s "
        "leader-id=%s",
        n->raft_addr, m ? m->addr : "", m ? m->name : "");
}

static void log_precandidate(const struct node *n, const struct raft_driver_previous *was)
{
    const struct wire_member *m = node_member(n, was->leader);

    raft_logging_line(n, NODE_RAFT_LOG_WARN,
                      "heartbeat timeout reached, starting election: last-leader-addr=%s "
                      "last-leader-id=%s",
                      m ? m->addr : "", m ? m->name : "");
}

void raft_logging_step(const struct node *n, const struct raft_driver_previous *was)
{
    if (n->view.role != was->role) {
        switch (n->view.role) {
        case RAFT_FOLLOWER:
            log_follower(n, was);
            break;
        case RAFT_LEADER:
            raft_logging_line(n, NODE_RAFT_LOG_INFO, "election won: term=%llu",
                              (unsigned long long)n->view.hard.term);
            raft_logging_line(n, NODE_RAFT_LOG_INFO,
                              "entering leader state: leader=\"Node at %s [Leader]\"",
                              n->raft_addr);
            break;
        case RAFT_PRECANDIDATE:
            log_precandidate(n, was);
            break;
        case RAFT_CANDIDATE:
            raft_logging_line(n, NODE_RAFT_LOG_INFO,
                              "entering candidate state: node=\"Node at %s [Candidate]\" term=%llu",
                              n->raft_addr, (unsigned long long)n->view.hard.term);
        }
    }
    if (n->view.conf_index != was->conf_index)
        raft_logging_line(n, NODE_RAFT_LOG_INFO, "updating configuration: index=%llu members=%u",
                          (unsigned long long)n->view.conf_index, (unsigned)n->view.conf->count);
    if (n->view.hard.term != was->term)
        raft_logging_line(n, NODE_RAFT_LOG_DEBUG, "new term: term=%llu vote=%s",
                          (unsigned long long)n->view.hard.term, vote_name(n));
}

void raft_logging_peer(const struct node *n, const struct peer_conns_entry *c, bool lost)
{
    raft_logging_line(n, NODE_RAFT_LOG_DEBUG, "connection %s: address=%s dialled=%s protocol=%u",
                      lost ? "lost" : "made", c->raft_addr, c->dialled ? "here" : "there",
                      peer_protocol_of(n->peers, c->conn));
}
