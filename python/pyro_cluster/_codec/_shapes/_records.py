"""The shapes of dataclasses, attrs classes, Structs, TypedDicts and named tuples."""

from __future__ import annotations

import dataclasses
import functools
import logging
import sys
from collections import abc
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import msgspec

from ._containers import Entries, as_dict, changed_items, is_sequence, like
from ._leaves import Choice, Leaf, is_leaf_of
from ._plain import BYTES, SCALARS, TEXTS, is_record_class
from ._shape import Convert, Mismatch, Part, Reading, Shape, Step, Writing, unexpected, unwrapped

log = logging.getLogger("pyro_cluster.typed")

MISSING: Any = msgspec.UNSET

_warned: set[tuple[type, str]] = set()


@dataclasses.dataclass
class Field:
    name: str
    shape: Shape
    is_required: bool
    key: str = ""
    """Its name on the wire, by default the same."""
    aliases: Sequence[str] = ()
    """Further names that a receiver takes."""
    default: Any = MISSING
    factory: Callable[[], Any] | None = None
    is_in_init: bool = True
    travels: bool = True

    def __post_init__(self) -> None:
        self.key = self.key or self.name

    @functools.cached_property
    def scalar(self) -> type | None:
        return self.shape.scalar if isinstance(self.shape, Leaf) else None

    def load(self, data: Any, reading: Reading) -> Any:
        try:
            return self.shape.load(empty_for_nil(self.shape) if data is None else data, reading)
        except Mismatch as error:
            raise error.below(f".{self.name}") from None


def empty_for_nil(shape: Shape) -> Any:
    """Return what Go's nil stands for in a field: an empty map or []byte, or else None."""
    shape = unwrapped(shape)
    if isinstance(shape, Entries):
        return {}
    return b"" if is_leaf_of(shape, bytes, bytearray) else None


