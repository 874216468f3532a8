import contextlib
import json
import os
import random
import shutil
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._settings import _config, _credentials
from pyro_cluster._settings._duration import parse_duration
from pyro_cluster.testing import LocalCluster
from waiting import wait_until


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch, tmp_path):
    for name in list(os.environ):
        if name.startswith(("PCLUSTER_", "PYRO_")) and name != "PCLUSTER_PROGRAM":
            monkeypatch.delenv(name)
    for name in ("HOME", "XDG_CONFIG_HOME", "APPDATA"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.chdir(tmp_path)


def run(*args):
    subprocess.run([_config.find_program(), *args], check=True, capture_output=True)


@pytest.mark.parametrize(
    ("address", "nodes"),
    [
        (None, [("localhost", 9090)]),
        ("n1:, n2:7000,n1:9090", [("n1", 9090), ("n2", 7000)]),
        (["[::1]:7000", "::1"], [("::1", 7000), ("::1", 9090)]),
        ('"n1:7000,n2"', [("n1", 7000), ("n2", 9090)]),
        ("PYRO:Pyro.NameServer@n1:7000", [("n1", 7000)]),
    ],
)
def test_addresses(address, nodes):
    assert list(_config.load(address).nodes) == nodes


@pytest.mark.parametrize("address", ["", [], "n1,", "n1 n2", "n1;n2", "http://n1:9090", "n1:0", "n1:65536", "[::1"])
def test_bad_addresses(address):
    with pytest.raises(ValueError, match="not the address of a node"):
        _config.load(address)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"tls": True}, "want an ssl.SSLContext"),
        ({"secret": b"x"}, "secret is bytes"),
        ({"address": ("n1", 9090)}, "host:port"),
    ],
)
def test_arguments_of_the_wrong_type(options, message):
    with pytest.raises(TypeError, match=message):
        _config.load(**options)


def test_any_text_is_an_address_or_a_value_error():
    rng = random.Random(1)
    accepted = 0
    for _ in range(2000):
        try:
            host, port = _config.parse_address("".join(rng.choices("a1:[]. /", k=rng.randrange(8))))
        except ValueError:
            continue
        accepted += 1
        assert _config.parse_address(f"[{host}]:{port}") == (host, port)
    assert accepted > 100


def test_precedence(monkeypatch, tmp_path):
    (tmp_path / "secret").write_text("of-prod\n")
    run("context", "add", "prod", "--ns", "p1,p2", "--secret-file", "secret", "--use")
    run("context", "add", "dev", "--ns", "d1")

    def seen(*args, **kwargs):
        config = _config.load(*args, **kwargs)
        return config.nodes[0][0], config.secret()

    assert seen() == ("p1", "of-prod")
    assert seen("other") == ("other", None), "the secret of a context is for its own nodes"
    assert seen(secret="given") == ("p1", "given")
    monkeypatch.setenv("PYRO_NS_HOST", "stock")
    assert seen() == ("stock", None)
    monkeypatch.setenv("PCLUSTER_CONTEXT", "dev")
    assert seen() == ("d1", None)
    monkeypatch.setenv("PCLUSTER_NS", "v1")
    monkeypatch.setenv("PCLUSTER_SECRET_FILE", "secret")
    assert seen() == ("v1", "of-prod")
    assert seen(context="dev") == ("d1", None), "variables for another cluster stay out of a named context"
    with pytest.raises(ValueError, match="prud"):
        seen(context="prud")
    with pytest.raises(ValueError, match="exclude each other"):
        seen("n1", context="dev")


@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_secret_file_with_a_byte_order_mark(tmp_path, encoding, ending):
    (tmp_path / "secret").write_bytes(f"\ufeff# old{ending}sécret{ending}".encode(encoding))
    assert _credentials.read_secret(tmp_path / "secret") == "sécret"


def test_comments_may_have_any_bytes(tmp_path):
    file = tmp_path / "file"
    file.write_bytes(b"#\0 J\xfcrgen\nsecret\n")
    assert _credentials.read_secret(file) == "secret"
    block = "-----BEGIN X-----\nAAAA\n-----END X-----\n"
    file.write_bytes(b"B\xfcro\0\n" + block.encode())
    assert _credentials._read_pem(file) == [block]


@pytest.mark.parametrize("damage", [b"\0", b"\xfc"])
def test_damaged_pem_block_is_an_error(tmp_path, damage):
    (tmp_path / "ca.pem").write_bytes(b"-----BEGIN CERTIFICATE-----\nAA" + damage + b"A\n-----END CERTIFICATE-----\n")
    with pytest.raises(ValueError, match=r"ca\.pem: a PEM block has a NUL or is not UTF-8"):
        _credentials.TLSFiles(tmp_path / "ca.pem", None, None, False).client()


