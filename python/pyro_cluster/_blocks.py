"""The ``with`` blocks of proxies, and which of them a call belongs to."""

from __future__ import annotations

import inspect
import sys
from contextvars import ContextVar
from types import FrameType
from typing import NamedTuple

from ._runtime import Runtime
from ._session import Session

_GENERATOR = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
_ENTERING = ("__enter__", "__aenter__", "enter_context", "enter_async_context")

_entered: ContextVar[tuple[Session, ...]] = ContextVar("pyro_cluster.sessions", default=())


class _Block(NamedTuple):
    frame: FrameType  # entered the proxy
    body: FrameType  # has the outermost with statement, if other context managers wrap the proxy
    session: Session

    def runs_in(self, frame: FrameType) -> bool:
        if frame is self.frame and frame.f_code.co_flags & _GENERATOR:
            return True  # in whichever context it is resumed
        # The frame may be the loop of a worker thread, which gives each request a context of its own.
        return (frame is self.frame or frame is self.body) and self.session in _entered.get()


def _body(frame: FrameType) -> FrameType:
    while (caller := frame.f_back) and (
        caller if frame.f_code.co_flags & _GENERATOR else frame
    ).f_code.co_name in _ENTERING:
        frame = caller
    return frame


class Blocks:
    """The open blocks of one proxy.

    A call belongs to a block that is on its stack. The thread says nothing: while a generator or a coroutine is
    suspended in a block, its thread serves other callers.
    """

    def __init__(self, bound: Session | None = None) -> None:
        self._bound = bound  # the session of the block that made this proxy
        self._open: list[_Block] = []

    def session(self) -> Session | None:
        """Return the session for a call."""
        if self._open and (own := self._own()):
            return own[-1].session
        return None if self._bound is None or self._bound.ended else self._bound

    def enter(self, frame: FrameType, runtime: Runtime) -> Session:
        session = Session(runtime) if self._bound is None or self._bound.ended else self._bound
        _entered.set((*(each for each in _entered.get() if not each.ended and each is not session), session))
        self._open.append(_Block(frame, _body(frame), session))
        return session

    def exit(self, frame: FrameType) -> None:
        # A generator, such as a dependency in FastAPI, may leave its block in another thread. An ExitStack
        # leaves it in another frame.
        blocks = self._open[:]
        if blocks := (
            [block for block in blocks if block.frame is frame]
            or [block for block in blocks if block.session in _entered.get()]
            or blocks[:1]
        ):
            self._open.remove(blocks[-1])
            if blocks[-1].session is not self._bound:
                blocks[-1].session.end()

    def _own(self) -> list[_Block]:
        entered = _entered.get()
        blocks = [each for each in self._open[:] if each.session in entered or each.frame.f_code.co_flags & _GENERATOR]
        frame: FrameType | None = sys._getframe(1)
        while blocks and frame is not None:
            if own := [block for block in blocks if block.runs_in(frame)]:
                return own
            frame = frame.f_back
        return []