class Record(Shape):
    """A class with named fields, which travels as a dict. The resolver sets the fields, which may lead back to it."""

    wire: tuple[type, ...] = (dict,)
    is_record = True
    tag: tuple[str, object] | None = None
    """The key and the value that tell it from others in a union."""
    keeps_extra_fields = False
    always_sends_all_fields = True

    def __init__(self, cls: Any) -> None:
        self.cls = cls
        self.origin = cls
        """The class without type arguments. For pydantic that is another class."""
        self.fields: Sequence[Field] = ()

    @property
    def children(self) -> Sequence[Shape]:
        return [field.shape for field in self.fields]

    @functools.cached_property
    def by_key(self) -> dict[str, Field]:
        aliases = {alias: field for field in self.fields for alias in field.aliases}
        return aliases | {field.key: field for field in self.fields}

    @functools.cached_property
    def usual_keys(self) -> frozenset[str]:
        """The keys that a sender with the same class writes."""
        keys = [field.key for field in self.fields if field.travels]
        return frozenset([*keys, self.tag[0]] if self.tag else keys)

    @functools.cached_property
    def nested_fields(self) -> list[Field]:
        """The fields that travel, and have records or unions within them."""
        return [each for each in self.fields if each.travels and (each.shape.has_records or each.shape.needs_rehearsal)]

    def holds(self, value: object) -> bool:
        return isinstance(value, self.origin)

    def is_base_of(self, class_name: str) -> bool:
        pending = [self.origin]
        while pending:
            cls = pending.pop()
            if cls.__name__ == class_name:
                return True
            pending += type.__subclasses__(cls)
        return False

    def spell(self, step: Step) -> str:
        return f".{step}"

    # Writing

    def dump(self, value: Any, writing: Writing) -> Any:
        if type(value) is not self.cls and is_dict(value):
            return self._dump_dict(value, writing)
        if self.holds(value) or (writing.cuts and may_have_fields(value)):
            return self._dump_attributes(value, writing)
        return self._dump_misfit(value, writing)

    def _dump_attributes(self, value: object, writing: Writing) -> Any:
        if writing.is_serialized:  # pydantic has passed over an object that it does not know
            writing = dataclasses.replace(writing, is_serialized=False)
        data: dict[str, Any] = dict([self.tag]) if self.tag else {}
        for field in self.fields:
            item = self.attribute(value, field) if field.travels else MISSING
            if type(item) is field.scalar:
                data[field.key] = item
            elif item is not MISSING:
                data[field.key] = self._dump_field(field, item, writing)
        if writing.cuts and len(data) != len(self.usual_keys):
            self._check_required(data, type(value))
        return data

    def attribute(self, value: object, field: Field) -> Any:
        return getattr(value, field.name, MISSING)

    def _dump_dict(self, value: abc.Mapping[Any, Any], writing: Writing) -> dict[Any, Any]:
        data = self._cut_dict(value, writing)
        if writing.cuts:
            self._check_required(data, type(value))
        return data

    def _cut_dict(self, value: abc.Mapping[Any, Any], writing: Writing) -> dict[Any, Any]:
        data = {}
        for key, item in value.items():
            field = self.by_key.get(key)
            if field is not None and (field.travels or not writing.cuts):
                data[key] = self._dump_field(field, item, writing)
            elif not writing.cuts or key in self.usual_keys or (self.keeps_extra_fields and field is None):
                data[key] = Shape.dump(self, item, writing)
        return data

    def _dump_field(self, field: Field, item: object, writing: Writing) -> Any:
        try:
            return field.shape.dump(item, writing)
        except Mismatch as error:
            raise error.below(f".{field.name}") from None

    def _check_required(self, data: dict[Any, Any], sent_class: type) -> None:
        for field in self.absent_fields(data):
            if field.is_required:
                raise Mismatch(f"this {sent_class.__qualname__} lacks the required field `{field.name}`")

    def absent_fields(self, data: dict[Any, Any]) -> list[Field]:
        """Return the fields that should travel, and are not in the data."""
        expected = [field for field in self.fields if field.travels]
        return [field for field in expected if not any(key in data for key in (field.key, *field.aliases))]

    # Reading

    def load(self, data: Any, reading: Reading) -> Any:
        data = as_dict(data)
        if self.tag and data.get(self.tag[0], self.tag[1]) != self.tag[1]:
            raise Mismatch(f"Invalid value {data[self.tag[0]]!r:.80}", f".{self.tag[0]}")

        values = {}
        for field in self.fields:
            item = data.get(field.key, MISSING)
            if type(item) is field.scalar:
                values[field.name] = item
            elif item is not MISSING:
                values[field.name] = field.load(item, reading)
            elif field.is_required:
                raise Mismatch(f"Object missing required field `{field.key}`")
        if data.keys() != self.usual_keys:
            self.note_other_version(data, reading)
        return self._make_or_explain(values)

    def _make_or_explain(self, values: dict[str, Any]) -> Any:
        try:
            return self.make(values)
        except (TypeError, ValueError) as error:  # as with msgspec, that is how __post_init__ refuses a value
            raise Mismatch(str(error)) from error

    def make(self, values: dict[str, Any]) -> Any:
        return self.cls(**values)

    def note_other_version(self, data: dict[Any, Any], reading: Reading) -> None:
        """Warn once of a field that only one end knows, since a record that is read and written back loses it."""
        if reading.is_rehearsal:
            return
        unknown = [key for key in data.keys() - self.by_key.keys() - self.usual_keys if key != "__class__"]
        if unknown and not self.keeps_extra_fields:
            self._warn_once("", f"with the field {unknown[0]!r:.80}, which this process does not know and has dropped")
        for field in self.absent_fields(data) if self.always_sends_all_fields else ():
            if not field.is_required:
                self._warn_once(field.name, f"without the field {field.name!r}, which has got its default")

    def _warn_once(self, subject: str, how: str) -> None:
        if (self.cls, subject) not in _warned:
            _warned.add((self.cls, subject))
            log.warning(
                "a %s has arrived %s. A program with an older version of the class resets such a field when it writes "
                "a record back, so upgrade all writers before the field is used. This is logged once",
                self.cls.__qualname__,
                how,
            )

    def fit(self, data: Any) -> int | None:
        if not isinstance(data, dict):
            return None
        has_other_tag = self.tag is not None and data.get(self.tag[0]) != self.tag[1]
        if has_other_tag or any(field.is_required for field in self.absent_fields(data)):
            return None
        # Of two classes that fit, the one that knows more of the keys wins, and then the one with fewer left over.
        total = 1000 * len(data.keys() & self.by_key.keys()) - len(self.absent_fields(data))
        for _, shape, item in self.data_parts(data):
            fit = shape.fit(item)
            if fit is None and isinstance(shape, Choice):
                return None
            total += fit or 0
        return total

    # Walking

    def parts(self, value: Any) -> Iterator[Part]:
        has_keys = type(value) is not self.cls and is_dict(value)
        for field in self.fields if has_keys or self.holds(value) else ():
            item = value.get(field.key, MISSING) if has_keys else getattr(value, field.name, MISSING)
            if item is not MISSING:
                yield field.name, field.shape, item

    def map(self, data: Any, convert: Convert) -> Any:
        if not isinstance(data, dict):
            return data
        changes = {}
        for key, item in data.items():
            field = self.by_key.get(key)
            converted = item if field is None else convert(field.name, field.shape, item)
            if converted is not item:
                changes[key] = converted
        return data | changes if changes else data


def is_dict(value: object) -> bool:
    return isinstance(value, abc.Mapping) and not is_record_class(type(value))


def may_have_fields(value: object) -> bool:
    """Report whether a value is an object such as a row of a database, and no scalar or container."""
    if is_record_class(type(value)) or hasattr(value, "_fields"):
        return True
    return not (type(value) in SCALARS or is_sequence(value) or isinstance(value, (str, *BYTES, *TEXTS)))


