"""The guard that a server has without any setting, while its cluster is open and once it is closed."""

import contextlib
import os
import subprocess

import Pyro5.api
import Pyro5.errors
import Pyro5.serializers
import pyro_cluster as pc
import pytest
from Pyro5 import protocol
from pyro_cluster._settings._token import server_token
from pyro_cluster.testing import LocalCluster
from waiting import wait_until

LISTENER, JOE = "listener:" + "l" * 16, "joe:" + "j" * 16
VOUCHER_OF_NO_NODE = b"0" * 64 + b" v1 absent-node Rjoe token"


class Listener:
    def __init__(self):
        self.messages = []

    def who(self):
        return pc.current_call().caller

    def count(self):
        yield from range(3)

    @Pyro5.api.oneway
    def note(self, message):
        self.messages.append(message)

    def event(self, event):
        self.messages.append(event["msg"])


@contextlib.contextmanager
def serving(nodes, name, obj, secret=None, **options):
    with (
        pc.connect(nodes.address, secret=secret, timeout=60) as cluster,
        pc.Server(name, obj, cluster=cluster, host="127.0.0.1", drain_timeout=0, **options) as server,
    ):
        assert server.ready.wait(60)
        yield server


@contextlib.contextmanager
def stock(uri, handshake="hello", token=None):
    with Pyro5.api.Proxy(uri) as proxy:
        proxy._pyroHandshake = handshake
        Pyro5.api.current_context.annotations = {"PCTK": token} if token else {}
        try:
            proxy._pyroBind()
        finally:
            Pyro5.api.current_context.annotations = {}
        yield proxy


def is_denied(uri):
    with stock(uri) as proxy:
        try:
            proxy.who()
        except PermissionError:
            return True
    return False


def test_an_open_cluster_is_not_asked_about_callers(tmp_path):
    with LocalCluster(1) as nodes, serving(nodes, "open", Listener()) as server:
        with stock(server.uri, token=VOUCHER_OF_NO_NODE) as proxy:
            assert proxy.who() is None
        with serving(nodes, "strict", Listener(), acl=True) as strict:
            refused = pytest.raises(Pyro5.errors.CommunicationError, match="cannot verify")
            with refused, stock(strict.uri, token=VOUCHER_OF_NO_NODE):
                pass
        nodes.kill(0)
        with pc.connect(nodes.address, secret=JOE, lazy=True) as cluster:
            assert cluster.proxy(server.uri).who() is None
        nodes.start(0)


def test_callers_are_identified_once_there_are_rules(tmp_path):
    listener = Listener()
    with (
        LocalCluster(1) as nodes,
        serving(nodes, "shop", listener) as server,
        stock(server.uri, token=VOUCHER_OF_NO_NODE) as forged,
        stock(f"PYRO:shop@{nodes.address}") as routed,
        stock(f"PYRO:Pyro.EventService@{nodes.address}") as events,
    ):
        events.subscribe("prices", server.uri)
        events.publish("prices", "open")
        wait_until(lambda: listener.messages == ["open"])
        assert routed.who() is None

        rules = tmp_path / "rules.yaml"
        rules.write_text("rules: [{who: local, may: all}]")
        command = [os.environ["PCLUSTER_PROGRAM"], "acl", "set", str(rules), "--ns", nodes.address]
        subprocess.run(command, check=True, capture_output=True)

        def is_dismissed():
            try:
                forged.who()
            except Pyro5.errors.CommunicationError:
                return True
            return False

        wait_until(is_dismissed)
        assert routed.who() is None
        events.publish("prices", "closed")
        wait_until(lambda: listener.messages == ["open", "closed"])


def test_introducing_secrets_loses_no_stream_and_no_oneway_call(tmp_path, connect):
    config, secrets = tmp_path / "node.yaml", tmp_path / "secrets"
    config.write_text("log-level: info")
    secrets.write_text(f"{LISTENER}\n{JOE}")
    listener = Listener()
    with (
        LocalCluster(1, ["--config", str(config)]) as nodes,
        serving(nodes, "shop", listener, LISTENER) as server,
        connect(nodes.address, secret=JOE, timeout=60) as cluster,
        stock(server.uri, token=server_token(JOE, server.uri)) as other,
    ):
        items = iter(cluster.proxy(server.uri).count())
        assert next(items) == 0
        config.write_text(f"secret-file: {secrets}")
        nodes.kill(0)
        nodes.start(0)
        wait_until(lambda: is_denied(server.uri))

        other.note("once")
        assert (list(items), other.who()) == ([1, 2], "joe")
        wait_until(lambda: listener.messages == ["once"])


def test_a_request_that_is_completed_after_the_closing_is_checked(tmp_path):
    config, secrets = tmp_path / "node.yaml", tmp_path / "secrets"
    config.write_text("log-level: info")
    secrets.write_text(LISTENER)
    with (
        LocalCluster(1, ["--config", str(config)]) as nodes,
        serving(nodes, "shop", Listener(), LISTENER) as server,
        stock(server.uri, token=server_token(JOE, server.uri)) as stranger,
    ):
        serpent, connection = Pyro5.serializers.serializers["serpent"], stranger._pyroConnection
        call = serpent.dumpsCall("shop", "who", (), {})
        request = protocol.SendingMessage(protocol.MSG_INVOKE, 0, 1, serpent.serializer_id, call).data
        connection.send(request[:-1])
        config.write_text(f"secret-file: {secrets}")
        nodes.kill(0)
        nodes.start(0)
        wait_until(lambda: is_denied(server.uri))

        connection.send(request[-1:])
        assert protocol.recv_stub(connection).flags & protocol.FLAGS_EXCEPTION


def test_nodes_call_only_the_listeners_of_permitted_subscribers(tmp_path, caplog):
    (tmp_path / "secrets").write_text(f"{LISTENER}\n{JOE}")
    (tmp_path / "rules").write_text(
        "rules: [{who: listener, may: [register, subscribe]}, {who: joe, may: [subscribe, publish]}]"
    )
    args, variables = ["--acl-file", str(tmp_path / "rules")], {"PCLUSTER_SECRET_FILE": str(tmp_path / "secrets")}
    live, durable, foreign = Listener(), Listener(), Listener()
    with (
        LocalCluster(1, args, variables) as nodes,
        serving(nodes, "live", live, LISTENER) as live_server,
        serving(nodes, "durable", durable, LISTENER) as durable_server,
        serving(nodes, "foreign", foreign, LISTENER) as foreign_server,
        serving(nodes, "opted-out", Listener(), LISTENER, acl=False) as opted_out,
        stock(f"PYRO:Pyro.EventService@{nodes.address}", LISTENER) as as_listener,
        stock(f"PYRO:Pyro.EventService@{nodes.address}", JOE) as as_joe,
    ):
        assert is_denied(live_server.uri)
        assert not is_denied(opted_out.uri)

        as_listener.create_topic("jobs")
        as_listener.subscribe("prices", live_server.uri)
        as_listener.subscribe_durable("jobs", "workers", durable_server.uri)
        as_joe.subscribe("prices", foreign_server.uri)
        as_joe.publish("prices", 1)
        as_joe.publish("jobs", 2)
        wait_until(lambda: (live.messages, durable.messages) == ([1], [2]))
        wait_until(lambda: "may not call:foreign" in caplog.text)
        assert foreign.messages == []
