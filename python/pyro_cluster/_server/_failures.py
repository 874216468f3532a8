"""The replies to requests that bring no result."""

from __future__ import annotations

import math
import sys
from collections.abc import Mapping
from types import TracebackType
from typing import Any

from Pyro5 import config, errors, protocol, serializers
from Pyro5.callcontext import current_context

from .._codec import _annotations, _codes, _remote_exceptions
from .._codec._exception_inputs import traceback_lines
from .._libraries import Libraries
from ._capacity import Overloaded, Pushback, ShuttingDown, Stalled
from ._connection import reply_to

_OF_THIS_PACKAGE = Libraries(object)  # for the errors that do not come from a method


class MemberUnavailable(Exception):
    """The application has refused the call with Unavailable, before the call had any effect."""

    def __init__(self, reason: Exception) -> None:
        super().__init__(f"the member is unavailable: {_text(reason)}")


def serializer_of(request: Any) -> Any:
    if request.serializer_id not in serializers.serializers_by_id:
        raise errors.SerializeError(f"the server lacks serializer {request.serializer_id}")
    return serializers.serializers_by_id[request.serializer_id]


def refusal(request: Any, error: Exception) -> bytes:
    """Return the reply that says that the call did not run."""
    return failure(request, error, {_annotations.NOT_EXECUTED: b""})


def lost_reply(request: Any, reason: Exception) -> bytes:
    """Return the reply to a multiplexed call whose own cannot be built. A plain connection would end instead."""
    current_context.correlation_id = None  # A method may have put anything there.
    return failure(request, errors.ConnectionClosedError(f"the server cannot answer the call: {_text(reason)}"))


def push_back(request: Any, reason: Pushback) -> bytes:
    forecast = _milliseconds(reason.wait) + _milliseconds(reason.step)
    if reason.runs_same_method:
        forecast += b"\x01"
    return failure(request, not_admitted(reason), {_annotations.NOT_EXECUTED: b"", _annotations.PUSHBACK: forecast})


def _milliseconds(seconds: float) -> bytes:
    return min(math.ceil(1000 * seconds), 0xFFFFFFFF).to_bytes(4, "big")


def not_admitted(reason: Overloaded) -> Exception:
    error: Exception
    if isinstance(reason, ShuttingDown):
        error = errors.ConnectionClosedError(str(reason))
    elif isinstance(reason, Stalled):
        error = TimeoutError(str(reason))  # It has no OVERLOADED code, which would make clients give up.
    else:
        error = TimeoutError(f"the object is overloaded: {reason}")
        setattr(error, _codes.ATTRIBUTE, _codes.Code.OVERLOADED.value)
    return error


def unavailable(reason: MemberUnavailable) -> Exception:
    """Return the error of the refusal: an overload with an attribute, which is the form that release 0.10 expects."""
    error = TimeoutError(str(reason))
    setattr(error, _codes.ATTRIBUTE, _codes.Code.OVERLOADED.value)
    setattr(error, _codes.UNAVAILABLE, True)
    return error


def in_mid_batch(error: Exception) -> Exception:
    """Return the error of a later call of a batch. Earlier calls have run, so it must not have the code of a refusal."""
    if isinstance(error, MemberUnavailable):
        error = errors.DaemonError(str(error))
    elif isinstance(error, Overloaded):
        error = TimeoutError(str(error))
    return error


def false_promise(error: Exception) -> Exception:
    """Return what the caller gets in place of an Unavailable that came too late to refuse the call."""
    return RuntimeError(f"an interceptor raised Unavailable after the method had run: {_text(error)}")


def from_the_method(error: Exception) -> TracebackType | None:
    """Return a traceback without the frames of this package that lead to the method, or None if it has no others."""
    traceback = error.__traceback__
    while traceback is not None and traceback.tb_frame.f_globals.get("__name__", "").startswith("pyro_cluster._"):
        traceback = traceback.tb_next
    return traceback


def with_traceback(error: Exception) -> Exception:
    handled = sys.exception()
    if handled is None or config.DETAILED_TRACEBACK:
        lines = errors.format_traceback(detailed=config.DETAILED_TRACEBACK)
    else:
        lines = traceback_lines(handled)
    vars(error)["_pyroTraceback"] = lines
    return error


def failure(request: Any, error: Exception, annotations: Mapping[str, bytes] | None = None, flags: int = 0) -> bytes:
    return exception_reply(request, dump_exception(serializer_of(request), error, _OF_THIS_PACKAGE), annotations, flags)


def exception_reply(request: Any, payload: bytes, annotations: Mapping[str, bytes] | None, flags: int = 0) -> bytes:
    flags |= protocol.FLAGS_EXCEPTION
    try:
        return reply_to(request, payload, annotations, flags)
    except errors.ProtocolError as reason:
        # Without a reply, the client would take this server for dead, and might run the call again.
        stand_in = errors.ProtocolError(f"the call raised an exception that cannot be sent: {reason}")
        return reply_to(request, serializer_of(request).dumps(stand_in), annotations, flags)


def dump_exception(
    serializer: Any, error: Exception, libraries: Libraries, server: str | None = None, typed: bool = False
) -> bytes:
    try:
        return _remote_exceptions.dump(serializer, error, libraries, server, typed)
    except Exception as reason:  # noqa: BLE001 - serializers raise all kinds
        return bytes(serializer.dumps(_stand_in_for(error, reason)))


def _stand_in_for(error: Exception, reason: Exception) -> Exception:
    """Return an exception that every serializer takes, in place of one that a serializer has refused."""
    plain: Exception = errors.PyroError(
        f"Error serializing exception: {_text(reason)}. Original exception: {type(error)}: {_text(error)}"
    )
    lines = vars(error).get("_pyroTraceback")
    vars(plain)["_pyroTraceback"] = lines and [_text(line) for line in lines]
    return plain


def _text(value: object) -> str:
    try:
        return str(value).encode(errors="backslashreplace").decode()  # json and msgpack refuse a lone surrogate
    except Exception:  # noqa: BLE001 (from its __str__)
        return "<unprintable>"
