"""Compares a value with what its sender has read back: the alternatives of its unions, and all that code may change."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import datetime
import enum
import json
import sys
from collections import abc
from collections.abc import Callable, Iterator
from typing import Any

from .._shapes._columns import have_exact_keys
from .._shapes._containers import Entries, Items, is_sequence
from .._shapes._plain import SCALARS, in_json_forms, in_lists_and_seconds, is_record_class, is_subclass
from .._shapes._records import MISSING, Field, Record
from .._shapes._shape import Mismatch, Part, Reading, Shape, Writing, unwrapped
from .._shapes._unions import Union
from ._cutting import fields_as_dict
from ._model_field import ModelField
from ._models import Model, Root
from ._rounding import differs_only_by_rounding
from ._serializing import plain_of_pydantic

CHANGED = (
    "it would arrive with another value, because a serializer, a validator or a __post_init__ changes it on its way. "
    "Let that code keep a value that it has made, or move it into the method: "
    "see docs/guide/types.md#when-your-code-changes-a-value"
)


def may_arrive_as_another_class(shape: Shape, data: object) -> bool:
    """Report whether some union might take the data for another alternative, or two items for one."""

    def may_merge_items(part: Shape) -> bool:
        is_set = isinstance(part, Items) and part.make in (set, frozenset)
        return (is_set and part.needs_trial_validation) or (
            isinstance(part, Entries) and part.key.needs_trial_validation
        )

    return not have_exact_keys(shape, (data,), may_merge_items)


def check_arrival(shape: Shape, sent: Any, arrived: Any) -> None:
    """Raise Mismatch if a value of a union has arrived as another class of record, or has lost data."""
    if not shape.needs_trial_validation:
        return
    if isinstance(shape, Union) and shape.is_ambiguous:
        alternative = shape.alternative_of(sent)
        has_vanished = arrived is None and sent is not None
        if has_vanished or (alternative is not None and alternative is not shape.alternative_of(arrived)):
            _check_nothing_is_lost(sent, arrived)
            return
    if isinstance(sent, abc.Set):  # its items cannot be paired by their order
        if sent != arrived:
            _check_nothing_is_lost(sent, arrived)
        return
    if isinstance(shape, Entries) and isinstance(sent, abc.Mapping) and isinstance(arrived, abc.Mapping):
        check_arrival(shape.key, *[frozenset(each) for each in (sent, arrived)])

    for (step, part, sent_part), (_, _, arrived_part) in _paired(shape, sent, arrived):
        try:
            check_arrival(part, sent_part, arrived_part)
        except Mismatch as error:
            if isinstance(shape, Items) and _are_among(arrived, sent):  # a validator has sorted or filtered them
                return
            raise error.below(shape.spell(step)) from None


class _Before(enum.Enum):
    """What has happened to a value before it was sent, and so must not change it again."""

    NOTHING = enum.auto()
    HOOK = enum.auto()
    """It is within a plain record whose ``__post_init__`` has run. No validator has seen it."""
    VALIDATION = enum.auto()


def changed_paths(shape: Shape, sent: Any, arrived: Any, writing: Writing, reading: Reading) -> list[str]:
    """Return the places at which a value has changed, other than by a conversion that the manual lists.

    ``writing`` and ``reading`` are those by which it has been read back.
    """
    return _Comparison(writing, reading).paths(shape, sent, arrived, _Before.NOTHING)


def paths_changed_again(shape: Shape, sent: Any, arrived: Any, writing: Writing, reading: Reading) -> list[str]:
    """Like changed_paths, for a value that its validators have made."""
    return _Comparison(writing, reading).paths(shape, sent, arrived, _Before.VALIDATION)


@dataclasses.dataclass
class _Comparison:
    """What code makes of a value that it sees for the first time is a conversion, and no change.

    So a value must stay as it is only within an instance whose code has run already, and where code gets another form
    than the sender has given.
    """

    writing: Writing
    reading: Reading

    def paths(self, shape: Shape, sent: Any, arrived: Any, before: _Before) -> list[str]:
        is_model = isinstance(shape, Model | Root)  # Its own validators count for the shape above it.
        if before is _Before.NOTHING and not (shape.may_change or is_model):
            return []
        if type(sent) in SCALARS and type(sent) is type(arrived) and sent == arrived and not shape.has_models:
            return []
        if differs_only_by_rounding(sent, arrived):
            return [""] if self._loses_digits(shape, sent, arrived) else []
        sent = self._as_sent(shape, sent)
        has_validator = shape.runs_code and not isinstance(unwrapped(shape), Model)
        if before is _Before.HOOK and (has_validator or not shape.holds(sent)):
            paths = self.paths(shape, sent, arrived, _Before.NOTHING)
            return paths or ([] if self._is_converted_to(shape, sent, arrived) else [""])

        meets_wire_form = shape.is_opaque or (shape.reads_input and type(sent) not in (*SCALARS, list, dict))
        if is_model or (shape.runs_code and meets_wire_form):
            before = _Before.VALIDATION if shape.holds(sent) else before
        elif shape.has_hook and shape.holds(sent):
            before = _Before.HOOK

        pairs = _compared_parts(shape, sent, arrived, self.writing.is_result, before)
        if pairs is None:
            return self._paths_of_whole(shape, sent, arrived, before)
        paths = [
            shape.spell(step) + path
            for (step, part, sent_part), arrived_part in pairs
            for path in self.paths(part, sent_part, arrived_part, before)
        ]
        if paths and isinstance(shape, Items) and _has_order_of_set(sent, arrived):
            return []
        # To look for another order takes long, so that is done only if something seems changed.
        if paths and before is _Before.NOTHING and isinstance(shape, Items):
            items = [self._as_sent(unwrapped(shape.item), item) for item in sent]
            return [] if _is_reordered(items, arrived) else paths
        return paths

    def _loses_digits(self, shape: Shape, sent: Any, arrived: Any) -> bool:
        """Report whether it is the serializer of a data frame or a series that rounds, as pandas' JSON does."""
        is_suspect = shape.has_serializers and hasattr(type(sent), "equals") and not sent.equals(arrived)
        return is_suspect and not _is_same(sent, self._converted(shape, sent))

    def _paths_of_whole(self, shape: Shape, sent: Any, arrived: Any, before: _Before) -> list[str]:
        """Compare a value whose parts cannot be paired with those that have arrived, as in a set."""
        is_set = isinstance(sent, abc.Set) and isinstance(shape, Items)
        if is_set and shape.may_change:
            parts = shape.parts(sent)
            if any(self.paths(part, item, self._converted(part, item), before) for _, part, item in parts):
                return [""]
        if before is _Before.NOTHING or not shape.holds(sent) or _is_same(sent, arrived):
            return []
        is_conversion = (is_set or not shape.may_change) and _is_same(self._converted(shape, sent), arrived)
        return [] if is_conversion else [""]

    def _as_sent(self, shape: Shape, value: Any) -> Any:
        """Return the model or the list that has been written in place of a result."""
        if not self.writing.is_result:
            return value
        if isinstance(shape, Model | Root) and not isinstance(value, shape.cls):
            with contextlib.suppress(Mismatch):  # It is converted already, unless a property has made a new object.
                return shape.converted(value, self.writing)
        _, items = (self.writing.collected or {}).get(id(value), (value, value))
        return items

    def _converted(self, shape: Shape, value: Any) -> Any:
        """Return a part as it would arrive by itself, without the code of what is around it."""
        try:
            data = shape.dump(value, self.writing)
            if self.writing.for_json and type(shape) is Shape:  # No hint restores what JSON writes as text.
                return in_json_forms(in_lists_and_seconds(data))
            return shape.load(detached(data), self.reading)
        except Exception:  # noqa: BLE001 - a validator may need the other fields
            return value

    def _is_converted_to(self, shape: Shape, sent: Any, arrived: Any) -> bool:
        first = self._converted(shape, sent)
        if _is_same(first, arrived):
            return True
        cannot_be_known = first is sent and not shape.holds(sent)
        return cannot_be_known or not _is_same(first, self._converted(shape, sent))  # A default or a salt may vary.


