import contextlib
import json
import os
import subprocess
import time
import types
import urllib.error
import urllib.request

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from pyro_cluster._server._context import Identity
from pyro_cluster._server._guard import Guard
from pyro_cluster._settings._token import server_token
from pyro_cluster.testing import LocalCluster
from waiting import wait_until

ANN, JOE, SHOP, SHARED = "ann:" + "a" * 16, "joe:" + "j" * 16, "shop:" + "s" * 16, "u" * 16
RULES = """rules:
  - {who: ann, may: all}
  - {who: shop, may: "register:shop*"}
  - {who: anyone, may: [lookup, "call:*.who"]}
  - {who: "j*", may: call, may not: ["call:shop*.wipe*", "call:shop*.margin"%s]}
  - {who: joe, may: ["publish:parcels", "subscribe:parcels"]}
"""


class Shop:
    def __init__(self):
        self.wiped = 0

    def who(self):
        return pc.current_call().caller

    def count(self):
        return self.wiped

    def items(self):
        yield from range(100_000)

    def fail(self):
        raise PermissionError("joe may not call:other.fail (no rule allows it)")

    def wipe(self):
        self.wiped += 1

    async def wipe_async(self):
        self.wiped += 1

    @Pyro5.api.oneway
    def wipe_oneway(self):
        self.wiped += 1

    @property
    def margin(self):
        return 3

    @margin.setter
    def margin(self, _):
        self.wiped += 1


@contextlib.contextmanager
def closed_cluster(path, size):
    for name, text in {"secrets": f"{ANN}\n{JOE}\n{SHOP}\n{SHARED}", "joe": JOE, "rules": RULES % ""}.items():
        (path / name).write_text(text)
    args = ["--acl-file", str(path / "rules"), "--gateway-expose", "shop"]
    with LocalCluster(size, args, {"PCLUSTER_SECRET_FILE": str(path / "secrets")}) as nodes:
        nodes.path = path
        yield nodes


@contextlib.contextmanager
def serving(nodes, name, obj=None, **options):
    if options.get("replicated"):
        options.setdefault("acl", True)  # Otherwise only the nodes check its calls.
    with (
        pc.connect(nodes.address, secret=SHOP, timeout=60) as cluster,
        pc.Server(name, obj or Shop(), cluster=cluster, host="127.0.0.1", **options) as server,
    ):
        assert server.ready.wait(60)
        yield server


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with closed_cluster(tmp_path_factory.mktemp("acl"), 3) as nodes:
        yield nodes


@pytest.fixture(scope="module")
def group(nodes):
    with serving(nodes, "shop") as server:
        yield server


@pytest.fixture(scope="module", params=[False, True], ids=["group", "replicated"])
def name(request, nodes):
    with serving(nodes, f"shop{request.param}", replicated=request.param) as server:
        yield server.name


@contextlib.contextmanager
def stock(uri, handshake="hello", **annotations):
    Pyro5.api.current_context.annotations = annotations
    try:
        with Pyro5.api.Proxy(uri) as proxy:
            proxy._pyroHandshake = handshake
            yield proxy
    finally:
        Pyro5.api.current_context.annotations = {}


def as_joe(nodes, *args):
    env = {"PCLUSTER_NS": nodes.address, "PCLUSTER_SECRET_FILE": str(nodes.path / "joe"), "PCLUSTER_TIMEOUT": "60s"}
    return subprocess.run([os.environ["PCLUSTER_PROGRAM"], *args], env=env, capture_output=True, text=True, check=False)


def test_the_package_is_identified_and_denied(nodes, name, connect):
    with connect(nodes.address, secret=JOE, timeout=60) as joe, connect(nodes.address, secret=SHARED) as anonymous:
        shop = joe.proxy(name)
        assert (shop.who(), anonymous.proxy(name).who()) == ("joe", None)
        for method in shop.wipe, shop.wipe_async:
            with pytest.raises(PermissionError, match=r"joe may not call:shop\w+.wipe.*line 5"):
                method()
        with pytest.raises(PermissionError, match="no rule allows it"):
            anonymous.proxy(name).count()
        assert shop.count() == 0


def test_each_node_names_its_clients(nodes, name):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for address in nodes.addresses:
        for secret in ANN, JOE:
            with stock(f"PYRO:{name}@{address}", secret, PCWH=b"Lforged") as shop:
                assert shop.who() == secret[:3]
            url = f"http://127.0.0.1:{int(address.split(':')[1]) + 3}/pyro/{name}/who"
            with opener.open(urllib.request.Request(url, headers={"Authorization": f"Bearer {secret}"})) as reply:
                assert json.load(reply) == secret[:3]
    with stock(f"PYRO:{name}@{address}", JOE) as shop, pytest.raises(PermissionError):
        _ = shop.margin