def test_damaged_file_in_a_ca_directory_is_skipped(tmp_path, caplog):
    subprocess.run([_config.find_program(), "tls", "init", tmp_path], check=True, capture_output=True)
    (tmp_path / "old.pem").write_bytes(b"-----BEGIN CERTIFICATE-----\nAA\0A\n-----END CERTIFICATE-----\n")
    assert _credentials.TLSFiles(tmp_path, None, None, False).client().get_ca_certs()
    assert "old.pem: a PEM block has a NUL" in caplog.text


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_secret_file_is_decoded_and_followed(monkeypatch, tmp_path, encoding):
    file = tmp_path / "secret"
    file.write_bytes("# old\r\n\r\n  joe:sécret#1 \r\nsecond\r\n".encode(encoding))
    monkeypatch.setenv("PCLUSTER_SECRET_FILE", "secret")
    config = _config.load()
    monkeypatch.chdir("/")
    assert config.secret() == "joe:sécret#1"
    assert "sécret" not in repr(config)
    file.unlink()
    assert config.secret() == "joe:sécret#1"
    file.write_text("rotated")
    assert config.secret() == "rotated"


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"# only\n", "has no secret"),
        (b"s\xe9cret", "line 1 is not UTF-8"),
        ("ab".encode("utf-16-le"), "not UTF-8"),
        (b"a\0", "not UTF-8"),
        ("ab".encode("utf-16")[:-1], "not UTF-8"),
        ("ab".encode("utf-32"), "not UTF-8"),
    ],
)
def test_bad_secret_file(monkeypatch, tmp_path, content, message):
    (tmp_path / "secret").write_bytes(content)
    monkeypatch.setenv("PCLUSTER_SECRET_FILE", "secret")
    with pytest.raises(ValueError, match=message):
        _config.load()


def test_a_file_is_read_again_after_a_failure(monkeypatch, tmp_path, caplog):
    def refuse(path):
        raise PermissionError(f"may not read {path}")

    file = tmp_path / "secret"
    file.write_text("old")
    monkeypatch.setenv("PCLUSTER_SECRET_FILE", "secret")
    config = _config.load()
    file.write_text("rotated")
    with monkeypatch.context() as unreadable:
        unreadable.setattr(type(file), "read_bytes", refuse)
        assert [config.secret(), config.secret()] == ["old", "old"]
    assert config.secret() == "rotated"
    assert caplog.text.count("may not read") == 1


def test_tls_files(monkeypatch, tmp_path):
    run("tls", "init", "pki")
    run("tls", "issue", "pki", "joe", "ann")
    for name, value, message in [
        ("CERT", "pki/joe.pem", "belong together"),
        ("KEY", "pki/ann.key", "needs PCLUSTER_TLS_CA"),
        ("CA", "pki/joe.key", "does not hold CA certificates"),
        ("CA", "pki/ca.pem", "not a certificate and its key"),
    ]:
        monkeypatch.setenv("PCLUSTER_TLS_" + name, value)
        with pytest.raises(ValueError, match=message):
            _config.load()
    monkeypatch.setenv("PCLUSTER_TLS_KEY", "pki/joe.key")
    config = _config.load()
    first = config.client_tls()
    assert first.check_hostname
    assert config.server_tls().verify_mode == ssl.CERT_REQUIRED

    os.replace("pki/ann.pem", "pki/joe.pem")
    assert config.client_tls() is first, "the key is still the old one"
    os.replace("pki/ann.key", "pki/joe.key")
    assert config.client_tls() is not first


@pytest.mark.faults
def test_a_cluster_with_tls_and_a_secret(connect, monkeypatch, tmp_path):
    run("tls", "init", "pki")
    run("tls", "issue", "pki", "--for", "node", "n1", "--host", "127.0.0.1")
    run("tls", "issue", "pki", "joe")
    (tmp_path / "secret").write_text("a-made-up-secret-for-tests\n")
    args = "--tls-cert pki/n1.pem --tls-key pki/n1.key --tls-client-ca pki/ca.pem --secret-file secret".split()  # noqa: SIM905
    for name, value in {"TLS_CA": "pki/ca.pem", "TLS_CERT": "pki/joe.pem", "TLS_KEY": "pki/joe.key"}.items():
        monkeypatch.setenv("PCLUSTER_" + name, value)
    with LocalCluster(1, args) as local:
        with pytest.raises(pc.NotExecuted, match="access denied"):
            connect(local.address, timeout=60)
        monkeypatch.setenv("PCLUSTER_SECRET_FILE", "secret")
        with connect(local.address, timeout=60) as cluster, cluster.subscribe("news") as news:
            cluster.broadcast("news", "hello")
            assert news.get(60).data == "hello"


