"""Packs an argument or a result that is one large numpy array, with a single copy of its data at each end.

The bytes are those of the array's plain data. So a receiver that does not know the fingerprint reads them as usual.
"""

from __future__ import annotations

import sys
from typing import Any

import msgspec

from .._large import SPLIT_FROM
from .._packed import Packed, expand, pack_simple
from ._leaves import ArrayInMessage
from ._plain import ARRAY_KINDS

_FINGERPRINT = b"ARR\0"  # The fingerprints of records are odd numbers.

_decode = msgspec.msgpack.Decoder(ArrayInMessage).decode


def pack_array(value: Any) -> Packed | None:
    """Pack an array, or return None if the shapes have to dump the value or report its error."""
    numpy = sys.modules["numpy"]
    if type(value) is not numpy.ndarray or value.nbytes < SPLIT_FROM:
        return None
    if value.dtype.kind not in ARRAY_KINDS or not value.flags.c_contiguous:
        return None
    data = memoryview(value.reshape(-1).view(numpy.uint8))
    try:
        return Packed(pack_simple({"dtype": value.dtype.str, "shape": value.shape, "data": data}), _FINGERPRINT)
    except msgspec.EncodeError, OverflowError:  # msgpack cannot carry 4 GiB.
        return None


def unpack_array(packed: Packed) -> Any:
    """Return the data that the shape of an array loads."""
    if packed.fingerprint != _FINGERPRINT:
        return expand(packed)
    try:
        return _decode(packed.data)
    except msgspec.ValidationError:
        return expand(packed)
