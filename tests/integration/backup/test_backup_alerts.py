"""The alert rules for backups fire when they should, and only then. promtool evaluates them."""
import json
import subprocess

from harness import ROOT

INTERVALS = {f'backup_verify_interval_seconds{{instance="{node}"}}': "3600x999" for node in "ab"}
# The alerts that fire; the minute; the series, with one value for each minute.
CASES = [
    (["BackupOld"], 30, {"auto_backup_age_seconds": "0+60x30", "auto_backup_interval_seconds": "60x30"}),
    ([], 30, {"auto_backup_age_seconds": "0+60x30", "auto_backup_interval_seconds": "3600x30"}),
    (["BackupsFail"], 30, {'auto_backups_total{result="failed"}': "0+1x30", 'auto_backups_total{result="ok"}': "5x30"}),
    ([], 30, {'auto_backups_total{result="failed"}': "0+1x30", 'auto_backups_total{result="ok"}': "0+1x30"}),
    (["BackupNotRestorable"], 20, {'backup_lacks_newest{instance="a"}': "1x10 stale", 'backup_lacks_newest{instance="b"}': "_x11 1x10"}),
    ([], 20, {"backup_lacks_newest": "1x10 0x10"}),
    (["BackupDamaged"], 20, {'backup_verifications_total{result="damaged"}': "0x10 1x10", "backup_problems": "0x20"}),
    # A former leader has found the problem.
    (["BackupDamaged"], 20, {'backup_verifications_total{result="damaged"}': "0x20", "backup_problems": "1x20"}),
    (["BackupNotVerified"], 900, {**INTERVALS, 'backup_verified_seconds{instance="a"}': "0x999"}),
    ([], 900, {**INTERVALS, 'backup_verified_seconds{instance="a"}': "0x999", 'backup_verified_seconds{instance="b"}': "0+60x999"}),
    (["ArchiveBehind"], 30, {"archive_lag_entries": "1x30", "archive_last_success_seconds": "0x30"}),
    ([], 30, {"archive_lag_entries": "1x30", "archive_last_success_seconds": "0+60x30"}),
    (["ArchiveGap"], 20, {"archive_gaps": "0x10 1x10"}),
]


def test_alerts_of_backups(tmp_path):
    firing = 'count by (alertname) (ALERTS{alertstate="firing", alertname=~"Rqlited(Backup|Archive).*"})'
    tests = [{"interval": "1m", "input_series": [{"series": f"rqlited_{name}", "values": values} for name, values in series.items()],
              "promql_expr_test": [{"expr": firing, "eval_time": f"{minute}m",
                                    "exp_samples": [{"labels": f'{{alertname="Rqlited{name}"}}', "value": 1} for name in alerts]}]}
             for alerts, minute, series in CASES]
    path = tmp_path / "tests.json"
    path.write_text(json.dumps({"rule_files": [f"{ROOT}/docs/use/deploy/alerts.yaml"], "evaluation_interval": "5m", "tests": tests}))
    subprocess.run(["promtool", "test", "rules", path], check=True)
