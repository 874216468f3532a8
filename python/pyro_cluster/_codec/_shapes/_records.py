"""The shape of a class with named fields."""

from __future__ import annotations

import dataclasses
import difflib
import functools
import itertools
import logging
from collections import abc
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any

import msgspec

from .._annotations import SHOWN_RESULT
from ._containers import Entries, as_dict, is_sequence
from ._leaves import Choice, Leaf, is_leaf_of, tag_of
from ._markers import Marked
from ._plain import BYTES, SCALARS, TEXTS, is_record_class, is_subclass
from ._shape import (
    Convert,
    Fits,
    Mismatch,
    ModelDumper,
    Part,
    Reading,
    Renamed,
    Shape,
    Step,
    Writing,
    gather,
    unwrapped,
)

log = logging.getLogger("pyro_cluster.typed")

MISSING: Any = msgspec.UNSET

_MAX_COMPARED = 20

_warned: set[tuple[type, str]] = set()


@dataclasses.dataclass(eq=False)
class Field:
    name: str
    shape: Shape
    is_required: bool
    key: str = ""
    """The field's name on the wire. The default is ``name``."""
    aliases: Sequence[str] = ()
    """Further names that a receiver takes."""
    default: Any = MISSING
    factory: Callable[[], Any] | None = None
    is_in_init: bool = True
    travels: bool = True
    is_excluded: bool = False
    """Whether it is a field of a plain record that results leave out."""
    is_always_written: bool = True
    """Whether no application code can leave it out of a dump."""
    reads_input: bool = False
    """Whether a validator or an AliasPath gets at the input before pydantic checks its type."""
    is_encoded: bool = False
    """Whether pydantic decodes its input, as for Base64Bytes. A dict is such input, and is not to be encoded again."""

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
    hook_name = "__post_init__"
    config_name = "__pydantic_config__"
    """The attribute of the class that has pydantic's settings. It is a plain dict, so it needs no pydantic."""
    keeps_extra_fields = False
    always_sends_all_fields = True
    is_unknown_to_pydantic = False
    """Whether pydantic passes its instances on as they are, and so does not cut them down."""

    def __init__(self, cls: Any) -> None:
        self.cls = cls
        self.origin = cls
        """The class without type arguments. For pydantic that is another class."""
        self.fields: Sequence[Field] = ()

    @property
    def children(self) -> Sequence[Shape]:
        return [field.shape for field in self.fields]

    @functools.cached_property
    def extra(self) -> str | None:
        """The class's own setting for unknown fields: "allow", "forbid" or "ignore"."""
        return getattr(self.cls, self.config_name, {}).get("extra")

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
        return [each for each in self.fields if each.travels and each.shape.needs_preparation]

    @functools.cached_property
    def tags(self) -> dict[str, frozenset[object]]:
        """Maps each key that allows only certain literals to the tag_of() of those literals."""
        found = {self.tag[0]: frozenset[object]([tag_of(self.tag[1])])} if self.tag else {}
        for key, field in self.by_key.items():
            if isinstance(field.shape, Choice) and field.travels and not field.reads_input:
                found[key] = frozenset(map(tag_of, field.shape.values))
        return found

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
        if type(value) is not self.cls and is_dict(value := row_as_dict(value)):
            return self._dump_dict(value, writing)
        if self.holds(value) or (writing.drops_unhinted_fields and may_have_fields(value)):
            return self._dump_attributes(value, writing)
        return self._dump_other_type(value, writing)

    def _dump_attributes(self, value: object, writing: Writing) -> Any:
        if writing.is_serialized:  # pydantic has passed over an object that it does not know
            writing = dataclasses.replace(writing, is_serialized=False)
        data: dict[str, Any] = dict([self.tag]) if self.tag else {}
        dumped, hidden = self.own_dump(value, writing.models)
        for field in self.fields:
            if not field.travels or (field.is_excluded and writing.is_result):
                continue
            item, how = self.attribute(value, field), writing
            if dumped or hidden:
                name = self._name_in(value, field, dumped)
                if name in hidden:
                    continue
                if name in dumped:
                    item, how = dumped[name], dataclasses.replace(writing, is_serialized=True)
            if type(item) is field.scalar:
                data[field.key] = item
            elif item is not MISSING:
                try:  # _dump_field() is inlined, since fewer stack frames allow deeper trees.
                    data[field.key] = field.shape.dump(item, how)
                except Mismatch as error:
                    raise error.below(f".{field.name}") from None
        if writing.drops_unhinted_fields and len(data) != len(self.usual_keys):
            self._check_required(data, type(value))
        return data

    def own_dump(self, value: object, models: ModelDumper) -> tuple[dict[str, Any], Collection[str]]:
        """Return the fields that a model of another class dumps itself, perhaps masked, and the names that it hides."""
        if not models.is_pydantic_class(type(value)):
            return {}, ()
        fields = [field for field in self.fields if field.travels]
        return models.own_dump(
            value, {name: field.shape for field in fields for name in self.attribute_names(value, field)}
        )

    def _name_in(self, value: object, field: Field, dumped: dict[str, Any]) -> str:
        """Return the name under which a model or its dump has a field."""
        names = self.attribute_names(value, field)
        return next((name for name in names if name in dumped or hasattr(value, name)), field.key)

    def attribute_names(self, value: object, field: Field) -> tuple[str, ...]:
        return (field.name,)

    def attribute(self, value: object, field: Field) -> Any:
        if not field.aliases:
            return getattr(value, field.name, MISSING)
        for name in self.attribute_names(value, field):
            if (item := getattr(value, name, MISSING)) is not MISSING:
                return item
        return MISSING

    def _dump_dict(self, value: abc.Mapping[Any, Any], writing: Writing) -> dict[Any, Any]:
        data = self._cut_dict(value, writing)
        if writing.drops_unhinted_fields:
            self._check_required(data, type(value))
        return data

    def _cut_dict(self, value: abc.Mapping[Any, Any], writing: Writing) -> dict[Any, Any]:
        data = {}
        for key, item in value.items():
            field = self.by_key.get(key)
            if field is not None and field.is_excluded and writing.is_result:
                continue
            if field is not None and (field.travels or not writing.drops_unhinted_fields):
                how = dataclasses.replace(writing, is_serialized=True) if field.is_encoded else writing
                data[key] = self._dump_field(field, item, how)
            elif (
                not writing.drops_unhinted_fields
                or key in self.usual_keys
                or (self.keeps_extra_fields and field is None)
            ):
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
        expected = [field for field in self.fields if field.travels and not field.is_excluded]
        return [field for field in expected if not any(key in data for key in (field.key, *field.aliases))]

    # Reading

    def load(self, data: Any, reading: Reading) -> Any:
        data = as_dict(data)
        if self.tag and data.get(self.tag[0], self.tag[1]) != self.tag[1]:
            raise Mismatch("Invalid value", f".{self.tag[0]}", f"Invalid value {data[self.tag[0]]!r:.80}")

        if reading.is_lenient and not self.usual_keys.issuperset(data):
            # A newer class may keep a renamed field as None, which must not pass for its value.
            reading = dataclasses.replace(reading, is_lenient=False)

        values, faults = {}, None
        for field in self.fields:
            item = data.get(field.key, MISSING)
            try:
                if type(item) is field.scalar:
                    values[field.name] = item
                elif item is not MISSING:
                    values[field.name] = field.load(item, reading)
                elif field.is_required:
                    advice = (
                        ": a result leaves an excluded field out, so give it a default" if field.is_excluded else ""
                    )
                    raise Mismatch(f"Object missing required field `{field.key}`{advice}")
                elif isinstance(field.shape, Marked):
                    values[field.name] = field.shape.default()
            except Mismatch as error:
                faults = gather(faults, error)
        if faults:
            raise faults
        if data.keys() != self.usual_keys:
            self.note_other_version(data, reading)
        return self._make_or_explain(values)

    def _make_or_explain(self, values: dict[str, Any]) -> Any:
        try:
            return self.make(values)
        except (TypeError, ValueError) as error:  # As in msgspec, __post_init__ refuses a value with these errors.
            raise Mismatch(str(error)) from error

    def make(self, values: dict[str, Any]) -> Any:
        return self.cls(**values)

    def note_other_version(self, data: dict[Any, Any], reading: Reading) -> None:
        """Refuse a renamed field, and warn of any other that only one end knows."""
        if rename := self.compare_versions(data, reading):
            unknown, absent = rename
            raise self.refusal_of_rename(unknown, absent)

    def compare_versions(
        self, data: dict[Any, Any], reading: Reading, refuses_unknown: bool = False
    ) -> tuple[list[Any], list[Field]] | None:
        """Return the unknown keys and the absent fields, if there are both, as after a rename.

        Otherwise warn once of a field that only one end knows, since a record that is read and written back loses it.
        ``refuses_unknown`` says that an unknown key will be an error, so that nothing is lost.
        """
        if reading.is_trial:
            return None
        expects_unknown = self.keeps_extra_fields or self.extra == "ignore"
        unknown = [] if expects_unknown else [key for key in data if not self.knows(key)]
        absent = [field for field in self.absent_fields(data) if self.always_sends_all_fields and not field.is_required]
        expected = [field for field in absent if field.is_always_written]
        if unknown and expected and SHOWN_RESULT not in reading.notes.annotations:  # HTTP callers omit what they like.
            return unknown, expected
        if unknown and refuses_unknown:
            return None
        if unknown:
            self._warn_once("", f"with the field {unknown[0]!r:.80}, which this process does not know and has dropped")
        for field in absent:
            self._warn_once(field.name, f"without the field {field.name!r}, which has got its default")
        return None

    def knows(self, key: object) -> bool:
        return key in self.by_key or key in self.usual_keys or key == "__class__"

    def refusal_of_rename(self, unknown: Sequence[Any], absent: Sequence[Field]) -> Renamed:
        """Return the error, whose advice is for the pair of names that are most alike."""
        pairs = itertools.product([f"{key!s:.80}" for key in unknown[:_MAX_COMPARED]], absent)
        old, new = max(pairs, key=lambda pair: difflib.SequenceMatcher(None, pair[0], pair[1].key).ratio())
        return Renamed(
            f"this {self.cls.__name__} has the unknown field `{old}` and lacks `{new.key}`, as after a rename. "
            f"If it is one, {self._advice_for_rename(old, new)}. If the class is meant to read only some fields, "
            f'give it the line `{self.config_name} = {{"extra": "ignore"}}`: '
            "see docs/guide/types.md#renaming-a-field"
        )

    def _advice_for_rename(self, old: str, new: Field) -> str:
        return f"keep `{old}` as a field with the default None, and move its value to `{new.name}` in {self.hook_name}"

    def _is_first_warning(self, subject: str) -> bool:
        is_first = (self.cls, subject) not in _warned
        _warned.add((self.cls, subject))
        return is_first

    def _warn_once(self, subject: str, how: str) -> None:
        if self._is_first_warning(subject):
            log.warning(
                "a %s has arrived %s. A program with an older version of the class resets such a field when it writes "
                "a record back, so upgrade all writers before the field is used. This is logged once",
                self.cls.__qualname__,
                how,
            )

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        if not isinstance(data, dict):
            return None
        has_other_tag = self.tag is not None and data.get(self.tag[0]) != self.tag[1]
        if has_other_tag or any(field.is_required for field in self.absent_fields(data)):
            return None
        # Of two classes that fit, the one that knows more of the keys wins, and then the one with fewer absent fields.
        total = 1000 * len(data.keys() & self.by_key.keys()) - len(self.absent_fields(data))
        for _, shape, item in self.data_parts(data):
            fit = shape.fit(item, known)
            if fit is None and isinstance(shape, Choice):
                return None
            total += fit or 0
        return total

    # Walking

    def parts(self, value: Any) -> Iterator[Part]:
        if type(value) is not self.cls and is_dict(value):
            for key, item in value.items():
                if field := self.by_key.get(key):
                    yield field.name, field.shape, item
        elif self.holds(value) or is_record_class(type(value)):
            for field in self.fields:
                if (item := getattr(value, field.name, MISSING)) is not MISSING:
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


def row_as_dict(value: Any) -> Any:
    """Convert a sqlite3.Row to a dict, since its columns are not attributes. Return any other value as it is."""
    return dict(value) if is_subclass(type(value), "sqlite3", "Row") else value


def may_have_fields(value: object) -> bool:
    """Report whether a value is an object such as a row of a database, and no scalar or container."""
    if is_record_class(type(value)) or hasattr(value, "_fields"):
        return True
    return not (type(value) in SCALARS or is_sequence(value) or isinstance(value, (str, *BYTES, *TEXTS)))
