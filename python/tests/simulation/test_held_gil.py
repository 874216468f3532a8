"""A call that holds the GIL makes its server look dead. The client cannot tell, so it only warns."""

import pytest
from simulated_service import Call, Run, Service, World

HOLD = 20  # seconds


class Holder(Service):
    def _work(self, number):
        world, call = self._world, self._world.calls[number]
        call.runs.append(Run(self._member, world.scheduler.now))
        if call.seconds and len(call.runs) <= world.held_members:
            world.interpreters[self._member].freeze(call.seconds)
            world.scheduler.sleep(call.seconds)


class Group(World):
    service = Holder
    node = "127.0.0.1:9090"
    held_members = 3


@pytest.fixture
def world(monkeypatch):
    group = Group(monkeypatch, 1, members=3)
    yield group
    group.scheduler.close()


def play(world, **options):
    """Make two calls that hold the GIL, each after some quick ones, and return the first."""
    calls = []
    for start in 0, 10 * HOLD:
        calls += [Call(0, start + i, 0, HOLD, "read_only") for i in range(6)]
        calls.append(Call(0, start + 10, HOLD, 3 * HOLD, "slow_read_only", **options))
    return world.run(calls)[6]


def warnings(caplog):
    return [message for message in caplog.messages if "GIL" in message]


def test_a_call_that_goes_to_a_third_member_causes_one_warning(world, caplog):
    call = play(world)
    assert call.is_answered
    assert len(call.runs) == 3
    (warning,) = warnings(caplog)
    assert warning.startswith("a call of it.slow_read_only is open at 2 silent members")
    assert warning.endswith("docs/guide/serving.md#methods-that-hold-the-gil")


def test_one_silent_member_causes_no_warning(world, caplog):
    world.held_members = 1
    assert len(play(world).runs) == 2
    assert not warnings(caplog)


@pytest.mark.parametrize("max_crashes", [2, 3])
def test_max_crashes_turns_the_warning_off(world, caplog, max_crashes):
    assert len(play(world, max_crashes=max_crashes).runs) == max_crashes
    assert not warnings(caplog)


def test_silent_nodes_cause_no_warning(world, caplog):
    world.node = "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"
    assert len(play(world).runs) == 3
    assert not warnings(caplog)
