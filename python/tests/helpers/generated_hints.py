"""Hypothesis strategies for type hints to a depth of three, each with a strategy for its values."""

import collections
import dataclasses
import datetime as dt
import enum
import ipaddress
import itertools
import pathlib
import re
import types
import typing
import uuid
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Annotated, Literal

import attrs
import msgspec
import numpy
import pydantic
import typing_extensions
from hypothesis import assume
from hypothesis import strategies as st
from numpy.typing import NDArray

VIOLATION = -987654321
"""The only generated value that breaks a constraint."""

T = typing.TypeVar("T")
_numbers = itertools.count()


@dataclasses.dataclass(frozen=True)
class Kind:
    """A hint. ``text`` spells it for a failure's message, with the fields of its records."""

    text: str
    hint: object
    values: st.SearchStrategy
    has_union: bool = False
    needs_class: bool = False
    """Whether only a sender with the hint can write its values."""


class Size(enum.Enum):
    SMALL = "s"
    LARGE = "l"


class Language(str, enum.Enum):
    """Its members equal their text, so either may be sent for the other."""

    GERMAN = "de"
    FRENCH = "fr"


class Level(enum.IntEnum):
    LOW = 1
    HIGH = 2


def _leaf(hint, values):
    return Kind(getattr(hint, "__name__", "") if isinstance(hint, type) else str(hint), hint, values)


_zones = st.sampled_from([None, dt.UTC, dt.timezone(dt.timedelta(hours=-5, minutes=-30))])
_decimals = st.sampled_from(["0", "1.10", "-3", "1.123456789012345678", "1E+3"]).map(Decimal)
_texts = st.sampled_from(["", "tea", "1", "größe 😀", "2026-01-31", "eA==", "null"])
_maybe_positive = st.sampled_from([1, 2, 3, 7, 2**40, VIOLATION])
_moments = st.datetimes(dt.datetime(1900, 1, 1), dt.datetime(2200, 1, 1), timezones=_zones)

KEYS = [
    _leaf(int, st.integers(-9, 9) | st.just(2**70)),
    _leaf(str, _texts),
    _leaf(bool, st.booleans()),
    _leaf(Decimal, _decimals),
    _leaf(uuid.UUID, st.uuids()),
    _leaf(dt.date, st.dates()),
    _leaf(Size, st.sampled_from(Size)),
    _leaf(Level, st.sampled_from(Level)),
    _leaf(pathlib.PurePosixPath, st.sampled_from(["/srv/a b", "."]).map(pathlib.PurePosixPath)),
]
HASHABLE = [
    *KEYS,
    _leaf(float, st.floats(allow_nan=False)),
    _leaf(bytes, st.binary(max_size=3)),
    _leaf(complex, st.complex_numbers(allow_nan=False, allow_infinity=False)),
    _leaf(dt.datetime, _moments),
    _leaf(dt.time, st.times(timezones=_zones)),
    _leaf(dt.timedelta, st.timedeltas(dt.timedelta(-9000), dt.timedelta(9000))),
    _leaf(pathlib.Path, st.just(pathlib.Path("a", "b.txt"))),
    _leaf(ipaddress.IPv4Address, st.ip_addresses(network="127.0.0.0/8")),
    _leaf(ipaddress.IPv6Network, st.just(ipaddress.IPv6Network("2001:db8::/32"))),
    _leaf(Literal["a", 1], st.sampled_from(["a", 1])),
    _leaf(Literal[Size.SMALL], st.just(Size.SMALL)),
    _leaf(typing.NewType("Cents", int), st.integers(0, 99)),
]
LEAVES = [
    *HASHABLE,
    _leaf(type(None), st.none()),
    _leaf(typing.Any, st.sampled_from([None, 1, "a", [1.5, {"b": True}]])),
    _leaf(pydantic.PositiveInt, _maybe_positive),
    _leaf(Annotated[int, pydantic.Field(gt=0)], _maybe_positive),
    _leaf(pydantic.StrictBool, st.booleans()),
    _leaf(pydantic.HttpUrl, st.just(pydantic.HttpUrl("http://localhost/a"))),
    _leaf(pydantic.SecretStr, _texts.map(pydantic.SecretStr)),
    _leaf(pydantic.AwareDatetime, _moments.filter(lambda moment: moment.tzinfo)),
    _leaf(pydantic.JsonValue, st.sampled_from([None, 1, "a", [1.5, {"b": True}]])),
]
# It travels in other units, so its validator must get just what its serializer has written.
_IN_CENTS = Annotated[
    Decimal,
    pydantic.BeforeValidator(lambda cents: Decimal(cents) / 100),
    pydantic.PlainSerializer(lambda amount: int(amount * 100)),
]
LEAVES_OF_MODELS = [Kind("cents", _IN_CENTS, st.sampled_from(["1.5", "-20"]).map(Decimal), needs_class=True)]
# pydantic itself does not know these.
LEAVES_OUTSIDE_MODELS = [
    _leaf(Annotated[int, msgspec.Meta(gt=0)], _maybe_positive),
    _leaf(bytearray, st.binary(max_size=3).map(bytearray)),
    _leaf(NDArray[numpy.int32], st.lists(st.integers(0, 9), max_size=3).map(lambda items: numpy.array(items, "i4"))),
]


