"""``hedge_after`` and ``silence_timeout``: a call also goes to another member while its first one is slow or silent."""

import logging

import pyro_cluster as pc
import pytest
from scripted_group import DatabaseDown, in_group


def slow_down_first(group, seconds=1.0):
    group.prefer(0)
    group.warm_up()
    group.seconds[0] = seconds


@pytest.mark.parametrize("hedge_after", [0.05, 0.4])  # within and beyond the wait of the fast path
@in_group()
def test_a_slow_read_gets_one_hedge_with_the_same_call_id(group, hedge_after):
    slow_down_first(group)
    member, took = group.timed(group.proxy(hedge_after=hedge_after).read)
    assert member in (1, 2)
    assert hedge_after < took < hedge_after + 0.03
    assert len(group.runs) == 2
    assert len({run.call_id for run in group.runs}) == 1


@pytest.mark.parametrize(
    ("method", "options"),
    [("plain", {}), ("idempotent", {}), ("read", {"max_crashes": 1})],
)
@in_group()
def test_other_calls_get_no_hedge(group, method, options):
    slow_down_first(group)
    assert getattr(group.proxy(hedge_after=0.05, **options), method)() == 0
    assert group.ran_at() == [0]


@in_group()
def test_the_opening_of_a_stream_is_hedged_each_time(group):
    slow_down_first(group)
    proxy = group.proxy(hedge_after=0.05)
    for _ in range(3):
        stream, took = group.timed(proxy.subscribe)
        assert next(stream) in (1, 2)
        assert took < 0.1
        stream.close()
    assert group.ran_at().count(0) > 1


@in_group()
def test_an_idempotent_method_is_hedged_if_its_server_allows_that(group):
    for daemon in group.daemons:
        daemon._contracts += b"idempotent hedged\n"
    slow_down_first(group)
    assert group.proxy(hedge_after=0.05).idempotent() in (1, 2)


@pytest.mark.parametrize("error", [DatabaseDown, pc.Unavailable])
@in_group()
def test_a_hedge_that_raises_never_ends_the_first_attempt(group, error):
    slow_down_first(group)
    group.errors[1:] = [error] * 2
    assert group.proxy(hedge_after=0.05).read() == 0
    assert len(group.runs) == 2


@pytest.mark.parametrize("options", [{}, {"silence_timeout": 0.3}, {"retry_on": DatabaseDown}])
@pytest.mark.parametrize("fault", ["freezes", "crashes"])
@in_group(members=2)
def test_the_exception_of_a_hedged_method_arrives_if_the_first_member_is_lost(group, fault, options):
    slow_down_first(group, 60)
    group.errors[1] = KeyError
    if fault == "freezes":
        group.scheduler.later(0.01, lambda: group.stop(0))
    else:
        group.crash(0, after=0.2)
    error, took = group.timed(group.proxy(hedge_after=0.05, **options).read)
    assert type(error) is KeyError
    assert took < 2


@in_group(members=2)
def test_a_hedge_whose_member_hangs_does_not_fail_the_call(group):
    slow_down_first(group, 0.2)
    group.stop(1)
    assert group.proxy(hedge_after=0.05, timeout=0.3).read() == 0


@in_group()
def test_when_all_members_are_slow_few_calls_run_twice_and_nobody_is_ejected(group, caplog):
    caplog.set_level(logging.INFO, "pyro_cluster")
    group.warm_up()
    group.seconds = [0.3] * 3
    results = group.load(group.proxy(hedge_after=0.05).read, rate=100, seconds=20)
    assert {result for result, _ in results} == {0, 1, 2}
    assert len(group.runs) < 1.15 * len(results)
    assert "ejected" not in caplog.text
    assert "fails far more often" not in caplog.text


@in_group()
def test_a_slow_member_is_soon_avoided(group):
    group.warm_up()
    group.seconds[0] = 0.5
    results = group.load(group.proxy(hedge_after=0.05).read, rate=100, seconds=10)
    assert max(took for _, took in results) < 0.1
    assert group.ran_at().count(0) < 25


@in_group(zone="here")
def test_slowness_never_leaves_the_zone(group):
    group.warm_up()
    group.change(0, zone="here")
    group.seconds[0] = 0.3
    group.load(group.proxy(hedge_after=0.05).read, rate=10, seconds=10)
    assert set(group.ran_at()) == {0}


