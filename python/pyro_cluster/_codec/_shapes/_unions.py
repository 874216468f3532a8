"""The shape of a union.

A sender chooses an alternative by the *value*, and a receiver by the plain *data*. Each takes the first step that
gives an answer. The steps break ties differently, and programs rely on that, so they are not merged.

The sender, in dump():

1. alternative_of(value) finds the alternative that has the value's class, or its nearest base.
2. _dump_as_nearest(value) takes a result of no such class, such as a dict or a row. It dumps the value as each
   alternative that with_tags_of() leaves, and chooses the dump that fits best.

The receiver, in load(), and when it prepares data for pydantic:

1. named(data) goes by the class names that a sender without hints has written.
2. candidates(data) returns the alternatives to try, from the first of these that decides:
   a. sole_candidate(data) looks only at the top level: the data's type, its tags and its keys.
   b. with_tags_of(data) looks only at tags. It takes values too.
   c. matching(data) ranks the alternatives by how well all of the data fits.

A *tag* is a field that allows only certain literals. A union *is ambiguous* if one alternative may take the data of
another. Its sender then loads the data on trial, unless sole_candidate() decides, and refuses a value that would
arrive as another class.
"""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import datetime
import enum
import functools
import itertools
import math
import uuid
from collections import abc
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from .._notes import NAMELESS, Notes
from ._containers import Entries, Items, Row, collected, is_sequence
from ._leaves import Choice, Leaf, is_duration, is_leaf_of, spells_a_float, tag_of
from ._plain import FLAT, FOR_HTTP, SCALARS, is_model_class, is_record_class, record_classes
from ._records import MISSING, Record, is_dict
from ._shape import Convert, Fits, Mismatch, Part, Reading, Role, Shape, Wrapper, Writing, unexpected, unwrapped


