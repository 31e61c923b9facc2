/* facts.c — copies values of flags for the status reports. */
#include "facts.h"

#include "flags_int.h"
#include "raft_timeouts.h"

void facts_of_flags(const struct flags *f, struct api_facts *facts)
{
    struct raft_timeouts timing; /* the daemon reports an error of these flags */
    struct err_text why;

    (void)!raft_timeouts_of(f, &timing, &why);
    facts->https =
        (struct api_https_facts){.cert_file = f->http_cert[0] != '\0' ? f->http_cert : NULL,
                                 .key_file = f->http_key,
                                 .ca_file = f->http_ca_cert,
                                 .verify_client = f->http_verify_client};
    facts->checklist = (struct api_checklist_facts){
        .admits_strangers = flags_http_is_public(f) && !f->http_verify_client,
        .lacks_https = flags_http_is_public(f) && f->http_cert[0] == '\0',
        .lacks_node_credentials = !flags_is_loopback(f->raft_addr) && !flags_checks_nodes(f),
        .lacks_backup = f->auto_backup[0] == '\0' && !f->raft_non_voter};
    facts->process.serves_pprof = f->http_pprof;
    facts->node_tls = f->node_cert[0] != '\0';
    facts->captures = f->cdc_config[0] != '\0';
    facts->foreign_keys = f->fk;
    facts->on_disk = f->on_disk;
    facts->db_reader_max = f->db_max_ro_conns;
    facts->auto_vacuum_ns = f->auto_vacuum_int;
    facts->log_level = f->raft_log_level;
    facts->compress_snapshots = f->compress_snap_transport;
    facts->remove_shutdown = f->raft_remove_shutdown;
    facts->reap.voter_ns = f->raft_reap_node_timeout;
    facts->reap.read_only_ns = f->raft_reap_read_only_node_timeout;
    facts->no_freelist_sync = f->raft_no_freelist_sync;
    facts->apply_timeout_ns = f->raft_apply_timeout;
    facts->heartbeat_timeout_ns = timing.heartbeat;
    facts->election_timeout_ns = timing.election;
    facts->lease_timeout_ns = timing.lease;
    facts->commit_timeout_ns = timing.commit;
    facts->snapshot_interval_ns = timing.snapshot_interval;
    facts->snapshot_threshold = f->raft_snap;
}
