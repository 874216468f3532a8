"""pydantic validates what is its own, and its models keep their class and their unset fields."""

import contextlib
import datetime as dt
import logging
import sqlite3
import types
import typing
import uuid
from dataclasses import dataclass, make_dataclass
from decimal import Decimal
from typing import Annotated, Literal

import msgspec
import pydantic
import pyro_cluster as pc
import pytest
import typed_service
from pydantic import BaseModel, Field
from pyro_cluster._codec._hints import Hint

T = typing.TypeVar("T")


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


class Patch(BaseModel):
    name: str | None = None
    nick: str = "anon"
    token: str = Field(default_factory=lambda: uuid.uuid4().hex[:8] + "x")
    tags: list[str] = []

    @pydantic.field_validator("name", "nick", "token")
    @classmethod
    def shout(cls, value):
        if value is None:
            raise ValueError("it may be omitted, but not null")
        return value.upper()


@pytest.mark.parametrize("with_class", [True, False])
def test_unset_fields_arrive_equal_unset_and_unvalidated(service, with_class):
    patch = Patch()
    patch.tags.append("changed in place")
    [got] = service.argument(list[Patch], [patch], with_class)
    assert (dict(got), got.model_fields_set) == (dict(patch), set())


def test_a_null_that_was_given_is_validated(service):
    pytest.raises(TypeError, service.argument, Patch, {"name": None}, False).match(r"value\.name: .* not null")


def test_a_result_with_a_default_that_fails_validation_arrives(service):
    assert service.result(Patch, Patch(nick="bo", token="t")).name is None


class Session(BaseModel):
    started: dt.datetime = Field(default_factory=dt.datetime.now)
    _day_one: dt.datetime = pydantic.PrivateAttr()

    def model_post_init(self, context):
        self._day_one = self.started + dt.timedelta(days=1)


def test_a_model_derives_from_the_senders_default(service):
    session = Session()
    got = service.argument(Session, session)
    assert (got._day_one, got.model_fields_set) == (session._day_one, set())


class Search(BaseModel):
    since: dt.datetime = Field(default_factory=dt.datetime.now)
    page: int = 1
    cursor: str = ""

    @pydantic.model_validator(mode="after")
    def one_of(self):
        if len(self.model_fields_set) > 1:
            raise ValueError("give only one")
        return self


def test_a_validator_sees_which_fields_are_set(service):
    search = Search(page=2)
    assert service.argument(Search, search) == search


class Credit(BaseModel):
    amount: int


class Debit(BaseModel):
    amount: int


class Batch(BaseModel):
    entries: list[Credit | Debit] = []
    rate: float | Decimal = 1.0
    day: dt.datetime | dt.date | None = None
    owner: str | uuid.UUID = ""


def test_the_sender_refuses_a_record_that_would_change_its_class(service):
    batch = Batch(entries=[Credit(amount=1), Debit(amount=30)])
    pytest.raises(TypeError, service.argument, Batch, batch).match(r"value\.entries\[1\]: this Debit would arrive as")
    pytest.raises(pc.PyroError, service.result, Batch, batch).match(r"result\.entries\[1\]")


@pytest.mark.parametrize("serializer", ["serpent", "json", "msgpack"])
def test_a_proxy_without_a_class_does_not_change_that_of_a_record(service, serializer):
    batch = Batch(entries=[Credit(amount=1), Debit(amount=30)])
    try:
        assert service.argument(Batch, batch, with_class=False, serializer=serializer) == batch
    except TypeError as error:  # only newer versions of serpent name the class of a model
        assert "value.entries[0]: the model came without its class" in str(error)


def test_alternatives_that_differ_on_the_wire_stay_what_they_are(service):
    batch = Batch(rate=Decimal("1.123456789012345678"), day=dt.date(2026, 1, 31))
    assert repr(service.argument(Batch, batch)) == repr(batch)