class Union(Shape):
    """A union. ``is_lax`` means that pydantic chooses the alternative, and may coerce data that does not match it."""

    def __init__(self, alternatives: Sequence[Shape], is_optional: bool, is_lax: bool) -> None:
        self.alternatives = alternatives
        """The alternatives other than None."""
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
    def is_ambiguous(self) -> bool:  # type: ignore[override]
        if self.is_optional and any(_is_root_of_none(each) for each in self.alternatives):
            return True
        if self.is_discriminated:
            return False
        return any(self._may_confuse(*pair) for pair in itertools.combinations(self.alternatives, 2))

    def _may_confuse(self, first: Shape, second: Shape) -> bool:
        travel_as_themselves = all(isinstance(each, Leaf) and each.cls in SCALARS for each in (first, second))
        if travel_as_themselves or _are_told_apart(first, second):
            return False
        return self.is_lax or look_alike(first, second)

    def alternative_of(self, value: object) -> Shape | None:
        """Return the alternative that holds a value. A subclass wins over its base."""
        if len(self.alternatives) == 1:
            return self.alternatives[0]
        if only := self.by_class.get(type(value)):
            return only
        holders = [each for each in self.alternatives if each.holds(value)]
        if len(holders) < 2:
            return holders[0] if holders else None

        # Alternatives of one class, such as Page[Credit] and Page[Debit], differ only in what is within them.
        least = min(_distance(each, value) for each in holders)
        nearest = [each for each in holders if _distance(each, value) == least]
        if len(nearest) == 1:
            return nearest[0]
        distances = [_whole_distance(each, value) for each in nearest]
        return nearest[distances.index(min(distances))] if min(distances) < math.inf else None

    @functools.cached_property
    def by_class(self) -> dict[type, Shape]:
        """Maps a record class to its alternative, if exactly one alternative has that class."""
        records = [(each, unwrapped(each)) for each in self.alternatives]
        classes = {each: record.cls for each, record in records if isinstance(record, Record)}
        counts = collections.Counter(classes.values())
        return {cls: each for each, cls in classes.items() if counts[cls] == 1}

    @functools.cached_property
    def _by_tag(self) -> dict[str, dict[object, list[Shape]]]:
        """For each key that is a tag, and each of its values, the alternatives that may take such a dict."""
        tags = {each: _tags(each) for each in self.alternatives if {dict, object} & {*each.wire}}
        tables: dict[str, dict[object, list[Shape]]] = {}
        for key, literals in itertools.chain.from_iterable(own.items() for own in tags.values()):
            for literal in literals:
                candidates = [each for each, own in tags.items() if key not in own or literal in own[key]]
                tables.setdefault(key, {})[literal] = candidates
        return tables

    def with_tags_of(self, value: Any) -> Sequence[Shape]:
        """Return the alternatives that the tags of a dict or an object do not rule out. Nested values are ignored."""
        found = self.alternatives
        has_keys = type(value) is dict or is_dict(value)
        for key, table in self._by_tag.items():
            tag = value.get(key, MISSING) if has_keys else getattr(value, key, MISSING)
            if type(tag) in SCALARS or isinstance(tag, enum.Enum):
                found = min(found, table.get(tag_of(tag), found), key=len)
        return found

    @functools.cached_property
    def _are_as_declared(self) -> bool:
        """Whether each alternative takes only the form that it writes. A named tuple takes a dict too."""
        found = [_as_declared(each) for each in self.alternatives]
        return all(
            isinstance(each, Leaf | Items | Entries) or (each and each.is_record and each.wire == (dict,))
            for each in found
        )

    @functools.cached_property
    def scalars(self) -> frozenset[type]:
        """The scalar types that load as they are, without choosing an alternative."""
        if self.is_ambiguous and not self._are_as_declared:
            return frozenset()
        found = {each.scalar for each in self.alternatives if isinstance(each, Leaf) and each.scalar}
        # A wrapper may validate its data, so its types cannot be loaded as they are.
        found -= {kind for each in self.alternatives if isinstance(each, Wrapper) for kind in each.wire}
        return frozenset(found | {type(None)} if self.is_optional else found)

    @functools.cached_property
    def _has_only_scalars(self) -> bool:
        return all(isinstance(each, Leaf) and each.scalar for each in self.alternatives)

    @functools.cached_property
    def _candidates_by_type(self) -> dict[type, list[tuple[Shape, set[str]]]]:
        """For lists, dicts and texts, the alternatives that may take them, each with the keys that it needs.

        For ``Card | list[int] | date``, where a Card requires a number, it is
        ``{dict: [(Card, {"number"})], list: [(list[int], set())], str: [(date, set())]}``.
        """
        if not self._are_as_declared:
            return {}
        # pydantic could coerce a Decimal's string to a number, but not the string of a date, a time or a UUID.
        others = [
            each for each in self.alternatives if isinstance(unwrapped(each), Leaf) and not is_leaf_of(each, *SCALARS)
        ]
        has_plain_text = len(others) == 1 and is_leaf_of(
            others[0], datetime.datetime, datetime.date, datetime.time, uuid.UUID
        )
        kinds = (list, dict, str) if has_plain_text else (list, dict)
        return {kind: [(each, _needed_keys(each)) for each in self.alternatives if kind in each.wire] for kind in kinds}

    def sole_candidate(self, data: Any) -> Shape | None:
        """Return the alternative for plain data, if its type, tags and keys leave only one. It does not recurse."""
        candidates = self._candidates_by_type.get(type(data), ())
        if type(data) is not dict:
            return candidates[0][0] if len(candidates) == 1 and not spells_a_float(data) else None
        possible = self.with_tags_of(data) if self._by_tag else self.alternatives
        found = [each for each, keys in candidates if each in possible and keys <= data.keys()]
        return found[0] if len(found) == 1 else None

    def matching(self, data: Any) -> list[Shape]:
        """Return the alternatives that plain data fits, the best first."""
        known: Fits = {}
        fits = [(each, each.fit(data, known)) for each in self.with_tags_of(data)]
        ranked = sorted(fits, key=lambda pair: -(pair[1] or 0))
        return [each for each, fit in ranked if fit is not None]

    def candidates(self, data: Any) -> Sequence[Shape]:
        """Return the alternatives to try. If none fits, those of the data's type give the best error message."""
        if len(self.alternatives) == 1:
            return self.alternatives
        if sole := self.sole_candidate(data):
            return [sole]
        possible = self.with_tags_of(data)
        if len(possible) == 1:
            return possible
        kind = list if is_sequence(data) else type(data)
        return self.matching(data) or [each for each in possible if {kind, object} & set(each.wire)]

    def named(self, data: Any, reading: Reading) -> Shape | None:
        """Return the alternative whose classes a sender without hints has named in the data."""
        notes = reading.notes
        name = notes.class_name(data)
        if name and name != NAMELESS:
            records: list[tuple[Shape, Any]] = [(each, narrowed(each, _no_choice, data)) for each in self.alternatives]
            named = [each for each, record in records if record.is_record and record.is_base_of(name)]
            classes = [(each, record.cls) for each, record in records if record.is_record or record.is_root]
            exact = [each for each, cls in classes if cls.__name__ == name]
            rivals = exact or named
            if len(rivals) < 2:
                return rivals[0] if rivals else None
        elif notes.has_class_names:
            rivals = self.matching(data)
            fits = [each.fit(data) for each in rivals] if len(rivals) > 1 else []
            rivals = rivals[: fits.count(fits[0])] if fits else []
            if len(rivals) < 2:
                return None
        else:
            return None

        # Several alternatives fit equally well, such as list[Credit] and list[Debit], so nested class names decide.
        within = {each: _records_in(each, data, notes) for each in rivals}
        first_two = zip(*list(within.values())[:2], strict=False)
        if any(name == NAMELESS and first.cls is not second.cls for (name, first), (_, second) in first_two):
            raise Mismatch("the model came without its class, and fits several: give the proxy the typed class")
        if not any(within.values()):
            return None
        return max(rivals, key=lambda each: sum(_agreement(*pair) for pair in within[each]))

    def dump(self, value: Any, writing: Writing) -> Any:
        may_be_masked = writing.is_result and self.has_result_validators
        if value is None or (type(value) in SCALARS and self.keeps_scalars and not may_be_masked):
            return value
        if alternative := self.alternative_of(value):
            data = alternative.dump(value, writing)
            self._check_tag(alternative, value, data)
            return data
        may_be_a_bare_secret = FOR_HTTP.get() and isinstance(value, FLAT)  # such as a str for `SecretStr | int`
        if may_be_a_bare_secret:
            masking = [each for each in self.alternatives if each.is_opaque and each.masks_for_json]
            for each in masking:
                with contextlib.suppress(Mismatch):
                    return each.dump(value, writing)
        if may_be_masked and isinstance(value, FLAT):  # such as a UUID for a masked str
            chosen = self.candidates(Shape.dump(self, value, writing))
            if chosen and chosen[0].has_result_validators:
                return chosen[0].dump(value, writing)
        items = collected(value, writing) if list in self.wire else value
        if items is not value:  # Dump the collected list, or the first alternative would exhaust the iterator.
            return self.dump(items, writing)
        if writing.drops_unhinted_fields and (self.has_records or record_classes(value)):
            return self._dump_as_nearest(value, writing)
        if is_record_class(type(value)) and (self.is_ambiguous or self._lacks_a_tag(value)):
            raise Mismatch(f"a {type(value).__qualname__} is none of the classes of the union")
        return self._dump_other_type(value, writing)

    def _check_tag(self, alternative: Shape, value: object, data: object) -> None:
        """Raise Mismatch if a subclass omits or changes the tag of its hinted class.

        Nothing else would notice, because models with distinct tags skip the trial validation.

        For ``Card | Bank`` with the tag ``kind``, take a ``GiftCard(Card)``. The data ``{"kind": "card"}`` passes. With
        ``kind="bank"``, or if the GiftCard excludes its kind, the receiver might make a Bank, so this raises.
        """
        relies_on_tags = self.is_lax and bool(self._by_tag)
        is_subclass = is_record_class(type(value)) and type(value) not in self.by_class
        if not (relies_on_tags and is_subclass and isinstance(data, dict)):
            return
        own_tags = {key: getattr(value, key, None) for key in _tags(alternative)}
        rivals = [each for each in self.with_tags_of(data) if each is not alternative and _tags(each)]
        with_own_tags = self.with_tags_of(own_tags)
        has_changed_a_tag = alternative not in with_own_tags
        has_left_out_a_tag = not self.is_ambiguous and any(each not in with_own_tags for each in rivals)
        if has_changed_a_tag or has_left_out_a_tag:
            raise Mismatch(
                f"this {type(value).__qualname__} would arrive as another alternative of its union, "
                "since it does not write the tag of its hinted class"
            )

    def _lacks_a_tag(self, value: object) -> bool:
        """Report whether a value lacks a tag, so that pydantic would choose an arbitrary alternative."""
        has_choice = self.is_lax and not self.is_discriminated and bool(self._by_tag)
        return has_choice and len(self.with_tags_of(value)) > 1

    def _dump_as_nearest(self, value: object, writing: Writing) -> Any:
        """Dump a value that matches no alternative as the alternative that keeps most of its fields."""
        possible = self.with_tags_of(value)
        if len(possible) == 1:
            return possible[0].dump(value, writing)
        if writing.collected is None:
            writing = dataclasses.replace(writing, collected={})
        dumps = []
        for each in possible:
            with contextlib.suppress(Mismatch):
                data = each.dump(value, writing)
                dumps.append((_fit_as_given(each, value, data, writing), data))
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
        if type(data) in self.scalars or (data is None and self.is_optional):
            return data
        if reading.lets_pass(data) and self._has_only_scalars:
            return data
        if len(self.alternatives) > 1 and (named := self.named(data, reading)):
            return named.load(data, reading)
        candidates = self.candidates(data)
        tags = [tag for each in candidates if isinstance(each, Record) and (tag := each.tag)]
        if len(tags) > 1 and isinstance(data, dict) and tags[0][0] not in data:
            # Without a tag in the data, every alternative would assume its own tag.
            raise Mismatch(f"Object missing required field `{tags[0][0]}`")
        errors = []
        for each in candidates or (self.alternatives if reading.role is Role.RESULT else ()):
            try:
                return each.load(data, reading)
            except Mismatch as error:
                errors.append(error)
        names = sorted({"object" if kind is dict else "array" if kind is list else kind.__name__ for kind in self.wire})
        raise errors[0] if errors else unexpected(" | ".join(names + ["null"] * self.is_optional), data)

    def holds(self, value: object) -> bool:
        return (value is None and self.is_optional) or any(each.holds(value) for each in self.alternatives)

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        if data is None and self.is_optional:
            return 1
        known = {} if known is None else known
        place = id(self), id(data)
        if place not in known:
            fits = [each.fit(data, known) for each in self.with_tags_of(data)]
            known[place] = max((fit for fit in fits if fit is not None), default=None)
        return known[place]

    def parts(self, value: Any) -> Iterator[Part]:
        if value is not None and (alternative := self.alternative_of(value)):
            yield None, alternative, value

    def map(self, data: Any, convert: Convert) -> Any:
        candidates = () if data is None else self.candidates(data)
        return convert(None, candidates[0], data) if candidates else data


