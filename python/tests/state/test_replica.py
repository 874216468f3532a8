"""A member of a replicated object, called as the nodes call it."""

import asyncio
import contextlib
import sys

import Pyro5.api
import Pyro5.errors
import pytest
from pyro_cluster._server._daemon import Daemon
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster._server._expose import Interface
from pyro_cluster._server._replica import Replica
from pyro_cluster._server._runner import Runner


class Counter:
    def __init__(self):
        self.count = 0

    def add(self):
        self.count += 1
        return self.count

    def spoil(self):
        self.callback = lambda: None

    def items(self):
        yield self.count


@pytest.fixture(scope="module")
def member():
    replica = Replica("counter", Counter(), Runner(), atomic={})
    extra = {"pc_get_state": replica.get_state, "pc_set_state": replica.set_state}
    dispatcher = Dispatcher("counter", Interface.of(Counter), replica.read, extra, write=replica.write)
    daemon = Daemon("127.0.0.1", 0, dispatcher=dispatcher, contracts=b"", validate=replica.admit)
    with contextlib.closing(daemon):
        daemon.start()
        yield replica, f"PYRO:counter@127.0.0.1:{daemon.port}"


@pytest.fixture
def token(member):
    return member[0].new_token()


@pytest.fixture
def dial(member):
    def dial(serializer="marshal", **handshake):
        proxy = stack.enter_context(Pyro5.api.Proxy(member[1]))
        proxy._pyroHandshake, proxy._pyroSerializer = handshake or "hello", serializer
        proxy._pyroBind()
        return proxy

    with contextlib.ExitStack() as stack:
        yield dial


@pytest.mark.parametrize("serializer", ["marshal", "serpent", "msgpack"])
def test_unsavable_state_is_reported_and_rolled_back(dial, token, serializer):
    node = dial(serializer, token=token, term=1)
    count, state = node.add(), node.pc_get_state()
    with pytest.raises(Pyro5.errors.PyroError, match="rolled back: cannot save Counter.callback"):
        node.spoil()
    assert node.pc_get_state() == state
    assert node.add() == count + 1


def test_abandoned_connection_runs_no_call_after_a_resync(dial, token):
    abandoned, node = dial(token=token, term=1), dial(token=token, term=1)
    state = abandoned.pc_get_state()
    node.pc_set_state(state)
    with pytest.raises(Pyro5.errors.ConnectionClosedError):
        abandoned.add()
    assert node.pc_get_state() == state


def test_only_the_token_allows_calls(dial, token):
    state = dial(token=token, term=1).pc_get_state()
    for method, args in ("add", ()), ("pc_get_state", ()), ("pc_set_state", (state,)):
        with pytest.raises(Pyro5.errors.SecurityError, match="call 'counter' by its name"):
            getattr(dial(), method)(*args)
    with pytest.raises(Pyro5.errors.CommunicationError, match="wrong token"):
        dial(token="wröng", term=9)
    assert dial(token=token, term=1).pc_get_state() == state


def test_deposed_leader_is_refused(member, dial, token):
    old = dial(token=token, term=1)
    count = old.add()
    new = dial(token=token, term=2)
    with pytest.raises(Pyro5.errors.ConnectionClosedError):
        old.add()
    with pytest.raises(Pyro5.errors.CommunicationError, match="deposed"):
        dial(token=token, term=1)
    assert new.add() == count + 1

    next_token = member[0].new_token()
    assert new.pc_get_state()  # the call that cost the lease can be committed
    rejoined = dial(token=next_token, term=1)
    with pytest.raises(Pyro5.errors.ConnectionClosedError):
        new.add()
    assert rejoined.add() == count + 2


async def exit_async(_):
    sys.exit(2)


async def exit_in_task(_):
    await asyncio.create_task(exit_async(None))


@pytest.mark.parametrize("method", [lambda _: sys.exit(2), exit_async, exit_in_task])
def test_exit_fails_only_its_call(method):
    with contextlib.closing(Runner()) as runner:
        with pytest.raises(RuntimeError, match=r"SystemExit\(2\)"):
            runner.run(method, None)
        assert runner.run(lambda _: asyncio.sleep(0, "alive"), None) == "alive"


def test_iterator_is_refused(dial, token):
    with pytest.raises(TypeError, match="return a list"):
        dial(token=token, term=1).items()
