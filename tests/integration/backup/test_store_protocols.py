"""Backups and restores agree with the rules of S3 and Google Cloud Storage (reference/backups.md, "Object stores" and "The export" and "Restores").
Tests that have to wait for a repeated request are slow; tests/unit/objstore/test_services.c has more of them."""
import dataclasses
import os

import pytest

from harness import memory_gcs, stores
from harness.memory_gcs import MemoryGcs
from harness.memory_store import ENCRYPTION, MemoryStore, Response, error

KINDS = {"s3": MemoryStore, "gcs": MemoryGcs}
IN_PARTS = {"part_size": 4096}
KMS_KEY = "projects/p/locations/eu/keyRings/r/cryptoKeys/k"
VALUE = "the only value"

both_kinds = pytest.mark.parametrize("kind", ["s3", pytest.param("gcs", marks=pytest.mark.slow)])


def configure(cluster, store, sub=None):
    """The export is a plain SQLite file, which has no checksum of its own."""
    return stores.config(cluster, "b", type="gcs" if isinstance(store, MemoryGcs) else "s3", interval="1h", no_compress=True,
                         sub=store.sub | (sub or {}))


def back_up(node):
    return node.request("POST", "/auto-backup", timeout_s=60)


def backed_up(cluster, path):
    node = cluster.start("1", flags=["-auto-backup", path])
    stores.fill(node, VALUE)
    response = back_up(node)
    assert response.status == 200, response.body
    return node


def only_export(cluster, store):
    """Returns the configuration of a store whose archive is gone."""
    path = configure(cluster, store)
    backed_up(cluster, path).kill()
    with store.changed:
        for name in store.names(".archive/"):
            store.remove(name)
    return path


def restoring(cluster, path):
    return cluster.node("restored", flags=["-auto-restore", path]).start()


def restored_rows(cluster, path):
    node = restoring(cluster, path)
    node.wait_ready()
    return [row[0] for row in node.rows("SELECT v FROM t")]


def spoiled(data):
    return data.replace(VALUE.encode(), VALUE.upper().encode())


def is_download(request, name="/db"):
    return request.method == "GET" and request.path.endswith(name) and ("/b/b/" not in request.path or "alt" in request.query)


def intercept(store, applies, respond, times=1):
    """The first requests to which it applies get respond(request). Returns the list of them."""
    seen = []

    def hook(request):
        if len(seen) == times or not applies(request):
            return None
        seen.append(request)
        return respond(request)

    store.intercept = hook
    return seen


def alter_downloads(store, change, times, name="/db"):
    def respond(request):
        response = store.execute(request)
        return dataclasses.replace(response, **change(response.body))

    return intercept(store, lambda request: is_download(request, name), respond, times)


# ---- uploads ----------------------------------------------------------------------------------------------------------

def test_a_value_with_the_boundary_of_an_upload_is_stored_whole(cluster):
    store = MemoryGcs(cluster)
    uploads = intercept(store, lambda request: request.query.get("uploadType") == "multipart", store.execute, times=100)
    path = configure(cluster, store)
    node = backed_up(cluster, path)
    value = "".join(f"\r\n--{memory_gcs.boundary_of(request).decode()}--\r\n" for request in uploads)
    stores.fill(node, value)
    assert back_up(node).status == 200
    node.kill()
    assert stores.rows_of(store.objects["db"]) == [VALUE, value]
    assert restored_rows(cluster, path) == [VALUE, value]


@pytest.mark.parametrize("sub", [{}, IN_PARTS], ids=["whole", "in parts"])
@pytest.mark.parametrize("kind", ["gcs", pytest.param("s3", marks=pytest.mark.slow)])
def test_an_upload_that_is_damaged_on_its_way_replaces_nothing(cluster, kind, sub):
    store = KINDS[kind](cluster)
    node = backed_up(cluster, configure(cluster, store, sub))
    intercept(store, lambda request: VALUE.encode() in request.body,
              lambda request: store.execute(dataclasses.replace(request, body=spoiled(request.body))), times=100)
    stores.fill(node, 2)
    assert back_up(node).status == 500
    assert stores.rows_of(store.objects["db"]) == [VALUE]


@pytest.mark.parametrize("sub", [{}, IN_PARTS], ids=["whole", "in parts"])
def test_every_object_in_s3_is_encrypted_by_the_server(cluster, sub):
    store = MemoryStore(cluster)
    probes = intercept(store, lambda request: request.method == "PUT" and ".marks/test-" in request.path, store.execute)
    path = configure(cluster, store, sub | {"server_side_encryption": "aws:kms", "sse_kms_key_id": "alias/k"})
    backed_up(cluster, path).kill()
    assert all(store.names(part) for part in (".marks/", "/owner/", ".note", ".manifest"))
    for headers in [*store.metadata.values(), probes[0].headers]:
        assert (headers.get(ENCRYPTION), headers.get(f"{ENCRYPTION}-aws-kms-key-id")) == ("aws:kms", "alias/k")
    assert restored_rows(cluster, path) == [VALUE]


@pytest.mark.parametrize("sub", [{}, IN_PARTS], ids=["whole", "in parts"])
def test_every_object_in_gcs_has_the_configured_key(cluster, sub):
    store = MemoryGcs(cluster)
    backed_up(cluster, configure(cluster, store, sub | {"kms_key_name": KMS_KEY, "project_id": "p"})).kill()
    assert {resource["kmsKeyName"] for resource in store.metadata.values()} == {KMS_KEY}


