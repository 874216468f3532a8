"""``retry_on`` and ``Unavailable``: a call goes to another member after an exception."""

import contextlib
import functools

import pyro_cluster as pc
import pytest
from Pyro5.callcontext import current_context
from scripted_group import DatabaseDown, in_group

UNAVAILABLE = functools.partial(pc.Unavailable, "no database")


def break_first(group, error):
    group.prefer(0)
    group.warm_up()
    group.errors[0] = error


@pytest.mark.parametrize("method", ["read", "idempotent"])
@in_group()
def test_a_listed_exception_goes_to_another_member_with_the_same_call_id(group, method):
    break_first(group, DatabaseDown)
    assert getattr(group.proxy(retry_on=(KeyError, DatabaseDown)), method)() in (1, 2)
    assert len(group.runs) == 2
    assert len({run.call_id for run in group.runs}) == 1


@pytest.mark.parametrize(("method", "listed"), [("plain", DatabaseDown), ("read", KeyError), ("read", ())])
@in_group()
def test_a_plain_method_or_another_class_raises_at_once(group, method, listed):
    break_first(group, DatabaseDown)
    with pytest.raises(DatabaseDown):
        getattr(group.proxy(retry_on=listed), method)()
    assert group.ran_at() == [0]


@pytest.mark.parametrize("members", [1, 3, 8])
def test_at_most_five_members_are_asked_once_each(monkeypatch, members):
    @in_group(members)
    def check(group):
        group.errors = [DatabaseDown] * members
        with pytest.raises(DatabaseDown) as raised:
            group.proxy(retry_on=DatabaseDown).read()
        assert "_work" in "".join(raised.value._pyroTraceback)
        assert len(group.runs) == len(set(group.ran_at())) == min(members, 5)

        group.runs.clear()
        group.errors = [UNAVAILABLE] * members
        with pytest.raises(pc.NotExecuted, match="no database") as refused:
            group.proxy().plain()
        assert refused.value.code == "unavailable"
        assert len(group.runs) == len(set(group.ran_at())) == min(members, 5)

    check(monkeypatch)


@pytest.mark.parametrize("error", [DatabaseDown, UNAVAILABLE])
@in_group()
def test_the_budget_bounds_the_load_when_all_members_raise(group, error):
    group.errors = [error] * 3
    results = group.load(group.proxy(retry_on=DatabaseDown).read, rate=100, seconds=20)
    assert all(isinstance(result, DatabaseDown | pc.NotExecuted) and took < 0.1 for result, took in results)
    assert len(group.runs) < 1.5 * len(results)


@pytest.mark.parametrize("error", [DatabaseDown, UNAVAILABLE])
@in_group()
def test_one_broken_member_fails_no_call_and_is_soon_avoided(group, error):
    group.errors[0] = error
    results = group.load(group.proxy(retry_on=DatabaseDown).read, rate=100, seconds=10)
    assert {result for result, _ in results} == {1, 2}
    assert group.ran_at().count(0) < 30


@in_group(zone="here")
def test_the_own_zone_is_asked_first(group):
    group.entries[0]["zone"] = group.entries[1]["zone"] = "here"
    group.errors[:2] = [DatabaseDown] * 2
    assert group.proxy(retry_on=DatabaseDown).read() == 2
    assert sorted(group.ran_at()[:2]) == [0, 1]


@pytest.mark.parametrize("other", ["is dead", "is unavailable"])
@in_group(members=2)
def test_a_call_that_has_raised_never_ends_as_not_executed(group, other):
    break_first(group, DatabaseDown)
    if other == "is dead":
        group.crash(1)
        group.sleep(0.01)
    else:
        group.errors[1] = UNAVAILABLE
    error, took = group.timed(group.proxy(retry_on=DatabaseDown).read)
    assert type(error) is DatabaseDown
    assert took < 0.1


@in_group(members=2)
def test_a_retry_that_is_lost_leaves_the_outcome_unknown(group):
    break_first(group, DatabaseDown)
    group.seconds[1] = 1
    group.crash(1, after=0.5)
    with pytest.raises(pc.OutcomeUnknown):
        group.proxy(retry_on=DatabaseDown).read()


@in_group()
def test_an_exception_from_an_item_is_not_retried(group):
    break_first(group, DatabaseDown)
    with pytest.raises(DatabaseDown):
        list(group.proxy(retry_on=DatabaseDown).items())
    assert group.ran_at() == [0]


@in_group()
def test_unavailable_moves_a_plain_call(group):
    break_first(group, UNAVAILABLE)
    assert group.proxy().plain() in (1, 2)


@pytest.mark.parametrize("error", [DatabaseDown, UNAVAILABLE])
@in_group(members=2)
def test_a_declined_call_waits_for_a_member_that_has_no_free_connection(group, error):
    break_first(group, error)
    group.seconds[1] = 0.1
    group.limit_connections(1, 10)
    # More calls have to wait than the retry budget has tokens.
    results = group.load(group.proxy(retry_on=DatabaseDown).read, rate=500, seconds=0.6)
    assert {result for result, _ in results} == {1}


@in_group()
def test_the_budget_bounds_the_load_when_all_members_refuse_and_run_out_of_connections(group):
    group.warm_up()
    group.seconds, group.errors = [0.5] * 3, [UNAVAILABLE] * 3
    for member in range(3):
        group.limit_connections(member, 20)
    results = group.load(group.proxy().plain, rate=40, seconds=30)
    assert len(group.runs) < 1.7 * len(results)


@in_group(members=2)
def test_a_declined_call_skips_a_member_whose_calls_have_timed_out(group):
    group.warm_up()
    group.errors[0], group.seconds[1] = UNAVAILABLE, 1000
    results = group.load(group.proxy(timeout=2).plain, rate=2, seconds=30)
    refused = [error for error, _ in results if isinstance(error, pc.NotExecuted)]
    assert len(refused) > len(results) / 4  # Each probe readmits the member, whose method alone hangs.


def test_an_interceptor_sees_one_call(monkeypatch):
    seen = []

    def interceptor(call):
        seen.append(call.method)
        yield

    @in_group(interceptors=[contextlib.contextmanager(interceptor)])
    def check(group):
        break_first(group, DatabaseDown)
        seen.clear()
        group.proxy(retry_on=DatabaseDown).read()
        assert (len(group.runs), seen) == (2, ["read"])

    check(monkeypatch)


@in_group(members=10)
def test_at_most_five_members_decline_while_the_first_is_silent(group):
    break_first(group, None)
    group.seconds[0], group.errors[1:] = 1, [DatabaseDown] * 9
    group.scheduler.later(0.1, lambda: group.stop(0))
    with pytest.raises(pc.OutcomeUnknown):
        group.proxy(retry_on=DatabaseDown).idempotent()
    assert len(group.runs) == 1 + 5


@in_group(members=2)
def test_the_last_exception_does_not_come_with_older_response_annotations(group):
    group.warm_up()
    group.errors = [DatabaseDown] * 2
    current_context.response_annotations = {"TAGS": b"of an earlier call"}
    with pytest.raises(DatabaseDown):
        group.proxy(retry_on=DatabaseDown).read()
    assert current_context.response_annotations == {}
