"""Configuration means what it says, or is refused with its position (configuration.md)."""
import json
import os
import pathlib

import pytest

from harness import eventually, start_all, wait_members

MARK = b"\xef\xbb\xbf"
SECRET = "hunter2-0123456789abcdef"


def saved(cluster, name, content):
    """Writes a file as Notepad does, and returns its path."""
    text = content if isinstance(content, str) else json.dumps(content, indent=2)
    path = pathlib.Path(cluster.root, name)
    path.write_bytes(MARK + text.replace("\n", "\r\n").encode() + b"\r\n")
    return str(path)


def store(**keys):
    return {"type": "s3", "interval": "1h", **keys,
            "sub": {"endpoint": "$ENDPOINT", "bucket": "b", "path": "p", "access_key_id": "k", "secret_access_key": SECRET,
                    **keys.get("sub", {})}}


ANN = {"username": "ann", "password": SECRET, "perms": ["all"]}
REFUSALS = {
    "empty password": ("-auth", [{"username": "ann", "password": ""}], "line 4, column 5: this user has an empty password"),
    "repeated user": ("-auth", [ANN, ANN], "line 10, column 5: duplicate username ann, which is also in line 2"),
    "unknown permission": ("-auth", [ANN | {"perms": ["Query"]}], 'line 6, column 7: unknown permission "Query": did you mean "query"?'),
    "unknown key of a user": ("-auth", [ANN | {"expires": 1}], 'line 8, column 5: unknown key "expires"'),
    "hash of htpasswd": ("-auth", [ANN | {"password": "{SHA}" + "A" * 27 + "="}], "line 4, column 5: password is a hash, but not bcrypt"),
    "variable as password": ("-auth", [ANN | {"password": "${hunter2}"}], "line 4, column 5: this file has no variables"),
    "variable without braces": ("-auth", [ANN | {"password": "$hunter2"}], "line 4, column 5: this file has no variables"),
    "variable in a password": ("-auth", [ANN | {"password": "a-${PW:-hunter2}"}], "line 4, column 5: this file has no variables"),
    "colon": ("-auth", [ANN | {"username": "a:b"}], "line 3, column 5: a username with a colon cannot log in"),
    "comma": ("-auth", json.dumps([ANN])[:-1] + "\n,]", "line 2, column 1: JSON allows no comma before ]"),
    "misspelled encryption": ("-auto-backup", store(age_recipient_file="k"),
                              'line 4, column 3: unknown key "age_recipient_file": did you mean "age_recipients_file"?'),
    "nanoseconds": ("-auto-backup", store(interval=900), "line 3, column 3: interval is less than 1ms"),
    "archive is not on": ("-auto-backup", store(archive_interval="1s"), "line 4, column 3: archive_interval has no effect"),
    "key of another store": ("-auto-backup", store(sub={"dir": "/d"}), "line 10, column 5: dir is a key of the type file, not of s3"),
    "dollar sign": ("-auto-restore", store(sub={"secret_access_key": "a$hunter2"}), "line 9, column 28: this variable is not set"),
    "comment": ("-auto-restore", "// " + SECRET + "\n{}", "line 1, column 1: JSON has no comments"),
    "nested key": ("-cdc-config", {"endpoint": "stream", "tls": {"ca": "c"}}, 'line 4, column 5: unknown key "ca"'),
    "repeated key": ("-cdc-config", '{"endpoint": "stream",\n"Endpoint": "stdout"}', 'line 2, column 1: the key "Endpoint" is already'),
    "key of another mode": ("-disco-config", {"name": "localhost", "service": "s"}, 'line 3, column 3: unknown key "service"'),
    "type": ("-disco-config", {"name": "localhost", "port": "1"}, "line 3, column 3: port must be an integer"),
}


@pytest.mark.parametrize("case", REFUSALS)
def test_refusal_names_the_place_and_writes_nothing(cluster, case):
    flag, content, message = REFUSALS[case]
    path = saved(cluster, "file.json", content)
    discovery = ["-disco-mode=dns", "-bootstrap-expect=1"] if flag == "-disco-config" else []
    node = cluster.node("1", flags=[flag, path, *discovery])
    node.env = {"ENDPOINT": f"http://localhost:{node.http}", "RQLITE_DISCO_DNS_HOSTS": f"localhost:{node.raft}"}
    node.start().exits_with(1, f"{path}: {message}", 10)
    assert "hunter2" not in node.log()
    assert not os.path.exists(node.folder)


