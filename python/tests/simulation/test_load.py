"""Seeded workloads for the real client and server, in simulated time. SEEDS=100 tries more of them."""

import math
import os
import statistics

import pytest
from pyro_cluster._server import _capacity, _dispatch
from simulated_service import CONTRACTS, Call, World

pytestmark = pytest.mark.long

SEEDS = pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "6"))))
SERVICE_TIMES = 0.001, 0.02, 0.3, 2, 7, 30
ROUND_TRIPS = 0.02  # seconds for connecting, and for asking the members


def margin(call):
    """Return the part of its timeout that a call cannot use, by the rule of _admission.py."""
    return min(call.timeout / 10, 0.5) + ROUND_TRIPS


@pytest.fixture
def world(monkeypatch, seed):
    """Make a world, and afterwards check what must hold in every one."""
    worlds = []

    def world(*args, **options):
        worlds.append(World(monkeypatch, seed, *args, **options))
        return worlds[-1]

    yield world
    for each in worlds:
        try:
            check_always(each)
        finally:
            each.scheduler.close()


def check_always(world):
    for call in world.calls:
        assert call.ended - call.began <= call.timeout + 0.001, f"the timeout did not hold: {call}"
        assert len(call.runs) <= 1 or not call.method.endswith("plain"), f"a plain call ran twice: {call}"
        assert not (call.runs and type(call.error).__name__ == "NotExecuted"), f"it did run: {call}"
    for client in world._clients.values():
        group = client.group("it")
        assert not group.slots.count_tickets() and not any(member.calls for member in group.members)
    for daemon in world.daemons:
        assert not daemon._dispatcher.capacity._queue


def choose(seed, options):
    """Let the first seeds cover all options."""
    return options[seed % len(options)]


def arrivals(rng, rate, start, end):
    while (start := start + rng.expovariate(rate)) < end:
        yield start


def repeats(calls):
    return sum(max(len(call.runs) - 1, 0) for call in calls)


def failed(calls):
    return [call for call in calls if not call.is_answered]


@SEEDS
@pytest.mark.parametrize("limit_at", ["client", "server"])
def test_queued_call_is_refused_only_if_it_would_miss_its_deadline(world, seed, limit_at):
    seconds, workers = choose(seed, SERVICE_TIMES), choose(seed, [16, 1, 4, 16, 1])
    options = {"max_connections": workers} if limit_at == "client" else {"max_concurrency": workers}
    it = world(members=1, **options)
    rounds = it.rng.randint(2, 4)
    timeout = (rounds * seconds + ROUND_TRIPS) * 1.12 + 0.05
    method = it.rng.choice(CONTRACTS)
    calls = [Call(0, 0, seconds, timeout, method) for _ in range(rounds * workers)]
    assert not failed(it.run(calls))


@SEEDS
def test_one_slow_call_does_not_get_the_queue_behind_it_refused(world, seed):
    it = world(members=1, max_concurrency=1)
    slow, timeout = choose(seed, [(6, 10), (18, 30)])
    quick = [Call(0, n / 2, 0.05, timeout) for n in range(10 + 2 * slow)]
    assert not failed(it.run([*quick, Call(1, 4.7, slow, timeout)]))


@SEEDS
def test_burst_of_quick_calls_opens_few_connections(world, seed):
    """With TLS, a handshake costs the client as much as many calls do."""
    it = world(members=choose(seed, [16, 8, 3]))
    assert not failed(it.run([Call(0, 0, 0.005, 10) for _ in range(600)]))
    assert it.connections() < 100


@SEEDS
def test_call_succeeds_if_a_member_is_free(world, seed):
    """Many clients, which know nothing of each other's calls, keep the group at about 70 % of its capacity."""
    it = world(members=choose(seed, [4, 2, 3, 8]), max_concurrency=choose(seed, [1, 1, 2]))
    slow = choose(seed, SERVICE_TIMES[2:])
    capacity = it.members * it.max_concurrency
    times = arrivals(it.rng, 0.7 * capacity / (slow / 2), 0, 60 * slow / capacity)
    calls = []
    for at in times:
        is_slow, contract = it.rng.random() < 0.5, it.rng.choice(CONTRACTS)
        method, seconds = (f"slow_{contract}", slow) if is_slow else (contract, it.rng.choice(SERVICE_TIMES[:2]))
        calls.append(Call(it.rng.randrange(20), at, seconds, 1.7 * slow, method))

    for call in failed(it.run(calls)):
        free = [m for m in range(it.members) if it.is_free(m, call.began, call.began + margin(call))]
        assert not free, f"member {free[0]} was free for {call}"
    assert repeats(calls) <= len(calls) / 50  # a member that reports a stalled queue is suspected, and causes hedges


