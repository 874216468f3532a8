"""Fields with marks and with defaults, in every combination. A case is a Kind with its values."""

import dataclasses
import datetime as dt
import itertools
import pathlib
import typing
from decimal import Decimal
from typing import Annotated, Any, Literal

import annotated_types
import attrs
import msgspec
import numpy
import pydantic
from generated_hints import Kind, Language, Size, T
from pydantic import AfterValidator, BaseModel, BeforeValidator, Field


def _case(text, hint, value):
    return Kind(text, hint, values=None), [value]


class Address(typing.TypedDict):
    city: str


@dataclasses.dataclass
class Parcel:
    address: Address


@attrs.define
class Stamp:
    value: Decimal


class Card(msgspec.Struct, tag=True):
    number: int


class Cash(msgspec.Struct, tag=True):
    pass


@dataclasses.dataclass
class Box(typing.Generic[T]):
    content: T


class Options(BaseModel):
    fee: Decimal = 0


_ROME = {"city": "Rome"}
_SIZED = [
    (list[Address], [_ROME]),
    (dict[int, Parcel], {1: Parcel(_ROME)}),
    (list[Address] | None, None),
    (Annotated[str, msgspec.Meta(max_length=9)], "tea"),
    (Annotated[list[Decimal], msgspec.Meta(max_length=9)], [Decimal("1.10")]),
    (
        Annotated[typing.NewType("Some", Annotated[list[int], msgspec.Meta(min_length=1)]), msgspec.Meta(max_length=9)],
        [1],
    ),
    (list[Annotated[int, msgspec.Meta(gt=0)]], [1]),
    (tuple[Stamp, ...], (Stamp(Decimal(1)),)),
    (bytearray, bytearray(b"a")),
    (numpy.ndarray, numpy.arange(3)),
]
_UNSIZED = [
    (Address, _ROME),
    (Parcel, Parcel(_ROME)),
    (Box[Address], Box(_ROME)),
    (tuple[Address, Options], (_ROME, Options(fee=1))),
    (Annotated[int, msgspec.Meta(gt=0)], 1),
    (Stamp, Stamp(Decimal(1))),
    (Card | Cash, Card(1)),
    (dt.timedelta, dt.timedelta(seconds=1.5)),
    (Literal[1, "a"], "a"),
    (Any, [1]),
]
_MARKS = {
    "a description": Field(description="what it is"),
    "a validator": AfterValidator(lambda value: value),
    "an early validator": BeforeValidator(lambda value: value),
    "a schema": pydantic.WithJsonSchema({}),
    "a serializer": pydantic.PlainSerializer(lambda value: value),
    "strictness": Field(strict=True),
}
_LENGTHS = {"a length": Field(min_length=1), "MinLen": annotated_types.MinLen(1)}
_RECORDS = {
    "dataclass": lambda hint: dataclasses.make_dataclass("Record", [("field", hint)]),
    "struct": lambda hint: msgspec.defstruct("Record", [("field", hint)]),
    "named tuple": lambda hint: typing.NamedTuple("Record", [("field", hint)]),
    "typed dict": lambda hint: typing.TypedDict("Record", {"field": hint}),
    "attrs": lambda hint: attrs.define(type("Record", (), {"__annotations__": {"field": hint}})),
}


def marked_fields():
    """Return records that are no models, whose field has a pydantic mark."""
    pairs = [*itertools.product(_SIZED + _UNSIZED, _MARKS.items()), *itertools.product(_SIZED, _LENGTHS.items())]
    pairs.append(((Card | Cash, Cash()), ("a discriminator", Field(discriminator="type"))))
    cases = []
    for ((hint, value), (mark_name, mark)), (form, define) in zip(pairs, itertools.cycle(_RECORDS.items())):
        cls = define(Annotated[hint, mark])
        cases.append(_case(f"{form}({hint} with {mark_name})", cls, cls(field=value)))
    return cases


_DEFAULTS = [
    (Decimal, 0),
    (Decimal | None, "1.10"),
    (Decimal, Field(0, ge=0)),
    (Decimal, Field(default_factory=int)),
    (Annotated[Decimal, AfterValidator(lambda amount: round(amount, 2))], 0),
    (Annotated[list[int], BeforeValidator(lambda items: items or [])], None),
    (float, 0),
    (str, " Text "),
    (Size, "s"),
    (Size, Size.SMALL),
    (Language, Language.GERMAN),
    (Literal[Size.SMALL], Size.SMALL),
    (list[Size], [Size.SMALL]),
    (set[int], []),
    (dt.date, "2026-01-31"),
    (dt.timedelta, 30),
    (pathlib.Path, "/srv"),
    (pydantic.HttpUrl, "http://localhost"),
    (pydantic.SecretStr, "secret"),
    (Options, {}),
    (Options, Field(default_factory=dict)),
    (Options, Options()),
    (int, None),
    (Decimal, Field(0, gt=0)),
]
_CONFIGURATIONS = [
    {},
    {"use_enum_values": True},
    {"use_enum_values": True, "validate_default": True},
    {"strict": True},
    {"frozen": True, "validate_assignment": True, "extra": "forbid"},
    {"str_to_lower": True, "str_strip_whitespace": True},
    {"alias_generator": str.upper, "validate_by_name": True},
]


def unset_defaults():
    """Return models with an unset field, whose default pydantic may convert."""
    cases = []
    for (hint, default), config in itertools.product(_DEFAULTS, _CONFIGURATIONS):
        model = pydantic.create_model("Order", __config__=config, number=(int, ...), field=(hint, default))
        try:
            order = model(number=1)
        except pydantic.ValidationError:  # the configuration validates the default
            continue
        text = f"model({hint} = {default!r}) with {config}"
        cases.append(_case(text, model, order))
        cases.append(_case(f"list of {text}", list[model | None], [order]))
    return cases
