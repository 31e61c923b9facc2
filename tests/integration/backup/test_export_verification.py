"""The export is verified and repaired, and `backup verify` restores the newest moment (use/backups.md, "Keep the private key off the nodes")."""
import ctypes
import gzip
import os
import struct
import subprocess

import pytest

from harness import eventually, stores
from harness.checksum import crc32c
from integration.backup.test_verification import ARCHIVE, Backup


def flipped(content, at):
    return content[:at] + bytes([content[at] ^ 1]) + content[at + 1:]


DEFECTS = [lambda content: flipped(content, len(content) // 2), lambda content: content[:len(content) // 2], lambda _: None]


def export_path(b):
    return max(b.folder.parent.glob("*db"))


def spoil(b, defect):
    """Returns the new content of the newest export; None if it is deleted."""
    if b.s3:
        stored = b.s3.get_object(Bucket="nightly", Key="db")
        if (content := defect(stored["Body"].read())) is None:
            b.s3.delete_object(Bucket="nightly", Key="db")
        else:
            b.s3.put_object(Bucket="nightly", Key="db", Body=content, Metadata=stored["Metadata"])
    elif (content := defect(export_path(b).read_bytes())) is None:
        export_path(b).unlink()
    else:
        (b.root / "new").write_bytes(content)
        os.replace(b.root / "new", export_path(b))
    return content


def await_intact(b, runs_with_problems=0):
    def is_intact():
        status = b.node.status().get("auto_backups", {}).get("verification", {})
        return (status.get("problem_count") == 0 and status["runs_with_problems"] >= runs_with_problems
                and not any("export" in text for text in status["warnings"]))
    eventually(is_intact, b.node.tail, 60)


@pytest.mark.parametrize(("server", "keys"), [
    (None, {"encrypted": True}), (None, {"no_compress": True}), pytest.param(None, {}, marks=pytest.mark.slow),
    pytest.param(None, {"timestamp": True}, marks=pytest.mark.slow), pytest.param("minio", {"encrypted": True}, marks=pytest.mark.slow)])
def test_a_lost_export_is_reported_and_uploaded_again(cluster, server, keys):
    b = Backup(cluster, server, export=True, verify_interval="200ms", **keys)
    b.snapshot()
    await_intact(b)
    for defect in DEFECTS:
        b.node.terminate()
        content = spoil(b, defect)
        assert b.tool("verify", "-no-restore")["error"].startswith("the export ")
        b.node.start().wait_ready()
        await_intact(b, 1)
        assert server or not content or content in [path.read_bytes() for path in b.folder.glob("*.replaced")]
    b.node.terminate()
    assert b.tool("verify", *b.key)["export"] == {"intact": True, "not_decrypted": False}


def test_an_intact_backup_of_another_program_is_reported_and_stays(cluster):
    b = Backup(cluster, export=True, verify_interval="200ms")
    b.snapshot()
    await_intact(b)
    foreign = spoil(b, lambda _: gzip.compress(b"CREATE TABLE other(v);"))
    eventually(lambda: b.node.log().count("it was replaced by another backup") > 3, b.node.tail, 60)
    assert export_path(b).read_bytes() == foreign


def test_the_program_age_converts_every_object(cluster):
    b = Backup(cluster, encrypted=True, export=True, **ARCHIVE)
    b.snapshot("shop", "gone")
    b.drop("gone")
    b.snapshot("shop")
    b.write("shop")
    b.archived()
    b.node.terminate()
    old, b.key[1] = b.key[1], b.new_key("new")
    assert {name.split(".")[1] for name in b.names()} >= {"image", "manifest", "log", "end"}
    for path in [*b.folder.glob("*.age.v?"), export_path(b)]:
        plain = subprocess.check_output(["age", "-d", "-i", old, path])
        path.write_bytes(subprocess.check_output(["age", "-R", b.root / "new.pub"], input=plain))
    assert stores.rows_of(plain) == b.state()["default"]
    result = b.tool("verify", *b.key)
    assert result["ok"], result
    assert result["clusters"][0]["restored_index"] >= max(b.model)
    assert "content is intact" in result["export"]["warning"]
    assert b.restore()[1] == b.state()


def records_of(segment):
    """Yields the version, kind and content of each record (archive_file.c)."""
    while segment:
        length, version, kind, is_packed = struct.unpack_from("<IBBB", segment, 4)
        content, segment = segment[11:11 + length], segment[11 + length:]
        if is_packed:
            out = ctypes.create_string_buffer(100_000)
            length = ctypes.CDLL("libzstd.so.1").ZSTD_decompress(out, ctypes.c_size_t(len(out)), content, ctypes.c_size_t(length))
            content = out.raw[:length]
        yield version, kind, content


def segment_of(*records):
    result, crc = b"", 0
    for version, kind, content in records:
        record = struct.pack("<IBBB", len(content), version, kind, 0) + content
        crc = crc32c(record, crc)
        result += struct.pack("<I", crc) + record
    return result


def test_an_entry_that_does_not_apply_is_found(cluster):
    b = Backup(cluster, **ARCHIVE)
    b.snapshot("shop")
    b.write("shop")
    b.archived()
    b.write("shop")
    b.archived()
    b.node.terminate()
    before, last = [name for name in b.names() if ".log" in name][-2:]
    (version, kind, entry), end = records_of(b.get(before))
    successor = next(records_of(b.get(last)))[2]
    b.put(before, segment_of((version, kind, entry[:8] + successor[8:]), end))  # it keeps only its index
    assert b.tool("verify", "-no-restore")["ok"]
    result = b.tool("verify")
    assert "fails: the database shop" in result["error"]
    assert result["clusters"][0]["lacks_newest"]


def test_the_last_verification_is_known_after_a_restart(cluster):
    b = Backup(cluster, verify_interval="200ms")
    b.snapshot()
    eventually(lambda: b.node.status("auto_backups.verification")["runs"] > 1, b.node.tail, 60)
    b.node.terminate()
    with open(b.config, "r+", encoding="utf-8") as f:
        text = f.read().replace("200ms", "1440m")
        f.seek(0)
        f.write(text)
    note, = b.folder.glob("*-verification.note")
    before = note.read_bytes()
    b.node.start().wait_ready()
    eventually(lambda: note.read_bytes() != before, b.node.tail, 60)  # it is overdue
    status = b.node.status("auto_backups.verification")
    b.node.kill()
    b.node.start().wait_ready()
    await_intact(b)
    assert b.node.status("auto_backups.verification") == {**status, "runs": 0}
    assert "\nrqlited_backup_verified_seconds 0\n" not in b.node.request("GET", "/metrics").text