def narrowed(shape: Shape, choose: Callable[[Union, Any], Shape | None], value: Any) -> Shape:
    """Descend through wrappers and unions to a value's shape. ``choose`` returns a union's alternative, or None."""
    while True:
        if isinstance(shape, Wrapper) and not shape.is_root:
            shape = shape.inner
        elif isinstance(shape, Union) and value is not None and (alternative := choose(shape, value)):
            shape = alternative
        else:
            return shape


def _fit_as_given(shape: Shape, value: object, data: Any, writing: Writing) -> int:
    """Return how well a result fits a shape, without the defaults that its conversion has added to the data."""
    if writing.is_result and shape.has_models:
        with contextlib.suppress(Mismatch):  # Only a validator may be able to read it.
            data = shape.dump(value, dataclasses.replace(writing, is_result=False))
    return shape.fit(data) or 0


def _no_choice(union: Union, value: object) -> None:
    return None


def _distance(shape: Shape, value: object) -> int:
    """Return the number of steps in the MRO from a value's class to the class of a shape that holds the value."""
    classes = type(value).__mro__
    cls = getattr(unwrapped(shape), "cls", None)
    return classes.index(cls) if cls in classes else len(classes)


def _whole_distance(shape: Shape, value: object) -> float:
    """Return the sum of the distances of a value and all within it, which is infinite if some part is not held."""
    if not shape.holds(value):
        return math.inf
    if isinstance(shape, Union):
        return 0 if value is None else min(_whole_distance(each, value) for each in shape.alternatives)
    is_plain_record = isinstance(shape, Record) and type(value) is shape.cls and not _is_generic(shape.cls)
    if is_plain_record:
        return 0
    below = sum(_whole_distance(part, item) for _, part, item in shape.parts(value))
    return below if isinstance(shape, Wrapper) else below + _distance(shape, value)


