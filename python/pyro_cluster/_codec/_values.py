"""Arguments, results and events in Pyro5's serializers."""

from __future__ import annotations

import json
from typing import Any

from Pyro5 import config, errors

from .._state._storing._graph import reachable
from . import _marshal, _msgpack, _packed, _serpent
from ._notes import Noted, Notes
from ._subclasses import writer_for
from ._typing import Typing

Serializer = Any  # Pyro5 has no type annotations

SERPENT, MARSHAL, JSON, MSGPACK = 1, 2, 3, 4
PYROS_OWN = (SERPENT, MARSHAL, JSON, MSGPACK)

UNREADABLE_RESULT = "the call ran, but its result cannot be read"

_UNKNOWN_CLASS = ("unsupported serialized class: ", "refused to deserialize types with double underscores")
_STOCK_PROXY = "Pyro5.client.Proxy"


def dump(serializer: Serializer, value: object) -> bytes:
    if serializer.serializer_id == SERPENT:
        return _serpent.dump(value, config.SERPENT_BYTES_REPR)
    return bytes(writer_for(serializer).dumps(value))


def dump_event(serializer: Serializer, value: object) -> bytes:
    """Refuse what no subscriber could get: a data frame, or a Fraction as a key, which serpent writes as a dict."""
    try:
        payload = dump(serializer, value)
    except errors.SerializeError as error:
        raise errors.SerializeError(f"the event was not published, since {error}") from None
    if serializer.serializer_id == SERPENT and not _packed.is_plain([value]):
        try:
            _serpent.parse(payload)
        except (SyntaxError, ValueError, TypeError) as error:
            raise errors.SerializeError(f"the event was not published, since it could not be read: {error}") from None
    return payload


def parse(serializer_id: int, payload: bytes, offsets: bytes = b"", aware: bool = False) -> Any:
    """Return the data in a payload. Pyro5's serializers cannot do that without resolving its classes."""
    if serializer_id == SERPENT:
        return _serpent.parse(payload)
    if serializer_id == MSGPACK:
        return _msgpack.parse(payload, offsets, classes=False, aware=aware)
    if serializer_id == JSON:
        return json.loads(bytes(payload))
    if serializer_id == MARSHAL:
        return _marshal.parse(payload)
    raise errors.SerializeError(f"want one of Pyro5's own serializers, got number {serializer_id}")


def loads(serializer: Serializer, payload: bytes) -> Any:
    """Do what ``serializer.loads`` does, but safely for the bytes of a peer."""
    if serializer.serializer_id == MARSHAL:
        return serializer.recreate_classes(_marshal.parse(payload))
    return serializer.loads(payload)


def loads_from_stranger(serializer: Serializer, payload: bytes) -> Any:
    """Return the plain data in a payload. Only a custom serializer may still build objects."""
    if serializer.serializer_id == MARSHAL:
        return _marshal.parse(payload, strict=True)
    if serializer.serializer_id == SERPENT:
        return _serpent.parse_request(payload)
    if serializer.serializer_id in PYROS_OWN:
        return parse(serializer.serializer_id, payload)
    return serializer.loads(payload)


def has_stock_proxy(serializer: Serializer, payload: bytes) -> bool:
    """Report whether Pyro5 may build a Proxy from a stranger's payload.

    Almost any use of such a proxy, even iterating it, connects to the address in the payload. Pyro5 then gives the
    reply to ``marshal.loads``.
    """
    if serializer.serializer_id == MSGPACK:
        # msgpack builds classes while it reads, also in a value that a repeated key replaces. It escapes no text.
        return _STOCK_PROXY.encode() in bytes(payload)
    names = _STOCK_PROXY, _STOCK_PROXY.encode()
    parts = reachable(loads_from_stranger(serializer, payload)).values()
    return any(type(part) is dict and part.get("__class__") in names for part in parts)


def load_plain(
    serializer_id: int, payload: bytes, offsets: bytes = b"", notes: Notes | None = None, aware: bool = True
) -> Any:
    """Return the data for a receiver whose type hints choose the classes. ``notes`` gets what else the payload says."""
    if serializer_id == JSON and notes is not None:
        return _serpent.without_classes(json.loads(bytes(payload), parse_float=notes.parse_float), notes)
    return _serpent.without_classes(parse(serializer_id, payload, offsets, aware), notes)


def load(serializer: Serializer, payload: bytes, context: str, typed: Typing = Typing.OFF, offsets: bytes = b"") -> Any:
    """Return the value in a payload, or raise a SerializeError whose message begins with ``context``.

    If ``typed``, the result is for Hint.read().
    """
    if typed is Typing.BUILTIN:
        notes = Notes()
        notes.has_texts = notes.is_json = serializer.serializer_id == JSON
        notes.lacks_tuples = serializer.serializer_id != MARSHAL
        value = load(serializer, payload, context, offsets=offsets)
        return value if value is None else Noted(value, notes)
    try:
        if typed:
            notes = Notes()
            data = load_plain(serializer.serializer_id, payload, offsets, notes, aware=typed is not Typing.IMPLICIT)
            return data if data is None else Noted(data, notes)
        if serializer.serializer_id == MSGPACK:
            return _msgpack.parse(payload, offsets, classes=True)
        if serializer.serializer_id != SERPENT:
            return loads(serializer, payload)
        value = serializer.recreate_classes(_serpent.parse(payload))
        return _serpent.restore_bytes(value) if b"'base64'" in payload else value
    except (errors.SerializeError, errors.SecurityError) as error:
        raise explain(error, context) from None
    except Exception as error:
        raise errors.SerializeError(f"{context}: {type(error).__name__}: {error}") from error


def explain(error: BaseException, context: str) -> BaseException:
    """Add the remedy to Pyro5's refusal of a class, and return other exceptions as they are."""
    if not (isinstance(error, errors.PyroError) and str(error).startswith(_UNKNOWN_CLASS)):
        return error
    explained: BaseException = errors.SerializeError(
        f"{context}: Pyro5 does not load instances of {str(error).rpartition(': ')[2]}. Hint it, and give the proxy "
        "the class (for events, pass type=). Or send plain data such as dataclasses.asdict(value), or call "
        "Pyro5.api.register_dict_to_class in the receiver"
    )
    vars(explained).update(vars(error))  # the remote traceback
    return explained