@in_group(members=2, max_concurrency=1)
def test_a_hedge_never_queues(group):
    group.warm_up()
    group.seconds = [1, 1]
    results = group.load(group.proxy(hedge_after=0.3).read, rate=20, seconds=0.1)
    assert sorted(result for result, _ in results) == [0, 1]
    group.sleep(3)
    assert len(group.runs) == 2


@in_group()
def test_no_member_gets_a_call_twice(group):
    slow_down_first(group)
    group.seconds = [2, 2, 2]
    group.scheduler.later(0.01, lambda: group.stop(0))
    assert group.proxy(hedge_after=1, silence_timeout=0.3).read() in (1, 2)
    assert len(group.runs) == 2


@in_group()
def test_a_dial_that_hangs_is_given_up_for_an_idle_connection(group):
    slow_down_first(group)
    group.stop(0)
    group.client(0).group("it").members[0].close_idle()
    member, took = group.timed(group.proxy(hedge_after=0.05).plain)
    assert member in (1, 2)
    assert took < 0.1


@in_group()
def test_a_repeatable_call_leaves_a_silent_member_after_the_timeout(group):
    slow_down_first(group)
    group.stop(0)
    member, took = group.timed(group.proxy(silence_timeout=0.3).idempotent)
    assert member in (1, 2)
    assert 0.3 < took < 0.45


@in_group()
def test_a_plain_call_keeps_waiting_while_new_calls_avoid_its_member(group):
    slow_down_first(group, 0.005)
    proxy, later = group.proxy(silence_timeout=0.3), []
    group.stop(0, seconds=2)
    group.scheduler.spawn(lambda: later.append(group.timed(proxy.plain)), after=0.35)
    assert proxy.plain() == 0
    [(member, took)] = later
    assert member in (1, 2)
    assert took < 0.05


@in_group()
def test_a_long_silence_timeout_outlasts_a_held_gil(group):
    slow_down_first(group, 0.005)
    group.stop(0, seconds=4)
    assert group.proxy(silence_timeout=5).read() == 0
    assert group.ran_at() == [0]


@in_group()
def test_a_member_that_answers_other_calls_gets_no_probes(group):
    slow_down_first(group, 0.005)
    proxy = group.proxy(silence_timeout=0.3)
    group.seconds[0] = 3
    group.scheduler.spawn(proxy.read)
    group.sleep(0.002)
    group.seconds[0] = 0.005
    before = group.connections()
    group.load(proxy.read, rate=100, seconds=2)
    assert group.connections() <= before + 1  # for the second call in flight


@in_group(zone="here")
def test_a_late_trial_call_does_not_readmit_the_hung_member_of_a_zone(group):
    group.entries[0]["zone"] = "here"
    group.warm_up()
    group.seconds[0] = 1000
    results = group.load(group.proxy(timeout=2, hedge_after=0.05).read, rate=10, seconds=120)
    assert sum(isinstance(result, Exception) for result, _ in results) < 30


@in_group(zone="here")
def test_the_member_of_a_zone_that_hung_and_is_now_only_slow_gets_its_calls_back(group):
    group.entries[0]["zone"] = "here"
    group.warm_up()
    proxy = group.proxy(timeout=2, hedge_after=0.05)
    group.seconds[0] = 1000
    group.load(proxy.read, rate=5, seconds=30)
    group.seconds[0] = 0.08
    results = group.load(proxy.read, rate=3, seconds=90)
    assert {member for member, _ in results[-20:]} == {0}


@in_group(zone="here")
def test_the_member_of_a_zone_that_hung_and_now_raises_late_stays_ejected(group):
    group.entries[0]["zone"] = "here"
    group.warm_up()
    proxy = group.proxy(timeout=2, hedge_after=0.05)
    group.seconds[0] = 1000
    group.load(proxy.read, rate=5, seconds=30)
    group.seconds[0] = 0.1
    group.errors[0] = RuntimeError("no database")
    group.runs.clear()
    results = group.load(proxy.read, rate=3, seconds=180)
    assert group.ran_at().count(0) < len(results) / 10
