"""COMMIT, PART and HOLD of include/internal/rq/wire/pages.h, from hostile clients."""
import socket
import struct

import pytest

from harness.checksum import crc32c

FORMAT = 2
READ, LOCK, COMMIT, PART, HOLD = 2, 3, 5, 6, 7
CRC_OF_ZEROS = 0x98F94189


class Transaction:
    def __init__(self, node, database="default"):
        self.node, self.path, self.version, self.parts = node, f"/databases/{database}/db/pages/write", bytes(28), 0
        self.version = node.request("POST", self.path, self.body(LOCK)).body[2:30]

    def body(self, operation, page_count=0):
        return bytes([FORMAT, operation]) + self.version + struct.pack("<QI", 7 << 32, page_count)

    def send(self, operation, page=0):
        """Sends that page as zeros, or none."""
        body = self.body(operation, max(page, *struct.unpack_from("<I", self.version, 24))) + struct.pack("<I", self.parts)
        self.parts += 1
        return self.node.request("POST", self.path, body + (struct.pack("<BIIH", 1, page, CRC_OF_ZEROS, 0) if page else b""))


def forge_free_pages(node, database, count):
    """Commits a header with that number of free pages."""
    t = Transaction(node, database)
    read = bytes([FORMAT, READ]) + t.version + struct.pack("<QII", 0, 0, 1)
    page = bytearray(node.request("POST", f"/databases/{database}/db/pages/read", read).body[-4096:])
    page[36:40] = struct.pack(">I", count)
    edit = struct.pack("<IBIIHHH", 0, 0, 1, crc32c(page), 8, 36, 4) + page[36:40]
    return node.request("POST", t.path, t.body(COMMIT, *struct.unpack_from("<I", t.version, 24)) + edit)


def commit_file(node, data):
    """Commits all pages of a database file, except the start of its header."""
    t = Transaction(node)
    read = bytes([FORMAT, READ]) + t.version + struct.pack("<QII", 0, 0, 1)
    data = node.request("POST", "/db/pages/read", read).body[-4096:][:24] + data[24:]
    pages = [data[at:at + 4096] for at in range(0, len(data), 4096)]
    edits = b"".join(struct.pack("<BIIHHH", 1, i + 1, crc32c(page), 4100, 0, 4096) + page for i, page in enumerate(pages))
    return node.request("POST", t.path, t.body(COMMIT, len(pages)) + bytes(4) + edits)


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
    with socket.create_connection(("127.0.0.1", node.http), 30) as s:
        s.sendall(b"POST /databases/own/db/pages/write HTTP/1.1\r\nHost: n\r\nContent-Length: 42\r\n\r\n" + victim.body(HOLD))
        s.shutdown(socket.SHUT_WR)
        s.recv(1)
    assert victim.send(PART).status == 200
