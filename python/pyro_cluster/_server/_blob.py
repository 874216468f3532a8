"""Pyro5's SerializedBlob: an argument that stays serialized until the method asks for it."""

from __future__ import annotations

from typing import Any

from Pyro5 import client

from .._codec import _annotations, _marshal, _values
from ._failures import serializer_of


class SerializedBlob(client.SerializedBlob):  # type: ignore[misc]
    """A received blob. Pyro5's own class would pass the peer's bytes to ``marshal.loads``."""

    def deserialized(self) -> Any:
        request = self._data
        _target, _method, arguments, _keywords = _values.loads(serializer_of(request), request.data)
        return arguments


def read_blob_call(request: Any) -> tuple[str, str, SerializedBlob]:
    """Return the object, the method and the only argument of a request that carries a blob."""
    info, target, method = _marshal.parse(request.annotations[_annotations.BLOB], strict=True)
    return target, method, SerializedBlob(info, request, is_blob=True)