@pytest.mark.faults
def test_a_connected_client_shows_its_renewed_certificate(connect, monkeypatch):
    use_certificate(monkeypatch)
    run("tls", "issue", "pki", "joe", "--days", "10")
    certificate = ["--tls-cert", "pki/n1.pem", "--tls-key", "pki/n1.key"]
    with LocalCluster(1, [*certificate, "--tls-client-ca", "pki/ca.pem"]) as local:
        with monkeypatch.context() as as_joe:
            as_joe.setenv("PCLUSTER_TLS_CERT", "pki/joe.pem")
            as_joe.setenv("PCLUSTER_TLS_KEY", "pki/joe.key")
            cluster = connect(local.address, timeout=60)

        def has_note():
            cluster.revision()
            return 'client "joe"' in local.run("status", *certificate, "--tls-ca", "pki/ca.pem")

        with cluster:
            wait_until(has_note)
            run("tls", "issue", "pki", "joe", "--days", "90", "--replace")
            wait_until(lambda: not has_note())


def test_a_client_starts_while_its_key_is_replaced(monkeypatch):
    use_certificate(monkeypatch)
    load = ssl.SSLContext.load_cert_chain
    loads = []

    def load_during_rotation(context, cert, *args):
        loads.append(cert)
        if len(loads) == 1:
            cert = shutil.copy(cert, "read-already.pem")
            run("tls", "issue", "pki", "--for", "node", "n1", "--host", "127.0.0.1", "--replace")
        load(context, cert, *args)

    monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", load_during_rotation)
    with socket.socket() as no_node:
        no_node.bind(("127.0.0.1", 0))
        pc.connect(f"127.0.0.1:{no_node.getsockname()[1]}", lazy=True).close()
    assert len(loads) == 2


def use_certificate(monkeypatch):
    run("tls", "init", "pki")
    run("tls", "issue", "pki", "--for", "node", "n1", "--host", "127.0.0.1")
    for name, value in {"CA": "pki/ca.pem", "CERT": "pki/n1.pem", "KEY": "pki/n1.key"}.items():
        monkeypatch.setenv("PCLUSTER_TLS_" + name, value)


def assert_mtls_works():
    config, (near, far) = _config.load(), socket.socketpair()
    with ThreadPoolExecutor(1) as pool, near, far:
        accepted = pool.submit(config.server_tls().wrap_socket, far, server_side=True)
        with config.client_tls().wrap_socket(near, server_hostname="127.0.0.1") as client, accepted.result() as server:
            assert client.getpeercert(True) == server.getpeercert(True)


@pytest.mark.parametrize("in_memory", [True, False])
@pytest.mark.parametrize(("encoding", "newline"), [("utf-16", "\r\n"), ("utf-8", "\r"), ("utf-8-sig", " \n\n\t")])
def test_pem_as_editors_save_it(monkeypatch, tmp_path, encoding, newline, in_memory):
    use_certificate(monkeypatch)
    if not in_memory:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    for name in ("ca.pem", "n1.pem", "n1.key"):
        file = tmp_path / "pki" / name
        file.write_bytes(file.read_text().replace("\n", newline).encode(encoding))
    assert_mtls_works()


def test_the_trust_anchor_need_not_be_a_root(monkeypatch, tmp_path):
    use_certificate(monkeypatch)
    damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"
    (tmp_path / "pki/ca.pem").write_text(damaged + (tmp_path / "pki/n1.pem").read_text())
    assert_mtls_works()


def test_timeout_from_the_variable(connect, shared_cluster, monkeypatch):
    monkeypatch.setenv("PCLUSTER_TIMEOUT", "1 min 30s")
    with connect(shared_cluster.address) as usual, connect(shared_cluster.address, timeout=10.0) as explicit:
        assert (usual._client.timeout, explicit._client.timeout) == (90, 10)
    monkeypatch.setenv("PCLUSTER_TIMEOUT", "30")
    with pytest.raises(ValueError, match="with a unit"):
        connect(shared_cluster.address)


