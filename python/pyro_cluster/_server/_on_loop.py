"""Runs the async methods of multiplexed calls on the event loop, without a thread that waits for each."""

from __future__ import annotations

import concurrent.futures
import inspect
import logging
from collections.abc import Callable, Sequence
from typing import Any

from Pyro5.callcontext import current_context

from .._codec._wire import Message
from ._containment import Raised
from ._dispatch import Dispatcher, MovedToLoop
from ._expose import Operation
from ._failures import lost_reply
from ._lane import Lane
from ._runner import Runner
from ._stats import OK

log = logging.getLogger("pyro_cluster.serve")


class LoopCall:
    """A call that has passed the dispatcher's checks, and counts as running. Create it in the thread that did those."""

    def __init__(
        self, on_loop: OnLoop, lane: Lane, request: bytes, moved: MovedToLoop, on_end: Callable[[Lane], None]
    ) -> None:
        self._on_loop, self._dispatcher = on_loop, on_loop.dispatcher
        self._lane, self._request = lane, Message(request)
        self._call, self._member, self._operation = moved.call, moved.member, moved.operation
        self._on_end = on_end
        self.context = moved.context
        self.pyro_values = current_context.to_global()
        self._dispatcher.activity.begin()

    def begin(self) -> Any:
        return self._on_loop.begin(self._operation)

    def end(self, outcome: object) -> None:
        """Answer the call, given its result or a Raised. None of its code runs any longer."""
        ambient = current_context.to_global()
        current_context.from_global(self.pyro_values)
        try:
            self.context.run(self._answer, outcome)
        except Exception as error:
            log.exception("cannot answer a call from %s", self._lane.peer)
            self._lane.send_reply(lost_reply(self._request, error))
        finally:
            self._on_end(self._lane)
            current_context.from_global(ambient)
            self._dispatcher.activity.end()

    def end_cancelled(self) -> None:
        self.end(Raised(concurrent.futures.CancelledError()))  # A thread that waited for the task would get this too.

    def _answer(self, outcome: object) -> None:
        dispatcher, call, lane, request = self._dispatcher, self._call, self._lane, self._request
        encoder = call._encoder
        assert encoder is not None
        try:
            result = self._result(outcome)
            counted_as, reply = OK, dispatcher.reply(lane, request, self.context, encoder, self._member, result)
        except Exception as error:  # noqa: BLE001 - the caller gets it
            counted_as, reply = dispatcher.reply_to_error(request, encoder, call, error)
        dispatcher.count(call, counted_as, request.size, len(reply), lane)
        lane.send_reply(reply)

    def _result(self, outcome: object) -> Any:
        """Do what ``Dispatcher.execute`` does after the method."""
        try:
            if isinstance(outcome, Raised):
                raise outcome.take()
            return outcome
        except Exception as error:
            self._dispatcher.note_exception(self._call, self._member, error)
            raise
        finally:
            self._dispatcher.capacity_of(self._member).release(self._call)


class OnLoop:
    """The methods of a server that need no thread. ``begin`` applies an operation to the served object."""

    def __init__(self, dispatcher: Dispatcher, runner: Runner, begin: Callable[[Operation], Any]) -> None:
        self.dispatcher, self.begin = dispatcher, begin
        self._runner = runner
        self.methods = {
            name
            for name, method in dispatcher.interface.methods.items()
            if inspect.iscoroutinefunction(method) and not dispatcher.needs_thread(name)
        }

    def start(self, calls: Sequence[LoopCall]) -> None:
        self._runner.start_all(calls)