def test_a_value_that_loses_nothing_may_arrive_as_its_text(service):
    assert service.argument(Batch, Batch(owner=uuid.UUID(int=1))).owner == str(uuid.UUID(int=1))


@dataclass
class Leg:
    lots: int


class Order(BaseModel, strict=True):
    lots: int = 1
    confirmed: bool = False
    legs: tuple[Leg, ...] = ()
    sizes: frozenset[int] = frozenset()
    key: uuid.UUID | None = None
    sent: dt.date | None = None
    due: dt.date | None = None

    @pydantic.field_validator("due", mode="before")
    @classmethod
    def parse(cls, value):
        return value and dt.date.fromisoformat(value)


@pytest.mark.parametrize(
    "wrong", [{"lots": True}, {"confirmed": "yes"}, {"legs": [{"lots": "1"}]}, {"sizes": ["1"]}, {"sent": 0}]
)
def test_a_strict_model_is_strict(service, wrong):
    data = wrong | {"key": str(uuid.UUID(int=1))}
    pytest.raises(TypeError, service.argument, Order, data, False).match(rf"value\.{next(iter(wrong))}")


def test_a_strict_model_takes_the_forms_of_the_wire(service):
    order = Order(legs=(Leg(1),), sizes=frozenset([2]), key=uuid.UUID(int=1), due="2026-01-31")
    assert service.argument(Order, order) == order


class Account(BaseModel):
    card: str = Field(alias="cardNumber")
    note: str | None = "none"

    @pydantic.field_validator("card")
    @classmethod
    def mask(cls, card):
        return card[-4:]


class StoredAccount(BaseModel):
    card: str
    note: str | None
    password: str = "hash"

    def model_dump(self, **options):
        return super().model_dump(**options, exclude_none=True)


class Open(BaseModel, extra="allow"):
    card: str


class Member(BaseModel):
    team: str = Field(validation_alias=pydantic.AliasPath("team", "card"))
    friends: list[Annotated[str, pydantic.BeforeValidator(lambda friend: getattr(friend, "card", friend))]]


class Page(BaseModel, typing.Generic[T]):
    rows: list[T]


STORED = StoredAccount(card="5678", note=None)


@pytest.mark.parametrize(
    ("hint", "value", "want"),
    [
        (Account, types.SimpleNamespace(card="12345678", password="hash"), {"card": "5678", "note": "none"}),
        (Account, {"cardNumber": "12345678", "password": "hash"}, {"cardNumber": "5678", "note": "none"}),
        (Account, Open(card="12345678"), {"card": "5678", "note": "none"}),
        (Member, types.SimpleNamespace(team=STORED, friends=[STORED]), {"team": "5678", "friends": ["5678"]}),
        (Page[Open | None], Page(rows=[types.SimpleNamespace(card="1")]), {"rows": [{"card": "1"}]}),
        (Account | None, StoredAccount(card="5678", note=None), {"card": "5678", "note": None}),
        (Credit | Open, {"amount": 1, "password": "hash"}, {"amount": 1}),
        (Open, {"card": "1", "more": 2}, {"card": "1", "more": 2}),
        (typing.Any, Credit(amount=1), {"amount": 1}),
    ],
)
def test_a_result_is_cut_down(service, hint, value, want):
    assert service.result(hint, value, with_class=False) == want


@pytest.mark.parametrize("value", [[Credit(amount=1)], [{"password": "hash"}], StoredAccount(card="1", note="")])
def test_a_result_without_a_required_field_is_refused(service, value):
    pytest.raises(pc.PyroError, service.result, list[Account], value, False).match("ran, but cannot return its result")


class Temperature:
    def __init__(self, kelvin):
        self.kelvin = kelvin


Celsius = Annotated[
    Temperature,
    pydantic.PlainValidator(lambda data: Temperature(data + 273)),
    pydantic.PlainSerializer(lambda value: value.kelvin - 273),
]


@dataclass
class Reading:
    value: Celsius
    kind: Literal["air"] = "air"


