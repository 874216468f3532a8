"""What is particular to dataclasses, attrs classes, TypedDicts, Structs and named tuples."""

from __future__ import annotations

import dataclasses
import functools
import sys
import typing
from collections.abc import Iterator
from typing import Any

from ._containers import as_dict, changed_items, like
from ._records import MISSING, Record, is_dict, may_have_fields, row_as_dict
from ._shape import Convert, Fits, Mismatch, Part, Reading, Shape, Step, Writing, unexpected


class Dataclass(Record):
    """As with msgspec, ``__init__`` does not run, so a field arrives as it was sent and no converter runs twice."""

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self.has_hook = hasattr(cls, self.hook_name)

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

        # Restore the sender's values of the init=False fields. __post_init__ may have assigned a new id or time.
        for name in self.assigned_names & values.keys() if self.assigned_names else ():
            object.__setattr__(record, name, values[name])
        return record

    @functools.cached_property
    def assigned_names(self) -> frozenset[str]:
        return frozenset(field.name for field in self.fields if not field.is_in_init)

    @functools.cached_property
    def binds_a_generic_base(self) -> bool:
        """Whether it is like ``class Items(Page[Item])``, whose type arguments pydantic overlooks."""
        bases = [base for cls in self.cls.__mro__ for base in vars(cls).get("__orig_bases__", ())]
        return any(dataclasses.is_dataclass(typing.get_origin(base)) for base in bases)

    def _begin(self, record: Any) -> None:
        pass

    def _finish(self, record: Any) -> None:
        if hasattr(self.cls, "__post_init__"):
            record.__post_init__()


class AttrsClass(Dataclass):
    is_unknown_to_pydantic = True
    hook_name = "__attrs_post_init__"

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self._has_validators = any(attribute.validator for attribute in cls.__attrs_attrs__)
        self.has_hook |= self._has_validators

    def _begin(self, record: Any) -> None:
        if hasattr(self.cls, "__attrs_pre_init__"):
            record.__attrs_pre_init__()

    def _finish(self, record: Any) -> None:
        if self._has_validators:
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
    is_unknown_to_pydantic = True

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        self.has_hook = hasattr(cls, self.hook_name)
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

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        if issubclass(cls, tuple):  # Only a subclass of a named tuple can have a __new__ of its own.
            self.has_hook = any("__new__" in vars(base) and "_fields" not in vars(base) for base in cls.__mro__[:-2])

    @property
    def _start(self) -> int:
        """The position of the first field."""
        return 1 if self.tag else 0

    def dump(self, value: Any, writing: Writing) -> Any:
        if writing.drops_unhinted_fields and is_dict(value := row_as_dict(value)):
            return self._in_order(self._by_position(self._dump_dict(value, writing)))
        has_named_fields = self.holds(value) or (writing.drops_unhinted_fields and may_have_fields(value))
        if has_named_fields:
            return like(value if self.holds(value) else [], self._in_order(self._dump_attributes(value, writing)))
        if not isinstance(value, list | tuple):
            return self._dump_other_type(value, writing)
        if writing.drops_unhinted_fields:
            value = value[: self._start + len(self.fields)]
        known = self.map(value, lambda name, shape, item: shape.dump(item, writing))
        return Shape.dump(self, known, writing)

    def key_of(self, step: Step) -> Step:
        return self.cls._fields.index(step) if issubclass(self.cls, tuple) else step

    def _by_position(self, data: dict[str, Any]) -> dict[str, Any]:
        ordered: dict[str, Any] = dict([self.tag]) if self.tag else {}
        return ordered | {field.key: data[field.key] for field in self.fields if field.key in data}

    def _in_order(self, data: dict[str, Any]) -> list[Any]:
        """Return the values as a list. Raise Mismatch if a field is missing anywhere but at the end."""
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

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        if not isinstance(data, list | tuple):
            return None
        has_other_tag = self.tag is not None and list(data[:1]) != [self.tag[1]]
        required = sum(field.is_required for field in self.fields)
        has_length = required <= len(data) - self._start <= len(self.fields) or self.tag is not None
        return self._fit_of_parts(data, known) if has_length and not has_other_tag else None

    def parts(self, value: Any) -> Iterator[Part]:
        is_in_wire_form = isinstance(value, list | tuple) and not self.holds(value)
        return iter(self.data_parts(value)) if is_in_wire_form else super().parts(value)

    def map(self, data: Any, convert: Convert) -> Any:
        if not isinstance(data, list | tuple):
            return data
        items = list(data)
        for index, field in zip(range(self._start, len(items)), self.fields, strict=False):
            items[index] = convert(field.name, field.shape, items[index])
        return changed_items(data, items)


class ArrayStruct(Positional, Struct):
    pass
