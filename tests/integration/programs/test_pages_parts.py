"""COMMIT, PART and HOLD of include/internal/rq/wire/pages.h, from hostile clients."""
import socket
import struct

import pytest

from harness.checksum import crc32c
from harness.pages import COMMIT, HOLD, LOCK, PART, READ, RESERVE, reply, request, send

CRC_OF_ZEROS = 0x98F94189
TRANSACTION = 7 << 32


class Transaction:
    def __init__(self, node, database="default"):
        self.node, self.database, self.parts = node, database, 0
        self.version = reply(send(node, LOCK, database=database, transaction=TRANSACTION)).version

    def first_page(self):
        return reply(send(self.node, READ, self.version, struct.pack("<I", 1), self.database)).list[4:]

    def send_edits(self, operation, page_count, edits):
        response = send(self.node, operation, self.version, edits, self.database, transaction=TRANSACTION, new_page_count=page_count, part=self.parts)
        self.parts += 1
        return response

    def send(self, operation, page=0):
        """Sends that page as zeros, or none."""
        edits = struct.pack("<BIIH", 1, page, CRC_OF_ZEROS, 0) if page else b""
        return self.send_edits(operation, max(page, self.version.page_count), edits)


def forge_free_pages(node, database, count):
    """Commits a header with that number of free pages."""
    t = Transaction(node, database)
    page = bytearray(t.first_page())
    page[36:40] = struct.pack(">I", count)
    edit = struct.pack("<BIIHHH", 0, 1, crc32c(page), 8, 36, 4) + page[36:40]
    return t.send_edits(COMMIT, t.version.page_count, edit)


def commit_file(node, data):
    """Commits all pages of a database file, except the start of its header."""
    t = Transaction(node)
    data = t.first_page()[:24] + data[24:]
    pages = [data[at:at + 4096] for at in range(0, len(data), 4096)]
    edits = b"".join(struct.pack("<BIIHHH", 1, i + 1, crc32c(page), 4100, 0, 4096) + page for i, page in enumerate(pages))
    return t.send_edits(COMMIT, len(pages), edits)


def test_only_an_embedded_node_can_reserve_the_writer(cluster):
    node = cluster.start()
    assert send(node, RESERVE, Transaction(node).version, transaction=TRANSACTION).status == 400


def test_a_forged_number_of_free_pages_stops_no_other_database(cluster):
    node = cluster.start()
    assert node.request("PUT", "/databases/own").status == 201
    node.request("POST", "/databases/own/db/execute", ["CREATE TABLE t(n)"]).result()
    answer = forge_free_pages(node, "own", 1 << 30)
    node.execute("CREATE TABLE t(n)")
    assert "more free pages" in answer.text


@pytest.mark.parametrize("flags", [[], ["-on-disk"]])
def test_a_page_far_beyond_the_end_is_refused_at_once(cluster, flags):
    node = cluster.start(flags=flags)
    assert "not enough" in Transaction(node).send(PART, 1 << 30).text
    node.execute("CREATE TABLE t(n)")


def test_a_hold_cannot_name_another_database(cluster):
    node = cluster.start()
    for name in "own", "other":
        assert node.request("PUT", f"/databases/{name}").status == 201
    victim = Transaction(node, "other")
    hold = request(HOLD, victim.version, transaction=TRANSACTION)
    with socket.create_connection(("127.0.0.1", node.http), 30) as s:
        s.sendall(b"POST /databases/own/db/pages/write HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % len(hold) + hold)
        s.shutdown(socket.SHUT_WR)
        s.recv(1)
    assert victim.send(PART).status == 200