def _around(parts, text, hint, values):
    return Kind(text, hint, values, any(part.has_union for part in parts), any(part.needs_class for part in parts))


@st.composite
def _containers(draw, items):
    item = draw(items)
    several = st.lists(item.values, max_size=3)
    form = draw(st.sampled_from(["list", "sequence", "deque", "tuple", "pair", "dict", "mapping", "set", "counter"]))
    if form in ("list", "sequence", "deque"):
        origin = {"list": list, "sequence": Sequence, "deque": collections.deque}[form]
        values = several.map(collections.deque) if form == "deque" else several
        return _around([item], f"{form}[{item.text}]", origin[item.hint], values)
    if form == "tuple":
        return _around([item], f"tuple[{item.text}, ...]", tuple[item.hint, ...], several.map(tuple))
    if form == "pair":
        other = draw(items)
        values = st.tuples(item.values, other.values)
        return _around([item, other], f"tuple[{item.text}, {other.text}]", tuple[item.hint, other.hint], values)
    if form == "set":
        item, origin = draw(st.sampled_from(HASHABLE)), draw(st.sampled_from([set, frozenset]))
        return Kind(f"{origin.__name__}[{item.text}]", origin[item.hint], st.lists(item.values, max_size=3).map(origin))
    key = draw(st.sampled_from(KEYS))
    if form == "counter":
        values = st.lists(key.values, max_size=3).map(collections.Counter)
        return Kind(f"Counter[{key.text}]", collections.Counter[key.hint], values)
    origin = dict if form == "dict" else Mapping
    values = st.dictionaries(key.values, item.values, max_size=3)
    return _around([item], f"{form}[{key.text}, {item.text}]", origin[key.hint, item.hint], values)


@st.composite
def _aliases(draw, items):
    item = draw(items)
    name = f"Alias{next(_numbers)}"
    if draw(st.booleans()):
        return _around([item], f"alias({item.text})", typing_extensions.TypeAliasType(name, item.hint), item.values)
    generic = typing_extensions.TypeAliasType(name, list[T], type_params=(T,))
    return _around([item], f"alias(list[T])[{item.text}]", generic[item.hint], st.lists(item.values, max_size=2))


@st.composite
def _unions(draw, items):
    first = draw(items)
    if draw(st.booleans()):
        hint = typing.Optional[first.hint]  # noqa: UP045 (not every hint has the operator)
        optional = _around([first], f"({first.text} | None)", hint, first.values | st.none())
        may_look_like_none = "root(" in first.text
        return dataclasses.replace(optional, has_union=first.has_union or may_look_like_none)
    second = draw(items)
    assume(
        not any(re.fullmatch(r"[(alis]*(typing.Any|Any|JsonValue)\b.*", each.text) for each in (first, second))
    )  # it would take in the other
    hint = typing.Union[first.hint, second.hint]  # noqa: UP007 (not every hint has the operator)
    union = _around([first, second], f"({first.text} | {second.text})", hint, first.values | second.values)
    return dataclasses.replace(union, has_union=True)