def test_an_own_class_travels_by_its_serializer(service):
    assert service.argument(list[Reading], [Reading(Temperature(300))])[0].value.kelvin == 300
    assert service.result(Reading, Reading(Temperature(300)), with_class=False) == {"value": 27, "kind": "air"}


@pytest.mark.parametrize("declare", ["dataclass", "model"])
def test_a_record_of_another_version_is_logged_once(service, caplog, declare):
    def define(**fields):
        bases = (BaseModel,) if declare == "model" else ()
        cls = type("Customer", bases, {"__annotations__": dict.fromkeys(fields, bool), **fields})
        return cls if bases else dataclass(cls)

    old, new = define(active=True), define(active=True, blocked=False)
    with caplog.at_level(logging.WARNING, "pyro_cluster.typed"):
        for _ in range(2):
            service.result(list[new], [new(blocked=True)], client_hint=list[old])
            service.argument(list[new], [old()], client_hint=list[old])
            service.argument(list[new], [new()])
    dropped, reset = [record.getMessage() for record in caplog.records if record.name == "pyro_cluster.typed"]
    assert "with the field 'blocked'" in dropped
    assert "without the field 'blocked'" in reset


class Holder(BaseModel, arbitrary_types_allowed=True):
    readings: list[Temperature]


def test_the_error_names_the_field_that_cannot_be_sent(service):
    holder = Holder(readings=[Temperature(1)])
    pytest.raises(TypeError, service.argument, Holder, holder).match(r"value\.readings\[0\]: .*PlainSerializer")


def test_a_type_variable_for_any_model_sends_it_whole(service):
    hint = typing.TypeVar("hint", bound=BaseModel)
    assert service.result(hint, Credit(amount=1), with_class=False) == {"amount": 1}
    pytest.raises(TypeError, service.argument, hint, Credit(amount=1)).match("which model")


@pytest.mark.parametrize("hint", [None, str, list[str], int | str])
def test_a_record_is_not_sent_for_a_hint_without_fields(service, hint):
    pytest.raises(pc.PyroError, service.result, hint, [STORED], False).match("does not have the form of its hint")


class Line(BaseModel):
    number: int
    key: pydantic.UUID4 = Field(default_factory=uuid.uuid4)
    note: str = ""


def test_unset_fields_follow_their_model_when_a_validator_sorts(service):
    hint = Annotated[list[Line], pydantic.AfterValidator(lambda lines: sorted(lines, key=lambda line: line.number))]
    lines = [Line(number=2, note="last"), Line(number=1)]
    got = service.argument(hint, lines)
    assert [(each, each.model_fields_set) for each in got] == [(each, each.model_fields_set) for each in lines[::-1]]


@dataclass
class Photo:
    raw: pydantic.Base64Bytes


def test_a_field_of_a_dataclass_keeps_the_form_of_its_type(service):
    assert service.result(Photo, Photo(b"\xff"), with_class=False) == {"raw": b"\xff"}
    assert service.argument(Photo, Photo(b"\xff")) == Photo(b"\xff")


class Index(BaseModel):
    sizes: dict[bytes, int]


def test_json_refuses_bytes_as_keys_within_a_model(service):
    pytest.raises(TypeError, service.argument, Index, Index(sizes={b"a": 1}), serializer="json").match("bytes as a key")


class Renamed(msgspec.Struct, rename="camel"):
    first_name: str = ""


def test_a_proxy_without_a_class_sends_a_renamed_struct(service):
    assert service.argument(Renamed, Renamed("ann"), with_class=False) == Renamed("ann")


Cents = Annotated[
    Decimal,
    pydantic.BeforeValidator(lambda cents: cents if isinstance(cents, Decimal) else Decimal(cents) / 100),
    pydantic.PlainSerializer(lambda amount: int(amount * 100)),
]


class Fee(BaseModel):
    amount: Cents = Field(ge=1)


class StrictFee(BaseModel, strict=True):
    key: uuid.UUID
    amount: Cents
    other: Cents | str


