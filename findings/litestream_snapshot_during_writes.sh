#!/bin/sh
# Litestream can store a damaged snapshot if the database is updated meanwhile, and restores it without an error.
#
# Version    Litestream 0.5.10
# Behaviour  The program updates 1,000 scattered rows at a time while Litestream writes the snapshot (level 9) of 200 MB. The
#            restore ends with status 0, but its file fails quick_check. Without that snapshot, the same backup restores an
#            intact file. It depends on timing, so the script makes up to five attempts.
# Seen       the line of `expected`
#
# Needs micromamba and python3. Exit status 0: the behaviour is as above.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

expected='with the snapshot: damaged; without it: intact'

micromamba create -q -y -p "$work/env" -c conda-forge litestream=0.5.10 >/dev/null
cat >"$work/attempt.py" <<'PY'
import json, pathlib, random, shutil, sqlite3, subprocess, sys, time

program, root = sys.argv[1], pathlib.Path(sys.argv[2])
root.mkdir()
store, config = root / "store", root / "config.yml"
config.write_text(json.dumps({"logging": {"level": "error"}, "dbs": [
    {"path": str(root / "db"), "monitor-interval": "200ms", "replica": {"path": str(store), "sync-interval": "100ms"}}]}))
db = sqlite3.connect(root / "db", isolation_level=None, timeout=60)
db.executescript("""PRAGMA synchronous=OFF; CREATE TABLE t(id INTEGER PRIMARY KEY, version, v);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 1000000) INSERT INTO t SELECT i, 2, hex(randomblob(94)) FROM n;
    PRAGMA journal_mode=WAL; PRAGMA wal_autocheckpoint=0""")
process = subprocess.Popen([program, "replicate", "-config", config], stdout=subprocess.DEVNULL)
deadline = time.monotonic() + 120
while not any(store.glob("ltx/9/*.ltx")) and time.monotonic() < deadline:
    if any(store.glob("ltx/0/*.ltx")):
        db.execute(f"UPDATE t SET version = version + 1 WHERE id IN {tuple(random.sample(range(1, 1000001), 1000))}")
    time.sleep(0.2)
process.terminate()
process.wait()


def restored(name):
    subprocess.run([program, "restore", "-o", root / name, store.as_uri()], check=True, stdout=subprocess.DEVNULL)
    try:
        return "intact" if sqlite3.connect(root / name).execute("PRAGMA quick_check").fetchall() == [("ok",)] else "damaged"
    except sqlite3.DatabaseError:
        return "damaged"


first = restored("first")
shutil.rmtree(store / "ltx/9")
print(f"with the snapshot: {first}; without it: {restored('second')}")
shutil.rmtree(root)
PY

for attempt in 1 2 3 4 5; do
    seen=$(python3 "$work/attempt.py" "$work/env/bin/litestream" "$work/$attempt")
    echo "$seen"
    if [ "$seen" = "$expected" ]; then
        exit 0
    fi
done
exit 1
