"""Healthy members are not ejected for the faults of others."""

import logging

import pyro_cluster as pc
import pytest
from scripted_group import in_group


@in_group(members=2)
def test_a_retry_that_runs_out_of_time_ejects_nobody(group, caplog):
    caplog.set_level(logging.INFO, "pyro_cluster")
    group.prefer(0)
    group.warm_up()
    group.seconds = [3, 3]
    group.scheduler.later(0.1, lambda: group.stop(0))
    with pytest.raises(pc.OutcomeUnknown):
        group.proxy(timeout=3.5).read()
    assert group.ran_at() == [0, 1]
    assert "127.0.0.1:1 is ejected" in caplog.text
    assert "127.0.0.1:2 is ejected" not in caplog.text


def follow(group):
    """Read a stream to its end, and return the member that had it."""
    items = group.proxy(timeout=30).items()
    member = next(items)
    group.timed(lambda: list(items))
    return member


@in_group()
def test_streams_that_all_end_by_raising_eject_nobody_when_a_member_joins(group, caplog):
    group.seconds, group.errors = [4] * 3, [TimeoutError] * 3
    late, group.entries[2] = group.entries[2], {}
    group.scheduler.spawn(lambda: group.change(2, **late), after=9)
    group.scheduler.spawn(lambda: group.load(group.proxy().look_up, rate=2, seconds=18))  # It raises everywhere too.
    results = group.load(lambda: follow(group), rate=20, seconds=18)
    assert {member for member, _ in results} == {0, 1, 2}
    assert "fails far more often" not in caplog.text


@pytest.mark.parametrize("peers_take", [0.5, 20])
@in_group()
def test_a_member_whose_streams_fail_gets_at_most_its_share(group, peers_take):
    group.seconds, group.errors = [0, peers_take, peers_take], [ValueError, None, None]
    members = [member for member, _ in group.load(lambda: follow(group), rate=20, seconds=15)]
    assert set(members) == {0, 1, 2}
    assert members.count(0) < 0.42 * len(members)  # a third, plus chance and the calls until it is known to fail


@in_group()
def test_a_member_whose_streams_fail_at_their_first_item_is_ejected_while_those_of_its_peers_stay_open(group):
    group.errors[0] = ValueError
    proxy, streams = group.proxy(timeout=1), []

    def subscribe():
        streams.append(stream := proxy.feed())
        return next(stream)

    results = group.load(subscribe, rate=20, seconds=10)
    assert sum(isinstance(result, ValueError) for result, _ in results[100:]) < 15
    for stream in streams:
        stream.close()


@in_group()
def test_streams_that_all_raise_at_their_first_item_eject_nobody_when_a_member_joins(group, caplog):
    group.seconds, group.errors = [4] * 3, [TimeoutError] * 3
    late, group.entries[2] = group.entries[2], {}
    group.scheduler.spawn(lambda: group.change(2, **late), after=9)
    group.load(lambda: next(group.proxy(timeout=30).feed()), rate=20, seconds=15)
    assert set(group.ran_at()) == {0, 1, 2}
    assert "fails far more often" not in caplog.text


@pytest.mark.parametrize("fault", ["raises", "hangs"])
@in_group()
def test_a_member_that_cannot_open_streams_is_ejected_while_those_of_its_peers_stay_open(group, fault):
    if fault == "raises":
        group.errors[0] = ValueError
    else:
        group.seconds[0] = 1000
    results = group.load(group.proxy(timeout=1).subscribe, rate=2, seconds=100)
    assert sum(isinstance(result, Exception) for result, _ in results) < 30
    for result, _ in results:
        if not isinstance(result, Exception):
            result.close()


@in_group(members=2)
def test_a_hedge_that_runs_out_of_a_short_timeout_ejects_nobody(group, caplog):
    caplog.set_level(logging.INFO, "pyro_cluster")
    group.prefer(0)
    group.warm_up()
    group.seconds = [5, 0.15]
    with pytest.raises(pc.OutcomeUnknown):
        group.proxy(timeout=0.3, hedge_after=0.2).read()
    assert group.ran_at() == [0, 1]
    assert "127.0.0.1:2 is ejected" not in caplog.text
