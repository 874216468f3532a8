"""What becomes of a call whose first attempt has failed, got pushback, or takes long."""

from __future__ import annotations

import contextlib
import math
import time

from .._admission import margin_of
from .._codec._codes import Code, code_of
from .._contract import Contract
from .._errors import Closed
from .._io._runtime import is_deadline, log
from ._attempt import Attempt
from ._balancer import nearest
from ._by_key import pick_by_key
from ._call import Call
from ._connection import Refused
from ._crashes import Crashes
from ._declines import Declines
from ._group import Group
from ._member import CONNECT_TIMEOUT, PROBE_AFTER, Member, is_denial, is_pool_full
from ._outcome import Declined, Failed
from ._session import KEEPALIVE_TIMEOUT

# The backoff, in seconds, after all members have failed. It is short, so that a new leader is found soon.
_MIN_PAUSE, _MAX_PAUSE = 0.01, 0.25
_ROUND = 1.0  # seconds after which members are tried again while an attempt is open
_FREE_RESETS = 3  # A call backs off after this many connection resets, since it may be crashing the servers.
_LEAST_WAIT = 0.01  # seconds added to each reported wait, since a member without an estimate reports almost 0
_JITTER = 1.25
_OVERDUE_FACTOR = 3
# A member gets a hedge only after the call has waited this many times the member's ``connect_allowance``, which is
# twice the duration of its last handshake.
_SURPRISE_FACTOR = 4
_MAX_OVERDUE_SHARE = 0.3  # An attempt is overdue after this share of the call's timeout, at the latest.
_PRESUMED_DEAD = 3.0  # seconds of unanswered probes after which a member counts as dead rather than busy


