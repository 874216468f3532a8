"""What a reply says about its call, and what a caller learns of one that has failed."""

import pickle
import re
import socket
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from Pyro5 import errors, protocol
from pyro_cluster._client._outcome import Outcome, classify
from pyro_cluster._server._stats import STATS
from things import BOUND, Thing, daemon_of, group_of

RAISED, STREAM = protocol.FLAGS_EXCEPTION, protocol.FLAGS_ITEMSTREAMRESULT


def having(error, **attributes):
    vars(error).update(attributes)
    return error


def unknown_object(frames):
    return having(errors.DaemonError("unknown object"), _pyroTraceback=['  File "x.py", line 1\n'] * frames)


@pytest.mark.parametrize(
    ("flags", "annotations", "value", "outcome"),
    [
        (0, [], 3, Outcome.RETURNED),
        (0, ["PCNX"], errors.ConnectionClosedError(), Outcome.RETURNED),
        (RAISED | STREAM, ["STRM"], None, Outcome.ITERATOR),
        (RAISED, [], KeyError(), Outcome.RAISED),
        (RAISED, [], TimeoutError(), Outcome.RAISED),
        (RAISED, [], errors.SerializeError(), Outcome.RAISED),
        (RAISED, ["PCHB"], TimeoutError(), Outcome.RAISED),
        (RAISED, [], unknown_object(frames=3), Outcome.RAISED),
        (RAISED, [], unknown_object(frames=1), Outcome.BUSY),
        (RAISED, ["PCNX"], TimeoutError(), Outcome.BUSY),
        (RAISED, ["PCNX"], errors.DaemonError(), Outcome.BUSY),
        (RAISED, ["PCNX", "PCHB"], TimeoutError(), Outcome.PUSHED_BACK),
        (RAISED, ["PCNX"], errors.ConnectionClosedError(), Outcome.UNAVAILABLE),
        (RAISED, ["PCNX", "PCDL"], TimeoutError(), Outcome.UNAVAILABLE),
        (RAISED, ["PCNX"], TypeError(), Outcome.REJECTED),
        (RAISED, ["PCNX"], errors.MessageTooLargeError(), Outcome.REJECTED),
        (RAISED, [], errors.ConnectionClosedError(), Outcome.UNKNOWN),
        (RAISED, ["PCDL"], TimeoutError(), Outcome.UNKNOWN),
        (RAISED, ["PCNX"], having(errors.PyroError(), _pyroErrorCode="idempotency_key_expired"), Outcome.GIVEN_UP),
        (RAISED, [], having(errors.ConnectionClosedError(), _pyroErrorCode="too_many_crashes"), Outcome.GIVEN_UP),
    ],
)
def test_classify(flags, annotations, value, outcome):
    assert classify(flags, annotations, value) is outcome


@pytest.mark.long
def test_error_has_the_call_and_the_error_of_each_member(cluster, shared_cluster):
    with socket.socket() as one, socket.socket() as other:
        for unused in one, other:
            unused.bind(("127.0.0.1", 0))
        locations = {f"127.0.0.1:{each.getsockname()[1]}" for each in (one, other)}
        name = group_of(shared_cluster, *(f"PYRO:it@{location}" for location in locations))
        with pytest.raises(pc.NotExecuted, match="no reply within its timeout of 2 s") as caught:
            cluster.proxy(name, Thing, timeout=2).change()
    for error in caught.value, pickle.loads(pickle.dumps(caught.value)):
        assert (error.object, error.method, error.code) == (name, "change", "timeout")
        assert {location: type(each) for location, each in error.errors.items()} == dict.fromkeys(
            locations, ConnectionRefusedError
        )


@pytest.mark.long
def test_timeout_of_a_plain_call_names_the_timeout(cluster):
    with daemon_of(Thing()) as uri:
        cluster.proxy(uri).echo(1)
        with pytest.raises(pc.OutcomeUnknown, match=r"no reply within its timeout of 2\.5 s") as caught:
            cluster.proxy(uri, timeout=2.5).hold()
    assert (caught.value.method, caught.value.code) == ("hold", "timeout")


