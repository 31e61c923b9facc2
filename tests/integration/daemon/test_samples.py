"""/metrics/samples and /metrics/metadata (reference/monitoring.md, "Counters of rqlite")."""
import datetime
import urllib.parse

import pytest

from harness import eventually


def samples(node, **query):
    return node.request("GET", "/metrics/samples?" + urllib.parse.urlencode(query))


def test_a_sample_has_the_described_metrics_and_is_selected_by_its_time(cluster):
    node = cluster.start()
    first = eventually(lambda: samples(node).json()["values"], "the first sample")[0]
    metadata, variables = node.request("GET", "/metrics/metadata").json(), node.request("GET", "/debug/vars").json()
    assert {space: set(each) for space, each in first["values"].items()} == {space: set(each) for space, each in metadata.items()}
    for space in set(metadata) - {"raft", "runtime", "store.files"}:
        assert set(metadata[space]) <= set(variables[space]), "a metric would always be 0"
    assert metadata["store.files"]["wal_size"]["unit"] == "By"
    assert first["values"]["runtime"]["memstats.Sys"] > 0
    assert samples(node).headers["Cache-Control"] == "no-store"

    time = datetime.datetime.fromisoformat(first["timestamp"]).astimezone(datetime.timezone(datetime.timedelta(hours=2)))
    earlier = time - datetime.timedelta(microseconds=1)
    assert samples(node, at=time.isoformat()).json()["values"] == [first]
    assert samples(node, at=earlier.isoformat()).status == 404
    assert first in samples(node, since=earlier.isoformat()).json()["values"]
    assert first not in samples(node, since=first["timestamp"]).json()["values"]
    for query in {"at": "now"}, {"since": "1"}, {"at": first["timestamp"], "since": first["timestamp"]}:
        assert samples(node, **query).status == 400


@pytest.mark.slow
def test_later_samples_show_the_requests(cluster):
    node = cluster.start()
    for _ in range(3):
        node.execute("CREATE TABLE IF NOT EXISTS t(x)")
    now = samples(node).json()["time"]
    later = eventually(lambda: samples(node, since=now).json()["values"], "another sample", 30)[0]["values"]
    assert (later["http"]["executions"], later["raft"]["role"]) == (3, "Leader")
    assert later["store.files"]["database_size"] == 8192
