"""The ``with`` blocks of proxies. A stock Pyro5 class has one instance per connection, which no other block may get."""

from __future__ import annotations

from collections.abc import Callable
from types import FrameType
from typing import NamedTuple

from ._connection import Connection
from ._pool import Idle


class Session:
    """The connections of one block. They do not expire."""

    def __init__(self) -> None:
        self.idle = Idle()
        self.location: str | None = None  # of the server that has its instance
        self.ended = False

    def put(self, location: str, connection: Connection) -> None:
        self.location = location
        self.idle.append(connection)
        if self.ended:
            self.end()

    def end(self) -> None:
        """Close idle connections now, and the others when their calls or iterators end."""
        self.ended = True
        self.idle.close(self.idle[:])


class _Block(NamedTuple):
    caller: object
    frame: FrameType
    session: Session


class Blocks:
    """The open blocks of one proxy, which several threads or tasks may have entered."""

    def __init__(self, caller: Callable[[], object], bound: Session | None = None) -> None:
        self._caller = caller  # identifies the running thread or task
        self._bound = bound  # the session of the block that made this proxy
        self._open: list[_Block] = []

    def session(self) -> Session | None:
        """Return the session for a call."""
        if self._open and (own := self._own()):
            return own[-1].session
        return None if self._bound is None or self._bound.ended else self._bound

    def enter(self, frame: FrameType) -> Session:
        session = Session() if self._bound is None or self._bound.ended else self._bound
        self._open.append(_Block(self._caller(), frame, session))
        return session

    def exit(self, frame: FrameType) -> None:
        # A generator, such as a dependency in FastAPI, may leave its block in another thread. An ExitStack
        # leaves it in another frame.
        if blocks := [block for block in self._open[:] if block.frame is frame] or self._own() or self._open[:1]:
            self._open.remove(blocks[-1])
            if blocks[-1].session is not self._bound:
                blocks[-1].session.end()

    def _own(self) -> list[_Block]:
        caller = self._caller()
        return [block for block in self._open[:] if block.caller == caller]