@SEEDS
def test_call_waits_at_the_member_that_is_free_first(world, seed):
    it = world(members=4, max_concurrency=1)
    known = [Call(0, at, 6, 60, "slow_plain") for at in (0, 0.1, 0.2, 0.3)]
    busy = [Call(1 + n, 7 + at, 6, 60, "slow_plain") for n, at in enumerate([0, 4, 4.2, 4.4])]
    assert not failed(it.run([*known, *busy, Call(9, 11.5, 0.02, 2.5)]))


@SEEDS
@pytest.mark.parametrize("clients", ["one", "many"])
def test_burst_is_spread_over_the_queues_of_all_members(world, seed, clients):
    """Its calls all hear of the same waits. Separate clients need the members to know how long the method takes."""
    it = world(members=choose(seed, [3, 4]), max_concurrency=choose(seed, [1, 1, 2]))
    seconds, rounds, workers = choose(seed, SERVICE_TIMES[2:5]), 5, it.members * it.max_concurrency
    earlier = [Call(0, 0, seconds, 100 * seconds) for _ in range(4 * workers)] if clients == "many" else []
    timeout = (rounds * seconds + ROUND_TRIPS) * 1.12
    burst = [Call(n if clients == "many" else 0, 6 * seconds, seconds, timeout) for n in range(rounds * workers)]
    assert not failed(it.run(earlier + burst))


@SEEDS
@pytest.mark.parametrize("history", ["known", "unknown"])
def test_burst_queues_where_it_can_finish(world, seed, history):
    """The members are busy for different times, and the burst fits only if the calls go by those."""
    it = world(members=2, max_concurrency=1)
    seconds, busy_for, size, timeout = choose(seed, [(0.1, (12, 0), 8, 5), (1, (0.2, 1), 14, 10), (0.3, (2, 0), 20, 5)])
    earlier = [Call(1, 12 - busy_for[0], busy_for[0], 60, "slow_plain") for _ in range(2)]
    if history == "known":
        earlier += [Call(1, 13, seconds, 60) for _ in range(6)]
    busy = [Call(2, 17, busy_for[0], 60, "slow_plain"), Call(2, 17.01, busy_for[1], 60, "slow_idempotent")]
    burst = [Call(0, 17.05, seconds, timeout) for _ in range(size)]
    assert not failed(it.run(earlier + busy + burst))


@SEEDS
def test_call_that_has_queued_in_vain_tries_a_member_that_has_become_free(world, seed, monkeypatch):
    monkeypatch.setattr(_capacity, "_MIN_STALLED_WAIT", math.inf)  # as at a Go server
    it = world(members=2, max_concurrency=1)
    busy = [Call(1, 0, 1.5, 60, "slow_idempotent"), Call(1, 0.9, 12, 60, "slow_plain")]
    assert not failed(it.run([*busy, Call(0, 1, 0.1, 5, choose(seed, CONTRACTS))]))


@SEEDS
@pytest.mark.parametrize("delay", ["busy", "frozen"])
def test_call_waits_for_the_only_member_that_has_its_method(world, seed, delay):
    """During a rolling upgrade, a new member that is slow does not make its methods unknown."""
    it = world(members=choose(seed, [2, 3]), max_concurrency=1)
    for old in it.daemons[1:]:
        it.remove_method(old, "plain")
        it.remove_method(old, "slow_plain")
    is_known_to_client = choose(seed, [True, True, False])
    earlier = [Call(0, 0, 0, 10)] if is_known_to_client else []
    if delay == "busy":
        earlier.append(Call(1, 1, 7, 20, "slow_plain"))
    else:
        it.freeze(0, 1, 7 if is_known_to_client else 3)
    assert not failed(it.run([*earlier, Call(0, 1.3, 0.2, 10), Call(0, 6.5, 0.2, 10)]))


@SEEDS
def test_saturated_group_with_a_quick_method_hands_few_calls_back(world, seed, monkeypatch):
    pushed_back, original = [], _dispatch.push_back
    monkeypatch.setattr(_dispatch, "push_back", lambda *args: pushed_back.append(1) or original(*args))
    it = world(members=3, max_concurrency=1)
    calls = it.run([Call(it.rng.randrange(20), at, 0.001, 10) for at in arrivals(it.rng, 3600, 0, 0.15)])
    assert not failed(calls)
    assert len(pushed_back) < 1.5 * len(calls)  # asking each member would be three times