def test_utf16_is_refused_with_its_cause(cluster):
    path = pathlib.Path(cluster.root, "secret")
    path.write_text(SECRET + "\r\n", encoding="utf-16")
    cluster.node("1", flags=["-node-secret-file", str(path)]).start().exits_with(1, f"{path}: the file has NUL bytes, as text in UTF-16", 10)


def test_an_empty_file_does_not_mean_the_defaults(cluster):
    path = pathlib.Path(cluster.root, "disco.json")
    path.touch()
    node = cluster.node("1", flags=["-disco-mode=dns", "-bootstrap-expect=1", f"-disco-config={path}"])
    node.env = {"RQLITE_DISCO_DNS_HOSTS": f"localhost:{node.raft}"}
    node.start().exits_with(1, f"{path} is empty", 10)


def test_files_of_an_editor_and_variables_with_quotes(cluster):
    folder = pathlib.Path(cluster.root, 'a", "name": "\\b$c')
    backup = saved(cluster, "backup.json", '{"Type": "file", "interval": "100ms", "no_compress": $PLAIN,\n"sub": {"name": "db", "dir": "$FOLDER"}}')
    node = cluster.node("1", flags=["-auto-backup", backup, "-cdc-config", saved(cluster, "cdc.json", {"endpoint": "stream"}),
                                    "-auth", saved(cluster, "users.json", [{"username": "*", "perms": ["all"]}]),
                                    "-auth-jwt-key-file", saved(cluster, "jwt", "A" * 43)])
    node.env = {"FOLDER": str(folder), "PLAIN": "true"}
    node.start().wait_ready()
    node.execute("CREATE TABLE t(v)")
    eventually((folder / "db").exists, node.tail)
    assert (folder / "db").read_bytes().startswith(b"SQLite format 3")
    node.terminate()

    peers = saved(cluster, f"{node.folder}/raft/peers.json", [{"id": "1", "address": f"localhost:{node.raft}", "voter": True}])
    node.start().exits_with(1, f'{peers}: line 5, column 5: unknown key "voter"')
    saved(cluster, peers, [{"id": "1", "address": f"localhost:{node.raft}"}])
    node.start().wait_ready()
    eventually(lambda: not os.path.exists(peers), node.tail)


def test_a_byte_order_mark_does_not_change_a_node_secret(cluster):
    plain = pathlib.Path(cluster.root, "plain")
    plain.write_text(SECRET + "\n")
    first = cluster.start("1", flags=["-node-secret-file", str(plain)])
    second = cluster.node("2", flags=["-node-secret-file", saved(cluster, "marked", SECRET), f"-join=localhost:{first.raft}",
                                      "-join-attempts=2", "-join-interval=100ms"])
    start_all([second])
    wait_members([first, second], 2)


def test_invalid_credentials_are_not_reloaded(cluster):
    everyone = {"username": "*", "perms": ["all"]}
    path = saved(cluster, "users.json", [everyone])
    node = cluster.start(flags=["-auth", path])
    saved(cluster, path, [{"username": "ann", "password": ""}])
    eventually(lambda: "previous content stays in use: line 4, column 5: this user has an empty password" in node.log(), node.tail)
    node.execute("CREATE TABLE t(v)")
    eventually(lambda: ("credentials_refused", node.name) in node.conditions(), node.tail)
    saved(cluster, path, [everyone])
    eventually(lambda: ("credentials_refused", node.name) not in node.conditions(), node.tail)


def test_the_empty_value_of_an_unset_variable_is_refused(cluster):
    folder = f"{cluster.root}/unused"
    for command in ["-auth", ""], ["-node-secret-file="], ["-auto-restore", "file", "-restore-to", ""], ["backup", "restore", "-restore-index", "", "file"]:
        status, _, errors = cluster.run(*command, folder)
        assert (status, "is empty: give it a value" in errors) == (2, True), errors
    assert not os.path.exists(folder)


def test_a_password_can_have_dollar_signs(cluster):
    written = {"${PW}": r"\u0024{PW}", "$PW": r"\u0024PW", "pa$word": "pa$word", "$ecret!": "$ecret!", "$1": "$1"}
    users = ",".join(f'{{"username": "u{i}", "password": "{text}", "perms": ["query"]}}' for i, text in enumerate(written.values()))
    node = cluster.start(flags=["-auth", saved(cluster, "users.json", f'[{users}, {{"username": "*", "perms": ["ready", "status"]}}]')])
    for i, password in enumerate(written):
        assert node.request("GET", "/db/query?q=SELECT+1", user=f"u{i}:{password}").status == 200, password