def _define(form, annotations, default, generic, tag):
    """Return a class of records. ``default`` makes the value of the field b, if that has one."""
    name = f"{form.title().replace(' ', '')}{next(_numbers)}"
    namespace = {"__annotations__": annotations, "__module__": __name__}
    bases = (typing.Generic[T],) if generic else ()

    def define(*own_bases, **options):
        return types.new_class(name, (*own_bases, *bases), options, lambda body: body.update(namespace))

    if form == "typed dict":
        return typing_extensions.TypedDict(name, annotations)
    if form == "named tuple":
        return typing.NamedTuple(name, list(annotations.items()))
    if form in ("dataclass", "frozen dataclass", "pydantic dataclass"):
        if default:
            namespace["b"] = dataclasses.field(default_factory=default)
        decorate = pydantic.dataclasses.dataclass if form == "pydantic dataclass" else dataclasses.dataclass
        return decorate(define(), frozen=form == "frozen dataclass")
    if form == "attrs":
        if default:
            namespace["b"] = attrs.Factory(default)
        return attrs.define(define())
    if form == "struct":
        if default:
            namespace["b"] = msgspec.field(default_factory=default)
        return define(msgspec.Struct, tag=True, rename="upper")
    if default:
        namespace["b"] = pydantic.Field(default_factory=default, alias="theB")
    if tag:
        annotations["kind"] = Literal[tag]
        namespace["kind"] = tag
    return define(pydantic.BaseModel, strict=form == "strict model")


def _instance(form, cls, fields):
    """Make a record without validation, so that it can hold a violation."""
    if form == "pydantic dataclass":
        record = object.__new__(cls)
        vars(record).update(fields)
        return record
    return cls.model_construct(**fields) if form.endswith("model") else cls(**fields)


@st.composite
def _record(draw, form, a, b, tag=None):
    is_plain_form = form in ("typed dict", "named tuple", "pydantic dataclass")
    generic = not is_plain_form and draw(st.booleans())
    has_default = not is_plain_form and draw(st.booleans())
    # The default changes from call to call, as an id or a time does, so the receiver cannot make it anew.
    valid = b.values.filter(lambda value: str(VIOLATION) not in repr(value))
    default = itertools.cycle(draw(st.lists(valid, min_size=1, max_size=3))).__next__ if has_default else None
    cls = _define(form, {"a": T if generic else a.hint, "b": b.hint}, default and (lambda: default()), generic, tag)
    hint = cls[a.hint] if generic else cls
    made = hint if form.endswith("model") else cls

    required, optional = {"a": a.values, "b": b.values}, {}
    if has_default:
        optional["b"] = required.pop("b")
    values = st.fixed_dictionaries(required, optional=optional).map(lambda fields: _instance(form, made, fields))
    text = f"{'generic ' * generic}{form}(a: {a.text}, b: {b.text}{' = default' * has_default})"
    return _around([a, b], text, hint, values)


@st.composite
def _records(draw, depth, in_model):
    forms = ["dataclass", "frozen dataclass", "typed dict", "named tuple", "model", "strict model"]
    forms += ["pydantic dataclass"] if in_model else ["pydantic dataclass", "attrs", "struct"]
    form = draw(st.sampled_from(forms))
    fields = kinds(depth - 1, in_model or form in ("model", "strict model", "pydantic dataclass"))
    first = draw(fields | st.sampled_from(LEAVES_OF_MODELS)) if form.endswith("model") else draw(fields)
    return draw(_record(form, first, draw(fields)))


@st.composite
def _roots(draw, depth):
    item = draw(kinds(depth - 1, in_model=True))
    cls = pydantic.RootModel[item.hint]
    return _around([item], f"root({item.text})", cls, item.values.map(cls.model_construct))


