"""The shape of a union, and the sender's check that its values arrive as what they are."""

from __future__ import annotations

import contextlib
import datetime
import functools
import itertools
from collections import abc
from collections.abc import Iterator, Sequence
from typing import Any

from .._notes import NAMELESS
from ._containers import ARRAYS, Entries
from ._leaves import Choice, Leaf, is_duration
from ._plain import SCALARS, is_model_class, is_record_class, plain_of_pydantic, record_classes
from ._records import Record
from ._shape import Convert, Mismatch, Part, Reading, Shape, Writing, unexpected, unwrapped


class Union(Shape):
    """``is_lax`` says that pydantic chooses the alternative, which may then convert what it does not match."""

    def __init__(self, alternatives: Sequence[Shape], is_optional: bool, is_lax: bool) -> None:
        self.alternatives = alternatives
        """Those other than None."""
        self.is_optional = is_optional
        self.is_lax = is_lax
        self.is_discriminated = False

    @property
    def wire(self) -> tuple[type, ...]:  # type: ignore[override]
        return tuple({kind for each in self.alternatives for kind in each.wire})

    @property
    def children(self) -> Sequence[Shape]:
        return self.alternatives

    @functools.cached_property
    def has_lookalikes(self) -> bool:  # type: ignore[override]
        if self.is_optional and any(_is_root_of_none(each) for each in self.alternatives):
            return True
        if self.is_discriminated:
            return False
        return any(self._may_confuse(*pair) for pair in itertools.combinations(self.alternatives, 2))

    def _may_confuse(self, first: Shape, second: Shape) -> bool:
        travel_as_themselves = all(isinstance(each, Leaf) and each.cls in SCALARS for each in (first, second))
        if travel_as_themselves:
            return False
        return self.is_lax or look_alike(first, second)

    def alternative_of(self, value: object) -> Shape | None:
        """Return the alternative that holds a value. Of a class and its base, that is the class."""
        if len(self.alternatives) == 1:
            return self.alternatives[0]
        holders = [each for each in self.alternatives if each.holds(value)]
        if len(holders) < 2:
            return holders[0] if holders else None
        classes = type(value).__mro__

        def distance(holder: Shape) -> int:
            cls = getattr(unwrapped(holder), "cls", None)
            return classes.index(cls) if cls in classes else len(classes)

        return min(holders, key=distance)

    def matching(self, data: Any) -> list[Shape]:
        """Return the alternatives that plain data fits, the best first."""
        fits = [(each, each.fit(data)) for each in self.alternatives]
        ranked = sorted(fits, key=lambda pair: -(pair[1] or 0))
        return [each for each, fit in ranked if fit is not None]

    def candidates(self, data: Any) -> Sequence[Shape]:
        """Return the alternatives to try. If none fits, one of the right kind can say best what is wrong."""
        if len(self.alternatives) == 1:
            return self.alternatives
        kind = list if isinstance(data, ARRAYS) else type(data)
        return self.matching(data) or [each for each in self.alternatives if {kind, object} & set(each.wire)]

    def named(self, data: Any, reading: Reading) -> Shape | None:
        """Return the alternative whose class a sender without hints has named in the data."""
        name = reading.notes.class_name(data)
        if name == NAMELESS:
            fits = [each.fit(data) for each in self.matching(data)]
            if len(fits) > 1 and fits[0] == fits[1]:
                raise Mismatch("the model came without its class, and fits several: give the proxy the typed class")
        records = [(each, unwrapped(each)) for each in self.alternatives] if name else []
        named = [each for each, record in records if isinstance(record, Record) and record.is_base_of(name)]
        exact = [each for each, record in records if isinstance(record, Record) and record.cls.__name__ == name]
        return next(iter(exact or named), None)

    def dump(self, value: Any, writing: Writing) -> Any:
        if value is None or (type(value) in SCALARS and not self.has_serializers):
            return value
        if alternative := self.alternative_of(value):
            return alternative.dump(value, writing)
        if writing.cuts and (self.has_records or record_classes(value)):
            return self._dump_as_nearest(value, writing)
        if self.has_lookalikes and is_record_class(type(value)):
            raise Mismatch(f"a {type(value).__qualname__} is none of the classes of the union")
        return self._dump_misfit(value, writing)

    def _dump_as_nearest(self, value: object, writing: Writing) -> Any:
        """Cut a value that no alternative holds down to the one that keeps the most of it."""
        dumps = []
        for each in self.alternatives:
            with contextlib.suppress(Mismatch):
                data = each.dump(value, writing)
                dumps.append((each.fit(data) or 0, data))
        if not dumps:
            raise Mismatch(
                f"a {type(value).__qualname__} does not have the form of its hint, or lacks a required field"
            )
        best = max(fit for fit, _ in dumps)
        nearest = [data for fit, data in dumps if fit == best]
        if len(nearest) > 1 and not isinstance(value, abc.Mapping) and not writing.is_serialized:
            raise Mismatch(f"a {type(value).__qualname__} could stand for several classes of the union")
        return nearest[0]

    def load(self, data: Any, reading: Reading) -> Any:
        if data is None and self.is_optional:
            return None
        if len(self.alternatives) > 1 and (named := self.named(data, reading)):
            return named.load(data, reading)
        errors = []
        for each in self.candidates(data):
            try:
                return each.load(data, reading)
            except Mismatch as error:
                errors.append(error)
        names = sorted({"object" if kind is dict else "array" if kind is list else kind.__name__ for kind in self.wire})
        raise errors[0] if errors else unexpected(" | ".join(names + ["null"] * self.is_optional), data)

    def holds(self, value: object) -> bool:
        return (value is None and self.is_optional) or any(each.holds(value) for each in self.alternatives)

    def fit(self, data: Any) -> int | None:
        if data is None and self.is_optional:
            return 1
        fits = [each.fit(data) for each in self.alternatives]
        return max((fit for fit in fits if fit is not None), default=None)

    def parts(self, value: Any) -> Iterator[Part]:
        if value is not None and (alternative := self.alternative_of(value)):
            yield None, alternative, value

    def map(self, data: Any, convert: Convert) -> Any:
        candidates = () if data is None else self.candidates(data)
        return convert(None, candidates[0], data) if candidates else data


