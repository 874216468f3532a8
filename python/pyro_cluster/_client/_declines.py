"""What becomes of a call after an exception of ``retry_on``, or after Unavailable."""

from __future__ import annotations

import time

from .._codec._codes import Code
from ._call import Call
from ._group import Group
from ._member import Member

_MAX_DECLINES = 5


class Declines:
    """The live members that could not serve one call. The call asks none of them again."""

    def __init__(self, group: Group, call: Call) -> None:
        self._group, self._call = group, call
        self.members: list[Member] = []
        self._paid = 0  # the number of tokens taken from the retry budget

    def allow_another(self) -> bool:
        """Report whether the call may go to one more member, and pay for that."""
        group = self._group
        if not self.members:
            return True
        if len(self.members) >= _MAX_DECLINES or time.monotonic() >= self._call.deadline:
            return False
        if self._paid < len(self.members):
            if not group.retry_budget.take(group.calls, at_least=group.count_recent_calls()):
                return False
            self._paid += 1
        return True

    def refund(self) -> None:
        for _ in range(self._paid):
            self._group.retry_budget.give_back()

    def return_unused_token(self) -> None:
        """Return the token for an attempt that has to wait. The call pays again when it tries again."""
        self._group.retry_budget.give_back()
        self._paid -= 1

    def failure(self) -> BaseException:
        """Return the exception for a call that no further member gets."""
        return self._call.failure(self._group.name, "no member that was asked could serve it", Code.UNAVAILABLE)
