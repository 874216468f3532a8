"""Keeps the input of a codec or of the parser out of their exceptions, since it may be a whole file with its secrets."""

from __future__ import annotations

import traceback
from typing import Any

from ._serpent import LiteralBytes
from ._values import JSON, SERPENT

_UNICODE_ERRORS = (UnicodeDecodeError, UnicodeEncodeError, UnicodeTranslateError)
_MAX_PADDING = 4096  # Beyond this position, a message gives only the position of the fault, and not its value.


def holds_input(error: BaseException) -> bool:
    args = error.args
    if isinstance(error, SyntaxError):
        return len(args) == 2 and isinstance(args[1], tuple) and len(args[1]) >= 4
    return isinstance(error, _UNICODE_ERRORS) and len(args) >= 4 and tuple(map(type, args[-3:])) == (int, int, str)


def args_without_input(error: BaseException) -> tuple[Any, ...]:
    """Return arguments from which an exception that ``holds_input`` can be made again, with the same message."""
    if isinstance(error, SyntaxError):
        message, details = error.args
        return message, (*details[:3], None, *details[4:6])

    # The message shows a single wrong byte or character, which it looks up by its position.
    *encoding, given, start, end, reason = error.args
    is_text = isinstance(given, str)
    is_shown = end == start + 1 and 0 <= start < _MAX_PADDING
    wrong = given[start:end] if is_shown else given[:0]
    if is_text:
        wrong = wrong.encode(errors="ignore").decode()  # Few serializers can write a lone surrogate.
    padding = "*" * start if wrong else ""
    return *encoding, padding + wrong if is_text else padding.encode() + bytes(wrong), start, end, reason


def safe_repr(error: BaseException) -> str:
    return f"{type(error).__name__}({str(error)!r})" if holds_input(error) else repr(error)


def traceback_lines(error: BaseException) -> list[str]:
    """Format an exception as Python does, but without the line that a SyntaxError in its chain quotes."""
    whole = traceback.TracebackException.from_exception(error, compact=True)
    pending = [whole]
    while pending:
        each = pending.pop()
        each.text = None  # type: ignore[assignment]
        pending += filter(None, (each.__cause__, each.__context__, *(each.exceptions or ())))
    return list(whole.format())


def with_readable_decode_errors(data: Any, serializer_id: int) -> Any:
    """Return described exceptions from which stock Pyro5 can make a UnicodeDecodeError, which needs real bytes.

    JSON has none, so there the error becomes its base class, with the same message.
    """
    if serializer_id not in (SERPENT, JSON):
        return data
    if type(data) in (list, tuple):
        return type(data)(with_readable_decode_errors(item, serializer_id) for item in data)
    if type(data) is not dict:
        return data
    data = {key: with_readable_decode_errors(item, serializer_id) for key, item in data.items()}
    if data.get("__class__") != "builtins.UnicodeDecodeError":
        return data
    if serializer_id == JSON:
        return data | {"__class__": "builtins.UnicodeError", "args": (str(UnicodeDecodeError(*data["args"])),)}
    encoding, given, *rest = data["args"]
    return data | {"args": (encoding, LiteralBytes(given), *rest)}
