"""Slots above the limit of plain connections, which each method earns by timely replies. Their calls take lanes.

Only asyncio clients have them, so all of this runs in one thread.
"""

from __future__ import annotations

import collections
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from ._call import DESCRIBE, Call
from ._slots import KEEP_EXTRA, Slots

_TIMELY = 0.25  # the share of its timeout within which a reply is timely
# An exception may come from a backend that the extra calls have overrun. So the next replies earn nothing, and a
# method that raises more often than once in that many calls has no extra slots.
_REPLIES_FOR_EXCEPTION, _MOST_OWED = 100, 10_000


@dataclass
class _Account:
    """The extra slots of one method."""

    earned: int = 0
    owed: int = 0  # timely replies that will earn nothing
    needed_at: float = 0.0
    holders: set[Call] = field(default_factory=set)
    waiting: collections.OrderedDict[Call, None] = field(default_factory=collections.OrderedDict)


class ExtraSlots:
    """Lets calls pass the queue of ``slots`` while there are more of them than its limit.

    This is TCP's slow start (RFC 5681): each timely reply adds a slot, so the limit doubles in each round trip.
    ``most_for`` returns how many extra slots may be in use in all when a call of a method takes one.
    """

    def __init__(self, slots: Slots, most_for: Callable[[str], int]) -> None:
        self._slots, self._most_for = slots, most_for
        self._accounts: dict[str, _Account] = {}
        # For each call: when it began, and the numbers of slots and of replies at that time.
        self._running: dict[Call, tuple[float, int, int]] = {}
        self._replies = 0
        self.in_use = 0

    def count_earned(self) -> int:
        return sum(account.earned for account in self._accounts.values())

    def is_unused(self) -> bool:
        return not any(each.waiting or each.holders or each.earned or each.owed for each in self._accounts.values())

    def is_growing(self, method: str) -> bool:
        account = self._accounts.get(method)
        return account is not None and 0 < account.earned < self._most_for(method)

    def holds(self, call: Call) -> bool:
        account = self._accounts.get(call.name)
        return account is not None and call in account.holders

    def enqueue(self, call: Call) -> None:
        """Let a call that is in the queue of ``slots`` wait for an extra slot too."""
        now = time.monotonic()
        for method, unused in list(self._accounts.items()):
            if now - unused.needed_at > KEEP_EXTRA and not (unused.holders or unused.waiting):
                del self._accounts[method]  # Old replies say nothing about the servers.
        account = self._accounts.get(call.name) or self._accounts.setdefault(call.name, _Account())
        account.needed_at = now
        account.waiting[call] = None
        self._grant(call.name, account)

    def dequeue(self, call: Call) -> None:
        if account := self._accounts.get(call.name):
            account.waiting.pop(call, None)

    def begin(self, call: Call, now: float) -> None:
        """Note that a call has got a slot of either kind."""
        self._running[call] = now, self._slots.permits + self.in_use, self._replies

    def note_reply(self, call: Call) -> None:
        self._replies += 1
        account = self._accounts.get(call.name)
        if account is None or call not in self._running or call.method.request == DESCRIBE:
            return
        began, slots_then, earlier_replies = self._running[call]
        seconds, timely = time.monotonic() - began, _TIMELY * (call.deadline - call.started)
        if call.has_raised:
            account.owed = min(account.owed + _REPLIES_FOR_EXCEPTION, _MOST_OWED)
        if seconds > timely or call.needs_plain or call.has_bulky_reply or call.has_raised:
            self.take_away(call)
            return
        if account.owed:
            account.owed -= 1
            return
        if not account.waiting:
            return

        limit = self._slots.count_most()
        is_needed = self._slots.count_tickets() > limit
        # The first calls of a burst are quick even at a slow server, because few were ahead of them. If that server
        # runs one call at a time, a call now takes this long. A call may have overtaken others while they connected.
        served_with_it = min(slots_then, self._replies - earlier_replies)
        worst_case = seconds * (limit + self.in_use) / served_with_it
        if is_needed and worst_case <= 2 * timely and account.earned < self._most_for(call.name):
            account.earned += 1

    def take_away(self, call: Call) -> None:
        """Take one slot from a call's method, and those that it does not use, since they would admit further calls."""
        if account := self._accounts.get(call.name):
            account.earned = max(min(account.earned, len(account.holders)) - 1, 0)
            if account.holders and call not in account.holders:
                # The call's ordinary slot goes to an extra call, or the queue would send the next call after it.
                self._slots.overdraw(account.holders.pop())
                self.in_use -= 1

    def release(self, call: Call) -> None:
        """Give up a call's slot, and pass on the slots that are free or newly earned."""
        self._running.pop(call, None)
        if not self._accounts:
            return
        if self.holds(call):
            self._accounts[call.name].holders.remove(call)
            self.in_use -= 1
        for method, account in self._accounts.items():
            self._grant(method, account)

    def _grant(self, method: str, account: _Account) -> None:
        if not account.waiting or len(account.holders) >= account.earned:
            return
        slots, most = self._slots, self._most_for(method)
        limit = slots.count_most()
        while account.waiting and slots.count_tickets() > limit:
            if len(account.holders) >= account.earned or self.in_use >= most:
                return
            call, _ = account.waiting.popitem(last=False)
            if slots.let_pass(call):
                account.holders.add(call)
                self.in_use += 1
