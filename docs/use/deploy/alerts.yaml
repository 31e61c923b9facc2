# Alert rules for Prometheus (rule_files). docs/use/monitoring.md explains the metrics.
groups:
  - name: rqlited
    rules:
      - alert: RqlitedNodeDown
        expr: up{job=~"rqlite.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not respond."
      - alert: RqlitedNoLeader
        expr: rqlited_raft_leader_known == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader. Check that most voters run and reach each other."
      - alert: RqlitedNotReady
        expr: rqlited_store_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready. See store.not_ready in /status."
      - alert: RqlitedLeaderChanges
        expr: increase(rqlited_raft_leader_changes_total[15m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.instance }} changes often. Check the network and the disks."
      - alert: RqlitedMemberDisconnected
        expr: rqlited_member_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.id }} has no connection to the leader."
      - alert: RqlitedMemberBehind
        expr: rqlited_member_lag_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.id }} is behind. /nodes has the reason."
      - alert: RqlitedNodeRemoved
        expr: rqlited_removed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was removed from its cluster. Stop it, or add it again."
      - alert: RqlitedBuildsDiffer
        expr: rqlited_members_other_build > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has another SQLite or other extensions than a member."
      - alert: RqlitedClocksDiffer
        expr: abs(rqlited_clock_difference_seconds) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and member {{ $labels.id }} differ. Check their time synchronization."
      - alert: RqlitedDatabaseDamaged
        expr: rqlited_db_damaged == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ $labels.instance }} is damaged. See store.snapshot in /status."
      - alert: RqlitedDatabaseRepaired
        expr: increase(rqlited_db_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired damaged pages. Check its disk."
      - alert: RqlitedDiskLow
        # The space for a VACUUM on the leader. The second reserve is for its log.
        expr: rqlited_disk_free_bytes < 2 * rqlited_disk_reserve_bytes + 2 * rqlited_db_bytes or rqlited_disk_free_bytes < 0.1 * rqlited_disk_size_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has little disk space. See store.disk.usage in /status."
      - alert: RqlitedDiskFull
        expr: rqlited_disk_free_bytes < rqlited_disk_reserve_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has too little disk space to accept writes."
      - alert: RqlitedSnapshotsFail
        expr: increase(rqlited_snapshots_failed_total[15m]) > 0 and rqlited_snapshot_age_seconds > 900 or rqlited_snapshots_failed_total > 0 and rqlited_snapshot_index == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Snapshots of {{ $labels.instance }} fail, so its log grows."
      - alert: RqlitedBackupOld
        expr: rqlited_auto_backup_age_seconds > 2 * rqlited_auto_backup_interval_seconds + 900
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The backup lacks recent changes. See auto_backups in /status of {{ $labels.instance }}."
      - alert: RqlitedBackupsFail
        expr: increase(rqlited_auto_backups_total{result="failed"}[1h]) > 0 unless ignoring (result) increase(rqlited_auto_backups_total{result="ok"}[1h]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Uploads of {{ $labels.instance }} fail. See auto_backups.last_error in /status."
      - alert: RqlitedBackupNotRestorable
        expr: max without (instance, pod) (rqlited_backup_lacks_newest) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup cannot be restored. See auto_backups.verification in /status of the leader."
      - alert: RqlitedBackupDamaged
        expr: increase(rqlited_backup_verifications_total{result="damaged"}[6h]) > 0 or ignoring (result) rqlited_backup_problems > 0
        labels: {severity: warning}
        annotations:
          summary: "Objects of the backup were missing or damaged. The log or /status of {{ $labels.instance }} names them."
      - alert: RqlitedBackupNotVerified
        expr: time() - max without (instance, pod) (rqlited_backup_verified_seconds) > 2 * max without (instance, pod) (rqlited_backup_verify_interval_seconds)
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "No node has verified the backup for two intervals. See auto_backups.verification in /status of the leader."
      - alert: RqlitedArchiveBehind
        expr: rqlited_archive_lag_entries > 0 and time() - rqlited_archive_last_success_seconds > 900
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The log archive lacks recent changes. See auto_backups.archive in /status of {{ $labels.instance }}."
      - alert: RqlitedArchiveGap
        expr: delta(rqlited_archive_gaps[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The log archive has a new gap, so some moments cannot be restored."
      - alert: RqlitedRequestsFail
        expr: sum without (status) (rate(rqlited_http_responses_total{status=~"5.."}[5m])) > 0.05 * sum without (status) (rate(rqlited_http_responses_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 5 % of the responses of {{ $labels.instance }} have a status of 500 or above."
      - alert: RqlitedCertificateExpires
        expr: rqlited_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} expires within 14 days."
