"""The servers of one object, and what all calls of it share. _calling.py makes the calls."""

from __future__ import annotations

import time
import weakref
from collections.abc import Collection

from .._codec._codes import Code
from .._interceptor import Interceptor
from .._io._asyncio import AsyncioRuntime
from .._io._process import PerProcess
from .._io._runtime import log
from . import _budget
from ._call import TIMEOUT, Call
from ._connection import Metadata
from ._extra_slots import ExtraSlots
from ._fallback import Fallback
from ._keys import Keys
from ._member import Dialer, Member
from ._policy import Policy
from ._report import Failures
from ._slots import Slots
from ._subset import Subset
from ._tracer import Tracer

# The default limit of calls in flight to each server of this project, which has no thread pool that a few clients could
# fill.
CALLS_PER_OWN_SERVER = 64
CALLS_PER_MULTIPLEXING_SERVER = 1024
_EXTRA_CALLS_PER_SERVER = CALLS_PER_MULTIPLEXING_SERVER - CALLS_PER_OWN_SERVER
_LEAST_SLOTS = 16

_LONG_WAIT = 2.0  # seconds in the queue after which the default limit is worth a warning
_MULTIPLEX_ADVICE = ", or connect with multiplex=True"


class Group:
    """Interchangeable servers of one object."""

    keys = PerProcess(lambda _: Keys())
    failures = PerProcess(lambda _: Failures())
    is_stale = PerProcess(lambda _: False)
    """Whether the next call has to refresh the list of members."""
    plain_slots = PerProcess[Slots | None](lambda _: None)
    """With ``multiplex=True``, ``slots`` are too many for plain connections. Their calls take one of these too."""
    extra_slots = PerProcess[ExtraSlots | None](lambda _: None)
    """By default they exist only while calls wait for them or have earned some, so other programs pay nothing."""
    fallback = PerProcess[Fallback | None](lambda _: None)
    """It exists with ``multiplex=True``, and the extra slots then add to its slots."""

    def __init__(self, name: str, dialer: Dialer, policy: Policy) -> None:
        self.name = name
        self.dialer = dialer
        self.policy = policy
        self.members: list[Member] = []  # The list is replaced, and never changed in place.
        self._former_members: list[weakref.ref[Member]] = []  # They may still have calls in flight.
        self.metadata: Metadata | None = None  # the metadata of the member that was called last
        self.serializer_id: int = dialer.serializer.serializer_id
        self.runtime = dialer.runtime
        self.always_multiplexes = bool(dialer.multiplex) and not policy.calls_nodes
        self.interceptors: tuple[Interceptor, ...] = ()
        self.tracer: Tracer | None = None
        self.used = 0.0
        self.calls = 0  # the number of calls so far; racing threads may lose an increment
        self.retry_budget, self.hedge_budget = _budget.for_retries(), _budget.for_hedges()
        # The methods for which a warning has been logged that the server overrules the client's contract.
        self.overruled: set[str] = set()
        # Whether each method has returned an iterator. One that was never sent may do so, and counts as True.
        self.returns_stream: dict[str, bool] = {}
        self.has_warned_of_crashes = self.has_warned_of_silence = False
        self.checked_options: set[str] = set()  # the options for which a warning has been considered

    @PerProcess
    def slots(self) -> Slots:
        may_grow = self.dialer.has_default_limit and not self.policy.calls_nodes
        return Slots(self.runtime, self.dialer.max_connections, self._most_plain_calls if may_grow else None)

    @PerProcess
    def subset(self) -> Subset:
        return Subset(self.members if self.policy.spreads_calls else [], self.policy.random)

    def retire(self, members: Collection[Member]) -> None:
        """Let members go that are no longer listed. Their calls may go on for as long as they drain."""
        still_busy = [each for each in self._list_former_members() if each.calls]
        self._former_members = [weakref.ref(each) for each in (*still_busy, *members)]
        for member in members:
            member.retire()

    def _list_former_members(self) -> list[Member]:
        return [member for reference in self._former_members if (member := reference()) is not None]

    def _list_own_former_members(self) -> list[Member]:
        """Return the former members that are servers of this project.

        Their calls are added to the limits. Otherwise a draining server could keep all calls from its successor.
        """
        former = self._list_former_members()
        return [each for each in former if each.metadata is not None and each.metadata.is_own_server]

    def _has_stock_member(self) -> bool:
        return any(each.metadata is not None and not each.metadata.is_own_server for each in self.members)

    def _plain_limit_of_members(self) -> int:
        """Return the limit for plain connections. It stays low until a handshake has shown what the servers are."""
        if self._has_stock_member() or all(member.metadata is None for member in self.members):
            return self.dialer.max_connections
        if not self.always_multiplexes:
            return CALLS_PER_OWN_SERVER * len(self.members)
        # If all members multiplex, the limit is for large and one-way requests.
        servers = sum(not member.multiplexes for member in self.members) or len(self.members)
        return CALLS_PER_OWN_SERVER * servers

    def _most_plain_calls(self) -> int:
        former = self._list_own_former_members()
        if not former or self._has_stock_member():
            return self._plain_limit_of_members()
        return self._plain_limit_of_members() + sum(map(_count_plain_calls, former))

    def _most_calls(self) -> int:
        """Return the limit of ``slots`` for ``multiplex=True``, once some member multiplexes."""
        if not self.dialer.has_default_limit:
            return self.dialer.max_connections
        limit = CALLS_PER_MULTIPLEXING_SERVER * sum(bool(member.multiplexes) for member in self.members)
        if not limit or any(member.multiplexes is False for member in self.members):
            limit += self._plain_limit_of_members()
        return limit + sum(len(member.calls) for member in self._list_own_former_members())

    def _most_extra_calls(self, method: str) -> int:
        """Return the limit of extra slots, which is 0 if the method may have none."""
        if self.always_multiplexes:
            servers = sum(bool(member.multiplexes) for member in self.members)
        elif any(member.needs_thread_for(method) for member in self.members):
            servers = 0
        else:
            servers = sum(member.metadata is not None for member in self.members)
        return _EXTRA_CALLS_PER_SERVER * servers

    def count_recent_calls(self) -> int:
        """Return about the most calls that were recently in flight."""
        return self.slots.count_recent_calls() + (self.extra_slots.count_earned() if self.extra_slots else 0)

    def note_reply(self, call: Call) -> None:
        if self.extra_slots is not None:
            self.extra_slots.note_reply(call)
            if self.fallback is not None:
                self.fallback.note_reply(call)

    def note_refusal(self, call: Call) -> None:
        """Note that a server is full, or cannot take a call on a lane."""
        if self.extra_slots is not None:
            self.extra_slots.take_away(call)

    def note_unknown_outcome(self, call: Call) -> None:
        if self.extra_slots is None:
            return
        self.extra_slots.take_away(call)
        if self.fallback is not None and time.monotonic() >= call.deadline:
            self.fallback.note_timeout(call)

    def note_multiplexing(self) -> None:
        """With ``multiplex=True``, raise the limit of calls in flight, because a member has agreed to multiplex."""
        if not self.always_multiplexes:
            return
        if not self.slots.grows_at_once:
            if self.dialer.has_default_limit:
                fallback = self.fallback = Fallback(self.runtime, lambda: CALLS_PER_OWN_SERVER * len(self.members))
                fallback.slots.admission = self.slots.admission
                self.extra_slots = ExtraSlots(fallback.slots, self._most_extra_calls)
            self.slots.grow_at_once(min(self.dialer.max_connections, _LEAST_SLOTS), self._most_calls)
            if self.dialer.has_default_limit and self.plain_slots is None:
                self.plain_slots = self._new_plain_slots()
        self.slots.resize()

    def _open_extra_slots(self) -> ExtraSlots:
        if self.extra_slots is None:
            self.extra_slots = ExtraSlots(self.slots, self._most_extra_calls)
        return self.extra_slots

    def _new_plain_slots(self) -> Slots:
        slots = Slots(self.runtime, self.dialer.max_connections, self._most_plain_calls)
        slots.admission = self.slots.admission
        plain_members = [member for member in self.members if not member.multiplexes]
        for call in {call for member in plain_members for call in member.calls}:
            slots.enqueue(call)
        return slots

    async def refresh(self, call: Call) -> None:
        """Renew a list of members that is stale."""

    def suspect_list(self) -> None:
        """Note that a member has failed, perhaps because the list is out of date."""

    def has_alternative_to(self, member: Member) -> bool:
        """Report whether a call could go to another member, if this one is busy."""
        if not self.policy.spreads_calls:
            return False
        for each in self.members:  # This runs in each call, and any() with a generator is slower.
            if each is not member and each.is_healthy and each.is_as_near_as(member):
                return True
        return False

    def note_cancellation(self, call: Call, member: Member) -> None:
        """Check a member at which a call was cancelled. The caller's own timeout may be shorter than all of ours."""
        member.probe()
        if call.attempt_timeout is not None and not call.wait and self.policy.preferred == member.location:
            self.policy.preferred = None  # a node that is cut off from the others passes its probes

    async def take_slot(self, call: Call) -> None:
        """Take a slot again, after the call has given up its first one."""
        if call.queued and not self.slots.enqueue(call):
            await self.wait_for_slot(call, self.slots)

    def release_slots(self, call: Call) -> None:
        self.slots.release(call)
        if self.plain_slots is not None:
            self.plain_slots.release(call)
        if self.extra_slots is not None:
            if self.fallback is not None:
                self.fallback.slots.release(call)
            self.extra_slots.release(call)
            if self.fallback is None and self.extra_slots.is_unused():
                self.extra_slots = None
        call.may_multiplex = self.always_multiplexes

    async def wait_for_slot(self, call: Call, slots: Slots) -> None:
        """Wait until a call that has joined the queue has a slot. Raise if it would start too late."""
        name, deadline = call.method.name, call.deadline
        if self.metadata and name in self.metadata.time_limits:
            deadline = min(deadline, call.started + self.metadata.time_limits[name])
        arrived = time.monotonic()
        extra_slots = self._open_extra_slots() if self._may_get_extra_slot(call, slots) else None
        if extra_slots is None:
            is_admitted = await slots.wait_in_queue(call, name, deadline)
        else:
            is_admitted = await self._wait_for_either_slot(call, slots, extra_slots, deadline)
        now = time.monotonic()
        if now - arrived >= _LONG_WAIT and not (extra_slots and extra_slots.is_growing(name)):
            self._warn_of_default_limit(now - arrived, slots.permits)
        if is_admitted:
            return
        reason = (
            f"all {slots.permits} connections (max_connections) were busy for {now - call.started:.3g} s, "
            f"which leaves too little of its timeout of {deadline - call.started:.3g} s"
        )
        raise call.failure(self.name, reason, TIMEOUT if now >= deadline else Code.OVERLOADED)

    def _may_get_extra_slot(self, call: Call, slots: Slots) -> bool:
        if self.always_multiplexes:
            return self.fallback is not None and slots is self.fallback.slots
        is_adaptive = self.dialer.multiplex is None and self.dialer.has_default_limit and not self.policy.calls_nodes
        if not is_adaptive or slots is not self.slots:
            return False
        return not call.needs_plain and not any(member.needs_thread_for(call.name) for member in self.members)

    async def _wait_for_either_slot(self, call: Call, slots: Slots, extra_slots: ExtraSlots, deadline: float) -> bool:
        if self.fallback is not None:
            self.fallback.note_wait()
        try:
            extra_slots.enqueue(call)
            return await slots.wait_in_queue(call, call.name, deadline)
        finally:
            extra_slots.dequeue(call)
            call.may_multiplex = self.always_multiplexes or extra_slots.holds(call)

    def _warn_of_default_limit(self, waited: float, limit: int) -> None:
        dialer = self.dialer
        if not dialer.has_default_limit or self.policy.calls_nodes or "max_connections" in dialer.warned_of:
            return
        dialer.warned_of.add("max_connections")
        log.warning(
            "a call of %s has waited %.1f s, because this client allows only %d calls in flight to that object. "
            "If its servers can take more, raise max_connections%s",
            *(self.name, waited, limit, _MULTIPLEX_ADVICE if self._could_multiplex() else ""),
        )

    def _could_multiplex(self) -> bool:
        """Report whether the option is off, and would let more calls run. It does not help with max_concurrency."""
        if self.dialer.multiplex or not isinstance(self.runtime, AsyncioRuntime):
            return False
        known = (member.metadata for member in self.members if member.metadata is not None)
        return any(metadata.is_package and not metadata.offers_pushback for metadata in known)


def _count_plain_calls(member: Member) -> int:
    if not member.multiplexes:
        return len(member.calls)
    return sum(isinstance(call, Call) and not call.wants_lane for call in member.calls)
