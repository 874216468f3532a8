"""How extra slots are earned and lost over time.

Lanes need asyncio, which has no simulated time. So these clients have threads, and their lanes are plain connections.
client/test_earned_lanes.py has real lanes.
"""

import collections
import math

import pyro_cluster as pc
import pytest
from pyro_cluster._client._member import Member
from scripted_group import ScriptedGroup


class Server:
    """A method takes ``seconds``. With ``is_serial`` it runs one call at a time, and the others queue."""

    seconds, is_serial, most_allowed = 1.0, False, math.inf

    def __init__(self, group, member):
        self._group, self._free_at = group, 0.0
        self.running = self.most_running = 0
        group.server = self

    def work(self, seconds=None):
        if self.running >= self.most_allowed:
            raise ValueError("the backend is full")
        now = self._group.now
        self._free_at = (max(self._free_at, now) if self.is_serial else now) + (seconds or self.seconds)
        self.running += 1
        self.most_running = max(self.most_running, self.running)
        self._group.sleep(self._free_at - now)
        self.running -= 1

    def other(self, seconds):
        self._group.sleep(seconds)


class Group(ScriptedGroup):
    service = Server

    def __init__(self, monkeypatch, multiplex):
        async def connect_multiplexed(member, deadline):
            connection = await member.connect(deadline)
            member.multiplexes, member.metadata = True, connection.metadata
            self.client(0).group("it").note_multiplexing()
            return connection

        def take(member, now, holder=None, plain=False):
            return take_any(member, now, holder, plain=True)

        take_any = Member.take
        monkeypatch.setattr(Member, "connect_multiplexed", connect_multiplexed)
        monkeypatch.setattr(Member, "has_free_lane", lambda member: bool(member.multiplexes))
        monkeypatch.setattr(Member, "take", take)
        super().__init__(monkeypatch, members=1, multiplex=multiplex)
        self.daemons[0]._threadless = b"other\nwork"

    def burst(self, count, *calls):
        """Make each call ``count`` times at once, and count the outcomes by their types."""
        outcomes = []
        for call in calls * count:
            self.scheduler.spawn(lambda call=call: outcomes.append(type(self.timed(call)[0])))
        while len(outcomes) < count * len(calls):
            self.sleep(0.1)
        return collections.Counter(outcomes)

    def peak(self, count, timeout, calls_each=1):
        """Return the most calls that ran at once, when ``count`` threads call."""
        proxy = self.proxy(timeout=timeout)
        self.server.most_running = 0
        self.burst(count, lambda: [proxy.work() for _ in range(calls_each)])
        return self.server.most_running


@pytest.fixture
def play(monkeypatch):
    def play(script, multiplex=None):
        group = Group(monkeypatch, multiplex)
        group.play(lambda: script(group))

    return play


def test_timely_replies_double_the_limit_in_each_round_trip_and_unused_slots_expire(play):
    def script(group):
        proxy, running = group.proxy(timeout=10), []
        for seconds in 0.5, 1.5, 2.5:
            group.scheduler.later(seconds, lambda: running.append(group.server.running))
        group.burst(500, proxy.work)
        first, second, third = running
        assert first == 64
        assert 100 < second <= 128
        assert third == 2 * second
        assert group.peak(200, timeout=10) == 200
        group.sleep(30)
        assert group.peak(100, timeout=10) == 64

    play(script)


def test_replies_after_a_quarter_of_the_timeout_earn_nothing(play):
    def script(group):
        assert group.peak(200, timeout=3.9) == 64

    play(script)


def test_a_quick_method_earns_nothing_for_a_slow_one(play):
    def script(group):
        proxy = group.proxy(timeout=3.9)
        group.burst(300, lambda: proxy.other(0.2))
        assert group.peak(200, timeout=3.9) == 64

    play(script)


def test_the_first_replies_of_a_burst_at_a_slow_server_earn_nothing(play):
    def script(group):
        group.server.seconds, group.server.is_serial = 0.02, True
        assert group.peak(200, timeout=2) == 64

    play(script)


