"""Arguments, results and events in Pyro5's serializers.

Serpent, the default, writes bytes as ``{"data": base64, "encoding": "base64"}`` and leaves it to the
receiver to convert them back. Here they stay bytes in both directions.
"""

from __future__ import annotations

import base64
import contextlib
from collections.abc import Mapping
from typing import Any

import serpent
from Pyro5 import errors, serializers

Serializer = Any  # Pyro5 has no type annotations

_SERPENT = serializers.SerpentSerializer.serializer_id
_UNKNOWN_CLASS = ("unsupported serialized class: ", "refused to deserialize types with double underscores")


def dump_call(
    serializer: Serializer, object_id: str, method: str, args: tuple[Any, ...], kwargs: Mapping[str, Any]
) -> bytes:
    if serializer.serializer_id == _SERPENT:
        return bytes(serpent.dumps((object_id, method, args, kwargs), module_in_classname=True, bytes_repr=True))
    return bytes(serializer.dumpsCall(object_id, method, args, kwargs))


def load(serializer: Serializer, payload: bytes, context: str) -> Any:
    """Return the value in a payload. ``context`` begins the message if it has an instance of an unknown class."""
    try:
        value = serializer.loads(payload)
    except (errors.SerializeError, errors.SecurityError) as error:
        raise explain(error, context) from None
    return _restore_bytes(value) if serializer.serializer_id == _SERPENT and b"'base64'" in payload else value


def explain(error: BaseException, context: str) -> BaseException:
    """Add the remedy to Pyro5's refusal of a class, and return other exceptions as they are."""
    if not (isinstance(error, errors.PyroError) and str(error).startswith(_UNKNOWN_CLASS)):
        return error
    explained: BaseException = errors.SerializeError(
        f"{context}: Pyro5 does not load instances of {str(error).rpartition(': ')[2]}. Send plain data, such as "
        "dataclasses.asdict(value), or call Pyro5.api.register_dict_to_class in the receiver"
    )
    vars(explained).update(vars(error))  # the remote traceback
    return explained


def _restore_bytes(value: Any) -> Any:
    kind = type(value)
    if kind is list or kind is tuple:
        return kind(map(_restore_bytes, value))
    if kind is not dict:
        return value
    if value.keys() == {"data", "encoding"} and value["encoding"] == "base64":
        with contextlib.suppress(TypeError, ValueError):
            return base64.b64decode(value["data"], validate=True)
    return {key: _restore_bytes(item) for key, item in value.items()}
