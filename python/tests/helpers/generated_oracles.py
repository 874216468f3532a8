"""Hints and values in every place, for which pydantic says what is right. A case is a Kind with its values."""

import collections
import dataclasses
import datetime as dt
import fractions
import itertools
import pathlib
import re
import types
import typing
import uuid
import zoneinfo
from decimal import Decimal
from typing import Annotated, Any

import pydantic
from generated_hints import Kind, Size, T
from pydantic import AfterValidator, BaseModel, BeforeValidator, PlainSerializer, SecretStr, create_model
from typing_extensions import TypedDict

KEY, DAY, NOON = uuid.UUID(int=1), dt.date(2026, 1, 31), dt.datetime(2026, 1, 31, 12)


def _in_dataclass(hint):
    cls = dataclasses.make_dataclass("Record", [("field", hint)])
    return cls, cls


def _in_model(hint):
    cls = create_model("Record", field=(hint, ...))
    return cls, lambda value: cls.model_construct(field=value)


def _in_row(hint):
    return create_model("Record", field=(hint, ...)), lambda value: types.SimpleNamespace(field=value)


# Each takes a hint, and returns the hint around it with the function that puts a value there.
PLACES = {
    "bare": lambda hint: (hint, lambda value: value),
    "optional": lambda hint: (hint | None, lambda value: value),
    "list": lambda hint: (list[hint], lambda value: [value]),
    "dict": lambda hint: (dict[str, hint], lambda value: {"key": value}),
    "typed dict": lambda hint: (TypedDict("Record", {"field": hint}), lambda value: {"field": value}),
    "dataclass": _in_dataclass,
    "model": _in_model,
}
PLACES_OF_RESULTS = PLACES | {"row": _in_row}
PLACES_OF_RAW_RESULTS = {name: place for name, place in PLACES_OF_RESULTS.items() if name != "model"}


def placed(table, places=PLACES):
    cases = []
    for (hint, values), (name, place) in itertools.product(table, places.items()):
        around, put = place(hint)
        cases.append((Kind(f"{name}({hint})", around, values=None), [put(value) for value in values]))
    return cases


@dataclasses.dataclass
class Cat:
    lives: int


@dataclasses.dataclass
class Dog:
    breed: str


# The package's own conversion does not take these.
HINTS_OF_PYDANTIC = [
    (uuid.UUID | str, ["tea"]),
    (dt.datetime | dt.date, [DAY, NOON, NOON.replace(hour=0)]),
    (uuid.UUID | Decimal | dt.date, [KEY, Decimal("1.10"), DAY]),
    (str | pathlib.Path, ["a/b"]),
    (Cat | Dog, [Cat(9), Dog("pug")]),
    (list[int] | list[str], [[1], ["1"]]),
    (zoneinfo.ZoneInfo, [zoneinfo.ZoneInfo("UTC")]),
    (re.Pattern, [re.compile("a+")]),
    (fractions.Fraction, [fractions.Fraction(1, 3)]),
    (collections.defaultdict[str, list[int]], [collections.defaultdict(list, a=[1])]),
]

# Databases and other libraries give such values.
LOOSE_RESULTS = [
    (float, [Decimal("1.5"), 2, "2.5", "much"]),
    (int, [Decimal(3), Decimal("3.5"), 3.0, "5", True]),
    (bool, [1, 0, 2, "yes"]),
    (int | float, [Decimal("1.5")]),
    (Decimal, [1, "1.10"]),
    (dt.date, ["2026-01-31", NOON.replace(hour=0), NOON]),
    (dt.datetime, ["2026-01-31 12:00:00", DAY]),
    (Size, ["s", "huge"]),
    (list[int], [(1, 2), range(2), {1: 2}.keys()]),
]


def stars(text):
    return "****" + text[-4:]


class Price(BaseModel):
    amount: Decimal

    @pydantic.field_serializer("amount")
    def in_cents(self, amount):
        return int(amount * 100)


class Picture(BaseModel):
    url: Annotated[str, AfterValidator(lambda url: f"/cdn/{url}")]


class Totals(BaseModel):
    counts: list[int]

    @pydantic.model_validator(mode="after")
    def with_sum(self):
        self.counts.append(sum(self.counts))
        return self