def _has_order_of_set(sent: Any, arrived: Any) -> bool:
    """Report whether ``list(set(items))`` has shuffled the items, whose order then means nothing."""
    with contextlib.suppress(TypeError):
        return len(arrived) == len(sent) and list(arrived) == list(set(sent))
    return False


def detached(data: Any) -> Any:
    """Copy plain data, so that code which changes it changes neither the message nor the sender's value."""
    kind = type(data)
    if kind is dict:
        return {key: item if type(item) in SCALARS else detached(item) for key, item in data.items()}
    if kind is list or kind is tuple:
        return kind(data if SCALARS.issuperset(map(type, data)) else map(detached, data))
    return kind(bytearray(data)) if kind in (bytearray, memoryview) else data


def _compared_parts(
    shape: Shape, sent: Any, arrived: Any, is_result: bool, before: _Before
) -> list[tuple[Part, Any]] | None:
    """Pair each sent part with the part that has arrived. Return None if only the whole values can be compared."""
    parts = list(shape.parts(sent))
    if isinstance(shape, Union):
        if not parts and is_result and sent is not None and shape.has_models:  # A row or a dict has been converted.
            parts = [(step, part, sent) for step, part, _ in shape.parts(arrived)]
        return [(part, arrived) for part in parts] or None
    if isinstance(shape, Record) and shape.holds(arrived):
        if not parts:  # it is an object such as a row of a database
            parts = [(field.name, field.shape, shape.attribute(sent, field)) for field in shape.fields]
        by_name = {name: item for name, _, item in shape.parts(arrived)}
        omits_excluded = is_result or before is _Before.VALIDATION
        fields = [field for field in shape.fields if not (field.is_excluded and omits_excluded)]
        names = {field.name for field in fields if _is_meant_to_arrive(field, sent)}
        return [(part, by_name.get(part[0])) for part in parts if part[0] in names and part[2] is not MISSING]
    items = [item for _, _, item in shape.parts(arrived)]
    has_other_keys = isinstance(shape, Entries) and parts and items and not _is_same(_keys(sent), _keys(arrived))
    if not parts or len(parts) != len(items) or isinstance(sent, abc.Set) or has_other_keys:
        return None
    return list(zip(parts, items, strict=True))


