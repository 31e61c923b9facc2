"""Each kind of frame on the Raft port of a node with credentials, from a sender without a password and from a user who may
only read. A new kind in wire.h needs a row in FRAMES."""
import contextlib
import pathlib
import re
import struct
import typing

import pytest

from harness import ROOT, until
from integration.cluster.test_raft_port import UNKNOWN_NODE, Connection, forward, frame, identity_of, text

USERS = ({"username": "admin", "password": "a", "perms": ["all"]}, {"username": "reader", "password": "r", "perms": ["query"]},
         {"username": "*", "perms": ["ready", "status"]})
ROW = "a private value"
DENIED, NOT_A_MEMBER = 28, 23  # src/format/wire/wire_rc.c


def kinds():
    """{name: number} of enum wire_kind"""
    header = pathlib.Path(ROOT, "include/internal/rq/wire.h").read_text()
    body = re.sub(r"/\*.*?\*/", "", header.split("enum wire_kind {")[1].split("WIRE_KIND_MAX_")[0], flags=re.DOTALL)
    found, number = {}, 0
    for name, given in re.findall(r"WIRE_(\w+)(?: = (\d+))?", body):
        found[name] = number = int(given) if given else number + 1
    return found


KINDS = kinds()
NAMES = {number: name for name, number in KINDS.items()}


class Sender(typing.NamedTuple):
    name: str
    id: int
    store_id: int
    to: int = 0  # the id of the receiver
    user: str = ""
    password: str = ""

    def hello(self):
        return struct.pack("<HHQQQQQ", 10, 12, 0, self.store_id, self.id, self.to, 0) + b"".join(
            map(text, (self.name, "localhost:1", "http://localhost:1", "v10.0.0", "any"))) + struct.pack("<Q", 1)

    def credentials(self):
        return text(self.user) + text(self.password)

    def join(self, voter):
        return struct.pack("<QBQ", self.store_id, voter, 1) + text(self.name) + text("localhost:1") + self.credentials()

    def forward(self, sql, kind=1, command_kind=1):
        return forward(sql, 0, self.user, self.password, kind=kind, command_kind=command_kind)[16:]

    def append(self):
        """A heartbeat of a leader in a later term."""
        return struct.pack("<BBHI9Q", 5, 0, 0, 0, self.id, self.to, 1000, 0, 0, 0, 0, 0, 0)


def answer(_):
    return bytes(2 + 8) + text("") + text("")


def nothing(_):
    return b""


IGNORED, CLOSED = None, "closed"
# kind: (the body, the reply). A reply is its kind, with the error code if it has one.
FRAMES = {
    "HELLO": (Sender.hello, CLOSED),
    "CHALLENGE": (lambda _: bytes(16), CLOSED),
    "BYE": (nothing, CLOSED),
    "RAFT": (Sender.append, IGNORED),
    "FORWARD_REQ": (lambda s: s.forward("DELETE FROM t"), ("FORWARD_RES", DENIED)),
    "JOIN_REQ": (lambda s: s.join(voter=False), ("JOIN_RES", DENIED)),
    "NOTIFY_REQ": (lambda s: s.join(voter=True), ("NOTIFY_RES", DENIED)),
    "REMOVE_REQ": (lambda s: text("replica") + s.credentials(), ("REMOVE_RES", DENIED)),
    "STEPDOWN_REQ": (lambda s: text("") + s.credentials(), ("STEPDOWN_RES", DENIED)),
    "UPGRADE_REQ": (lambda s: struct.pack("<I", 3) + s.credentials(), ("UPGRADE_RES", DENIED)),
    "INDEX_REQ": (nothing, ("INDEX_RES", NOT_A_MEMBER)),
    "SNAPSHOT_REQ": (lambda _: struct.pack("<QQIBBI", 0, 0, 0, 8, 0, 0), IGNORED),
    "PAGE_REQ": (lambda _: struct.pack("<IIQ", 2, 0, 0), IGNORED),
    "CATALOG_REQ": (lambda _: bytes(16), IGNORED),
    "ENTRIES_REQ": (lambda _: struct.pack("<QQ", 1, 5), IGNORED),
    "DRAIN_REQ": (nothing, IGNORED),
    "CDC": (lambda _: bytes(25), IGNORED),
    "SEEN_AT": (lambda s: struct.pack("<Q", s.id) + text("127.0.0.1:1"), IGNORED),
    # These have no data, and describe only the node itself.
    "META_REQ": (nothing, ("META_RES",)),
    "IDENTITY_REQ": (nothing, ("IDENTITY_RES",)),
    "PING": (nothing, ("PONG",)),
    "SPEED": (lambda _: bytes(83), ("SPEED",)),
    **dict.fromkeys(("JOIN_RES", "NOTIFY_RES", "REMOVE_RES", "STEPDOWN_RES", "UPGRADE_RES", "REFUSED"), (answer, IGNORED)),
    **dict.fromkeys(("FORWARD_RES", "FORWARD_PART", "FORWARD_PULL", "META_RES", "INDEX_RES", "SNAPSHOT_RES", "PAGE_RES", "CATALOG_RES",
                     "ENTRIES_RES", "IDENTITY_RES", "DRAIN_RES", "PONG", "HANDOVER", "HEALTH", "WRITER_LOST"), (lambda _: bytes(32), IGNORED)),
}


def test_each_kind_has_a_row():
    assert sorted(FRAMES) == sorted(KINDS)