class Tidy(BaseModel):
    """Its code changes nothing the second time, and it has fields that the documented conversions apply to."""

    name: Annotated[str, AfterValidator(str.strip)]
    amount: Annotated[Decimal, BeforeValidator(lambda c: Decimal(c) / 100), PlainSerializer(lambda a: int(a * 100))]
    owner: str | uuid.UUID = KEY
    more: Any = (DAY, {1: Size.SMALL})
    hidden: str = pydantic.Field("", exclude=True)
    ratio: float = float("nan")
    due: dt.datetime = NOON.replace(tzinfo=zoneinfo.ZoneInfo("Europe/Rome"))
    _cache: int = 0


class LongTidy(Tidy):
    own: int = 1


NUMBER = "1111222233334444"
CHANGED_BY_CODE = [
    (Price, [Price(amount=Decimal("4.44"))]),
    (Picture, [Picture(url=NUMBER)]),
    (Totals, [Totals(counts=[4444])]),
    (create_model("Card", number=(Annotated[str, PlainSerializer(stars)], ...)), [{"number": NUMBER}]),
]
KEPT_BY_CODE = [
    (Tidy, [Tidy(name=" tea", amount=150, hidden="x"), LongTidy(name="", amount=1), {"name": " tea", "amount": 150}]),
    (Annotated[str, AfterValidator(str.upper)], ["tea"]),
]


class Product(BaseModel):
    price: Annotated[Decimal, AfterValidator(lambda cents: cents / 100)]
    added: dt.date

    @pydantic.field_serializer("added")
    def as_text(self, added):
        return added.isoformat()


class Post(BaseModel):
    tags: Annotated[list[str], BeforeValidator(lambda tags: [tag.name for tag in tags])]


VALIDATED_AT_BOTH_ENDS = [
    (Picture, [{"url": "a"}, types.SimpleNamespace(url="a")]),
    (Product, [types.SimpleNamespace(price=1999, added=DAY), {"price": 1999, "added": DAY}]),
    (Post, [types.SimpleNamespace(tags=[types.SimpleNamespace(name="tea")])]),
]


class Card(BaseModel):
    number: str = NUMBER

    @pydantic.field_serializer("number", when_used="json")
    def mask(self, number):
        return stars(number)


class Login(BaseModel):
    user: str = "ann"
    password: str = NUMBER

    @pydantic.model_serializer(mode="wrap")
    def without_password(self, handler, info):
        return {"user": self.user} if info.mode_is_json() else handler(self)


@pydantic.dataclasses.dataclass
class Wallet(typing.Generic[T]):
    content: T


Masked = Annotated[str, PlainSerializer(stars, when_used="json")]
MASKED_FOR_JSON = [
    (Wallet[Masked], [Wallet(NUMBER)]),
    (SecretStr, [SecretStr(NUMBER), NUMBER]),
    (Masked, [NUMBER]),
    (frozenset[SecretStr], [frozenset([SecretStr(NUMBER)])]),
    (Card, [Card(), {"number": NUMBER}]),
    (Login, [Login()]),
    (pydantic.RootModel[list[Card]], [pydantic.RootModel[list[Card]]([Card()])]),
    (Any, [Card(), {"a": [Card()]}]),
]


class Page(BaseModel, typing.Generic[T]):
    items: list[T]


class Account(BaseModel):
    number: Masked


class OpenAccount(Account):
    number: str


@dataclasses.dataclass
class PlainCard:
    number: str

    @pydantic.field_serializer("number", when_used="json")
    def mask(self, number):
        return stars(number)


MASKED_ONLY_BY_THE_HINT = [
    (PlainCard, [PlainCard(NUMBER), {"number": NUMBER}, types.SimpleNamespace(number=NUMBER)]),
    (pydantic.Secret[Decimal], [Decimal(NUMBER), NUMBER]),
    (pydantic.Secret[dt.date], [dt.date(1111, 1, 1)]),
    (pydantic.SecretBytes, [NUMBER.encode()]),
    (SecretStr | int, [NUMBER]),
    (Page[Masked], [Page(items=[NUMBER])]),
    (Page[SecretStr], [Page(items=[NUMBER])]),
    (Account, [OpenAccount(number=NUMBER)]),
]