def test_durations_are_those_of_the_command_line():
    rng, accepted = random.Random(1), 0
    numbers, units = (
        ["2", "1.5", ".5", "10 ", "3.", "1e1", "1_0", "1,5"],
        ["ms", "S", "m", "M", "min ", "Days", "w", ""],
    )
    for _ in range(30):
        text = "".join(rng.choice(numbers) + rng.choice(units) for _ in range(rng.randint(1, 2))).strip()
        command = [_config.find_program(), "config", "show", "--output=json", "ns", "list", f"--timeout={text}"]
        shown = subprocess.run(command, capture_output=True, check=False)
        if shown.returncode:
            assert parse_duration(text) is None, text
        else:
            [want] = [setting["value"] for setting in json.loads(shown.stdout) if setting["flag"] == "timeout"]
            assert parse_duration(text) == pytest.approx(parse_duration(want)), text
            accepted += 1
    assert accepted > 5


@pytest.mark.faults
def test_oneway_call_over_tls_survives_close(connect, monkeypatch):
    sizes = []

    class Sink:
        @Pyro5.api.oneway
        def put(self, data):
            sizes.append(len(data))

    use_certificate(monkeypatch)
    args = ["--tls-cert=pki/n1.pem", "--tls-key=pki/n1.key", "--tls-ca=pki/ca.pem"]
    with LocalCluster(1, args) as local, pc.Server("sink", Sink(), cluster=local.address, drain_timeout=0):
        with connect(local.address, timeout=60) as cluster:
            cluster.proxy("sink", serializer="msgpack").put(bytes(16_000_000))
        wait_until(lambda: sizes == [16_000_000])


NODE_TLS = ["--tls-cert=pki/n1.pem", "--tls-key=pki/n1.key", "--tls-client-ca=pki/ca.pem"]


class Vault:
    def open(self):
        return "gold"

    def caller(self):
        return pc.current_call().caller


@pytest.mark.faults
def test_a_server_enforces_configured_tls(monkeypatch, caplog):
    def assert_enforced(**options):
        with pc.Server("vault", Vault(), cluster=cluster, drain_timeout=0, **options) as server:
            assert cluster.proxy("vault").caller() == "n1"
            with Pyro5.api.Proxy(server.uri) as stranger, pytest.raises(Pyro5.errors.CommunicationError):
                stranger.open()

    use_certificate(monkeypatch)
    config = _config.load()
    with LocalCluster(1, NODE_TLS) as local:
        with pc.connect(local.address, tls=config.client_tls(), timeout=60) as cluster:
            assert_enforced()
            with pytest.raises(ValueError, match="require mTLS"):
                assert_enforced(tls=ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
        with pc.connect(local.address, timeout=60) as cluster, monkeypatch.context() as stock:
            stock.setattr(Pyro5.config, "SSL", True)
            for name, value in {"CACERTS": "ca.pem", "SERVERCERT": "n1.pem", "SERVERKEY": "n1.key"}.items():
                stock.setattr(Pyro5.config, "SSL_" + name, "pki/" + value)
            assert_enforced()
        for name in "CA", "CERT", "KEY":
            monkeypatch.delenv("PCLUSTER_TLS_" + name)
        with pc.connect(local.address, tls=config.client_tls(), timeout=60) as cluster:
            assert_enforced(tls=config.server_tls())
            assert "plain text" not in caplog.text
            with pc.Server("vault", Vault(), cluster=cluster, drain_timeout=0, acl=False):
                assert "plain text" in caplog.text


@pytest.mark.faults
def test_turning_tls_on_fails_no_call(monkeypatch):
    def serve():
        return stack.enter_context(pc.Server("vault", Vault(), cluster=local.address, drain_timeout=0))

    def client():
        return stack.enter_context(pc.connect(local.address, timeout=60)).proxy("vault")

    with monkeypatch.context() as files_only:
        use_certificate(files_only)
    with LocalCluster(1, [*NODE_TLS, "--tls=optional"]) as local, contextlib.ExitStack() as stack:
        old_server, old_client = serve(), client()
        for name, value in {"CA": "pki/ca.pem", "CERT": "pki/n1.pem", "KEY": "pki/n1.key"}.items():
            monkeypatch.setenv("PCLUSTER_TLS_" + name, value)
        serve()
        new_client = client()
        assert {each.open() for each in [old_client, new_client] * 20} == {"gold"}
        old_server.close()
        assert {new_client.open() for _ in range(20)} == {"gold"}


@pytest.mark.parametrize("variable", ["PCLUSTER_SECRET_FILE", "PCLUSTER_TLS_CA"])
def test_file_of_credentials_has_a_limit(monkeypatch, tmp_path, variable):
    file = tmp_path / "large"
    file.write_text("joe:secret\n")
    os.truncate(file, (8 << 20) + 1)
    monkeypatch.setenv(variable, str(file))
    with pytest.raises(ValueError, match="large has more than 8 MiB"):
        pc.connect("localhost:1")