def test_the_gateway_tells_a_denial_from_an_exception(nodes, name):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    url = f"http://127.0.0.1:{int(nodes.addresses[0].split(':')[1]) + 3}/pyro/{name}"
    for member, status in {"wipe": 403, "margin": 403, "fail": 500}.items():
        request = urllib.request.Request(f"{url}/{member}", headers={"Authorization": f"Bearer {JOE}"})
        with pytest.raises(urllib.error.HTTPError, opener.open, request).value as reply:
            assert (member, reply.status) == (member, status)


def test_exit_codes(nodes, name):
    done = [as_joe(nodes, "call", f"PYRONAME:{name}", method) for method in ("who", "wipe", "fail")]
    assert [each.returncode for each in done] == [0, 5, 1], done
    assert "joe" in done[0].stdout


def test_every_way_in(nodes):
    obj = Shop()
    with serving(nodes, "shop-ways", obj) as server, stock(server.uri, PCTK=server_token(JOE, server.uri)) as shop:
        shop.wipe_oneway()
        batch = Pyro5.api.BatchProxy(shop)
        batch.who()
        batch.wipe()
        results = batch()
        assert next(results) == "joe"
        for attempt in lambda: next(results), lambda: shop.margin, lambda: setattr(shop, "margin", 1):
            with pytest.raises(PermissionError):
                attempt()
    assert obj.wiped == 0  # after the drain


def test_strangers_and_bad_tokens(group):
    with stock(group.uri, PCWH=b"Lann") as shop, pytest.raises(PermissionError, match="requires a secret"):
        shop.who()
    for token in server_token(ANN + "x", group.uri), server_token(ANN, "PYRO:shop@127.0.0.1:1"), b"junk":
        with stock(group.uri, PCTK=token) as shop, pytest.raises(Pyro5.errors.CommunicationError, match="denied"):
            shop.who()


@pytest.mark.parametrize("replicated", [False, True], ids=["group", "replicated"])
def test_a_stranger_cannot_make_the_server_use_a_stock_proxy(nodes, replicated, monkeypatch):
    """That proxy would connect to an address of the stranger's choice, and give the reply to ``marshal.loads``."""
    built = []
    monkeypatch.setattr(Pyro5.api.Proxy, "__setstate__", lambda _proxy, state: built.append(state))
    refusal = Pyro5.errors.SecurityError if replicated else PermissionError
    with serving(nodes, f"shop-stranger-{replicated}", replicated=replicated, acl=not replicated) as server:
        for serializer in "serpent", "marshal", "json", "msgpack":
            with stock(server.uri) as shop:
                shop._pyroSerializer = serializer
                shop._pyroInvoke("ping", (), {}, objectId="Pyro.Daemon")
                with pytest.raises(refusal, match="may (not )?call"):
                    shop.who(Pyro5.api.Proxy(server.uri))

        class WithRepeatedKey(dict):
            def items(self):
                return [("key", Pyro5.api.Proxy(server.uri)), ("key", None)]

        # msgpack builds each value as it reads, also one that a later value replaces.
        with stock(server.uri) as shop, pytest.raises(refusal, match="may (not )?call"):
            shop._pyroSerializer = "msgpack"
            shop.who(WithRepeatedKey(first=1, second=2))
    assert not built


def test_a_permitted_caller_may_send_a_stock_proxy(nodes):
    @pc.typed(False)
    class Registry:
        def add(self, proxy):
            return str(proxy._pyroUri)

    with (
        serving(nodes, "shop-proxies", Registry()) as server,
        stock(server.uri, PCTK=server_token(JOE, server.uri)) as shop,
    ):
        assert shop.add(Pyro5.api.Proxy(server.uri)) == server.uri


@pytest.mark.parametrize("unverifiable", [b"", b"v1 absent-node Rjoe token"])
def test_a_resumption_key_is_no_token_while_the_nodes_answer(group, unverifiable):
    annotation = server_token(JOE, group.uri)
    with stock(group.uri, PCTK=annotation) as shop:
        assert shop.who() == "joe"
    key = annotation.split()[0]
    with stock(group.uri, PCTK=key + b" " + unverifiable) as shop, pytest.raises(Pyro5.errors.CommunicationError):
        shop.who()


def test_new_rules_end_an_iterator(nodes, group):
    with pc.connect(nodes.address, secret=JOE, timeout=60) as joe:
        items = joe.proxy("shop").items()
        assert next(items) == 0
        (nodes.path / "new").write_text(RULES % ', "call:shop.items"')
        nodes.run("acl", "set", str(nodes.path / "new"))
        with pytest.raises(PermissionError):
            for _ in range(1000):
                next(items)
                time.sleep(0.05)