def _is_generic(cls: type) -> bool:
    return bool(getattr(cls, "__parameters__", ()))


def _records_in(shape: Shape, data: Any, notes: Notes) -> list[tuple[str, Record]]:
    """Return the names of the classes within data, each with the record that a shape has in that place."""
    if isinstance(shape, Union):  # A nested union makes its own choice.
        is_choice = len(shape.alternatives) > 1
        return [] if is_choice else _records_in(shape.alternatives[0], data, notes)
    name = notes.class_name(data)
    found = [(name, shape)] if name and isinstance(shape, Record) else []
    for _, part, item in shape.data_parts(data) if shape.has_records and data is not None else ():
        found += _records_in(part, item, notes)
    return found


def _agreement(name: str, record: Record) -> int:
    """Score a class name: 2 if it names the record's class, 1 if it names a subclass, and otherwise 0."""
    return bool(record.cls.__name__ == name) + record.is_base_of(name)


def _as_declared(shape: Shape) -> Shape | None:
    """Return a shape without its wrappers, or None if application code may give its data another form."""
    while isinstance(shape, Wrapper):
        if shape.is_opaque or shape.reads_input or shape.is_root:
            return None
        shape = shape.inner
    return None if getattr(shape, "has_own_form", False) else shape


def _needed_keys(shape: Shape) -> set[str]:
    """Return the keys without which a record refuses a dict, and which it always writes."""
    fields = [field for field in getattr(unwrapped(shape), "fields", ()) if field.is_required and not field.aliases]
    return {field.key for field in fields if field.travels and field.is_always_written}


