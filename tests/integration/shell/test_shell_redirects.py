"""A gateway redirects the shell to its login page (reference/shell.md, "Several nodes, redirects, repetition")."""
import contextlib
import sqlite3

from harness.fake_node import FakeNode, Reply
from integration.shell.test_shell_requests import play


def test_a_file_that_a_login_page_has_received_is_not_restored(tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "file.db")) as file:
        file.execute("CREATE TABLE t(v)")
    with FakeNode({"POST /login": Reply(200, b"<html>")}, version=None) as page, FakeNode() as gateway:
        gateway.replies["POST /db/load"] = Reply(301, b"", {"Location": f"http://127.0.0.1:{page.port}/login"})
        done = play(gateway, ".restore file.db", folder=tmp_path)
    assert page.requests
    assert b"successfully" not in done.out
    assert b"redirects to a server that is no node" in done.out + done.err