@st.composite
def _twins(draw, depth):
    """A union of two models with the same fields, as for a credit and a debit. It may have a discriminator."""
    fields = kinds(depth - 1, in_model=True)
    a, b, tagged = draw(fields), draw(fields), draw(st.booleans())
    first, second = [draw(_record("model", a, b, tag if tagged else None)) for tag in ("credit", "debit")]
    hint, values = first.hint | second.hint, first.values | second.values
    if tagged:
        hint = Annotated[hint, pydantic.Field(discriminator="kind")]
        return _around([first], f"tagged twins of {first.text}", hint, values)
    return dataclasses.replace(_around([first], f"twins of {first.text}", hint, values), has_union=True)


@st.composite
def _generic_twins(draw):
    """A union of one generic class with two type arguments. The second has a field more, or only another class."""
    a, tagged = draw(st.sampled_from(KEYS)), draw(st.booleans())
    first = draw(_record("model", a, a, "card" if tagged else None))
    fields = {"a": (a.hint, ...), "b": (a.hint, ...)}
    if tagged:
        fields |= {"kind": (Literal["bank"], "bank"), "fee": (int, 0)}
    second = pydantic.create_model(f"Second{next(_numbers)}", **fields)
    seconds = st.builds(second, a=a.values, b=a.values, **({"fee": st.integers(1, 9)} if tagged else {}))

    envelope = _define("dataclass", {"body": T}, default=None, generic=True, tag=None)
    hint = envelope[first.hint] | envelope[second]
    text = f"{'tagged ' * tagged}generic twins of {first.text}"
    return Kind(text, hint, (seconds | first.values).map(envelope), has_union=True)


@st.composite
def _near_twins(draw):
    """A model with a union of two, of which pydantic prefers the second unless an unset field is left out."""
    a = draw(st.sampled_from([each for each in KEYS if each.hint in (Decimal, uuid.UUID, dt.date)]))
    order = pydantic.create_model(f"Order{next(_numbers)}", a=(a.hint, ...), b=(int, 1))
    quote = pydantic.create_model(f"Quote{next(_numbers)}", a=(str, ...), b=(float, ...))
    outer = pydantic.create_model(f"Message{next(_numbers)}", body=(order | quote, ...))
    values = st.builds(outer, body=a.values.map(lambda value: order(a=value)))
    return Kind(f"near twins of {a.text}", outer, values, has_union=True)


@st.composite
def _patches(draw):
    """Models with unset fields, in a container whose keys or order are others at the receiver."""
    name = f"Patch{next(_numbers)}"
    key = draw(st.sampled_from([uuid.UUID, pydantic.UUID4])), pydantic.Field(default_factory=uuid.uuid4)
    patch = pydantic.create_model(name, __config__={"frozen": True}, a=(int, 0), b=(int, 0), key=key)
    given = st.dictionaries(st.sampled_from("ab"), st.integers(0, 9))
    patches = st.lists(given.map(lambda fields: patch(**fields)), min_size=2, max_size=5)

    form = draw(st.sampled_from(["set", "text for enum", "enum for text"]))
    if form == "set":
        hint, values = frozenset[patch], patches.map(frozenset)
    else:
        hint = dict[str if form == "enum for text" else Language, patch]
        keys = list(Language) if form == "enum for text" else [each.value for each in Language]
        values = patches.map(lambda items: dict(zip(keys, items, strict=False)))
    if form != "set" and draw(st.booleans()):
        return Kind(f"patches by {form}", hint, values)
    outer = pydantic.create_model(f"Batch{name}", __config__={"use_enum_values": True}, items=(hint, ...))
    return Kind(f"model(patches by {form})", outer, values.map(lambda items: outer.model_construct(items=items)))


def kinds(depth, in_model=False):
    leaves = st.sampled_from(LEAVES if in_model else LEAVES + LEAVES_OUTSIDE_MODELS)
    if depth == 0:
        return leaves
    below = kinds(depth - 1, in_model)
    records = _records(depth, in_model)
    composed = [records, _containers(below), _unions(below), _twins(depth), _aliases(below), _roots(depth)]
    return st.one_of(*composed, _patches(), _generic_twins() | _near_twins(), leaves)


@st.composite
def cases(draw):
    """Return a Kind, and some of its values."""
    kind = draw(kinds(draw(st.integers(1, 3))))
    return kind, draw(st.lists(kind.values, min_size=2, max_size=3))
