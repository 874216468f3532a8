"""Remote exceptions of classes that Pyro5 does not know, such as the application's own."""

from __future__ import annotations

import json
import marshal
import sys
from collections.abc import Callable
from typing import Any

import msgpack
import serpent

from ._errors import RemoteError

# By serializer id. Pyro5's serializers cannot parse a message without resolving its classes.
_PARSERS: dict[int, Callable[[bytes], Any]] = {1: serpent.loads, 2: marshal.loads, 3: json.loads, 4: msgpack.unpackb}


def rebuild(serializer_id: int, payload: bytes) -> Exception | None:
    """Return the exception in a payload, or None if it has none.

    Its class is used if this process has imported it already. Nothing is imported, and no ``__init__`` runs.
    """
    try:
        data = _PARSERS[serializer_id](payload)
        name, args, attributes = str(data["__class__"]), tuple(data["args"]), dict(data["attributes"])
    except (KeyError, TypeError, ValueError, SyntaxError):
        return None
    module, _, short_name = name.rpartition(".")
    cls = getattr(sys.modules.get(module), "__dict__", {}).get(short_name)
    error: Exception = RemoteError(name, *args)
    if isinstance(cls, type) and issubclass(cls, Exception):
        try:
            error = cls.__new__(cls, *args)
        except TypeError:
            pass  # it wants other arguments than it keeps
        else:
            error.args = args
    vars(error).update(attributes)
    return error
