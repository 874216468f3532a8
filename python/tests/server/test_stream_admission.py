"""How a queue that covers streams predicts a wait, in simulated time."""

import math

import pyro_cluster as pc
import pytest
from pyro_cluster._server._capacity import Capacity, Overloaded, Pushback
from pyro_cluster._server._context import Identity

LIFETIME = 4.0


class Clock:
    now = 100.0

    def monotonic(self):
        return self.now


class Reader:
    """A caller whose wait lasts until the open stream has ended."""

    def __init__(self, end_stream):
        self._end_stream = end_stream

    def is_lost(self):
        return False

    def wait(self, woken, deadline):
        self._end_stream()


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    monkeypatch.setattr("pyro_cluster._server._capacity.time", clock)
    return clock


def new_call(clock, timeout=math.inf):
    call = pc.CallInfo(Identity(None), clock.now, clock.now + timeout, b"")
    call._member = "generate"
    return call


@pytest.fixture
def full(clock):
    """Return a queue that has seen three streams and has a fourth open, and a caller that waits for the fourth."""

    def open_stream():
        call, ends = new_call(clock), clock.now + LIFETIME
        capacity.acquire(call, Reader(None))
        capacity.keep_for_stream(call)

        def end_stream():
            clock.now = ends
            capacity.release_stream(call)

        return end_stream

    capacity = Capacity(1, covers_streams=True)
    for _ in range(3):
        open_stream()()
    return capacity, Reader(open_stream())


def test_a_deadline_need_not_cover_the_lifetime_of_its_own_stream(clock, full):
    capacity, reader = full
    clock.now += LIFETIME - 1.5
    call = new_call(clock, timeout=3)
    capacity.acquire(call, reader)
    assert capacity.running() == [call]


def test_a_call_is_refused_at_once_if_no_stream_will_end_in_time(clock, full):
    capacity, reader = full
    arrived = clock.now
    with pytest.raises(Overloaded, match="would not finish before its deadline"):
        capacity.acquire(new_call(clock, timeout=3), reader)
    assert clock.now == arrived


def test_pushback_forecasts_the_end_of_the_open_stream(clock, full):
    capacity, reader = full
    clock.now += 1
    call = new_call(clock, timeout=10)
    call._may_push_back = True
    with pytest.raises(Pushback) as pushback:
        capacity.acquire(call, reader)
    assert (pushback.value.wait, pushback.value.step) == (LIFETIME - 1, LIFETIME)


def test_an_open_stream_is_not_a_running_call(full):
    capacity, _ = full
    assert capacity.running() == []  # The status would take the member for hung.