def test_lost_reply_has_no_code(cluster):
    with daemon_of(thing := Thing()) as uri, pytest.raises(pc.OutcomeUnknown) as caught:
        thing.drops.append(True)
        cluster.proxy(uri).change()
    assert (caught.value.code, len(caught.value.errors)) == (None, 1)
    assert (pc.NotExecuted("mine").object, pc.NotExecuted("mine").errors) == (None, {})


class Payments:
    def __init__(self):
        self.runs = 0

    def pay(self):
        self.runs += 1
        if self.runs % 2:
            Pyro5.api.current_context.client.sock.shutdown(socket.SHUT_RDWR)


class OldPayments:
    @pc.idempotent
    def pay(self): ...


def test_contract_of_the_server_wins_over_the_class_of_the_client(cluster, shared_cluster, request, caplog):
    name, payments = f"payments-{request.node.callspec.id}", Payments()
    with pc.Server(name, payments, cluster=shared_cluster.address, drain_timeout=0) as server:
        proxy = cluster.proxy(server.uri, OldPayments)
        with pytest.raises(pc.OutcomeUnknown):
            proxy.pay()
        assert payments.runs == 1
        proxy.pay()
    assert caplog.text.count("pay is marked idempotent in this client's class") == 1


@pytest.mark.parametrize("announced", [b"", b"other=2\n"])
def test_class_of_the_client_counts_at_a_stock_server(cluster, announced):
    payments = Pyro5.api.expose(type("Stock", (Payments,), {"pay": lambda self: Payments.pay(self)}))()
    payments.proceed = Thing().proceed
    with daemon_of(payments, announced) as uri:
        cluster.proxy(uri, OldPayments).pay()
    assert payments.runs == 2


def test_pushback_is_no_refusal_and_stock_clients_queue(cluster, shared_cluster, request):
    name, busy, idle = f"busy-{request.node.callspec.id}", Thing(), Thing()
    options = {"cluster": shared_cluster.address, "drain_timeout": 0, "max_concurrency": 1}
    with pc.Server(name, busy, **options) as first, pc.Server(name, idle, **options), ThreadPoolExecutor(2) as pool:
        pool.submit(lambda: Pyro5.api.Proxy(first.uri).hold())
        assert busy.entered.wait(BOUND)
        stock = pool.submit(lambda: Pyro5.api.Proxy(first.uri).change())
        proxy = cluster.proxy(name)
        assert [proxy.change() for _ in range(20)] == list(range(1, 21))
        assert not any(member.ejected for member in proxy._group.members)
        busy.proceed.set()
        assert stock.result() == 1
    STATS.catch_up()
    assert STATS.methods[name, "change"].outcomes == {"ok": 21, "exception": 0, "not_executed": 0}


def frames(error):
    return re.findall(r'File "[^"]*", line \d+, in \S+\n +(.*)', "".join(error._pyroTraceback))


def test_tracebacks_keep_the_forms_that_released_peers_recognize(shared_cluster):
    """Clients of releases tell from these that a call did not run, as they do for a stock server."""
    with (
        pc.Server("tracebacks", Thing(), cluster=shared_cluster.address, drain_timeout=0) as server,
        Pyro5.api.Proxy(server.uri) as proxy,
    ):
        with pytest.raises(errors.DaemonError, match="^unknown object$") as caught:
            proxy._pyroInvoke("echo", (1,), {}, objectId="other")
        assert len(frames(caught.value)) == 1

        # Go reads the source line of the first frame, and the package the name of the second.
        with pytest.raises(ValueError, match="no number") as caught:
            proxy.echo({"__class__": "float", "value": "no number"})
        assert "loadsCall(" in frames(caught.value)[0]
        assert "".join(caught.value._pyroTraceback).split('File "')[2].partition("\n")[0].endswith("loadsCall")

        with pytest.raises(KeyError) as caught:
            proxy.fail("key")
        assert len(frames(caught.value)) > 1 and "loadsCall(" not in frames(caught.value)[0]