def _tags(shape: Shape) -> dict[str, frozenset[object]]:
    record = _as_declared(shape)
    return record.tags if isinstance(record, Record) and record.wire == (dict,) else {}


def _are_told_apart(first: Shape, second: Shape) -> bool:
    """Report whether not even pydantic's conversions could make one shape take the data of the other."""
    one, other = _as_declared(first), _as_declared(second)
    if isinstance(one, Record) and isinstance(other, Record):
        shared = one.usual_keys & other.usual_keys & _tags(one).keys() & _tags(other).keys()
        written = (key for key in shared if _always_writes(one, key) and _always_writes(other, key))
        return any(one.tags[key].isdisjoint(other.tags[key]) for key in written)
    has_scalar = any(isinstance(each, Leaf) and not {dict, list, tuple} & {*each.wire} for each in (one, other))
    has_container = any(isinstance(each, Items | Row | Entries | Record) for each in (one, other))
    return has_scalar and has_container


def _always_writes(record: Record, key: str) -> bool:
    field = record.by_key.get(key)  # the tag of a Struct is no field
    return field is None or field.is_always_written


def _is_root_of_none(shape: Shape) -> bool:
    """Report whether a shape is a RootModel that can travel as None."""
    return is_model_class(getattr(shape, "hint", None)) and shape.fit(None) is not None


def leaves_of_union(shape: Shape) -> list[Shape]:
    """Return the alternatives of a union without their wrappers. Any other shape counts as a union of one."""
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
    """Raise TypeError if one alternative would always arrive as another. The union is then left to pydantic."""
    whole_types = [each for each in alternatives if not isinstance(each, Choice)]
    for first, second in itertools.combinations(whole_types, 2):
        has_duration = is_duration(first) or is_duration(second)  # Release 0.10 accepts timedelta | float.
        if look_alike(first, second) and not has_duration:
            advice = ": for records, use tagged msgspec.Structs" if first.is_record and second.is_record else ""
            raise TypeError(f"the alternatives of a union must differ on the wire{advice}")
