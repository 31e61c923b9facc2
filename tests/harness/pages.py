"""The messages of include/internal/rq/wire/pages.h, for tests that act as a client of the page protocol."""
import collections
import struct

FORMAT = 3
SYNC, READ, LOCK, UNLOCK, COMMIT, PART, HOLD, RESERVE, WAIT, COMPARE = 1, 2, 3, 4, 5, 6, 7, 8, 16, 17
NO_DATABASE, NOT_RESTORED = 6, 7  # results

Version = collections.namedtuple("Version", "cluster_id database_id index sum page_count")
Reply = collections.namedtuple("Reply", "flags version next_page list")
NO_VERSION = Version(0, 0, 0, 0, 0)
FIELDS = {
    SYNC: {"lease_id": "I"},
    READ: {"lease_id": "I"},
    WAIT: {"wait_ms": "I"},
    COMPARE: {"since_index": "Q", "first_page": "I"},
    LOCK: {"transaction": "Q", "lease_id": "I", "earlier_transaction": "Q", "only_if_free": "B"},
    COMMIT: {"transaction": "Q", "new_page_count": "I", "part": "I"},
    PART: {"transaction": "Q", "new_page_count": "I", "part": "I"},
    UNLOCK: {"transaction": "Q"},
    HOLD: {"transaction": "Q"},
    RESERVE: {"transaction": "Q"},
}


def request(operation, version=NO_VERSION, rest=b"", **fields):
    """Returns the body of a request. rest: its list. Omitted fields are 0."""
    layout = FIELDS[operation]
    assert fields.keys() <= layout.keys()
    values = [fields.get(name, 0) for name in layout]
    return struct.pack("<BB4QI" + "".join(layout.values()), FORMAT, operation, *version, *values) + rest


def send(node, operation, version=NO_VERSION, rest=b"", database=None, **fields):
    """Returns the HTTP response."""
    prefix = f"/databases/{database}" if database else ""
    endpoint = "write" if LOCK <= operation < WAIT else "read"
    return node.send("POST", f"{prefix}/db/pages/{endpoint}", request(operation, version, rest, **fields), "application/octet-stream")


def result(response):
    """Returns 0 for a reply, or the kind of failure."""
    assert response.body[0] == FORMAT, response
    return response.body[1]


def reply(response):
    """Decodes a successful response."""
    assert response.status == 200, response
    assert result(response) == 0
    head = struct.Struct("<2xB4QII")
    flags, *version, next_page = head.unpack_from(response.body)
    return Reply(flags, Version(*version), next_page, response.body[head.size:])