class Retries:
    """Chooses the members for the further attempts of one call.

    A call that surely did not run goes to the next member. One that may have run does so only if its contract and the
    group's budget allow it. When all members have failed, the next round begins after a pause, until the deadline.
    An attempt at a silent member stays open beside the next one, which is a *hedge*, and the first reply wins.
    With ``hedge_after``, an attempt that is merely slow gets a hedge too.
    """

    def __init__(self, group: Group, call: Call) -> None:
        self._group, self._call = group, call
        self._tried: list[Member] = []  # the members that have failed in this round
        self._failed_at = self._chosen_at = 0.0
        self._resets = 0
        self._crashes = Crashes(group.runtime)
        self._paid = 0  # repeats that a budget has allowed
        self._is_retry_paid = False
        self._declines = Declines(group, call)
        self.hedge: Member | None = None
        """The member that has got the hedge of ``hedge_after``."""

    def note_decline(self, member: Member, declined: Declined) -> None:
        call = self._call
        call.note_error(member, declined.error)
        if declined.has_run:
            call.note_raised(declined.error)
        # A hedge's exception may be the right answer, so its member must stay available if the first one is lost.
        is_hedge = member is self.hedge and bool(call.attempts)
        if is_hedge and declined.has_run and not call.options.retries(declined.error):
            return
        self._tried.append(member)
        self._failed_at = time.monotonic()
        self._declines.members.append(member)

    async def note_failure(self, member: Member, attempt: Attempt | None, failed: Failed) -> None:
        """Raise if the call must end. ``attempt`` is None if no request has waited for its reply."""
        group, call, error = self._group, self._call, failed.error
        self._tried.append(member)
        self._failed_at = time.monotonic()
        is_excused = _is_overload(error) or isinstance(error, AttributeError) or self._had_little_time(attempt, error)
        if not is_excused:
            self._blame(member, attempt, failed)

        was_cut_short = self._failed_at >= call.deadline and not failed.may_have_run
        if not was_cut_short or member.location not in call.errors:
            call.note_error(member, error)
        if not failed.may_have_run:
            return

        call.lost_attempts += 1
        if not failed.repeatable:
            if self._failed_at >= call.deadline or is_deadline(error):
                raise call.timed_out(group.name)
            raise call.failure(group.name, "its reply was lost, and it is not known to be safe to repeat")
        if attempt and call.max_crashes < math.inf:
            self._crashes.note_failure(attempt)
        await self._limit_crashes()
        if isinstance(error, ConnectionError):
            self._resets += 1
            if self._resets >= _FREE_RESETS:
                if attempt and not attempt.is_at_node:
                    self._warn_of_crashes()
                await self._pause(_MAX_PAUSE * 2 ** min(self._resets - _FREE_RESETS + 1, 7))

    def _had_little_time(self, attempt: Attempt | None, error: BaseException) -> bool:
        """Report whether an attempt has only run out of the time that earlier attempts had left it."""
        call = self._call
        if not is_deadline(error) or self._failed_at < call.deadline:
            return False
        earlier = (each for each in call.attempts if attempt is None or each.sent < attempt.sent)
        follows_another = bool(call.errors) or any(earlier)
        began = attempt.sent if attempt else self._chosen_at
        return follows_another and began - call.started >= min(PROBE_AFTER, call.timeout / 4)

    def _warn_of_crashes(self) -> None:
        """Point to max_crashes. Do so once, because a rolling restart can break the connections of many calls."""
        group, call = self._group, self._call
        if call.max_crashes == math.inf and not group.has_warned_of_crashes:
            group.has_warned_of_crashes = True
            log.warning(
                "a call of %s.%s keeps losing its connection. If its request crashes the servers, set max_crashes",
                *(group.name, call.name),
            )

    async def _limit_crashes(self) -> None:
        """Raise if the request has ended too many members, unless an open attempt may still succeed."""
        call = self._call
        if not call.attempts and await self._crashes.have_reached(call.max_crashes, call.deadline):
            members = ", ".join(sorted(self._crashes.locations))
            reason = f"it seems to have crashed {members}, so it is not sent again (max_crashes={call.max_crashes})"
            raise call.failure(self._group.name, reason)

    def _blame(self, member: Member, attempt: Attempt | None, failed: Failed) -> None:
        group = self._group
        member.eject(failed.error)
        group.suspect_list()
        if attempt and failed.may_have_run:
            group.policy.note_failure(attempt, group.members)
        elif attempt and attempt.connection.pinned:
            attempt.connection.close()  # the server no longer serves the object

    def note_answer(self) -> None:
        """Refund the token of a retry that has got an answer."""
        if self._is_retry_paid:
            self._group.retry_budget.give_back()
        self._declines.refund()

    async def next_member(self) -> Member | None:
        """Return the member for the next attempt, or None to go on waiting for the open ones. Raise to end the call."""
        member = await self._choose()
        self._chosen_at = time.monotonic()
        return member

    def unfit_members(self) -> set[Member]:
        """Return the members that must not get the next attempt in place of the chosen one."""
        unfit = {*self._tried, *self._declines.members}
        if attempts := self._call.attempts:
            now = time.monotonic()
            unfit.update(attempt.member for attempt in attempts)
            if self.hedge is None:
                unfit.update(member for member in self._group.members if self._is_hardly_quicker(member, now))
        return unfit

    async def _choose(self) -> Member | None:
        group, call = self._group, self._call
        while not group.runtime.closed:
            if call.attempts:
                return self._member_for_slow_attempt() or self._member_for_hedge()
            await self._limit_crashes()
            if self._declines.members:
                if member := self._member_after_decline():
                    return member
                self._declines.return_unused_token()  # The waiting calls would otherwise use up the budget.
                await self._next_round()
                continue
            if time.monotonic() >= call.deadline:
                raise call.timed_out(group.name)
            member = self._pick(self._tried)
            if member is None:
                await self._next_round()
            elif self._pay(is_hedge=False):
                return member
            else:
                await self._pause(_MAX_PAUSE)

        # Watches and renewals end at Closed, and their reads run no method of the application.
        is_own_read = group.policy.calls_nodes and call.method.declared is Contract.READ_ONLY
        has_run = call.maybe_ran or call.raised is not None
        if has_run and not is_own_read:
            raise call.failure(group.name, str(Closed()))
        raise Closed

    def _member_after_decline(self) -> Member | None:
        """Return a member that the call has not asked, or None to wait for one that had no free connection.

        If there is neither, the caller gets the error at once.
        """
        call = self._call
        if call.key_hash is not None:
            raise self._declines.failure()
        gone = [member for member in self._group.members if member.ejected and not member.is_full]
        member = self._pick([*self._tried, *gone])
        has_met_full_pool = any(is_pool_full(call.errors[each.location]) for each in self._tried)
        has_candidate = member is not None or has_met_full_pool
        if not has_candidate or not self._declines.allow_another() or not self._pay(is_hedge=False):
            raise self._declines.failure()
        return member

    def _pick(self, excluded: list[Member]) -> Member | None:
        group, call = self._group, self._call
        excluded = [*excluded, *self._declines.members]
        if call.session and (own := call.session.member_for(call)):
            return None if own in excluded else own
        if call.key_hash is not None:
            return pick_by_key(group.members, call.key_hash, excluded)
        unfit = {*excluded, *call.waits}
        busy = nearest([member for member in group.members if member in call.waits and member not in excluded])
        # A member that is busy with another method might raise just the same.
        if busy and call.waits[busy[0]].runs_same_method:
            unfit.update(each for each in group.members if each.failures.keeps_failing(call.name, busy[0].failures))
        for_stream = group.returns_stream.get(call.name, True)
        favorite = group.subset.pick(unfit, call.name, for_stream)
        if favorite is not None:
            return favorite

        unasked = [member for member in group.members if member not in unfit]
        if not busy:
            return group.policy.pick(unasked, call.name, for_stream)
        # A zone that is merely busy keeps its calls.
        alternatives = [member for member in unasked if member.is_healthy and member.is_as_near_as(busy[0])]
        if alternatives:
            return group.policy.pick(alternatives, call.name, for_stream)
        return self._shortest_queue(busy)

    def _shortest_queue(self, busy: list[Member]) -> Member:
        """Choose the busy member at which the call will probably wait least.

        All calls of a burst get the same estimates, and must not all choose the same member. So a client adds its own
        queued calls to each estimate, and jitter spreads the calls of different clients.
        """
        call = self._call
        affordable = call.timeout - margin_of(call.timeout)
        in_time = [member for member in busy if call.waits[member].wait < affordable] or busy
        # If no member knows how long the method takes, a step as long as the longest wait spreads the calls evenly.
        guessed_step = max(call.waits[member].step for member in busy)
        guessed_step = guessed_step or max(call.waits[member].wait for member in in_time) + _LEAST_WAIT

        def probable_wait(member: Member) -> float:
            told = call.waits[member]
            own_calls = sum(isinstance(each, Call) and each.queues_at is member for each in member.calls.copy())
            jitter = self._group.policy.random.uniform(1, _JITTER)
            return (told.wait + _LEAST_WAIT) * jitter + own_calls * (told.step or guessed_step)

        chosen = call.queues_at = min(in_time, key=probable_wait)
        return chosen

    def _adds_no_load(self) -> bool:
        """Report whether a repeat is cheap: a call with a key runs once, and a node passes a call to the leader."""
        return self._call.key is not None or self._group.policy.calls_nodes

    def _pay(self, is_hedge: bool) -> bool:
        """Report whether the budget allows another attempt. Take a token if the call could then run once more."""
        group, call = self._group, self._call
        if self._adds_no_load() or self._paid >= call.lost_attempts + len(call.attempts):
            return True
        budget = group.hedge_budget if is_hedge else group.retry_budget
        # When a member dies or freezes, all calls that were in flight there need a token at once.
        is_allowed = budget.take(group.calls, at_least=group.count_recent_calls())
        self._is_retry_paid |= is_allowed and not is_hedge
        self._paid += is_allowed
        return is_allowed

    async def _next_round(self) -> None:
        group, call = self._group, self._call
        errors = [call.errors[member.location] for member in self._tried]
        if errors and all(map(is_denial, errors)):
            raise call.failure(group.name, "no server admits this client")
        if any(map(_is_overload, errors)) and not call.maybe_ran:
            raise call.failure(group.name, "the object is overloaded", Code.OVERLOADED)
        self._tried.clear()
        call.rounds += 1

        # A server that is out of threads regains one only when a session ends. Free the slot during the pause, because
        # that session's calls may need it to finish.
        frees_slot = any(isinstance(error, Refused) for error in errors)
        if frees_slot:
            group.note_refusal(call)
            group.release_slots(call)
        await self._pause(min(_MIN_PAUSE * 2 ** min(call.rounds, 10), _MAX_PAUSE))
        with contextlib.suppress(Closed):  # next_member reports it, with the outcome so far
            if frees_slot:
                await group.take_slot(call)
            if group.is_stale:
                await group.refresh(call)

    async def _pause(self, seconds: float) -> None:
        jittered = seconds * self._group.policy.random.uniform(0.5, 1)
        with contextlib.suppress(Closed):  # next_member reports it, with the outcome so far
            await self._group.runtime.sleep(min(jittered, self._call.deadline - time.monotonic()))

    def _member_for_slow_attempt(self) -> Member | None:
        """Count an attempt that has exceeded ``hedge_after`` against its member, and return a member for its hedge."""
        group, call, now = self._group, self._call, time.monotonic()
        slow = call.attempts[0]
        if now >= slow.late_at:
            slow.late_at = math.inf
            has_queued = call.queues_at is not None
            if not has_queued:
                group.policy.note_late(slow, group.members)

        has_hedge = len(call.attempts) > 1 or (self.hedge is not None and self.hedge not in call.waits)
        may_risk_member = len(self._crashes.locations) + 1 < call.max_crashes
        if not slow.is_late or has_hedge or not may_risk_member or now >= call.deadline:
            return None
        asked = {slow.member, *self._tried, *self._declines.members, *call.waits}
        candidates = [
            member
            for member in group.subset.members or group.members
            if member not in asked and member.is_healthy and member.is_as_near_as(slow.member)
        ]
        if not candidates or not self._pay(is_hedge=True):
            return None
        self.hedge = group.policy.pick(candidates, call.name, group.returns_stream.get(call.name, False))
        return self.hedge

    def _member_for_hedge(self) -> Member | None:
        """Return a member for a hedge, if all members with an open attempt are unresponsive."""
        call, members, now = self._call, self._group.members, time.monotonic()
        if call.attempt_timeout is not None or not self._all_are_silent(now):
            return None
        if self._tried and now - self._failed_at >= _ROUND:
            self._tried.clear()
            call.rounds += 1
        silent = [member for member in members if member.ejected]
        for member in silent:
            member.probe()

        if pinned := next((attempt for attempt in call.attempts if attempt.connection.pinned), None):
            silence = now - max(pinned.sent, pinned.silent_since(now))
            if silence >= KEEPALIVE_TIMEOUT and len(silent) < len(members):
                pinned.deadline = 0.0  # it times out, and the call fails over
            return None

        if self._could_crash_too_many():
            return None
        may_be_busy = any(_may_be_only_busy(attempt, now) for attempt in call.attempts)
        if may_be_busy and not self._is_overdue(now):
            return None
        sluggish = [member for member in members if self._is_hardly_quicker(member, now)]
        for member in sluggish:
            member.probe()  # it may have recovered
        another = self._pick([*self._tried, *silent, *sluggish, *(attempt.member for attempt in call.attempts)])
        if another is None or not self._declines.allow_another() or not self._pay(is_hedge=may_be_busy):
            return None
        self._warn_of_silence()
        if another is self.hedge:
            self.hedge = None  # This attempt is a failover, whose exception ends the call.
        return another

    def _warn_of_silence(self) -> None:
        """Point to the guide, once, if the call may be silencing one member after another. It may as well be a victim."""
        group, call = self._group, self._call
        is_at_nodes = group.policy.calls_nodes or any(attempt.is_at_node for attempt in call.attempts)
        may_stop_group = len(call.attempts) >= 2 and call.max_crashes == math.inf and not is_at_nodes
        if not may_stop_group or group.has_warned_of_silence:
            return
        group.has_warned_of_silence = True
        log.warning(
            "a call of %s.%s is open at %d silent members, and goes to another. If this or another method holds the "
            "GIL for long, see docs/guide/serving.md#methods-that-hold-the-gil",
            *(group.name, call.name, len(call.attempts)),
        )

    def _could_crash_too_many(self) -> bool:
        """Report whether one more attempt could exceed max_crashes, while all open ones are silent.

        A server that runs out of memory often falls silent before it dies. A single silent member proves nothing,
        since it may have been dead before. But the member of a hedge has answered just before it got the request.
        """
        crashes, silent = len(self._crashes.locations), len(self._call.attempts)
        is_request_suspect = crashes > 0 or (silent > 1 and not self._adds_no_load())
        return is_request_suspect and crashes + silent >= self._call.max_crashes

    def _is_hardly_quicker(self, member: Member, now: float) -> bool:
        """Report whether a member's handshakes are so slow that it would hardly answer sooner than the open attempt.

        That happens when all members are CPU-bound, and a hedge would only add to their work.
        """
        if self._adds_no_load():
            return False
        return now - self._call.attempts[-1].sent < _SURPRISE_FACTOR * member.connect_allowance

    def _is_overdue(self, now: float) -> bool:
        """Report whether the call takes much longer than others of its method, or cannot afford to wait for that."""
        call = self._call
        if self._silence_timeout(call.attempts[-1]) < math.inf:
            return True
        longest = self._group.slots.admission.estimate(call.name, now).longest
        return now - call.attempts[-1].sent >= min(_OVERDUE_FACTOR * longest, _MAX_OVERDUE_SHARE * call.timeout)

    def _all_are_silent(self, now: float) -> bool:
        """Probe the servers of overdue attempts, and report whether all are silent and the call may be repeated."""
        attempts = self._call.attempts
        if all(member is attempts[0].member for member in self._group.members):
            return False
        for attempt in attempts:
            self._probe(attempt, now)  # also for a plain call, so that new calls avoid a server that hangs
        return all(attempt.repeatable and self._is_silent(attempt, now) for attempt in attempts)

    def _silence_timeout(self, attempt: Attempt) -> float:
        """Return the proxy's ``silence_timeout``, or infinity if the default rules apply, as for sessions and nodes."""
        keeps_defaults = attempt.connection.pinned or attempt.is_at_node
        return math.inf if keeps_defaults else self._call.options.silence_timeout

    def _probe(self, attempt: Attempt, now: float) -> None:
        member, timeout = attempt.member, self._silence_timeout(attempt)
        if timeout == math.inf or member.ejected:
            if now - attempt.sent >= PROBE_AFTER:
                member.probe()
        elif now - max(attempt.sent, member.answered_at) >= timeout / 3:
            member.probe_within(2 * timeout / 3)

    def _is_silent(self, attempt: Attempt, now: float) -> bool:
        timeout = self._silence_timeout(attempt)
        if timeout == math.inf:
            has_waited = attempt.sent <= now - CONNECT_TIMEOUT
        else:
            # A call that was sent to a member which was already silent need not wait for all of the timeout again.
            has_waited = now - attempt.member.answered_at >= timeout and now - attempt.sent >= timeout / 3
        return has_waited and attempt.is_suspect()


def _may_be_only_busy(attempt: Attempt, now: float) -> bool:
    if attempt.member.has_moved(attempt.connection):
        return False
    return now - attempt.silent_since(now) < _PRESUMED_DEAD


def _is_overload(error: BaseException) -> bool:
    return code_of(error) == Code.OVERLOADED
