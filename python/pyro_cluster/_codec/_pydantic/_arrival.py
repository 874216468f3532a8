"""The sender's check that the values of a union arrive as what they are."""

from __future__ import annotations

import collections
import contextlib
import datetime
from collections import abc
from collections.abc import Iterator
from typing import Any

from .._shapes._containers import Entries, Items, is_sequence
from .._shapes._plain import is_record_class
from .._shapes._shape import Mismatch, Part, Shape
from .._shapes._unions import Union
from ._cutting import fields_as_dict
from ._serializing import plain_of_pydantic


def check_arrival(shape: Shape, sent: Any, arrived: Any) -> None:
    """Raise Mismatch if a value of a union has arrived as another class of record, or has lost data."""
    if not shape.needs_rehearsal:
        return
    if isinstance(shape, Union) and shape.has_lookalikes:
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


def _paired(shape: Shape, sent: Any, arrived: Any) -> Iterator[tuple[Part, Part]]:
    if not shape.is_record:
        return zip(shape.parts(sent), shape.parts(arrived), strict=False)
    by_name = {part[0]: part for part in shape.parts(arrived)}
    return ((part, by_name[part[0]]) for part in shape.parts(sent) if part[0] in by_name)


def _are_among(items: Any, sent: Any) -> bool:
    def count(values: Any) -> collections.Counter[str]:
        return collections.Counter(repr((_classes_within(each), _comparable(each))) for each in values)

    with contextlib.suppress(TypeError, ValueError):
        return count(items) <= count(sent)
    return False


def _classes_within(value: Any) -> list[type]:
    """Return the classes of all records in a value, also of those in the fields of others."""
    if is_record_class(type(value)) and not isinstance(value, abc.Mapping):
        names = getattr(value, "__struct_fields__", [each.name for each in getattr(value, "__attrs_attrs__", ())])
        fields = fields_as_dict(value) or {name: getattr(value, name, None) for name in names}
        return [type(value), *_classes_within(dict(sorted(fields.items())))]
    items = value.values() if isinstance(value, abc.Mapping) else value if is_sequence(value) else ()
    own = [type(value)] if hasattr(value, "_fields") else []
    return own + [cls for item in items for cls in _classes_within(item)]


def _check_nothing_is_lost(sent: Any, arrived: Any) -> None:
    """Let a value change its class if it is no record, and is equal or is written the same, as a UUID and its text."""
    if isinstance(sent, abc.Set) and is_sequence(arrived) and len(sent) == len(arrived) and _are_among(arrived, sent):
        return  # a set has had no order to lose
    if _classes_within(sent) == _classes_within(arrived):
        with contextlib.suppress(TypeError, ValueError):  # numpy's arrays have no plain equality
            if _comparable(sent) == _comparable(arrived) or sent == arrived:
                return
    raise Mismatch(
        f"this {type(sent).__qualname__} would arrive as another alternative of its union, as {arrived!r:.80}: "
        "give models a field with a discriminator, or use a hint whose alternatives differ on the wire"
    )


def _comparable(value: Any) -> Any:
    """Return plain data in which neither the kind of a sequence nor the order of a set matters."""
    if isinstance(value, abc.Set):
        return sorted(map(_comparable, value), key=repr)
    if isinstance(value, abc.Mapping):
        return [(_comparable(key), _comparable(item)) for key, item in value.items()]
    if isinstance(value, abc.Sequence) and not isinstance(value, str | bytes | bytearray):
        return [_comparable(item) for item in value]
    return value.total_seconds() if isinstance(value, datetime.timedelta) else plain_of_pydantic(value)
