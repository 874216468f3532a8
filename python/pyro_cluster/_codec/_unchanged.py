"""Lets a value travel by Pyro's rules if it then arrives equal, or as its built-in hint says, and refuses any other."""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import json
from collections import abc, deque
from collections.abc import Callable
from pathlib import PurePath
from typing import Any

from Pyro5 import client, core, serializers

from .._errors import SerializeError
from . import _annotations, _msgpack, _packed, _pydantic, _values
from ._packed import BUILTIN, SCALARS_AND_BYTES, SIMPLE, EmptySet, Kinds
from ._places import UNHINTED, Place
from ._serpent import restore_bytes
from ._shapes._containers import ARRAYS
from ._shapes._plain import FLAT, in_lists_and_seconds, is_record_class, is_subclass
from ._shapes._shape import Mismatch, Role, Shape, Writing
from ._subclasses import CONTENT_OF, is_registered
from ._values import JSON, MARSHAL, MSGPACK, SERPENT

_KEPT_KINDS = {SERPENT: BUILTIN, MARSHAL: BUILTIN | {EmptySet}, JSON: SIMPLE, MSGPACK: SIMPLE}
_VIEWS = (abc.KeysView, abc.ValuesView, abc.ItemsView)
_CONTENT_OF: dict[type, Callable[[Any], object]] = {
    float: float.__float__,
    **{cls: CONTENT_OF[cls] for cls in (str, int, bytes)},
}


class WouldChange(Mismatch):
    """A part of a value would not arrive equal."""

    def __init__(self, part: object, reason: str = "", needs_pyro: bool = False) -> None:
        super().__init__(reason or f"an instance of {type(part).__qualname__} would not arrive equal")
        self.part = part
        self.needs_pyro = needs_pyro
        """Whether no hint would help."""


def plain_kinds(value: object, place: Place, serializer_id: int) -> Kinds | None:
    """Return the types within a value if a quick look shows that it can travel as it is, and otherwise None."""
    kinds = _packed.kinds_in((value,), has_text_keys=serializer_id == JSON)
    if kinds is None or place.has_only_any:
        return kinds
    return kinds if kinds <= _KEPT_KINDS.get(serializer_id, kinds) else None


