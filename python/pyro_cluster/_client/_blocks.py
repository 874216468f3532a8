"""The ``with`` blocks of proxies, and which of them a call belongs to."""

from __future__ import annotations

import contextlib
import dis
import inspect
import sys
import weakref
from contextvars import ContextVar
from dataclasses import dataclass
from types import FrameType

from .._io._runtime import Runtime
from ._session import Session

_GENERATOR = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
_ENTERING = ("__enter__", "__aenter__", "enter_context", "enter_async_context")
_WRAPPING = (*_ENTERING, "__exit__", "__aexit__", "close", "aclose")


@dataclass(eq=False)
class _Mark:
    """Lives as long as a context in which a block was entered."""

    session: Session


_entered: ContextVar[tuple[_Mark, ...]] = ContextVar("pyro_cluster.sessions", default=())


@dataclass(eq=False)
class _Block:
    frame: FrameType | None  # the frame that entered the proxy
    wrapper: object  # the context manager, such as an ExitStack, whose method runs in ``frame``
    site: FrameType | None  # the frame that uses ``wrapper``
    body: FrameType | None  # the frame with the outermost with statement, if other context managers wrap the proxy
    session: Session
    mark: weakref.ref[_Mark]
    target: weakref.ref[Blocks]  # the blocks of the proxy that ``with ... as`` binds

    def in_context(self, frame: FrameType | None) -> bool:
        # A generator may be resumed in any context. Another frame may be the loop of a worker thread, which gives
        # each request a context of its own.
        return _is_generator(frame) or self.mark() in _entered.get()

    def runs_in(self, frame: FrameType) -> bool:
        return self.in_context(frame) if frame is self.frame else frame is self.body and self.in_context(None)

    def drop_finished_frames(self) -> None:
        """Forget the frames once none can make a call in the block. Their variables may keep the target alive."""
        frames = self.frame, self.site, self.body
        if not any(each and not _has_returned(each) and (self.mark() or _is_generator(each)) for each in frames):
            self.frame = self.wrapper = self.site = self.body = None


def _is_generator(frame: FrameType | None) -> bool:
    return frame is not None and bool(frame.f_code.co_flags & _GENERATOR)


def _has_returned(frame: FrameType) -> bool:
    return dis.opname[frame.f_code.co_code[frame.f_lasti]] in ("RETURN_VALUE", "RETURN_CONST")


def _wrapper(frame: FrameType) -> object:
    code = frame.f_code
    return frame.f_locals.get(code.co_varnames[0]) if code.co_name in _WRAPPING and code.co_argcount else None


def _site(frame: FrameType) -> FrameType:
    while frame.f_back and frame.f_code.co_name in _WRAPPING:
        frame = frame.f_back
    return frame


def _body(frame: FrameType) -> FrameType:
    while caller := frame.f_back:
        entering = caller if frame.f_code.co_flags & _GENERATOR else frame
        if entering.f_code.co_name not in _ENTERING:
            break
        frame = caller
    return frame


class Blocks:
    """The open blocks of one proxy.

    A call belongs to a block that is on its stack. The thread says nothing: while a generator or a coroutine is
    suspended in a block, its thread serves other callers.

    ``__exit__`` is not told which block ends, and a wrong guess would send another caller to a shared instance. So
    a block that is not left where it was entered lasts until no call can reach it, or until all blocks are left.
    """

    def __init__(self, bound: Session | None = None) -> None:
        self._bound = bound  # the session of the block that made this proxy
        self._open: list[_Block] = []
        self._exits_due: list[None] = []  # an atomic counter

    def session(self) -> Session | None:
        """Return the session for a call."""
        if self._open and (own := self._own()):
            return own[-1].session
        return None if self._bound is None or self._bound.ended else self._bound

    def enter(self, frame: FrameType, runtime: Runtime) -> Blocks:
        """Open a block, and return the blocks of the proxy that ``as`` gives."""
        session = Session(runtime) if self._bound is None or self._bound.ended else self._bound
        target = self if session is self._bound else Blocks(session)
        marks = {each.session: each for each in _entered.get() if not each.session.ended}
        mark = weakref.ref(marks.setdefault(session, _Mark(session)))
        _entered.set(tuple(marks.values()))
        block = _Block(frame, _wrapper(frame), _site(frame), _body(frame), session, mark, weakref.ref(target))
        self._exits_due.append(None)
        self._open.append(block)
        return target

    def exit(self, frame: FrameType) -> None:
        blocks, wrapper, site = self._open[:], _wrapper(frame), _site(frame)
        own = [each for each in blocks if each.frame is frame and each.in_context(frame)]
        own = own or [
            each for each in blocks if each.site is site and each.wrapper is wrapper and each.in_context(site)
        ]
        if own:
            self._end(own[-1])
        with contextlib.suppress(IndexError):
            self._exits_due.pop()
        # Copy the blocks before reading the count. Otherwise a block that another thread has just entered could be
        # missing from the count, and be ended here.
        blocks = self._open[:]
        due = len(self._exits_due)
        if len(blocks) > due:
            for block in blocks:
                block.drop_finished_frames()
                if not due or (block.frame is None and block.target() is None):
                    self._end(block)

    def _end(self, block: _Block) -> None:
        with contextlib.suppress(ValueError):  # another thread was first
            self._open.remove(block)
        if block.session is not self._bound:
            block.session.end()

    def _own(self) -> list[_Block]:
        blocks = [each for each in self._open[:] if each.in_context(each.frame)]
        frame: FrameType | None = sys._getframe(1)
        while blocks and frame is not None:
            if own := [block for block in blocks if block.runs_in(frame)]:
                return own
            frame = frame.f_back
        return []
