"""Lets the load tester see each attempt of a call, where interceptors see only whole calls.

The load tester of a release may run with the package of a later one, so these methods keep their names and arguments.
Its tracer is in loadtest/internal/pyclient/client.py.
"""

from __future__ import annotations

from typing import Literal, Protocol

from ._call import Call
from ._member import Member

Ending = Literal["ok", "failed", "handed back"]


class Tracer(Protocol):
    """Observes the attempts of one group's calls."""

    def chosen(self, call: Call, member: Member) -> None:
        """An attempt begins. It may still fail before its request is sent."""

    def sent(self, call: Call, member: Member, expects_reply: bool) -> None:
        """The attempt has a connection, and its request is being sent."""

    def ended(self, call: Call, member: Member, ending: Ending) -> None:
        """The attempt has got its reply or an error. An exception of the method counts as failed."""