def test_unguarded_groups_are_reported(nodes, group):
    with serving(nodes, "shop-open", acl=False):
        assert '"shop-open" may bypass' in as_joe(nodes, "cluster", "status").stdout
        assert "may bypass" in as_joe(nodes, "acl", "explain", "--do", "call:shop-open.wipe").stderr
    assert any(not as_joe(nodes, "acl", "explain", "--do", "call:shop.who").stderr for _ in range(5))


def test_replicated_objects_are_not_reported_as_unguarded(nodes, group):
    with serving(nodes, "shop-replicated", acl=False, replicated=True):
        assert "shop-replicated" not in as_joe(nodes, "cluster", "status").stdout


@pytest.mark.faults
def test_known_clients_reconnect_without_nodes(tmp_path):
    with closed_cluster(tmp_path, 1) as nodes, serving(nodes, "shop", drain_timeout=0) as server:

        def call(secret, method):
            with stock(server.uri, PCTK=server_token(secret, server.uri)) as shop:
                return getattr(shop, method)()

        assert call(JOE, "who") == "joe"
        nodes.kill(0)
        assert call(JOE, "who") == "joe"
        with pytest.raises(PermissionError):
            call(JOE, "wipe")
        with pytest.raises(Pyro5.errors.CommunicationError, match="cannot verify"):
            call(JOE + "x", "who")


def test_only_operators_of_a_group_see_its_errors(nodes):
    with serving(nodes, "shop.stats") as server:
        with pc.connect(nodes.address, secret=JOE, timeout=60) as cluster, pytest.raises(PermissionError):
            cluster.proxy(server.name).wipe()
        with pc.connect(nodes.address, secret=ANN, timeout=60) as cluster, pytest.raises(PermissionError):
            cluster.proxy(server.name).fail()
        deadline = time.monotonic() + 60
        for node in nodes.address.split(","):  # the member has told only one
            with stock(f"PYRO:Pyro.Cluster@{node}", ANN) as ann, stock(f"PYRO:Pyro.Cluster@{node}", JOE) as joe:
                while not any(member["total"]["errors"] for member in ann.member_stats(server.name)):
                    assert time.monotonic() < deadline
                    time.sleep(0.1)
                assert ann.member_stats(server.name)[0]["total"]["error"].startswith("fail: PermissionError")
                assert joe.member_stats(server.name)[0]["total"]["error"] == ""
                assert joe.member_stats(server.name)[0]["total"]["calls"] == 1  # without the denied one


@pytest.mark.parametrize(
    ("source", "dialed", "local"),
    [
        ("127.0.0.1", "127.0.1.1", True),
        ("::1", "::1", True),
        ("::ffff:127.0.0.1", "::ffff:127.0.1.1", True),
        ("198.51.100.1", "198.51.100.1", True),
        ("198.51.100.2", "198.51.100.1", False),
        ("127.0.0.6", "198.51.100.1", False),  # the sidecar of a service mesh
        ("::ffff:127.0.0.6", "::ffff:198.51.100.1", False),
    ],
)
def test_who_is_local(source, dialed, local):
    connection = types.SimpleNamespace(
        peer=(source, 40000),
        sock=types.SimpleNamespace(getsockname=lambda: (dialed, 7000)),
        getpeercert=dict,
        identity=Identity(None),
    )
    guard = Guard.__new__(Guard)  # a client without a token needs no node
    assert guard.authenticate(connection, "shop", b"").local is local


@pytest.mark.long
def test_a_client_with_a_secret_outlasts_the_closing_of_the_cluster(tmp_path, connect):
    config, secrets = tmp_path / "node.yaml", tmp_path / "secrets"
    config.write_text("log-level: info")
    secrets.write_text(f"{JOE}\n{SHOP}")
    with (
        LocalCluster(1, ["--config", str(config)]) as nodes,
        serving(nodes, "shop"),
        connect(nodes.address, secret=JOE, timeout=60) as cluster,
    ):
        shop = cluster.proxy("shop")
        assert shop.who() is None
        config.write_text(f"secret-file: {secrets}")
        nodes.kill(0)
        nodes.start(0)
        wait_until(lambda: shop.who() == "joe")


def test_a_publisher_and_a_worker_need_no_right_to_create_their_topic(nodes):
    with pc.connect(nodes.address, secret=JOE) as joe, pc.connect(nodes.address, secret=ANN) as ann:
        with pytest.raises(ValueError, match="no durable topic"):
            joe.publish("parcels", 1, id="first")
        with pytest.raises(PermissionError):
            joe.subscribe("letters", durable="packers")
        with joe.subscribe("parcels", durable="packers") as jobs:
            ann.create_topic("parcels")
            joe.publish("parcels", 2)
            assert jobs.get(60).data == 2
