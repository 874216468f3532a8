"""Pyro5's SerializedBlob: an argument that stays serialized until the method asks for it."""

from __future__ import annotations

from typing import Any

from Pyro5 import client

from .._codec import _annotations, _marshal, _serpent, _values
from ._failures import serializer_of


class SerializedBlob(client.SerializedBlob):  # type: ignore[misc]
    """A received blob. Pyro5's own class would pass the peer's bytes to ``marshal.loads``."""

    def deserialized(self) -> Any:
        request = self._data
        serializer = serializer_of(request)
        if serializer.serializer_id == _values.SERPENT:
            call = serializer.recreate_classes(_serpent.parse_request(request.data))
        else:
            call = _values.loads(serializer, request.data)
        _target, _method, arguments, _keywords = call
        return arguments


def read_blob_call(request: Any) -> tuple[str, str, SerializedBlob]:
    """Return the object, the method and the only argument of a request that carries a blob."""
    info, target, method = _marshal.parse(request.annotations[_annotations.BLOB], strict=True)
    return target, method, SerializedBlob(info, request, is_blob=True)
