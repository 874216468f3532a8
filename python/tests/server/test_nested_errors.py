"""No error of a nested call tells the caller of a method that has run that nothing has."""

import asyncio
import contextlib
import uuid

import pyro_cluster as pc
import pytest

NOTHING_RAN = (pc.NotExecuted, pc.NamingError)

# Each makes the package raise inside a method.
TROUBLES = {
    "unknown name": lambda cluster: cluster.proxy("nobody-has-this-name").send(),
    "lookup": lambda cluster: cluster.lookup("nobody-has-this-name"),
    "name without a server": lambda cluster: cluster.proxy(registered(cluster, "PYRONAME:elsewhere")).send(),
    "name taken": lambda cluster: cluster.register(registered(cluster, "PYRO:a@localhost:1"), "PYRO:b@h:1", safe=True),
    "dead server": lambda cluster: cluster.proxy("PYRO:mailer@127.0.0.1:1", timeout=0.05).send(),
}


def registered(cluster, uri):
    name = f"name-{uuid.uuid4().hex}"
    cluster.register(name, uri)
    return name


@pytest.fixture(scope="module", params=[False, True], ids=["group", "replicated"])
def payments(request, shared_cluster):
    @contextlib.contextmanager
    def interceptor(call):
        yield
        if call.method == "intercepted":
            TROUBLES[call.args[0]](cluster)

    class Payments:
        def plain(self, trouble):
            TROUBLES[trouble](cluster)

        def intercepted(self, trouble):
            pass

        @pc.read_only
        async def awaited(self, trouble):
            await asyncio.to_thread(TROUBLES[trouble], cluster)

        def grouped(self, trouble):
            try:
                TROUBLES[trouble](cluster)
            except pc.PyroError as error:
                inner = ExceptionGroup("inner", [error])
                raise ExceptionGroup("as of a TaskGroup", [KeyError("own"), inner]) from None

        def items(self, trouble):
            yield TROUBLES[trouble](cluster)

        async def awaited_items(self, trouble):
            yield await asyncio.to_thread(TROUBLES[trouble], cluster)

        def refuse(self):
            raise pc.NamingError("the method's own")

    Payments.__module__, Payments.__qualname__ = __name__, "Payments"
    name = f"payments-{uuid.uuid4().hex}"
    with pytest.MonkeyPatch.context() as patch, pc.connect(shared_cluster.address, timeout=60) as cluster:
        patch.setitem(globals(), "Payments", Payments)  # a replicated object is pickled by the name of its class
        with pc.Server(name, Payments(), cluster=cluster, replicated=request.param, interceptors=[interceptor]):
            yield cluster.proxy(name), request.param


def leaves(error):
    return [leaf for each in error.exceptions for leaf in leaves(each)] if hasattr(error, "exceptions") else [error]


@pytest.mark.parametrize("trouble", TROUBLES)
def test_an_error_of_the_package_does_not_say_that_the_method_did_not_run(payments, trouble):
    proxy, is_replicated = payments
    calls = [proxy.plain, proxy.intercepted, proxy.awaited, proxy.grouped]
    if not is_replicated:  # which has no iterators
        calls += [lambda name: list(proxy.items(name)), lambda name: list(proxy.awaited_items(name))]
    for call in calls:
        with pytest.raises(Exception) as raised:
            call(trouble)
        nested = leaves(raised.value)[-1]
        assert not isinstance(nested, NOTHING_RAN)
        assert " in the remote method: " in str(nested)


def test_a_naming_error_that_the_method_makes_does_not_say_so_either(payments):
    with pytest.raises(pc.PyroError, match="NamingError in the remote method: the method's own") as raised:
        payments[0].refuse()
    assert not isinstance(raised.value, NOTHING_RAN)


class Ring:
    """Calls the next object of a route. A replicated object is pickled by the name of its class."""

    cluster = None

    def visit(self, route):
        if route:
            # Only the call that closes the cycle is short of time.
            self.cluster.proxy(route[0], timeout=1 if len(route) == 1 else 60).visit(route[1:])


@pytest.mark.parametrize("options", [{"replicated": True}, {"max_concurrency": 1}], ids=["replicated", "serial"])
@pytest.mark.long
def test_a_nested_call_that_times_out_mentions_cycles(shared_cluster, monkeypatch, options):
    bank, stock = (f"{name}-{uuid.uuid4().hex}" for name in ("bank", "stock"))
    with pc.connect(shared_cluster.address, timeout=60) as cluster:
        monkeypatch.setattr(Ring, "cluster", cluster)
        with (
            pc.Server(bank, Ring(), cluster=cluster, **options),
            pc.Server(stock, Ring(), cluster=cluster, **options),
            pytest.raises(pc.PyroError, match=f"{bank}.visit .* objects that call each other in a cycle"),
        ):
            cluster.proxy(bank).visit([stock, bank])


@pytest.mark.parametrize("cancel_abandoned", [False, True])
def test_a_server_that_no_cycle_can_block_does_not_mention_cycles(shared_cluster, cancel_abandoned):
    class Front:
        def report(self):
            TROUBLES["dead server"](cluster)

    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server(uuid.uuid4().hex, Front(), cluster=cluster, cancel_abandoned=cancel_abandoned) as server,
    ):
        for _ in range(2):
            with pytest.raises(pc.PyroError, match="no reply within its timeout") as raised:
                cluster.proxy(server.name).report()
            assert "cycle" not in str(raised.value)


def test_a_call_of_a_client_that_times_out_does_not_mention_cycles(shared_cluster):
    with pc.connect(shared_cluster.address) as cluster, pytest.raises(pc.NotExecuted) as raised:
        TROUBLES["dead server"](cluster)
    assert raised.value.code == "timeout"
    assert "cycle" not in str(raised.value)


@pytest.mark.long
def test_a_cycle_through_a_plain_server_is_mentioned(shared_cluster, monkeypatch):
    bank, stock = (f"{name}-{uuid.uuid4().hex}" for name in ("bank", "stock"))
    with pc.connect(shared_cluster.address, timeout=60) as cluster:
        monkeypatch.setattr(Ring, "cluster", cluster)
        with pc.Server(bank, Ring(), cluster=cluster, replicated=True), pc.Server(stock, Ring(), cluster=cluster):
            pytest.raises(pc.PyroError, cluster.proxy(bank).visit, [stock, bank]).match("in a cycle")
