"""OTLP (reference/monitoring.md, "OpenTelemetry"). The receiver is gRPC's own server with OpenTelemetry's message classes, installed with pip."""
import concurrent.futures
import os
import pathlib
import socket

import pytest

from harness import free_ports, packages, until
from harness.certificates import Certificates

PACKAGES = "grpcio==1.86.1 opentelemetry-proto==1.46.2 protobuf==7.37.1 typing-extensions==4.16.0"


class Collector:
    """Listens at one port without TLS, and at one that requires a client certificate."""

    def __init__(self, certificates):
        import grpc
        from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2, metrics_service_pb2_grpc
        self.reply, self.unavailable = metrics_service_pb2.ExportMetricsServiceResponse(), grpc.StatusCode.UNAVAILABLE
        self.last, self.failing = {}, False
        self.plain, self.secure = (f"127.0.0.1:{port}" for port in free_ports(2))
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(1))
        metrics_service_pb2_grpc.add_MetricsServiceServicer_to_server(self, self.server)
        cert, key, ca = (pathlib.Path(p).read_bytes() for p in (*certificates.make("collector", certificates.ca), certificates.ca[0]))
        self.server.add_insecure_port(self.plain)
        self.server.add_secure_port(self.secure, grpc.ssl_server_credentials([(key, cert)], ca, True))
        self.server.start()

    def Export(self, request, context):
        if self.failing:
            context.abort(self.unavailable, "too busy")
        (resource,) = request.resource_metrics
        attributes = {a.key: a.value.string_value for a in resource.resource.attributes}
        self.last[attributes["service.instance.id"]] = attributes, {m.name: m for m in resource.scope_metrics[0].metrics}
        return self.reply

    def executions(self, node):
        return self.last[node.name][1]["rqlite.http.executions"].sum.data_points[0].as_int if node.name in self.last else None


@pytest.fixture
def certificates(cluster):
    return Certificates(cluster.root)


@pytest.fixture
def collector(certificates, monkeypatch):
    os.environ.update(GRPC_VERBOSITY="NONE", GRPC_ENABLE_FORK_SUPPORT="0")
    monkeypatch.syspath_prepend(packages.pip("grpc", PACKAGES.split()))
    created = Collector(certificates)
    yield created
    created.server.stop(0).wait()


def start(cluster, name, endpoint, *flags):
    node = cluster.start(name, flags=["-otlp-endpoint", endpoint, *flags])
    return node


def test_exports(cluster, collector):
    """O5.1, O5.3, O5.5"""
    node = start(cluster, "plain", collector.plain, "-otlp-insecure", "-otlp-interval", "50ms")
    until(lambda: collector.executions(node) == 0, node.tail)
    shown = node.status("otlp_metrics")
    assert shown == {"endpoint": collector.plain, "insecure": True, "interval": "50ms", "no_verify": False, "running": True}, shown
    collector.failing = True
    node.execute("CREATE TABLE t(a)")
    until(lambda: "error exporting metrics: gRPC status 14: too busy" in node.log(), node.tail)
    assert "last_error" in node.status("otlp_metrics"), "no last_error"
    collector.failing = False
    until(lambda: collector.executions(node) == 1, node.tail)
    attributes, metrics = collector.last["plain"]
    assert attributes["service.name"] == "rqlite", attributes
    assert attributes["service.version"] == node.status("build.release"), attributes
    names = {f"rqlite.{name}.{key}" for name, keys in node.request("GET", "/debug/vars").json().items()
             if name not in ("cmdline", "memstats") for key in keys}
    assert names == set(metrics), f"{names ^ set(metrics)}"
    for name, expected in {"db.checkpoint_duration_ms": ("gauge", "ms"), "uploader.total_upload_bytes": ("sum", "By"),
                           "uploader.last_upload_bytes": ("gauge", "By"), "store.fsm_apply_duration_us": ("gauge", "us"),
                           "db.wal.compact_frames_ratio": ("gauge", "1"), "cdc.service.fifo_size": ("gauge", "")}.items():
        metric = metrics["rqlite." + name]
        assert (metric.WhichOneof("data"), metric.unit) == expected, metric
    total = metrics["rqlite.http.executions"].sum
    point = total.data_points[0]
    assert total.is_monotonic, total
    assert total.aggregation_temporality == 2, total
    assert 0 < point.start_time_unix_nano < point.time_unix_nano, total
    node.kill()


def test_last_export_and_tls(cluster, collector, certificates):
    """O5.2, O5.6"""
    cert, key = certificates.make("client", certificates.ca)
    own, ca = ["-otlp-cert", cert, "-otlp-key", key], ["-otlp-ca-cert", certificates.ca[0]]
    for name, endpoint, flags, arrives in (
            ("mutual", collector.secure, own + ca, True), ("unverified", collector.secure, own + ["-otlp-no-verify"], True),
            ("other-ca", collector.secure, own + ["-otlp-ca-cert", certificates.strange[0]], False),
            ("absent", f"127.0.0.1:{free_ports(1)[0]}", [], False)):
        node = start(cluster, name, endpoint, *flags)
        node.execute("CREATE TABLE t(a)")
        node.terminate()
        assert node.process.returncode == 0, f"{name}\n{node.tail()}"
        assert (collector.executions(node) == 1) == arrives, f"{name}\n{node.tail()}"
        assert ("error exporting metrics" in node.log()) != arrives, f"{name}\n{node.tail()}"
    assert collector.last["mutual"][1]["rqlite.db.executions"].sum.data_points[0].as_int == 1, "the last export lacks the database"
    node = cluster.node("bad", flags=["-otlp-endpoint", collector.secure, "-otlp-ca-cert", key]).start()
    assert node.process.wait(30) == 1, node.tail()
    assert "failed to start OTLP metrics reporting: failed to create TLS config" in node.log(), node.tail()


@pytest.mark.slow
def test_silent_collector(cluster):
    """O5.2"""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(30)
        node = start(cluster, "silent", f"127.0.0.1:{server.getsockname()[1]}", "-otlp-insecure", "-otlp-interval", "50ms")
        with server.accept()[0]:
            node.execute("CREATE TABLE t(a)")
            took_s = node.terminate()
        assert took_s < 6, f"the shutdown took {took_s} s"
        assert node.process.returncode == 0, f"the shutdown took {took_s} s"
