"""Gives an iterator's code the context of the call that has returned it, although that call has been answered."""

from __future__ import annotations

from typing import Any

from Pyro5.callcontext import current_context
from Pyro5.protocol import FLAGS_CORR_ID

from .._client._call import end_to_end
from .._codec._received import Received, untouched_keys
from ._context import CallInfo


class AnsweredCall:
    """The current call, with the parts of Pyro's context that the next request overwrites."""

    def __init__(self, call: CallInfo) -> None:
        self.call = call
        self.correlation_id = current_context.correlation_id
        annotations: dict[str, Any] = end_to_end(current_context.annotations or {})
        for key, value in annotations.items():
            if isinstance(value, memoryview):  # This view would keep the whole request in memory.
                annotations[key] = memoryview(bytes(value))
        self.annotations = Received(annotations, untouched_keys(current_context.annotations))


class Resumed:
    """Surrounds a step or the cleanup of an iterator.

    If that runs ``by_request`` of the reader, the annotations and the correlation id of that request win while it lasts.
    What the iterator itself changes is kept, and an annotation that it has set wins over that of the request.

    It is a class, since ``contextlib.contextmanager`` sets ``__traceback__``, which a frozen exception refuses.
    """

    def __init__(self, answered: AnsweredCall, by_request: bool) -> None:
        self._answered = answered
        self._had_ended = answered.call._has_ended
        self._ambient = current_context.annotations, current_context.correlation_id
        set_by_program = answered.annotations.keys() - answered.annotations.untouched
        sent = current_context.annotations if by_request else {}
        self._own_annotations = {key: value for key, value in sent.items() if key not in set_by_program}
        self._has_own_id = by_request and current_context.msg_flags & FLAGS_CORR_ID

    def __enter__(self) -> None:
        answered = self._answered
        answered.call._has_ended = False
        earlier, own = answered.annotations, self._own_annotations
        current_context.annotations = Received({**earlier, **own}, earlier.untouched.union(own))
        if not self._has_own_id:
            current_context.correlation_id = answered.correlation_id

    def __exit__(self, *exc_info: object) -> None:
        answered = self._answered
        answered.call._has_ended = self._had_ended
        answered.annotations = self._annotations_to_keep()
        if not self._has_own_id:
            answered.correlation_id = current_context.correlation_id
        current_context.annotations, current_context.correlation_id = self._ambient

    def _annotations_to_keep(self) -> Received:
        earlier = self._answered.annotations
        kept = dict(current_context.annotations or {})
        for key, value in self._own_annotations.items():
            if kept.get(key) is not value:  # The iterator has removed or replaced it.
                continue
            if key in earlier:
                kept[key] = earlier[key]
            else:
                del kept[key]
        return Received(kept, untouched_keys(current_context.annotations))