def send(cluster, node, sender, kind, body):
    """Sends one frame on a new connection, after the handshake."""
    connection = cluster.enter_context(contextlib.closing(Connection(node.raft)))
    connection.send(frame(KINDS["HELLO"], sender.hello()))
    assert NAMES[connection.frame()[0]] == "HELLO"
    connection.send(frame(KINDS[kind], body, 1))
    return connection


def received(connection):
    """Ends the connection, and returns what has arrived, without the notice that the sender is no member."""
    with contextlib.suppress(OSError):
        connection.send(frame(KINDS["BYE"], b""))
    return [(NAMES[kind], body) for kind, body in iter(connection.frame, None) if NAMES[kind] != "REFUSED"]


def await_reply(connection, kind):
    for number, body in iter(connection.frame, None):
        if NAMES[number] == kind:
            return body
    raise AssertionError(f"the connection was closed before {kind}")


def identity_at(node, stranger):
    with contextlib.closing(Connection(node.raft)) as connection:
        connection.send(frame(KINDS["HELLO"], stranger.hello()))
        store_id, number = struct.unpack_from("<QQ", connection.frame()[1], 12)
    return Sender(node.name, number, store_id)


def test_no_frame_gives_data_or_membership(cluster):
    flags = cluster.credentials("users.json", *USERS)
    node = cluster.start(flags=flags)
    replica = cluster.start("replica", flags=[*flags, "-raft-non-voter", "-join-as=admin", "-join", f"localhost:{node.raft}"])
    node.request("POST", "/db/execute", ["CREATE TABLE t(a)", ["INSERT INTO t VALUES(?)", ROW]], user="admin:a")
    assert node.request("POST", "/snapshot?trailing_logs=1", user="admin:a").status == 200
    stranger = Sender(UNKNOWN_NODE, identity_of(cluster)[1], 77)
    stranger = stranger._replace(to=identity_at(node, stranger).id)
    member = identity_at(replica, stranger._replace(to=0))._replace(to=stranger.to)
    replica.kill()
    term = node.status("store.raft.term")
    reader = stranger._replace(user="reader", password="r")

    for sender in stranger, reader, member._replace(store_id=77):
        connections = {kind: send(cluster, node, sender, kind, body(sender)) for kind, (body, _) in FRAMES.items()}
        # A member gets replies to the same requests. By then, the earlier ones would have been answered too.
        for kind in "SNAPSHOT", "PAGE", "CATALOG":
            await_reply(control := send(cluster, node, member, f"{kind}_REQ", FRAMES[f"{kind}_REQ"][0](member)), f"{kind}_RES")
            received(control)
        for kind, (_, expected) in FRAMES.items():
            if expected == CLOSED:
                assert connections[kind].frame() is None, (kind, sender)
            elif expected is not IGNORED:
                body = await_reply(connections[kind], expected[0])
                assert expected[1:] in ((), struct.unpack_from("<H", body + bytes(2))), (kind, sender, body)
                assert ROW.encode() not in body
            # The leader measures its link to each node that has the name of a member.
            assert [name for name, _ in received(connections[kind]) if name != "SPEED"] == [], (kind, sender)

    def query(sender):
        return await_reply(send(cluster, node, sender, "FORWARD_REQ", sender.forward("SELECT a FROM t", kind=2, command_kind=3)), "FORWARD_RES")

    assert struct.unpack_from("<H", query(stranger)) == (DENIED,)
    assert ROW.encode() in query(reader)
    assert node.ready()
    assert node.status("store.raft.term") == term
    assert sorted(each["id"] for each in node.status("store.nodes")) == ["1", "replica"]
    send(cluster, node, member, "RAFT", member.append())
    until(lambda: node.status("store.raft.term") > term, "the same message of a member counts")


@pytest.mark.parametrize("kind", ["secret", "proof"])
def test_no_frame_passes_without_the_secret(cluster, kind):
    """With "proof", the sender has begun with a challenge, but cannot answer that of the node."""
    node = cluster.start(flags=[*cluster.credentials("users.json", *USERS), *cluster.secret()])
    for sender in Sender(UNKNOWN_NODE, 1, 77), Sender(UNKNOWN_NODE, 1, 77, user="reader", password="r"):
        for name, (body, _) in FRAMES.items():
            with contextlib.closing(Connection(node.raft)) as connection:
                if kind == "proof":
                    connection.send(frame(KINDS["CHALLENGE"], bytes(16)))
                    await_reply(connection, "CHALLENGE")
                connection.send(frame(KINDS[name], body(sender), 1))
                reply = connection.frame()
            expected = {"HELLO": "REFUSED", "CHALLENGE": "CHALLENGE" if kind == "secret" else None}.get(name)
            assert (reply and NAMES[reply[0]]) == expected, (name, sender)


def test_a_read_replica_cannot_become_a_founding_voter(cluster):
    users = {"username": "replica", "password": "r", "perms": ["join-read-only"]}, USERS[2]
    node = cluster.expecting(2, more=cluster.credentials("users.json", *users))[0].start()
    sender = Sender(UNKNOWN_NODE, identity_of(cluster)[1], 77, user="replica", password="r")
    until(lambda: "mux serving" in node.log(), node.tail)
    reply = await_reply(send(cluster, node, sender, "NOTIFY_REQ", sender.join(voter=False)), "NOTIFY_RES")
    assert struct.unpack_from("<H", reply) == (DENIED,)