@SEEDS
def test_slow_calls_block_no_fast_ones(world, seed):
    it = world(members=3)
    slow = [Call(0, 0, 30, 60, f"slow_{it.rng.choice(CONTRACTS)}") for _ in range(150)]
    fast = [Call(0, at, 0.001, 1, it.rng.choice(CONTRACTS)) for at in arrivals(it.rng, 1, 1, 25)]
    assert not failed(it.run(slow + fast))
    assert repeats(slow) == 0


@SEEDS
@pytest.mark.parametrize("load", [1.5, 10])
def test_overload_sheds_load_and_ends_with_the_burst(world, seed, load):
    seconds, spread = choose(seed, SERVICE_TIMES[1:4]), choose(seed, [0, 0.5])
    it = world(members=choose(seed, [1, 3, 2, 2]), max_concurrency=choose(seed, [1, 1, 2, 1]))
    workers, contract = it.members * it.max_concurrency, it.rng.choice(CONTRACTS)
    timeout, end = 5 * seconds + 0.02, 40 * seconds / it.max_concurrency

    def calls_at(times):
        def service_time():
            return seconds * it.rng.uniform(1 - spread, 1 + spread)

        return [Call(it.rng.randrange(3), at, service_time(), timeout, contract) for at in times]

    burst = calls_at(arrivals(it.rng, load * workers / seconds, 0, end))
    after = calls_at(end + timeout + 2 * seconds * n for n in range(1, 6))
    it.run(burst + after)

    # The first calls show the members how long the method takes.
    start, end = it.start + 2 * timeout, it.start + end
    runs = [run for call in burst if call.is_answered for run in call.runs]
    useful = sum(max(min(run.ended, end) - max(run.began, start), 0) for run in runs)
    assert useful / (workers * (end - start)) >= 0.8
    assert all(call.is_answered and call.ended - call.began < call.seconds + ROUND_TRIPS for call in after)


@SEEDS
def test_hedges_keep_no_busy_group_overloaded(world, seed):
    """The methods compute, so that a busy server is also slow to answer a handshake."""
    it = world(members=3, max_concurrency=8, computes=True)
    seconds, contract = 0.6, choose(seed, CONTRACTS[1:])
    clients, burst = choose(seed, [4, 8, 2]), 20
    times = [n * seconds / 3 / 0.75 for n in range(135)] + [2 + n * 0.05 for n in range(burst)]
    calls = it.run([Call(n % clients, at, seconds, 10, contract) for n, at in enumerate(times)])

    late = [call for call in calls if call.at > 31]
    assert not failed(late)
    assert statistics.median(call.ended - call.began for call in late) < 3 * seconds
    assert repeats(calls) <= burst / 2


@SEEDS
@pytest.mark.parametrize("fault", ["freeze", "kill"])
def test_repeatable_calls_leave_a_member_that_has_failed(world, seed, fault):
    it = world(members=3)
    seconds = choose(seed, SERVICE_TIMES[:5])
    timeout, fails_at = 2 * seconds + 6, 1 + seconds / 2
    if fault == "freeze":
        it.freeze(0, fails_at, 3 * timeout)
    else:
        it.kill(0, fails_at)
    times = [1] * 120 + list(arrivals(it.rng, 10, 0, 4))
    calls = it.run([Call(0, at, seconds, timeout, it.rng.choice(CONTRACTS)) for at in times])

    assert all(call.method == "plain" for call in failed(calls))
    assert not failed(call for call in calls if call.at > fails_at + 1.2)


@SEEDS
def test_calls_with_a_short_timeout_leave_a_frozen_member(world, seed):
    it = world(members=2)
    it.freeze(0, 3, 30)
    times = arrivals(it.rng, choose(seed, [50, 280, 400]), 2, 3.5)
    assert not failed(it.run([Call(0, at, 0.25, 3, "read_only") for at in times]))


@SEEDS
def test_repeats_that_are_in_vain_stay_within_the_budget(world, seed):
    it = world(members=choose(seed, [1, 3]))
    it.has_outage, outage, timeout = True, 10, 3
    it.at(outage, lambda: setattr(it, "has_outage", False))
    calls = it.run([Call(0, at, 0.001, timeout, "idempotent") for at in arrivals(it.rng, 20, 0, outage + 5)])

    # The reserve, a fifth of the calls, ten a second, and the repeats that are answered.
    answered_repeats = sum(call.is_answered and len(call.runs) > 1 for call in calls)
    assert repeats(calls) <= 100 + math.ceil(len(calls) / 5) + 10 * (outage + timeout) + answered_repeats
    assert not failed(call for call in calls if call.at > outage)
