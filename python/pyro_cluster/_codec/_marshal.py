"""A reader for the format of Python's ``marshal`` module, without code objects.

``marshal.loads`` can crash the interpreter on damaged data, so it must never get the bytes of a peer. CPython defines the
format in Python/marshal.c. All numbers in it are little-endian.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Generator
from typing import Any

MAX_DEPTH = 2000
"""How deep containers may nest, also through references. ``marshal`` has the same limit, and Go's reader a lower one."""

# Nested references expand exponentially when Pyro5 copies the containers. As in core/python/marshal.go, the expanded
# size is therefore limited to a fixed allowance plus a multiple of the message's length. Each value counts as one unit.
_SIZE_ALLOWANCE = 16 << 20
_SIZE_PER_BYTE = 16
_BYTES_PER_UNIT = 64  # A long string, bytes or integer counts as a further unit for each so many bytes.

_IS_REFERENCED = 0x80  # This bit of a type code gives the value the next index for references.
_END_OF_DICT = ord("0")
_DIGIT_BITS = 15
_SINGLETONS = {"N": None, "T": True, "F": False, ".": Ellipsis, "S": StopIteration}

_UINT32, _INT32, _INT64 = struct.Struct("<I"), struct.Struct("<i"), struct.Struct("<q")
_FLOAT = struct.Struct("<d")

_Filling = Generator[None, Any, Any]
"""Reads one container. It yields whenever it needs its next item, and returns the container."""

_UNFINISHED: Any = object()


def parse(payload: bytes, strict: bool = False) -> Any:
    """Return what ``marshal.loads`` would return for valid data, and raise ValueError for any other.

    A reference to a string, to bytes or to a frozenset of scalars counts as one unit, since nothing copies those. But
    an error message would repeat them. So ``strict``, which is for the messages of strangers, counts their full size.
    """
    reader = _Reader(payload, strict)
    try:
        return reader.read()
    except IndexError, struct.error:
        reason = "the message ends too early"
    except (ValueError, TypeError) as error:  # A key that cannot be hashed raises TypeError.
        reason = str(error)
    raise ValueError(f"bad marshal data at offset {reader.position}: {reason}")


class _Node:
    """A container that is being read, or a value to which later ones may refer."""

    __slots__ = ("filling", "height", "is_open", "size", "value")

    filling: _Filling

    def __init__(self, value: Any, size: int, height: int, is_open: bool) -> None:
        self.value = value
        self.size = size  # the number of units, with references expanded
        self.height = height  # the number of nested containers
        self.is_open = is_open


