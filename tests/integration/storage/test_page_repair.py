"""Pages of running nodes are damaged or unreadable. Results stay right, and the nodes repair each other."""
import os
import pathlib

from common import leader_first, series, wait_applied
from harness import until

PAGE, ROWS = 4096, 500  # one row in each page
ON_DISK = ["-on-disk", "-scrub-interval", "0"]


def filled(cluster, flags):
    nodes = leader_first(cluster, flags)
    nodes[0].execute(f"CREATE TABLE t AS SELECT zeroblob(4000) AS v FROM {series(ROWS)}")
    wait_applied(nodes)
    for node in nodes:
        assert node.request("POST", "/snapshot").status in (200, 204)
    return nodes


def overwrite(path, offset, data):
    os.chmod(path, 0o644)
    with open(path, "r+b") as f:
        f.seek(offset)
        f.write(data)


def check_rows(node):
    assert node.rows("SELECT sum(length(hex(v))) FROM t") == [[8000 * ROWS]]


def test_a_damaged_page_size_is_not_used(cluster):
    node = filled(cluster, ON_DISK)[1]
    node.kill()
    node.start().wait_ready()
    overwrite(f"{node.folder}/db.sqlite", 16, (2 * PAGE).to_bytes(2, "big"))
    check_rows(node)


def test_a_bad_sector_is_repaired(cluster):
    bad = pathlib.Path(cluster.root, "bad")
    node = filled(cluster, ON_DISK)[1]
    sector = f"{os.stat(f'{node.folder}/db.sqlite').st_ino} {30 * PAGE}"
    node.kill()
    node.preload("bad_sector", BAD_SECTOR=str(bad)).start().wait_ready()
    bad.write_text(sector)
    check_rows(node)
    assert not bad.exists()
    assert node.status("store.snapshot.repaired_pages") == 1

    node.kill()
    node.flags.remove("-on-disk")  # now the start reads all pages of that file
    bad.write_text(sector)
    node.start()
    until(lambda: "repaired: the database" in node.log_since_start(), node.tail)
    check_rows(node)
