"""A deployment configures a server through the PCLUSTER_SERVE_ variables."""

import asyncio
import contextlib
import http.client
import socket

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._server._address import choose_address
from pyro_cluster._server._guard import GREETING


class Greeter:
    def greet(self):
        return "hello"


@pytest.fixture
def server(shared_cluster):
    def make(name, kind=pc.Server, **options):
        return kind(f"variables.{name}", Greeter(), cluster=shared_cluster.address, drain_timeout=0, **options)

    return make


@pytest.fixture
def http_port(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    monkeypatch.setenv("PCLUSTER_SERVE_HTTP_PORT", str(port))
    return port


def readiness(port):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", "/readyz")
        reply = connection.getresponse()
        return reply.status, reply.read().decode()


def enforces_acl(server):
    greetings = []

    class Proxy(Pyro5.api.Proxy):
        def _pyroValidateHandshake(self, response):
            greetings.append(response)

    with Proxy(server.uri) as proxy:
        proxy._pyroBind()
    return greetings == [GREETING]


def test_servers_share_the_http_port(server, http_port):
    with server("sick", health=lambda: False) as sick, server("well") as well:
        assert well.ready.wait(60)
        status, reason = readiness(http_port)
        assert status == 503
        assert reason.startswith("variables.sick: ")
        sick.close()
        assert readiness(http_port) == (200, "ok\n")
    with pytest.raises(ConnectionError):
        readiness(http_port)


def test_a_busy_http_port_names_the_variable(server, http_port):
    with socket.create_server(("127.0.0.1", http_port)), pytest.raises(OSError, match="PCLUSTER_SERVE_HTTP_PORT"):
        server("busy").start()


def test_both_kinds_of_server_enforce_the_acl(server, monkeypatch):
    async def with_asyncio():
        async with server("asyncio", pc.aio.Server) as guarded:
            return enforces_acl(guarded)

    monkeypatch.setenv("PCLUSTER_SERVE_ACL", "Yes\n")
    with server("threads") as guarded:
        assert enforces_acl(guarded)
    assert asyncio.run(with_asyncio())


def test_arguments_come_first(server, monkeypatch):
    for name, value in {"ACL": "true", "HTTP_PORT": "bad", "ADVERTISE": "also bad"}.items():
        monkeypatch.setenv(f"PCLUSTER_SERVE_{name}", value)
    with server("own", acl=False, http_port=0, advertise="127.0.0.1") as own:
        assert not enforces_acl(own)


@pytest.mark.parametrize(
    ("pod", "host", "listens", "location"),
    [
        ("10.0.0.7", None, "10.0.0.7", "10-0-0-7.shop.invalid:7"),
        ("10.0.0.7", "0.0.0.0", "0.0.0.0", "10-0-0-7.shop.invalid:7"),
        ("10.0.0.7", "10.0.0.8", "10.0.0.8", "10-0-0-8.shop.invalid:7"),
        ("fd00::7", None, "fd00::7", "fd00--7.shop.invalid:7"),
    ],
)
def test_the_placeholder_stands_for_the_own_address(monkeypatch, pod, host, listens, location):
    monkeypatch.setenv("POD_IP", pod)
    monkeypatch.setenv("PCLUSTER_SERVE_ADVERTISE", "{ip}.shop.invalid")
    address = choose_address(host, None, [])
    assert (address.listen, address.location(7)) == (listens, location)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ACL", "perhaps"),
        ("HTTP_PORT", "http"),
        ("HTTP_PORT", "65536"),
        ("ADVERTISE", "http://shop"),
        ("ADVERTISE", "{pod}.invalid"),
        ("ADVERTISE", "{ip}.invalid"),  # The host is a name.
    ],
)
def test_a_bad_value_names_its_variable(server, monkeypatch, name, value):
    monkeypatch.setenv(f"PCLUSTER_SERVE_{name}", value)
    with pytest.raises(ValueError, match=f"PCLUSTER_SERVE_{name} is '{value}'"), server("bad", host="localhost"):
        pass


@pytest.mark.parametrize(
    ("name", "value", "warning"),
    [
        ("SERVE_ACL", "", None),
        ("SERVE_ACL", "true", "the program passes acl=False"),
        ("SERVE_GUARD", "true", "PCLUSTER_SERVE_GUARD sets nothing"),
        ("TLS_CA", "", "PCLUSTER_TLS_CA is empty"),
        ("SERVE_ACL", "false", None),
        ("SERVE_HTTP_PORT", "", None),
        ("ACL_FILE", "rules.yaml", None),  # The nodes read these three.
        ("TLS", "optional", None),
        ("TLS_CLIENT_CA", "ca.pem", None),
    ],
)
def test_a_guard_that_is_off_by_mistake_gets_a_warning(server, monkeypatch, caplog, name, value, warning):
    monkeypatch.setenv(f"PCLUSTER_{name}", value)
    with server("unguarded", acl=False):
        warnings = [message for message in caplog.messages if "PCLUSTER_" in message]
    assert [warning in message for message in warnings] == ([True] if warning else [])


def test_a_misspelt_ca_does_not_leave_a_server_in_plain_text(server, monkeypatch):
    monkeypatch.setenv("PCLUSTER_TLS_CA_FILE", "ca.pem")
    with pytest.raises(ValueError, match="did you mean PCLUSTER_TLS_CA"), server("plain"):
        pass


def test_a_misspelt_ca_does_not_send_a_secret_in_plain_text(shared_cluster, monkeypatch):
    monkeypatch.setenv("PCLUSTER_TSL_CA", "ca.pem")
    with pytest.raises(ValueError, match="did you mean PCLUSTER_TLS_CA"):
        pc.connect(shared_cluster.address, secret="made up")


@pytest.mark.parametrize("name", ["CLUSTER_TLS_CA", "MYCLUSTER_TLS_CA"])
def test_the_ca_of_another_program_is_no_misspelling(server, monkeypatch, name):
    monkeypatch.setenv(name, "ca.pem")
    with server("plain"):
        pass


def test_a_client_with_an_empty_ca_warns_before_it_sends_its_secret(shared_cluster, monkeypatch, caplog):
    monkeypatch.setenv("PCLUSTER_TLS_CA", "")
    with pc.connect(shared_cluster.address, secret="made up", lazy=True):
        assert "plain text: PCLUSTER_TLS_CA is empty" in caplog.text
