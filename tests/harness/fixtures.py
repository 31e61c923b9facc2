"""The recorded data of each release, in tests/fixtures/RELEASE (docs/internals/formats.md). harness.recording makes it."""
import json
import pathlib
import re
import struct
import tarfile

from . import stores
from .node import ROOT

FOLDER = pathlib.Path(ROOT, "tests/fixtures")
NODE_FLAGS = ["-on-disk", "-cdc-config", "stream"]


def releases():
    """The folders, oldest first."""
    return sorted(FOLDER.glob("*.*.*"), key=lambda path: [int(part) for part in path.name.split(".")])


def unpack(cluster, release):
    """Creates the data directory `node`, the backup `store` and `mount` with its `replicas` in cluster.root; from release 1.3 on also
    the folders of recording.succession. Returns their content."""
    with tarfile.open(release / "files.tar.xz") as archive:
        archive.extractall(cluster.root)
    return json.loads((release / "content.json").read_text())


def backup_config(cluster, store="store", **keys):
    return stores.config(cluster, f"{store}-config", type="file", sub={"dir": f"{cluster.root}/{store}", "name": "db"}, **keys)


def databases(node):
    def rows(name):
        return node.request("POST", f"/databases/{name}/db/query?level=linearizable", ["SELECT v FROM t"], 60).rows()

    node.rows("SELECT 1", "linearizable")  # the list is complete when the log is applied
    return {d["name"]: {"rows": [v for v, in rows(d["name"])], "limits": d["limits"]} for d in node.request("GET", "/databases").json()["databases"]}


def changes(node):
    lines = map(json.loads, node.request("GET", "/db/changes?after=0&nofollow").text.splitlines())
    return [line for line in lines if line.get("events")]


def leases(node):
    return [[lease[key] for key in ("name", "holder", "index")] for lease in node.request("GET", "/leases").json()["leases"]]


def trash(node):
    return [[database[key] for key in ("id", "name", "removed")] for database in node.request("GET", "/trash").json()["databases"]]


def migrations(node):
    keys = "database", "id", "state", "base", "fork", "rows", "error"
    return [[migration.get(key) for key in keys] for migration in node.request("GET", "/migrations").json()["migrations"]]


def merged_segments(root):
    """The field `b` of their names has the number of their parts (internals/backups.md, "Objects")."""
    return [path for path in pathlib.Path(root).glob("store/db.archive/[!.]*.log*") if path.name.split("-")[8] != "0"]


def keyed_write(node):
    return node.request("POST", "/db/execute", ["INSERT INTO t VALUES('once')"], 60, headers={"Idempotency-Key": "key"})


def layout(root):
    """Returns what all runs of recording.stored have in common: the forms of the names, and the versions and sizes in the heads."""
    found = set()
    for path in (path for top in ("node", "store") for path in pathlib.Path(root, top).rglob("*") if path.is_file()):
        name, data = re.sub(r"\b[0-9a-f]+\b(?=[-./])", "N", str(path.relative_to(root))), path.read_bytes()
        if path.suffix == ".seg":
            found.add((name, data[:12], any(data[84:512])))
        elif path.stem == "hard":
            found.add((name, data[:12], any(data[80:512]), len(data)))
        elif path.stem == "record" and any(data[:8]):
            found.add((name, data[:12], any(data[144:512]), struct.unpack_from("<I", data, 72), data[512:516], data[532:536]))
        elif path.stem == "catalog":
            found.add((name, data[:4]))
        elif path.suffix == ".changes" and data:
            found.add((name, data.find(b'{"index"') in (16, -1)))  # a checksum can contain a brace
        elif {".image", ".manifest", ".log"} & set(path.suffixes) and not path.name.startswith("."):
            found.add((name, data[8:10]))
        elif path.parent.name == "owner":
            found.add((name, data[:2]))
        elif path.stem == "format" or path.suffix == ".sums":
            found.add((name, len(data)))
    return found


# The files that define stored or sent numbers, and a pattern for the enums with them.
NUMBERS = {
    "include/internal/rq/wire.h": r"^enum wire_|WIRE_CMD_|WIRE_VERSION|WIRE_SETTING_",
    "include/internal/rq/wire/*.h": r"^enum wire_|WIRE_DELTA_|_FORMAT_MIN|CLUSTER_VERSION_|WIRE_PAGES_ALL_CHANGED|WIRE_PAGE_FROM",
    "include/internal/rq/raft.h": r"^enum raft_(msg|entry)_",
    "include/internal/rq/archive.h": r"^enum archive_(kind|manifest_flag)",
    "include/internal/rq/health.h": r"^enum health_kind",
    "src/format/wire/*.c": r"VERSION|\b(FORMER_)?FLAG_|\bHAS_|\bREFUSED",
    "src/storage/*/*_format.h": r"VERSION|^enum \w+_(type|kind)",
    "src/storage/catalog/catalog.c": r"\bHAS_",
    "src/storage/catalog/catalog_files.c": "MAGIC",
    "src/storage/cdc/cdc_store.c": "AT_LEN",
    "src/storage/db/snapshot/db_snapshot.c": "MAGIC",
    "src/node/snapshot/snapshot_state.c": "MAGIC|AT_",
    "src/service/backup/archive/archive_file.c": "VERSION",
}
NOT_ENCODED = r"_$|KINDS$|_COUNT$|(?<!VERSION)(?<!FORMAT)_MAX$|^SEGMENTS_RETAINED$|^WIRE_REPETITION_|^WIRE_PAGES_(NOT_SENT|NO_RESPONSE|WRONG_SERVER)$"


def numbers():
    """Returns {"file NAME": value} from the sources. Constants that are computed from others are left out."""
    found = {}
    for files, pattern in NUMBERS.items():
        paths = sorted(pathlib.Path(ROOT).glob(files))
        assert paths, f"{files} has moved"
        for path in paths:
            source = re.sub(r"/\*.*?\*/", "", path.read_text(), flags=re.S)
            for enum in re.finditer(r"enum \w* ?\{(.*?)\}", source, re.S):
                if re.search(pattern, enum[0]):
                    found |= {f"{path.name} {name}": value for name, value in _members(enum[1]) if not re.search(NOT_ENCODED, name)}
    return found


def frame_kinds():
    """Returns {name: number} from the sources."""
    source = re.sub(r"/\*.*?\*/", "", pathlib.Path(ROOT, "include/internal/rq/wire.h").read_text(), flags=re.S)
    return {name: value for name, value in _members(re.search(r"enum wire_kind \{(.*?)\}", source, re.S)[1]) if not name.endswith("_")}


def _members(body):
    value = -1
    for name, given in re.findall(r"(\w+)\s*(?:=\s*([^,]*[^,\s]))?\s*(?:,|$)", body):
        if shift := re.fullmatch(r"1 << (\d+)", given):
            given = str(1 << int(shift[1]))
        if re.fullmatch(r"|\d\w*", given):
            value = int(given, 0) if given else value + 1
            yield name, value