def test_a_validator_gets_what_was_sent(service):
    fee = StrictFee(key=uuid.UUID(int=1), amount=Decimal("1.5"), other=Decimal("2.5"))
    assert service.argument(StrictFee, fee) == fee
    pytest.raises(TypeError, service.argument, Fee, {"amount": 50}, False).match("greater than or equal to 1")
    assert service.result(Fee, {"amount": 150}).amount == Decimal("1.5")


class Upload(BaseModel):
    id: pydantic.UUID4 = Field(default_factory=uuid.uuid4)
    path: str = ""

    @pydantic.model_validator(mode="after")
    def locate(self):
        self.path = f"/files/{self.id}"
        return self


def test_a_validator_derives_from_the_senders_default_that_has_a_constraint(service):
    upload = Upload()
    assert service.argument(Upload, upload) == upload


class Team(BaseModel):
    members: list[Credit]

    @pydantic.field_serializer("members")
    def by_amount(self, members):
        return sorted(members, key=lambda member: member.amount)


class SecretCredit(Credit):
    password: str = "hash"


class Picture(BaseModel):
    url: str
    title: str = ""

    @pydantic.model_validator(mode="before")
    @classmethod
    def complete(cls, data):
        return data | {
            "url": f"/cdn/{data['url'].removeprefix('/cdn/')}",
            "title": data.pop("name", data.get("title", "")),
        }


@pytest.mark.parametrize(
    ("hint", "value", "want"),
    [
        (Team, Team(members=[SecretCredit(amount=1)]), {"members": [{"amount": 1}]}),
        (list[dict], [SecretCredit(amount=1)], [{"amount": 1, "password": "hash"}]),
        (list[Credit], pydantic.RootModel[list[SecretCredit]]([SecretCredit(amount=1)]), [{"amount": 1}]),
        (Picture, {"url": "a"}, {"url": "/cdn/a", "title": ""}),
        (Picture, {"url": "a", "name": "b"}, {"url": "/cdn/a", "title": "b"}),
        (Picture, make_dataclass("Row", ["url", "name"])("a", "b"), {"url": "/cdn/a", "title": "b"}),
    ],
)
def test_a_result_is_cut_past_the_code_of_its_model(service, hint, value, want):
    before = repr(value)
    assert service.result(hint, value, with_class=False) == want
    assert repr(value) == before


class Shift(BaseModel):
    day: dt.date
    early: bool = False
    token: uuid.UUID = Field(default_factory=uuid.uuid4)


def test_unset_fields_follow_a_model_that_is_known_by_a_date(service):
    hint = Annotated[
        list[Shift | Credit], pydantic.AfterValidator(lambda shifts: sorted(shifts, key=lambda shift: shift.day))
    ]
    shifts = [Shift(day=dt.date(2026, 1, 2), early=True), Shift(day=dt.date(2026, 1, 1))]
    assert [each.model_fields_set for each in service.argument(hint, shifts)] == [{"day"}, {"day", "early"}]


class Change(typing.NamedTuple):
    id: int
    line: Line


def test_the_unset_fields_in_a_named_tuple_are_named_as_by_release_04():
    unset = Hint(Change, "change").unset_fields(Change(1, Line(number=1)))
    assert unset == [[], {"1": [["key", "note"], {}]}]


@dataclass
class Several(typing.Generic[T]):
    items: list[T]


@dataclass
class Legs(Several[Leg]):
    pass


class Route(BaseModel):
    legs: Legs


def test_a_dataclass_within_a_model_binds_its_generic_base(service):
    assert service.argument(Route, Route(legs=Legs([Leg(1)]))).legs.items == [Leg(1)]


@pytest.mark.parametrize("hint", [Credit, make_dataclass("Sum", [("amount", int)])])
def test_a_row_of_sqlite_is_cut_down(service, hint):
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.row_factory = sqlite3.Row
        row = database.execute("select 'hash' as password, 5 as amount").fetchone()
    assert service.result(hint, row, with_class=False) == {"amount": 5}