@pytest.mark.parametrize("seconds", [3, 11], ids=["slow", "lost"])
def test_replies_that_are_slow_or_lost_take_the_slots_away(play, seconds):
    def script(group):
        assert group.peak(150, timeout=10, calls_each=3) == 150
        group.server.seconds = seconds
        assert group.peak(150, timeout=10) == 150
        group.sleep(2)
        assert group.peak(100, timeout=10) == 64

    play(script)


def test_multiplex_true_falls_back_while_calls_time_out_and_recovers(play):
    def script(group):
        group.server.seconds, group.server.is_serial = 0.04, True
        results = group.load(group.proxy(timeout=4).work, rate=50, seconds=21)
        assert sum(result is None for result, _ in results[-150:]) > 0.8 * 75

        group.sleep(10)
        group.server.seconds, group.server.is_serial = 3, False
        assert group.peak(200, timeout=4) == 200

    play(script, multiplex=True)


def test_multiplex_true_recovers_although_calls_keep_waiting(play):
    def script(group):
        proxy = group.proxy(timeout=4)
        assert group.burst(20, lambda: proxy.work(5)) == {pc.OutcomeUnknown: 20}
        group.server.seconds = 3  # That is too slow to earn slots.
        running = []
        for seconds in 15, 26:
            group.scheduler.later(seconds, lambda: running.append(group.server.running))
        group.load(proxy.work, rate=30, seconds=27)
        assert 16 < running[0] <= 64 < running[1]

    play(script, multiplex=True)


def test_a_few_timeouts_cause_no_fallback(play):
    def script(group):
        proxy = group.proxy(timeout=4)
        assert group.burst(7, lambda: proxy.work(5)) == {pc.OutcomeUnknown: 7}
        group.server.seconds = 3
        assert group.peak(100, timeout=4) >= 100

    play(script, multiplex=True)


def test_a_fallback_spares_the_other_methods(play):
    def script(group):
        proxy, patient = group.proxy(timeout=2), group.proxy(timeout=60)
        for _ in range(100):
            group.scheduler.spawn(lambda: patient.other(8))
        assert group.burst(20, lambda: proxy.work(3)) == {pc.OutcomeUnknown: 20}
        assert group.burst(100, lambda: proxy.other(1.5)) == {type(None): 100}
        assert group.burst(10, lambda: proxy.work(0.1)) == {type(None): 10}
        group.sleep(8)

    play(script, multiplex=True)


def test_exceptions_stop_the_growth_that_overruns_a_backend(play):
    def script(group):
        group.server.most_allowed = 100
        outcomes = group.burst(600, group.proxy(timeout=30).work)
        assert 0 < outcomes[ValueError] < 30

    play(script)


@pytest.mark.parametrize("method", ["other", "work"])
def test_calls_with_a_short_timeout_do_not_end_the_fallback(play, method):
    def script(group):
        proxy, hasty = group.proxy(timeout=4), group.proxy(timeout=0.2)
        assert group.burst(20, lambda: proxy.work(5)) == {pc.OutcomeUnknown: 20}
        assert group.burst(10, lambda: getattr(hasty, method)(0.3)) == {pc.OutcomeUnknown: 10}
        group.sleep(1.5)
        group.server.seconds = 3
        assert group.peak(100, timeout=4) <= 64

    play(script, multiplex=True)


def test_a_stalled_method_that_is_no_longer_called_frees_the_limit(play):
    def script(group):
        proxy = group.proxy(timeout=4)
        assert group.burst(10, lambda: proxy.work(5), lambda: proxy.other(5)) == {pc.OutcomeUnknown: 20}
        group.server.seconds, running = 3, []
        group.scheduler.later(13, lambda: running.append(group.server.running))
        group.load(proxy.work, rate=20, seconds=14)
        assert 16 < running[0] <= 64

    play(script, multiplex=True)