@dataclasses.dataclass
class Sender:
    """Prepares one value for one of Pyro5's own serializers. It raises WouldChange."""

    serializer_id: int
    role: Role
    keeps_empty_sets: bool = True
    """Whether the receiver reads ``set()``, which serpent itself never writes."""
    has_base64_dict: bool = False
    """Whether the prepared value has a dict that a reader of serpent would take for bytes."""

    def prepare(self, value: object, place: Place) -> Any:
        has_own_rules = self.serializer_id not in _KEPT_KINDS
        if has_own_rules or plain_kinds(value, place, self.serializer_id) is not None:
            return value
        try:
            return self._part(value, place)
        except RecursionError:
            raise WouldChange(value, "the value contains itself, or is nested too deeply", needs_pyro=True) from None

    def _part(self, value: Any, place: Place) -> Any:
        kind = type(value)
        if kind in SCALARS_AND_BYTES:
            return value
        if kind is dict:
            return self._dict(value, place)
        if kind in ARRAYS:
            return self._sequence(value, kind, place)
        if has_converter(kind) or isinstance(value, client.Proxy):
            return self._converted_by_pyro(value, place)

        if isinstance(value, abc.Mapping) and not is_record_class(kind) and _equals(dict(value.items()), value):
            return self._dict(dict(value.items()), place)
        if isinstance(value, _VIEWS):  # A view has no class that could arrive.
            return self._sequence(list(value), list, place)
        for base in kind.__mro__:
            if base in ARRAYS:
                return self._sequence(value, base, place)
            if base in _CONTENT_OF and _equals(content := _CONTENT_OF[base](value), value):
                return content
        return self._other(value, place)

    def _converted_by_pyro(self, value: object, place: Place) -> Any:
        if isinstance(value, abc.Mapping):  # such as a Table, whose converter only reads its entries
            data = serializers.SerializerBase.class_to_dict(value)
            if "__class__" not in data:
                return self._dict(data, place)
        if self.role is Role.EVENT:  # Subscribers without a type use Pyro's converters.
            return value
        what = "callbacks" if isinstance(value, client.Proxy) else "converters"
        raise WouldChange(value, f"an instance of {type(value).__qualname__} needs Pyro's {what}", needs_pyro=True)

    def _dict(self, entries: dict[Any, Any], place: Place) -> Any:
        if "__class__" in entries:
            reason = "a dict with the key '__class__' would be taken for an instance"
            raise WouldChange(entries, reason, needs_pyro=self.role is not Role.EVENT)
        is_read_for_bytes = self.serializer_id == SERPENT and self.role is not Role.ARGUMENT
        if is_read_for_bytes and "encoding" in entries and len(entries) == 2:
            content = restore_bytes(entries)
            if type(content) is bytes and not place.dicts:
                if place.takes_any or place.takes_bytes:
                    return content
                raise WouldChange(entries, "a dict with the keys 'data' and 'encoding' would arrive as bytes")
            self.has_base64_dict |= type(content) is bytes

        prepared = {}
        for key, item in entries.items():
            try:
                prepared[self._key(key, place.key)] = self._part(item, place.entry_at(key))
            except WouldChange as error:
                raise error.below(f"[{key!r:.80}]") from None
        if len(prepared) != len(entries):
            raise WouldChange(entries, "two keys would become one")
        return prepared

    def _key(self, key: Any, place: Place) -> Any:
        if type(key) is str:
            return key
        if type(key) is tuple and self.serializer_id == MSGPACK:  # The receiver makes a tuple of a list that is a key.
            return tuple(self._key(item, place.item_at(at)) for at, item in enumerate(key))
        if isinstance(key, tuple | frozenset) and self.serializer_id == JSON:
            return key  # No hint would help, and the serializer refuses it.
        prepared = self._hashable(key, place)
        if self.serializer_id == JSON and type(prepared) is not str and not place.takes_any:
            is_restored = type(prepared) in (int, float, bool) and place.restore_key(json.dumps(prepared)) == prepared
            if not is_restored:
                raise WouldChange(key, f"the serializer json would send a key of type {type(key).__name__} as text")
        return prepared

    def _hashable(self, value: object, place: Place) -> Any:
        prepared = self._part(value, place)
        try:
            hash(prepared)
        except TypeError:
            raise WouldChange(value) from None
        return prepared

    def _sequence(self, items: Any, kind: Any, place: Place) -> Any:
        becomes_list = kind is not list and self.serializer_id in (JSON, MSGPACK)
        if becomes_list and not (place.sequences or place.takes_any):
            name = serializers.serializers_by_id[self.serializer_id].__class__.__name__.removesuffix("Serializer")
            raise WouldChange(items, f"the serializer {name.lower()} would send a {kind.__name__} as a list")
        is_set = kind in (set, frozenset)
        if is_set and not items and self.serializer_id == SERPENT and self.keeps_empty_sets:
            return EmptySet()

        prepare, prepared = self._hashable if is_set else self._part, []
        for at, item in enumerate(items):
            try:
                prepared.append(prepare(item, place.item_at(at)))
            except WouldChange as error:
                raise error.below("" if is_set else f"[{at}]") from None
        return prepared if becomes_list else kind(prepared)

    def _other(self, value: Any, place: Place) -> Any:
        """Prepare a value that is neither a built-in scalar nor a built-in container."""
        is_text_in_serpent = self.serializer_id == SERPENT and _packed.is_converted(type(value))
        if place.takes_any:
            if not isinstance(value, FLAT):
                with contextlib.suppress(Mismatch):
                    return self._wire_form(Shape(), value)
            return value
        if isinstance(value, BaseException) or (not is_text_in_serpent and self._arrives_equal(value)):
            return value
        if isinstance(value, deque | range) and place.sequences:
            return self._sequence(value, list, place)

        for shape in place.shapes:
            with contextlib.suppress(Mismatch, ValueError):
                data = self._wire_form(shape, value)
                if any(each.fit(data) is not None for each in place.shapes):
                    return value if is_text_in_serpent and type(data) is str else data
        if not hint_for(value) and not self._can_be_written(value):
            return value  # No hint would help, and the serializer's own error says more.
        raise WouldChange(value)

    def _can_be_written(self, value: object) -> bool:
        with contextlib.suppress(Exception):  # Serializers raise all kinds.
            _values.dump(serializers.serializers_by_id[self.serializer_id], value)
            return True
        return False

    def _wire_form(self, shape: Shape, value: object) -> Any:
        writing = Writing(_pydantic.DUMPER, converts_numbers=self.role is Role.RESULT)
        return in_lists_and_seconds(shape.dump(value, writing))

    def _arrives_equal(self, value: object) -> bool:
        """Try a value out, since Pyro knows a few classes, and each serializer some more."""
        if not isinstance(value, FLAT) and type(value).__module__ not in ("builtins", "numpy", "Pyro5.core"):
            return False
        serializer = serializers.serializers_by_id[self.serializer_id]
        with contextlib.suppress(Exception):  # Serializers raise all kinds.
            annotations: dict[str, bytes] = {}
            has_offsets = self.serializer_id == MSGPACK and self.role is not Role.EVENT
            payload = _msgpack.dump(value, annotations) if has_offsets else _values.dump(serializer, value)
            offsets = annotations.get(_annotations.UTC_OFFSETS, b"")
            return _equals(_values.load(serializer, payload, "", offsets=offsets), value)
        return False


