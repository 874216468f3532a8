"""``by_key``: the calls of a key go to one member."""

import functools

import pyro_cluster as pc
import pytest
from scripted_group import DatabaseDown, in_group

KEYS = [f"key{number}" for number in range(32)]


def owners(group):
    proxy = group.proxy()
    return [pc.by_key(proxy, key).plain(key="the method's own argument") for key in KEYS]


def keyed_at_first(group, **options):
    key = KEYS[owners(group).index(0)]
    group.runs.clear()
    return pc.by_key(group.proxy(**options), key)


@in_group(zone="here")
def test_keys_have_the_same_members_as_in_go(group):
    """The members and the result are those of TestKeysBelongToTheSameForever."""
    group.entries = [{"id": "PYRO:obj@a:9", "zone": "here"}, {"id": "b"}, {"id": "c", "weight": 2}]
    assert "".join("abc"[member] for member in owners(group)) == "bccbbccccbcbcccbcbccaabcbccbcbac"


@pytest.mark.parametrize("fault", ["crashes", "is suspected"])
@in_group()
def test_only_the_keys_of_a_lost_member_move_and_they_return(group, fault):
    before = owners(group)
    if fault == "crashes":
        group.crash(0)
        group.sleep(0.01)
    else:
        group.change(0, alive=False)
    during = owners(group)
    assert 0 not in during
    assert all(old in (new, 0) for old, new in zip(before, during, strict=True))

    group._dead.clear()
    group.change(0, alive=True)
    group.load(lambda: owners(group), rate=1, seconds=3)
    assert owners(group) == before


@in_group()
def test_a_repeatable_call_leaves_a_frozen_member(group):
    keyed = keyed_at_first(group)
    group.stop(0)
    substitute = keyed.read()
    assert substitute != 0
    assert keyed.plain() == substitute


@in_group()
def test_a_slow_member_keeps_its_keys(group):
    keyed = keyed_at_first(group, timeout=0.2, hedge_after=0.05)
    group.seconds[0] = 1
    for _ in range(20):
        with pytest.raises(pc.OutcomeUnknown):
            keyed.read()
    assert group.ran_at() == [0] * 20


@pytest.mark.parametrize(
    ("error", "expected"),
    [(DatabaseDown, DatabaseDown), (functools.partial(pc.Unavailable, "no database"), pc.NotExecuted)],
)
@in_group()
def test_a_member_that_raises_keeps_its_keys(group, error, expected):
    keyed = keyed_at_first(group, retry_on=DatabaseDown)
    group.errors[0] = error
    for _ in range(20):
        with pytest.raises(expected):
            keyed.read()
        group.proxy(retry_on=DatabaseDown).read()  # The peers' successes make it an outlier.
        assert group.ran_at()[0] == 0
        group.runs.clear()


@in_group(max_concurrency=1)
def test_calls_queue_at_a_busy_member(group):
    keyed = keyed_at_first(group, timeout=2)
    group.seconds[0] = 0.5
    results = group.load(keyed.plain, rate=10, seconds=3)
    assert set(group.ran_at()) == {0}
    assert {type(result) for result, _ in results} == {int, pc.NotExecuted}


@in_group(members=40)
def test_keys_spread_over_a_whole_large_group(group):
    proxy = group.proxy()
    assert len({pc.by_key(proxy, str(number)).plain() for number in range(400)}) == 40


@in_group()
def test_a_with_block_keeps_the_key(group):
    expected = owners(group)
    with group.proxy() as proxy:
        assert [pc.by_key(proxy, key).plain() for key in KEYS] == expected
    for key, member in zip(KEYS, expected, strict=True):
        with pc.by_key(group.proxy(), key) as keyed:
            assert keyed.plain() == member


@in_group()
def test_a_key_stays_after_unavailable_while_all_members_are_unready(group):
    keyed = keyed_at_first(group)
    for member in range(3):
        group.change(member, alive=False, reason="unready")
    group.errors[0] = pc.Unavailable
    with pytest.raises(pc.NotExecuted):
        keyed.plain()
    assert group.ran_at() == [0]