def _is_meant_to_arrive(field: Field, record: object) -> bool:
    if not isinstance(field, ModelField):
        return field.travels
    is_converted_default = field.has_default_in(record) and field.has_raw_default
    return field.travels and not field.may_be_excluded and not is_converted_default


def _is_reordered(sent: Any, arrived: Any) -> bool:
    """Report whether a validator has sorted a list, so that its items cannot be paired by their positions."""
    return _are_among(arrived, sent) and repr(_comparable(sent)) != repr(_comparable(arrived))


def _keys(entries: abc.Mapping[Any, Any]) -> dict[Any, None]:
    return dict.fromkeys(entries)


def _is_same(sent: Any, arrived: Any) -> bool:
    """Report whether two values are equal, or are written the same. Those that cannot be compared count as the same."""
    try:
        is_equal: bool | None = bool(sent == arrived)
    except Exception:  # noqa: BLE001 - arrays and data frames have no plain equality, and __eq__ may raise anything
        if hasattr(type(sent), "equals"):
            return bool(sent.equals(arrived))
        is_equal = None
    if is_equal:
        return True
    try:
        return repr(_comparable(sent, _as_text)) == repr(_comparable(arrived, _as_text))
    except TypeError, ValueError:
        has_equality = is_equal is not None and any("__eq__" in vars(cls) for cls in type(sent).__mro__[:-1])
        return type(sent) is type(arrived) and not has_equality


def _as_text(key: object) -> str:
    """Spell a key as JSON does."""
    data = _comparable(key)
    return data if isinstance(data, str) else json.dumps(data, default=repr)


def _paired(shape: Shape, sent: Any, arrived: Any) -> Iterator[tuple[Part, Part]]:
    if not shape.is_record:
        return zip(shape.parts(sent), shape.parts(arrived), strict=False)
    by_name = {part[0]: part for part in shape.parts(arrived)}
    return ((part, by_name[part[0]]) for part in shape.parts(sent) if part[0] in by_name)


def _are_among(items: Any, sent: Any) -> bool:
    def count(values: Any) -> collections.Counter[str]:
        return collections.Counter(repr((classes_within(each), _comparable(each))) for each in values)

    with contextlib.suppress(TypeError, ValueError):
        return count(items) <= count(sent)
    return False


def classes_within(value: Any) -> list[type]:
    """Return the classes of all records in a value, also of those in the fields of others."""
    if is_record_class(type(value)) and not isinstance(value, abc.Mapping):
        names = getattr(value, "__struct_fields__", [each.name for each in getattr(value, "__attrs_attrs__", ())])
        fields = fields_as_dict(value) or {name: getattr(value, name, None) for name in names}
        return [type(value), *classes_within(dict(sorted(fields.items())))]
    items = value.values() if isinstance(value, abc.Mapping) else value if is_sequence(value) else ()
    own = [type(value)] if hasattr(value, "_fields") else []
    return own + [cls for item in items for cls in classes_within(item)]


def _check_nothing_is_lost(sent: Any, arrived: Any) -> None:
    """Raise Mismatch unless the records keep their classes, and the values are equal or have the same wire form.

    So a UUID may arrive as its string.
    """
    if isinstance(sent, abc.Set) and is_sequence(arrived) and len(sent) == len(arrived) and _are_among(arrived, sent):
        return  # a set has had no order to lose
    if classes_within(sent) == classes_within(arrived):
        with contextlib.suppress(TypeError, ValueError):  # numpy's arrays have no plain equality
            if _comparable(sent) == _comparable(arrived) or sent == arrived:
                return
    raise Mismatch(
        f"this {type(sent).__qualname__} would arrive as another alternative of its union, "
        f"as a {type(arrived).__qualname__}: "
        "give models a field with a discriminator, or use a hint whose alternatives differ on the wire"
    )


def _comparable(value: Any, spell_key: Callable[[Any], Any] | None = None) -> Any:
    """Return plain data in which neither the kind of a sequence nor the order of a set matters."""
    if isinstance(value, abc.Mapping):
        return [((spell_key or _comparable)(key), _comparable(item, spell_key)) for key, item in value.items()]
    if is_sequence(value):
        items = [_comparable(item, spell_key) for item in value]
        return sorted(items, key=repr) if isinstance(value, abc.Set) else items
    if isinstance(value, datetime.timedelta):
        return value.total_seconds()
    is_array = is_subclass(type(value), "numpy", "ndarray")  # A serializer may have sent a subclass.
    data = plain_of_pydantic(sys.modules["numpy"].asarray(value) if is_array else value)
    return _comparable(data, spell_key) if isinstance(data, dict | list) else data