class _Reader:
    """Reads one message. It keeps its own stack, so that deep data does not depend on Python's recursion limit."""

    def __init__(self, payload: bytes, strict: bool) -> None:
        self._data = memoryview(payload)
        self._is_strict = strict
        self.position = 0
        self._referenced: list[_Node] = []
        self._open: list[_Node] = []  # the containers around the current value, the outermost first
        self._size_limit = _SIZE_ALLOWANCE + _SIZE_PER_BYTE * len(self._data)
        self._size = 0
        self._has_cycle = False

    def read(self) -> Any:
        # marshal.loads also ignores what follows the first value.
        value = self._next_value()
        while self._open:
            container = self._open[-1]
            try:
                container.filling.send(None if value is _UNFINISHED else value)
            except StopIteration as end:
                value = self._close(container, end.value)
            else:
                value = self._next_value()

        # Code that walks a cycle goes round until it reaches the recursion limit.
        if self._has_cycle:
            self._grow(self._size * MAX_DEPTH)
        return value

    def _next_value(self) -> Any:
        """Return the next value. If that is a container, open it and return ``_UNFINISHED``."""
        start = self.position
        flagged_code = self._byte()
        code = chr(flagged_code & ~_IS_REFERENCED)
        if read_scalar := _SCALARS.get(code):
            value = read_scalar(self)
            size = 1 + (self.position - start) // _BYTES_PER_UNIT
            self._size += size  # Only references can exceed the limit.
            if flagged_code & _IS_REFERENCED:
                self._referenced.append(_Node(value, size, height=0, is_open=False))
            return value
        if code == "r":
            return self._follow_reference()
        if code in _SINGLETONS:
            self._size += 1
            return _SINGLETONS[code]

        container = self._begin(code)
        if flagged_code & _IS_REFERENCED:
            self._referenced.append(container)
        return _UNFINISHED

    def _begin(self, code: str) -> _Node:
        # Until the container is closed, its size holds the count of all that came before it.
        container = _Node(_UNFINISHED, self._size, height=1, is_open=True)
        match code:
            case ")":
                container.filling = _fill(tuple, self._byte())
            case "(":
                container.filling = _fill(tuple, self._uint32())
            case "[":
                container.value = []
                container.filling = _fill_list(container.value, self._uint32())
            case "{":
                container.value = {}
                container.filling = self._fill_dict(container.value)
            case "}":
                container.filling = self._fill_frozendict()
            case "<":
                container.filling = _fill(set, self._uint32())
            case ">":
                container.filling = _fill(frozenset, self._uint32())
            case ":":  # Python writes slices from 3.14 on.
                container.filling = _fill(lambda parts: slice(*parts), 3)
            case "c":
                raise ValueError("code objects are not accepted")
            case _:
                raise ValueError(f"unknown type code {code!r}")
        self._nest(container.height)
        self._size += 1
        self._open.append(container)
        return container

    def _close(self, container: _Node, value: Any) -> Any:
        self._open.pop()
        container.value = value
        container.size = self._size - container.size
        container.is_open = False
        self._nest(container.height)
        return value

    def _follow_reference(self) -> Any:
        index = self._uint32()
        if index >= len(self._referenced):
            raise ValueError(f"a reference to value {index} of {len(self._referenced)}")
        target = self._referenced[index]
        if target.value is _UNFINISHED:
            raise ValueError("a reference to a tuple, set or frozendict from within itself")
        if target.is_open:
            self._has_cycle = True
            self._grow(1)
        else:
            self._nest(target.height)
            stays_shared = type(target.value) in (str, bytes, frozenset) and target.height <= 1
            self._grow(1 if stays_shared and not self._is_strict else target.size)
        return target.value

    def _nest(self, height: int) -> None:
        """Note that the current container has an item of this height. Hashing a deeper tuple could overflow the stack."""
        if len(self._open) + height > MAX_DEPTH:
            raise ValueError(f"nested deeper than {MAX_DEPTH} levels")
        if self._open:
            container = self._open[-1]
            container.height = max(container.height, height + 1)

    def _grow(self, size: int) -> None:
        self._size += size
        if self._size > self._size_limit:
            raise ValueError(f"references expand to more than {self._size_limit} values")

    def _fill_dict(self, items: dict[Any, Any]) -> _Filling:
        while self._data[self.position] != _END_OF_DICT:
            key = yield
            items[key] = yield
        self.position += 1
        return items

    def _fill_frozendict(self) -> _Filling:
        items = yield from self._fill_dict({})
        return frozendict(items)

    def _take(self, length: int) -> memoryview:
        start = self.position
        if length > len(self._data) - start:
            raise IndexError
        self.position += length
        return self._data[start : self.position]

    def _unpack(self, layout: struct.Struct) -> Any:
        (number,) = layout.unpack_from(self._data, self.position)
        self.position += layout.size
        return number

    def _byte(self) -> int:
        byte = self._data[self.position]
        self.position += 1
        return byte

    def _uint32(self) -> int:
        number: int = self._unpack(_UINT32)
        return number

    def _big_int(self) -> int:
        signed_count = self._unpack(_INT32)
        count = abs(signed_count)
        digits = struct.unpack(f"<{count}H", self._take(2 * count))
        if not digits:
            return 0
        if max(digits) >> _DIGIT_BITS or digits[-1] == 0:
            raise ValueError("an integer has an invalid digit")
        # Shifting each digit into place would take quadratic time.
        magnitude = int("".join([f"{digit:015b}" for digit in reversed(digits)]), 2)
        return -magnitude if signed_count < 0 else magnitude

    def _float(self) -> float:
        number: float = self._unpack(_FLOAT)
        return number

    def _float_from_text(self) -> float:
        return float(self._short_ascii())

    def _bytes(self) -> bytes:
        return bytes(self._take(self._uint32()))

    def _utf8(self) -> str:
        return str(self._take(self._uint32()), "utf-8", "surrogatepass")

    def _ascii(self) -> str:
        return str(self._take(self._uint32()), "ascii")

    def _short_ascii(self) -> str:
        return str(self._take(self._byte()), "ascii")


_SCALARS: dict[str, Callable[[_Reader], object]] = {
    "i": lambda reader: reader._unpack(_INT32),
    "I": lambda reader: reader._unpack(_INT64),
    "l": _Reader._big_int,
    "g": _Reader._float,
    "f": _Reader._float_from_text,
    "y": lambda reader: complex(reader._float(), reader._float()),
    "x": lambda reader: complex(reader._float_from_text(), reader._float_from_text()),
    "s": _Reader._bytes,
    # The second code of each pair marks an interned string.
    **dict.fromkeys("ut", _Reader._utf8),
    **dict.fromkeys("aA", _Reader._ascii),
    **dict.fromkeys("zZ", _Reader._short_ascii),
}


def _fill_list(items: list[Any], count: int) -> _Filling:
    for _ in range(count):  # The list grows only as items arrive, whatever the count claims.
        items.append((yield))
    return items


def _fill(make: Callable[[list[Any]], object], count: int) -> _Filling:
    items = yield from _fill_list([], count)
    return make(items)