def _is_root_of_none(shape: Shape) -> bool:
    """Report whether a shape is a RootModel that can travel as None."""
    return is_model_class(getattr(shape, "hint", None)) and shape.fit(None) is not None


def leaves_of_union(shape: Shape) -> list[Shape]:
    """Return the alternatives of a union without their wrappers, or for another shape that alone."""
    shape = unwrapped(shape)
    if not isinstance(shape, Union):
        return [shape]
    return [leaf for each in shape.alternatives for leaf in leaves_of_union(each)]


def look_alike(first: Shape, second: Shape) -> bool:
    """Report whether two shapes write data of the same type, without a tag that tells them apart."""
    tags = [getattr(unwrapped(each), "tag", None) for each in (first, second)]
    if None not in tags and tags[0] != tags[1]:
        return False
    kinds = {*first.wire}, {*second.wire}
    return bool(kinds[0] & kinds[1]) or object in kinds[0] | kinds[1]


def check_alternatives(alternatives: Sequence[Shape]) -> None:
    """Refuse a union, unless pydantic knows it, in which one alternative would always arrive as another."""
    whole_types = [each for each in alternatives if not isinstance(each, Choice)]
    for first, second in itertools.combinations(whole_types, 2):
        has_duration = is_duration(first) or is_duration(second)  # 0.4 took it with a float
        if look_alike(first, second) and not has_duration:
            raise TypeError(
                "the alternatives of a union must differ on the wire: for records, use tagged msgspec.Structs "
                "or pydantic models with a discriminator"
            )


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
            raise error.below(shape.spell(step)) from None


def _paired(shape: Shape, sent: Any, arrived: Any) -> Iterator[tuple[Part, Part]]:
    if not shape.is_record:
        return zip(shape.parts(sent), shape.parts(arrived), strict=False)
    by_name = {part[0]: part for part in shape.parts(arrived)}
    return ((part, by_name[part[0]]) for part in shape.parts(sent) if part[0] in by_name)


def _check_nothing_is_lost(sent: Any, arrived: Any) -> None:
    """Let a value change its class if it is no record, and is equal or is written the same, as a UUID and its text."""
    if record_classes(sent) == record_classes(arrived):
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