@pytest.mark.parametrize("sub", [pytest.param({}, id="whole", marks=pytest.mark.slow), pytest.param(IN_PARTS, id="in parts")])
def test_a_conditional_upload_is_repeated_after_a_conflict(cluster, sub):
    store = MemoryStore(cluster)
    node = backed_up(cluster, configure(cluster, store, sub))

    def conflict(request):
        store.uploads.pop(request.query.get("uploadId"), None)
        return error(409, "ConditionalRequestConflict")

    conflicts = intercept(store, lambda request: request.path == "/b/db" and "If-Match" in request.headers, conflict)
    stores.fill(node, 2)
    assert back_up(node).status == 200
    assert conflicts
    assert stores.rows_of(store.objects["db"]) == [VALUE, 2]


@pytest.mark.slow
def test_parts_are_not_joined_until_the_response_says_so(cluster):
    store = MemoryStore(cluster)
    node = backed_up(cluster, configure(cluster, store, IN_PARTS))
    intercept(store, lambda request: request.path == "/b/db" and "If-Match" in request.headers, lambda _: Response(200, b"   ", has_length=False))
    stores.fill(node, 2)
    assert back_up(node).status == 200
    assert stores.rows_of(store.objects["db"]) == [VALUE, 2]


# ---- refusals ---------------------------------------------------------------------------------------------------------

def test_the_region_of_a_redirect_is_named(cluster):
    store = MemoryStore(cluster)
    store.intercept = lambda _: Response(301, b"", {"x-amz-bucket-region": "eu-north-1"})
    restoring(cluster, configure(cluster, store)).exits_with(1, 'the bucket is in the region eu-north-1: set "region"')


def test_an_account_of_gcs_that_may_not_list_exports_and_restores(cluster):
    store = MemoryGcs(cluster)
    store.intercept = lambda request: memory_gcs.error(403, "forbidden") if "prefix" in request.query else None
    path = configure(cluster, store)
    node = cluster.start_then_add("1", ["-auto-backup", path])
    stores.fill(node, VALUE)
    back_up(node)  # it reports that there is no archive
    node.kill()
    assert "db" in store.objects, node.tail()
    assert restored_rows(cluster, path) == [VALUE]


def test_a_revoked_token_is_replaced_at_once(cluster):
    store = MemoryGcs(cluster)
    node = backed_up(cluster, configure(cluster, store))
    store.token = "second"
    stores.fill(node, 2)
    assert back_up(node).status == 200


def test_a_key_that_xml_cannot_carry_hides_no_other(cluster):
    store = MemoryStore(cluster)
    path = configure(cluster, store, {"path": "a b+c/\x01db"})
    backed_up(cluster, path).kill()
    with store.changed:
        store.remove("a b+c/\x01db")
    assert restored_rows(cluster, path) == [VALUE]


# ---- downloads --------------------------------------------------------------------------------------------------------

@both_kinds
def test_an_export_that_is_damaged_on_its_way_is_downloaded_again(cluster, kind):
    store = KINDS[kind](cluster)
    path = only_export(cluster, store)
    altered = alter_downloads(store, lambda body: {"body": spoiled(body)}, times=1)
    assert restored_rows(cluster, path) == [VALUE]
    assert altered


@both_kinds
def test_an_image_that_is_damaged_on_its_way_is_downloaded_again(cluster, kind):
    store = KINDS[kind](cluster)
    path = configure(cluster, store)
    backed_up(cluster, path).kill()
    with store.changed:
        store.remove("db")
    altered = alter_downloads(store, lambda body: {"body": body[:-20] + os.urandom(20)}, times=1, name=store.names(".image")[-1])
    assert restored_rows(cluster, path) == [VALUE]
    assert altered


@both_kinds
def test_an_export_that_is_damaged_in_the_store_is_not_restored(cluster, kind):
    store = KINDS[kind](cluster)
    path = only_export(cluster, store)
    store.objects["db"] = spoiled(store.objects["db"])
    restoring(cluster, path).exits_with(1, "failed to preload auto-restore data: it is damaged")


def test_an_older_archive_does_not_replace_a_damaged_export(cluster):
    store = MemoryStore(cluster)
    path = configure(cluster, store)
    backed_up(cluster, path).kill()
    store.objects["db"] = spoiled(store.objects["db"])
    store.metadata["db"]["x-amz-meta-x-rqlite-auto-backup-id"] = "1000"  # it is newer than the archive
    restoring(cluster, path).exits_with(1, "the export is unusable")


@pytest.mark.parametrize("cuts", [1, 100], ids=["once", "always"])
def test_a_response_without_a_length_is_compared_with_the_object(cluster, cuts):
    """The object is SQL text without a checksum, whose first part is valid too."""
    store, first = MemoryStore(cluster), b"CREATE TABLE t(v); INSERT INTO t VALUES(1);"
    with store.changed:
        store.put("db", first + b"INSERT INTO t VALUES(2);")
    alter_downloads(store, lambda _: {"body": first, "has_length": False}, times=cuts)
    if cuts == 1:
        assert restored_rows(cluster, configure(cluster, store)) == [1, 2]
    else:
        restoring(cluster, configure(cluster, store)).exits_with(1, f"the response has {len(first)} bytes, but the object has")