class Dataclass(Record):
    """As with msgspec, ``__init__`` does not run, so a field arrives as it was sent and no converter runs twice."""

    def make(self, values: dict[str, Any]) -> Any:
        record = self.cls.__new__(self.cls)
        self._begin(record)
        for field in self.fields:
            value = values.get(field.name, field.default)
            if value is MISSING and field.factory:
                value = field.factory()
            if value is not MISSING:
                object.__setattr__(record, field.name, value)
        self._finish(record)

        # __post_init__ has assigned these again, perhaps another id or time than the sender's.
        for name in self.assigned_names & values.keys() if self.assigned_names else ():
            object.__setattr__(record, name, values[name])
        return record

    @functools.cached_property
    def assigned_names(self) -> frozenset[str]:
        return frozenset(field.name for field in self.fields if not field.is_in_init)

    def _begin(self, record: Any) -> None:
        pass

    def _finish(self, record: Any) -> None:
        if hasattr(self.cls, "__post_init__"):
            record.__post_init__()


class AttrsClass(Dataclass):
    def _begin(self, record: Any) -> None:
        if hasattr(self.cls, "__attrs_pre_init__"):
            record.__attrs_pre_init__()

    def _finish(self, record: Any) -> None:
        if any(attribute.validator for attribute in self.cls.__attrs_attrs__):
            sys.modules["attr"].validate(record)
        if hasattr(self.cls, "__attrs_post_init__"):
            record.__attrs_post_init__()


class TypedDict(Record):
    always_sends_all_fields = False

    def holds(self, value: object) -> bool:
        return isinstance(value, dict) and self.fit(value) is not None

    def load(self, data: Any, reading: Reading) -> Any:
        values = super().load(data, reading)
        return {key: values[key] for key in as_dict(data) if key in values}  # in the sender's order

    def make(self, values: dict[str, Any]) -> Any:
        return values


class Struct(Record):
    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self._config = cls.__struct_config__
        if self._config.tag is not None:
            self.tag = self._config.tag_field, self._config.tag
        self.always_sends_all_fields = not self._config.omit_defaults

    def _dump_attributes(self, value: object, writing: Writing) -> Any:
        data = super()._dump_attributes(value, writing)
        for field in self.fields if self._config.omit_defaults and not self._config.array_like else ():
            item = getattr(value, field.name, MISSING)
            is_empty_default = field.factory in (list, set, dict) and type(item) is field.factory and not item
            if item is field.default or is_empty_default:
                data.pop(field.key, None)
        return data

    def load(self, data: Any, reading: Reading) -> Any:
        if reading.notes.class_name(data):  # a sender without hints has written the attributes, and not their keys
            keys = {field.name: field.key for field in self.fields}
            data = {keys.get(name, name): item for name, item in data.items()}
        return super().load(data, reading)

    def note_other_version(self, data: dict[Any, Any], reading: Reading) -> None:
        unknown = data.keys() - self.usual_keys - {"__class__"}
        if unknown and self._config.forbid_unknown_fields:
            raise Mismatch(f"Object contains unknown field `{min(map(str, unknown))}`")
        super().note_other_version(data, reading)


class Positional(Record):
    """A record that travels as a sequence: a named tuple, or a Struct with ``array_like``."""

    wire = (list,)

    @property
    def _start(self) -> int:
        """The position of the first field."""
        return 1 if self.tag else 0

    def dump(self, value: Any, writing: Writing) -> Any:
        has_named_fields = self.holds(value) or (writing.cuts and may_have_fields(value))
        if has_named_fields:
            return like(value if self.holds(value) else [], self._in_order(self._dump_attributes(value, writing)))
        if not isinstance(value, list | tuple):
            return self._dump_misfit(value, writing)
        if writing.cuts:
            value = value[: self._start + len(self.fields)]
        known = self.map(value, lambda name, shape, item: shape.dump(item, writing))
        return Shape.dump(self, known, writing)

    def _in_order(self, data: dict[str, Any]) -> list[Any]:
        """Only fields at the end can be left out."""
        for field in self.fields[: len(data) - self._start]:
            if field.key not in data:
                raise Mismatch(f"the field `{field.name}` is missing, and later ones would take its place")
        return list(data.values())

    def load(self, data: Any, reading: Reading) -> Any:
        if not isinstance(data, list | tuple):
            raise unexpected("array", data)
        keys = [self.tag[0]] * self._start if self.tag else []
        keys += [field.key for field in self.fields]
        if len(data) > len(keys) and issubclass(self.cls, tuple):
            raise Mismatch(f"Expected `array` of at most length {len(keys)}, got {len(data)}")
        keys += [f"[{index}]" for index in range(len(keys), len(data))]
        return super().load(dict(zip(keys, data, strict=False)), reading)

    def fit(self, data: Any) -> int | None:
        if not isinstance(data, list | tuple):
            return None
        has_other_tag = self.tag is not None and list(data[:1]) != [self.tag[1]]
        required = sum(field.is_required for field in self.fields)
        has_length = required <= len(data) - self._start <= len(self.fields) or self.tag is not None
        return self._fit_of_parts(data) if has_length and not has_other_tag else None

    def map(self, data: Any, convert: Convert) -> Any:
        if not isinstance(data, list | tuple):
            return data
        items = list(data)
        for index, field in zip(range(self._start, len(items)), self.fields, strict=False):
            items[index] = convert(field.name, field.shape, items[index])
        return changed_items(data, items)


class ArrayStruct(Positional, Struct):
    pass