def has_converter(cls: type) -> bool:
    """Report whether the application has registered a converter for a class. Pyro has its own for URIs and enums."""
    return is_registered(cls) and not issubclass(cls, enum.Enum | core.URI)


def _equals(first: object, second: object) -> bool:
    with contextlib.suppress(TypeError, ValueError):  # Arrays have no plain equality.
        return bool(first == second or (first != first and second != second))  # noqa: PLR0124
    return False


def hint_for(value: Any) -> str:
    """Return the text of a hint with which a value arrives equal, or "" if it needs a class of records."""
    kind = type(value)
    if kind is tuple and len({*map(type, value)}) > 1:
        parts = list(map(hint_for, value))
        return f"tuple[{', '.join(parts)}]" if all(parts) else ""
    if kind is dict or kind in ARRAYS or kind is deque:
        return _hint_for_container(value)
    if is_subclass(kind, "numpy", "generic"):
        return hint_for(value.item())
    if isinstance(value, PurePath):
        return "Path"
    is_supported = isinstance(value, FLAT) or is_record_class(kind) or is_subclass(kind, "numpy", "ndarray")
    return kind.__name__ if is_supported else ""


def _hint_for_container(container: Any) -> str:
    kind = type(container)
    if not container:
        return kind.__name__
    arguments = [_common_hint(container)]
    if kind is dict:
        arguments.append(_common_hint(container.values()))
    elif kind is tuple:
        arguments.append("...")
    return f"{kind.__name__}[{', '.join(arguments)}]" if all(arguments) else ""


def _common_hint(values: abc.Iterable[object]) -> str:
    """Return the hint that all values other than None share, or "" if they differ."""
    hints = set(map(hint_for, values))
    is_optional = "NoneType" in hints and len(hints) > 1
    if is_optional:
        hints.remove("NoneType")
    if len(hints) > 1 or "" in hints:
        return ""
    [hint] = hints
    return f"{hint} | None" if is_optional else hint


def advice(error: WouldChange, value: object, example: str) -> str:
    """Say which hint would let a value arrive. ``example`` shows where it goes, with ``{}`` for the hint."""
    with contextlib.suppress(RecursionError):  # The value may also contain itself.
        if hint := hint_for(value):
            return f"add `{example.format(hint)}`"
    with contextlib.suppress(RecursionError):
        if hint := hint_for(error.part):
            return f"add `{example.format('...')}` with a type in which this part is {hint}, such as a TypedDict"
    return "send plain data or a dataclass in its place"


def _is_plain_data_under_any(value: object) -> bool:
    with contextlib.suppress(Mismatch, RecursionError):
        Shape().dump(value, Writing(_pydantic.DUMPER))
        return True
    return False


def prepare_event(data: object, serializer_id: int) -> Any:
    """Return the data of an event without ``type=``, or raise SerializeError if it would not arrive equal."""
    try:
        return Sender(serializer_id, Role.EVENT).prepare(data, UNHINTED)
    except WouldChange as error:
        remedy = "" if error.needs_pyro else f": {advice(error, data, 'type={}')}, here and in the subscribers"
        # Such a dict usually stands for a record, so the next one may have values of other types.
        if remedy and type(data) is dict and {str}.issuperset(map(type, data)) and _is_plain_data_under_any(data):
            remedy = ": add `type=dict` here, and give the subscribers a `type=` that has these fields, such as a model"
        raise SerializeError(f"the event was not published: data{error.path}: {error}{remedy}") from None
