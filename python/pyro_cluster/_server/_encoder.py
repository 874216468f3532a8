"""Encodes what the application hands over, before other calls can change it.

A method may return its own list. The reply is written later, when the interceptors have ended, and by then the event loop
or the next call may have changed that list. So only immutable values travel from the method to the reply.
"""

from __future__ import annotations

import contextlib
import copy
import marshal
from collections.abc import Sequence
from typing import Any

import msgpack
from Pyro5.callcontext import current_context

from .._codec import _packed, _remote_exceptions
from .._codec._encoding import ServerCodec
from .._codec._large import Pieces
from .._codec._results import Postponed
from .._codec._typing import Typing
from .._codec._values import JSON, MARSHAL, MSGPACK, SERPENT, Serializer
from .._libraries import Libraries
from ._connection import Connection
from ._containment import Raised, as_exception
from ._failures import dump_exception, with_traceback

IMMUTABLE = frozenset({type(None), bool, int, float, str, bytes, _packed.Packed})
"""The classes of results whose encoding can wait."""


class Encoded:
    """A payload with the annotations that belong to it, or the reason why there is none."""

    __slots__ = ("annotations", "failure", "payload")

    def __init__(self, payload: bytes = b"") -> None:
        self.payload: bytes | Pieces = payload
        self.annotations: dict[str, bytes] = {}
        self.failure: Raised | None = None

    def checked(self) -> Encoded:
        """Return this object, or raise the error of the serializer."""
        if self.failure is not None:
            raise self.failure.take()
        return self


class Encoder:
    """Encodes the outcomes of calls, one call at a time, in the way that their request asks for."""

    __slots__ = ("_codec", "_connection", "_is_intercepted", "_kept", "_libraries")

    def __init__(self, codec: ServerCodec, connection: Connection, is_intercepted: bool, libraries: Libraries) -> None:
        self._libraries = libraries
        self._codec, self._connection, self._is_intercepted = codec, connection, is_intercepted
        self._kept: tuple[Exception, Encoded] | None = None

    def result(self, value: object) -> Encoded:
        """Encode a result. A failure is raised later, since interceptors would take it for one of the method."""
        if type(value) is Encoded:
            return value
        encoded = Encoded()
        try:
            encoded.payload = self._dump_result(value() if type(value) is Postponed else value, encoded.annotations)
        except BaseException as error:  # noqa: BLE001 - serializers run the application's code
            encoded.failure = Raised(as_exception(error))
        return encoded

    def keep_exception(self, error: Exception) -> None:
        """Encode the exception that is being handled. ``take_exception`` must follow, or its frames stay alive."""
        self._kept = error, self.take_exception(error)

    def keep_async_exception(self, error: Exception) -> None:
        """Like ``keep_exception``, for one that has yet to pass the interceptors, which may add to it."""
        if self._is_intercepted:
            _copy_plain_parts(error)
            return
        self.keep_exception(error)
        vars(error).pop("_pyroTraceback", None)  # With that, it would pass for the error of a nested call.

    def drop_exception(self) -> None:
        """Forget a kept exception that will not be sent."""
        self._kept = None

    def take_exception(self, error: Exception) -> Encoded:
        """Return the exception that is being handled, as it was when it was first kept."""
        kept, self._kept = self._kept, None
        if kept is not None and kept[0] is error:
            return kept[1]
        return self._encode_exception(with_traceback(error))

    def _dump_result(self, value: object, annotations: dict[str, bytes]) -> bytes | Pieces:
        return self._codec.dumps(value, annotations)

    def _encode_exception(self, error: Exception) -> Encoded:
        server = self._connection.hidden_address()
        is_strict = self._codec.typing is Typing.STRICT
        return Encoded(dump_exception(self._codec.serializer, error, self._libraries, server, is_strict))


class BatchEncoder(Encoder):
    """Encodes each outcome of a batch as a list of one item, and joins these lists at the end."""

    __slots__ = ()

    def join(self, outcomes: Sequence[object]) -> Encoded:
        joined = Encoded()
        if all(type(outcome) in IMMUTABLE for outcome in outcomes):
            with contextlib.suppress(Exception):  # The code below meets the same error, and reports it.
                joined.payload = self._codec.dump_unpacked(list(map(_packed.expand, outcomes)), joined.annotations)
                return joined
        parts = [self.result(outcome) for outcome in outcomes]
        for part in parts:
            if part.failure is not None:
                return part
            for key, offsets in part.annotations.items():
                joined.annotations[key] = joined.annotations.get(key, b"") + offsets
        joined.payload = _join_lists(self._codec.serializer, [bytes(part.payload) for part in parts])
        return joined

    def _dump_result(self, value: object, annotations: dict[str, bytes]) -> bytes:
        return self._codec.dump_unpacked([_packed.expand(value)], annotations)

    def _encode_exception(self, error: Exception) -> Encoded:
        described = _remote_exceptions.describe_for_batch(self._codec.serializer, error, self._libraries)
        return self.result({"__class__": "Pyro5.core._ExceptionWrapper", "exception": described})


def _join_lists(serializer: Serializer, lists: Sequence[bytes]) -> bytes:
    """Join encoded lists of one item each."""
    if serializer.serializer_id in (SERPENT, JSON):
        start = lists[0].index(b"[") + 1  # Serpent begins with a comment.
        separator = b", " if serializer.serializer_id == JSON else b","
        return lists[0][:start] + separator.join(each[start:-1] for each in lists) + b"]"
    if serializer.serializer_id == MSGPACK:
        header: bytes = msgpack.Packer().pack_array_header(len(lists))
        return header + b"".join(each[1:] for each in lists)
    if serializer.serializer_id == MARSHAL:  # Its references count from the start of the payload.
        return marshal.dumps([marshal.loads(each)[0] for each in lists])  # Safe, since this process wrote them.
    return bytes(serializer.dumps([serializer.loads(each)[0] for each in lists]))


def copy_response_annotations(own: dict[str, bytes] | None = None) -> None:
    """Replace the annotations of the reply by a copy, since the application may use its dict for other calls too.

    ``own`` is the dict with which the call began. It stays in place, because an interceptor may still add to it.
    """
    annotations = current_context.response_annotations
    if not annotations:
        return
    copied = {
        key: bytes(value) if isinstance(value, bytearray | memoryview) else value for key, value in annotations.items()
    }
    if own is not None and annotations is own:
        annotations.update(copied)
    else:
        current_context.response_annotations = copied


def _copy_plain_parts(error: Exception) -> None:
    """Give an exception its own copy of the plain data in its arguments and attributes."""

    def own(value: Any) -> Any:
        return copy.deepcopy(value) if _packed.is_plain([value]) else value

    vars(error).update({name: own(value) for name, value in vars(error).items()})
    with contextlib.suppress(AttributeError, TypeError):  # Its class may have an ``args`` of its own.
        BaseException.__setattr__(error, "args", tuple(map(own, error.args)))
