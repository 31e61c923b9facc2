"""No load is refused for a size that a database can have. tools/bench/large_restore.py shows it at real sizes."""
import socket
import subprocess

import pytest

from harness import ROOT, program


@pytest.mark.slow
@pytest.mark.parametrize("way", ["load", "boot", "auto-restore"])
def test_large_restore(way):
    subprocess.run([f"{ROOT}/tools/bench/large_restore.py", program("rqlited"), "--size", "8", "--by", way], check=True)


@pytest.mark.parametrize("size, text", [(15 << 40, b"space"), (16 << 40, b"larger than the limit")])
def test_only_the_disk_limits_a_load(cluster, size, text):
    with socket.create_connection(("127.0.0.1", cluster.start(flags=["-on-disk"]).http), 30) as s:
        s.sendall(f"POST /db/load HTTP/1.1\r\nHost: localhost\r\nContent-Length: {size}\r\n\r\nSQLite format 3".encode() + bytes(4096))
        assert text in s.recv(4096)
