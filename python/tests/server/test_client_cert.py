"""With client_cert="optional", a server admits the clients that the nodes admit."""

import contextlib
import os
import ssl
import subprocess

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalCluster
from waiting import wait_until

JOE, BANK = "joe:" + "j" * 16, "bank:" + "b" * 16


class Bank:
    def who(self):
        return pc.current_call().caller


def run(*args):
    subprocess.run([os.environ["PCLUSTER_PROGRAM"], *args], check=True, capture_output=True)


@contextlib.contextmanager
def secure_nodes(monkeypatch, path, *flags):
    """Start a node with TLS and secrets, and set the variables of a server."""
    monkeypatch.chdir(path)
    run("tls", "init", "pki")
    run("tls", "issue", "pki", "--for", "node", "n1", "--host", "127.0.0.1")
    (path / "secrets").write_text(f"{BANK}\n{JOE}\n")
    args = ["--tls-cert", "pki/n1.pem", "--tls-key", "pki/n1.key", "--secret-file", "secrets", *flags]
    with LocalCluster(1, args, {"PCLUSTER_TLS_CA": "pki/ca.pem"}) as nodes:
        variables = {
            "NS": nodes.address,
            "TIMEOUT": "60s",
            "TLS_CA": "pki/ca.pem",
            "TLS_CERT": "pki/n1.pem",
            "TLS_KEY": "pki/n1.key",
            "SECRET_FILE": "secrets",
            "SERVE_CLIENT_CERT": "optional",
        }
        for name, value in variables.items():
            monkeypatch.setenv(f"PCLUSTER_{name}", value)
        yield nodes


def call_without_certificate(target, secret):
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.load_verify_locations("pki/ca.pem")
    with pc.connect(tls=trust, secret=secret, lazy=True) as cluster:
        return cluster.proxy(target).who()


@pytest.mark.long
def test_a_secret_is_enough_if_it_is_for_the_nodes(monkeypatch, tmp_path):
    with secure_nodes(monkeypatch, tmp_path):
        with pc.Server("group", Bank(), drain_timeout=0) as server:
            assert call_without_certificate("group", JOE) == "joe"
            for secret in "", JOE + "x":
                with pytest.raises(pc.NotExecuted, match="access denied"):
                    call_without_certificate(server.uri, secret)

        with pc.Server("replicated", Bank(), replicated=True, drain_timeout=0) as server:
            assert server.ready.wait(60)
            assert call_without_certificate("replicated", JOE) == "joe"

        monkeypatch.delenv("PCLUSTER_SERVE_CLIENT_CERT")
        advice = "PCLUSTER_SERVE_CLIENT_CERT=optional"
        with pc.Server("strict", Bank(), drain_timeout=0), pytest.raises(pc.NotExecuted, match=advice):
            call_without_certificate("strict", JOE)


@pytest.mark.long
def test_a_certificate_is_required_if_the_nodes_require_it(monkeypatch, tmp_path):
    with (
        secure_nodes(monkeypatch, tmp_path, "--tls-client-ca", "pki/ca.pem"),
        pc.Server("group", Bank(), drain_timeout=0) as server,
        pc.connect(secret=JOE) as with_certificate,
    ):
        assert with_certificate.proxy("group").who() == "joe"
        with pytest.raises(pc.NotExecuted, match="access denied: the cluster requires a client certificate"):
            call_without_certificate(server.uri, JOE)


def test_a_server_that_cannot_ask_for_a_required_certificate(monkeypatch, tmp_path):
    config = tmp_path / "node.yaml"
    config.write_text("log-level: info")
    with secure_nodes(monkeypatch, tmp_path, "--config", str(config)) as nodes:
        outgoing = ssl.create_default_context(cafile="pki/ca.pem")
        outgoing.load_cert_chain("pki/n1.pem", "pki/n1.key")
        for name in "CA", "CERT", "KEY":
            monkeypatch.delenv(f"PCLUSTER_TLS_{name}")
        monkeypatch.delenv("PCLUSTER_SERVE_CLIENT_CERT")
        one_sided = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        one_sided.load_cert_chain("pki/n1.pem", "pki/n1.key")

        with pc.connect(tls=outgoing) as cluster:
            with pc.Server("early", Bank(), cluster=cluster, tls=one_sided, ttl=3, drain_timeout=0):
                config.write_text("tls-client-ca: pki/ca.pem")
                nodes.kill(0)
                nodes.start(0)
                wait_until(lambda: "require a client certificate" in cluster.members("early")[0].reason)

            for tls in None, one_sided:
                with pytest.raises(ValueError, match=r"require a client certificate.*acl=False"):
                    pc.Server("late", Bank(), cluster=cluster, tls=tls).start()
            with pc.Server("opted-out", Bank(), cluster=cluster, tls=one_sided, acl=False, drain_timeout=0):
                assert cluster.proxy("opted-out").who() is None


@pytest.mark.parametrize(
    ("value", "problem"), [("optional", "not go with acl=False"), ("none", "want required or optional")]
)
def test_bad_settings(monkeypatch, value, problem):
    with pytest.raises(ValueError, match=f"client_cert is '{value}'.*{problem}"):
        pc.Server("bank", Bank(), client_cert=value, acl=False)
    monkeypatch.setenv("PCLUSTER_SERVE_CLIENT_CERT", value)
    with pytest.raises(ValueError, match=f"PCLUSTER_SERVE_CLIENT_CERT is '{value}'.*{problem}"):
        pc.Server("bank", Bank(), acl=False)
    pc.Server("bank", Bank(), client_cert="required", acl=False)


def test_replica_needs_no_acl_for_the_variable(monkeypatch):
    monkeypatch.setenv("PCLUSTER_SERVE_CLIENT_CERT", "optional")
    assert not pc.Server("bank", Bank(), replicated=True)._options.is_client_cert_optional
