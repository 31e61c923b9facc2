#!/usr/bin/env python3
"""Writes the tables of flags, errors and metrics into the manual, from the program and its source.

usage: tools/site/tables.py [--check] BUILD

BUILD is a folder with rqlited. With --check, nothing is written, and the exit status is 1 if a page is out of date."""
import argparse
import json
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from dataclasses import dataclass

ROOT = pathlib.Path(__file__).resolve().parents[2]
MARKDOWN_MARKS = r"(<!-- generated: \w+ -->\n).*?(<!-- end -->\n)"
ROFF_MARKS = r'(\.\\" generated: \w+\n).*?(\.\\" end\n)'


@dataclass
class Flag:
    name: str
    kind: str  # empty for a boolean
    meaning: str
    default: str


def table(heads: list[str], rows: list[list[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (heads, *rows)]
    return "\n".join([lines[0], "|---" * len(heads) + "|", *lines[1:]]) + "\n"


def flag_groups(rqlited: pathlib.Path) -> dict[str, list[Flag]]:
    usage = subprocess.run([rqlited, "help", "flags"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True).stdout
    groups = {}
    for group in usage.split("\n\n")[1:]:
        flags = re.findall(r"^  (-\S+) ?(\w*)\n      (.*?)(?: \(default (.*)\))?$", group, re.M)
        groups[group.partition("\n")[0]] = [Flag(*fields) for fields in flags]
    return groups


def flags_markdown(groups: dict[str, list[Flag]]) -> str:
    def row(flag: Flag) -> list[str]:
        meaning = re.sub(r"(?<![\w-])-[a-z][a-z-]+|\*", r"`\g<0>`", flag.meaning)
        return [f"`{f'{flag.name} {flag.kind}'.strip()}`", flag.default and f"`{flag.default}`", meaning]

    return "".join(f"\n## {title}\n\n" + table(["Flag", "Default", "Meaning"], [row(f) for f in flags]) for title, flags in groups.items()) + "\n"


def flags_roff(groups: dict[str, list[Flag]]) -> str:
    lines = []
    for title, flags in groups.items():
        lines.append(f".SS {title}")
        for flag in flags:
            head = f'.BI {flag.name} " {flag.kind}"' if flag.kind else f".B {flag.name}"
            lines += [".TP", head, flag.meaning + (flag.default and f" (default {flag.default})")]
    return "\n".join(lines).replace("-", "\\-").replace("…", "\\&...") + "\n"


def errors_markdown() -> str:
    advice = {"TEMPORARY": "yes", "LASTING": "only by step 3", "FINAL": "no"}
    source = (ROOT / "src/format/wire/wire_failure.c").read_text(encoding="utf-8")
    codes = re.findall(r'^    /\* ([A-Z](?:(?!\*/).)*) \*/\n    \{ERR_\w+, (\w+), "(\w+)"\}', source, re.M | re.S)
    rows = [[f"`{code}`", re.sub(r"\n +\* ?", " ", meaning).strip(), advice[prospect]] for meaning, prospect, code in codes]
    rows.sort(key=lambda row: list(advice.values()).index(row[2]))
    return "\n" + table(["`X-Rqlite-Error`", "Meaning", "Repeat"], rows) + "\n"


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def scrape_when_ready(address: str) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    deadline = time.monotonic() + 60
    while True:
        try:
            for path, body in (("db/execute", b'["CREATE TABLE IF NOT EXISTS t(x)"]'), ("snapshot", b""), ("auto-backup", b"")):
                opener.open(f"http://{address}/{path}", body, timeout=30).close()
            with opener.open(f"http://{address}/metrics", timeout=30) as response:
                text = str(response.read().decode())
            if "snapshot_age_seconds" in text:  # the node measures its disk in the background, so this one comes last
                return text
        except OSError:
            pass
        assert time.monotonic() < deadline, "the node has not shown all its metrics"
        time.sleep(0.1)


def metrics_markdown(rqlited: pathlib.Path) -> str:
    """A node has the metrics of a service only while that runs, so this one gets all services."""
    with tempfile.TemporaryDirectory() as folder:
        backup = {"type": "file", "interval": "1h", "archive": True, "sub": {"dir": f"{folder}/store", "name": "db"}}
        pathlib.Path(folder, "backup.json").write_text(json.dumps(backup), encoding="utf-8")
        subprocess.run([rqlited, "cluster", "init", f"{folder}/keys", "localhost"], capture_output=True, check=True)
        address = free_address()
        flags = ["-http-addr", address, "-raft-addr", free_address(), "-auto-backup", "backup.json", "-cdc-config", "stdout",
                 "-node-cert", "keys/node-localhost.pem", "-node-key", "keys/node-localhost.key"]
        with subprocess.Popen([rqlited, *flags, "data"], cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as node:
            try:
                text = scrape_when_ready(address)
            finally:
                node.kill()
    families = sorted(re.findall(r"^# HELP rqlited_(\w+) (.*)\n# TYPE \w+ (\w+)", text, re.M))
    return "\n" + table(["Metric", "Type", "Meaning"], [[f"`{name}`", kind, meaning] for name, meaning, kind in families]) + "\n"


def update(page: str, marks: str, content: str, only_checks: bool) -> bool:
    """Returns whether the page was up to date."""
    path = ROOT / "docs" / page
    old = path.read_text(encoding="utf-8")
    new, count = re.subn(marks, lambda found: found[1] + content + found[2], old, flags=re.S)
    assert count == 1, f"{page} lacks its marks"
    if new != old and only_checks:
        print(f"docs/{page} is out of date: run tools/site/tables.py")
    elif new != old:
        path.write_text(new, encoding="utf-8")
    return new == old


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, usage=argparse.SUPPRESS)
    parser.add_argument("--check", action="store_true")
    parser.add_argument("build", type=pathlib.Path)
    options = parser.parse_args()
    rqlited = options.build.resolve() / "rqlited"
    groups = flag_groups(rqlited)
    pages = [("reference/flags.md", MARKDOWN_MARKS, flags_markdown(groups)), ("man/rqlited.1", ROFF_MARKS, flags_roff(groups)),
             ("reference/errors.md", MARKDOWN_MARKS, errors_markdown()), ("reference/metrics.md", MARKDOWN_MARKS, metrics_markdown(rqlited))]
    were_current = [update(page, marks, content, options.check) for page, marks, content in pages]
    return 1 if options.check and not all(were_current) else 0


if __name__ == "__main__":
    sys.exit(main())
