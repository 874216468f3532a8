"""A result has the values of its hinted fields, and nothing else."""

import dataclasses
import datetime as dt
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Annotated, NamedTuple, TypedDict

import attrs
import msgspec
import pydantic
import Pyro5.api
import pyro_cluster as pc
import pytest
import typed_service
from lone_server import lone_server
from pydantic import AfterValidator, BaseModel, Field, create_model
from pydantic.alias_generators import to_camel
from pydantic_core import core_schema


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


class Stats(NamedTuple):
    hits: int = 0
    misses: int = 0


class TaggedStats(msgspec.Struct, array_like=True, tag=True):
    hits: int
    misses: int = 0


@pytest.mark.parametrize("cls", [Stats, TaggedStats])
def test_a_dict_stands_for_a_record_that_travels_as_a_list(service, cls):
    assert service.result(cls, {"misses": 1, "hits": 5, "secret": "x"}) == cls(5, 1)
    assert service.result(cls, {"hits": 5}) == cls(5, 0)
    with pytest.raises(pc.PyroError, match="`hits`"):
        service.result(cls, {"misses": 1})


@dataclass(frozen=True)
class User:
    name: str
    password_hash: str


@dataclass
class Post:
    author: str = ""
    editor: str | None = None
    readers: list[str] | None = None
    roles: dict[str, str] | None = None


ANN = User("ann", "hash")


@pytest.mark.parametrize(
    "fields",
    [{"author": ANN}, {"editor": ANN}, {"readers": [ANN]}, {"roles": {"owner": ANN}}, {"roles": {ANN: "owner"}}],
)
def test_a_record_in_the_place_of_a_text_stays_at_the_server(service, fields):
    with pytest.raises(pc.PyroError, match=rf"cannot return its result\[0\]\.{next(iter(fields))}"):
        service.result(list[Post], [Post(**fields)], with_class=False)


def test_a_row_that_is_a_dataclass_is_asked_only_for_the_hinted_fields(service):
    class Name(BaseModel):
        name: str

    @dataclass(init=False)
    class Row:
        name: str = "ann"
        orders: list

        @property
        def orders(self):  # as a relationship of SQLAlchemy's MappedAsDataclass
            raise RuntimeError("the session is closed")

    assert service.result(Name, Row()) == Name(name="ann")


# A result is converted to its model

NUMBER, STARS = "4111111111114444", "****4444"
Masked = Annotated[str, AfterValidator(lambda number: "****" + number[-4:])]


class CardOut(BaseModel):
    number: Masked


class StoredCard(BaseModel):
    number: str = NUMBER


class DumpedCard(StoredCard):
    @pydantic.model_serializer
    def whole(self):
        return {"number": self.number}


def mask_number(self, *_):
    self.number = "****" + self.number[-4:]


MASKING = [
    CardOut,
    create_model("OpenCard", __base__=CardOut, __config__={"extra": "allow"}),
    pydantic.dataclasses.dataclass(dataclasses.make_dataclass("Card", [("number", Masked)])),
    type(BaseModel)("Card", (BaseModel,), {"__annotations__": {"number": str}, "model_post_init": mask_number}),
]
CARDS = [SimpleNamespace(number=NUMBER), {"number": NUMBER}, StoredCard(), DumpedCard()]


@pytest.mark.parametrize("cls", MASKING)
def test_a_model_masks_whatever_stands_for_it(service, cls):
    wallet, purse = create_model("Wallet", card=(cls, ...)), dataclasses.make_dataclass("Purse", [("card", cls)])
    masked = {"number": STARS}
    for card in CARDS:
        places = [(cls | None, card, masked), (list[cls], [card], [masked]), (cls | Stats, card, masked)]
        places += [(hint, SimpleNamespace(card=card), {"card": masked}) for hint in (wallet, purse)]
        for hint, value, want in places:
            assert service.result(hint, value, with_class=False) == want
            assert service.result_by_http(hint, value) == want
        assert service.result(cls, card).number == STARS


class Page[T](BaseModel):
    items: list[T]


def test_a_generic_model_masks_by_the_arguments_of_its_hint(service):
    assert service.result_by_http(Page[Masked], Page(items=[NUMBER])) == {"items": [STARS]}
    assert service.result(Page[Masked], Page(items=[NUMBER])).items == [STARS]


def test_a_root_model_masks_its_content(service):
    root = pydantic.RootModel[Masked]
    assert service.result_by_http(root, NUMBER) == service.result_by_http(root | None, NUMBER) == STARS
    assert service.result_by_http(root, pydantic.RootModel[str](NUMBER)) == STARS


def test_a_model_masks_its_part_of_another_models_dump(service):
    class Dumped(BaseModel):
        @pydantic.model_serializer
        def whole(self):
            return {"card": self.card}

    source = create_model("Wallet", card=(StoredCard, StoredCard()), __base__=Dumped)()
    for hint in create_model("Wallet", card=(CardOut, ...)), dataclasses.make_dataclass("Purse", [("card", CardOut)]):
        assert service.result_by_http(hint, source) == {"card": {"number": STARS}}
        assert service.result(hint, source).card.number == STARS


class Price(BaseModel):
    euros: Annotated[float, AfterValidator(lambda cents: cents / 100)]


class Query:
    def __init__(self, *rows):
        self._rows = list(rows)

    def __iter__(self):
        while self._rows:
            yield self._rows.pop()


@pytest.mark.parametrize("hint", [list[Price], list[Price] | list[CardOut], tuple[Price, ...] | None])
def test_a_validator_does_not_run_twice_in_silence(service, hint):
    for rows in [{"euros": 300}], Query(SimpleNamespace(euros=300)):
        with pytest.raises(pc.PyroError, match=r"ran, but cannot return its result\[0\]\.euros: it would arrive"):
            service.result(hint, rows)


def test_a_row_that_is_invalid_fails_at_the_server(service):
    with pytest.raises(pc.PyroError, match=r"ran, but cannot return its result\[1\]\.number: Input should be"):
        service.result(list[CardOut], [{"number": NUMBER}, {"number": None}], with_class=False)


@attrs.define
class Tag:
    name: str


class Article(BaseModel, arbitrary_types_allowed=True):
    id: str
    title: Annotated[str, AfterValidator(str.strip)]
    day: dt.date
    author: User
    stats: Stats
    tags: list[Tag]
    image: pydantic.Base64Bytes
    raw: bytes
    rank: int = None
    trace: uuid.UUID = Field(default_factory=uuid.uuid4)


def test_a_row_need_not_have_the_classes_of_its_model(service):
    row = SimpleNamespace(
        id=uuid.UUID(int=1),
        title=" tea",
        day="2026-01-31",
        author=SimpleNamespace(name="ann", password_hash="hash"),
        stats=SimpleNamespace(hits=1, misses=2),
        tags=Query(SimpleNamespace(name="a")),
        image=b"abcd",
        raw=memoryview(b"\xff"),
        rank=None,
    )
    got, again = service.result(list[Article], [row, row])
    assert (got.id, got.title, got.author, got.stats) == (str(row.id), "tea", ANN, Stats(1, 2))
    assert (got.tags, got.image, got.raw, got.rank) == ([Tag("a")], b"abcd", b"\xff", None)
    assert got == again


def test_the_defaults_of_a_model_do_not_win_a_union(service):
    short = create_model("Short", name=(str, ...))
    long = create_model("Long", name=(str, ...), age=(int, 0))
    assert type(service.result(long | short, {"name": "ann"})) is short


def test_a_validator_may_sort_converted_rows(service):
    hint = Annotated[list[CardOut], AfterValidator(lambda cards: sorted(cards, key=lambda card: card.number))]
    got = service.result(hint, [SimpleNamespace(number="2222"), SimpleNamespace(number="1111")])
    assert [card.number for card in got] == ["****1111", "****2222"]


# Validators outside a model


def mask(number):
    return "****" + number[-4:]


class CardNumber(str):
    @classmethod
    def __get_pydantic_core_schema__(cls, source, handler):
        return core_schema.no_info_after_validator_function(lambda number: cls(mask(number)), handler(str))


@dataclass
class Card:
    number: Masked


class CardDict(TypedDict):
    number: Masked


@dataclass
class CheckedCard:
    number: str
    hide = pydantic.field_validator("number")(mask)


@dataclass
class Limits:
    number: Annotated[str, msgspec.Meta(min_length=1), AfterValidator(mask)]


@pytest.mark.parametrize(
    ("hint", "value", "want"),
    [
        (Masked, NUMBER, STARS),
        (Masked | None, NUMBER, STARS),
        (Masked | int, NUMBER, STARS),
        (Masked | int, uuid.UUID(int=0x4444), STARS),
        (list[Masked], [NUMBER], [STARS]),
        (dict[Masked, Masked], {NUMBER: NUMBER}, {STARS: STARS}),
        (Annotated[list[Masked], Field(max_length=1)], [NUMBER], [STARS]),
        (Annotated[str, pydantic.BeforeValidator(mask)], NUMBER, STARS),
        (CardNumber, NUMBER, STARS),
        *[(cls, cls(number=NUMBER), {"number": STARS}) for cls in (Card, CardDict, Limits)],
        *[(Card, card, {"number": STARS}) for card in CARDS],
        (Annotated[list[CheckedCard], Field(max_length=1)], [CheckedCard(NUMBER)], [{"number": STARS}]),
    ],
)
def test_a_validator_outside_a_model_masks_at_the_server(service, hint, value, want):
    assert service.result(hint, value, with_class=False) == want
    assert service.result_by_http(hint, value) == want
    assert NUMBER not in repr(service.result(hint, value))


@pytest.mark.parametrize(
    "marks", [[pydantic.PlainValidator(mask)], [AfterValidator(mask), pydantic.PlainSerializer(str)]]
)
def test_a_mask_that_chooses_the_form_is_applied_or_refused(service, marks):
    hint = Annotated[str, *marks]
    assert service.result_by_http(hint, NUMBER) == STARS
    pytest.raises(pc.PyroError, service.result, hint, NUMBER, with_class=False).match("it would arrive")


@pytest.mark.parametrize(
    "value", [b"\xff", dt.timedelta(seconds=1), Path("a"), pydantic.SecretStr("a"), Tag("a"), Stats(1, 2), {1}]
)
def test_a_validator_that_only_checks_leaves_a_result_alone(service, value):
    hint = Annotated[type(value), AfterValidator(lambda each: each)]
    assert service.result(hint, value) == value
    assert service.result_by_http(hint, value) == service.result_by_http(Annotated[type(value), Field()], value)


class Pet(BaseModel):
    name: str


class Dog(Pet):
    tricks: int


class Kennel(BaseModel):
    pet: pydantic.SerializeAsAny[Pet]


class Keeper(BaseModel):
    name: str
    password: str = Field("", exclude=True)


class Visitor(BaseModel):
    name: str
    visits: Annotated[int, pydantic.PlainSerializer(str, when_used="json")] = 1


class Renaming(BaseModel):
    name: str = ""

    @pydantic.model_serializer
    def write(self):
        return {"title": self.name}


@pytest.mark.parametrize("value", [Kennel(pet=Dog(name="rex", tricks=2)), Renaming(name="a")])
def test_a_validator_does_not_send_a_model_that_its_data_cannot_rebuild(service, value):
    hint = Annotated[list[type(value)], AfterValidator(lambda each: each)]
    pytest.raises(pc.PyroError, service.result, hint, [value], with_class=False).match("move the validator")


@pytest.mark.parametrize("model", [Pet, Keeper])
def test_a_validator_around_a_model_masks_at_the_server(service, model):
    hint = Annotated[model, AfterValidator(lambda each: model(name=mask(each.name)))]
    assert service.result(hint, model(name=NUMBER), with_class=False) == {"name": STARS}
    assert service.result_by_http(hint, model(name=NUMBER)) == {"name": STARS}


@pytest.mark.parametrize("model", [Pet, Keeper, Visitor])
def test_a_validator_beside_a_model_masks_at_the_server(service, model):
    pair = dataclasses.make_dataclass("Pair", [("number", Masked), ("owner", model)])
    hint, value = Annotated[list[pair], Field(max_length=1)], [pair(NUMBER, model(name="ann"))]
    assert service.result(hint, value, with_class=False)[0]["number"] == STARS
    assert service.result_by_http(hint, value)[0]["number"] == STARS


class Priced(BaseModel):
    name: str
    price: int = 2

    @pydantic.field_serializer("price")
    def show(self, price):
        return f"${price}"


def test_a_result_that_its_validators_cannot_read_stays_at_the_server(service):
    pair = dataclasses.make_dataclass("Pair", [("number", Masked), ("item", Priced)])
    around = Annotated[Priced, AfterValidator(lambda each: Priced(name=mask(each.name)))]
    beside = Annotated[list[pair], Field(max_length=1)]
    for hint, value in (around, Priced(name=NUMBER)), (beside, [pair(NUMBER, Priced(name="a"))]):
        refusal = pytest.raises(pc.PyroError, service.result, hint, value, with_class=False)
        assert "move the validator" in str(refusal.value) and NUMBER not in str(refusal.value)
        assert NUMBER not in repr(service.result_by_http(hint, value))


def test_a_result_that_only_its_serializer_spoils_is_refused_with_advice(service):
    hint = Annotated[int, AfterValidator(abs), pydantic.PlainSerializer(lambda price: f"${price}")]
    with pytest.raises(pc.PyroError, match="if the hint has a serializer"):
        service.result(hint, 3, with_class=False)


def test_a_validator_outside_a_model_masks_without_a_decorator(cluster):
    class Cards:
        def number(self) -> Masked:
            return NUMBER

        def numbers(self) -> Iterator[Masked]:
            yield NUMBER

    with lone_server(Cards()) as daemon, Pyro5.api.Proxy(daemon.uri) as stock:
        for proxy in cluster.proxy(daemon.uri), stock:
            assert [proxy.number(), *proxy.numbers()] == [STARS, STARS]


def test_a_validator_outside_a_model_does_not_run_twice_in_silence(service):
    euros = Annotated[float, AfterValidator(lambda cents: cents / 100)]
    pytest.raises(pc.PyroError, service.result, list[euros], [300]).match(r"result\[0\]: it would arrive")


def test_a_result_that_a_validator_refuses_stays_at_the_server(service):
    refusal = pytest.raises(pc.PyroError, service.result, Card, Card(int(NUMBER)), with_class=False)
    assert "ran, but cannot return its result.number" in str(refusal.value) and NUMBER not in str(refusal.value)


# Excluded fields


@pytest.mark.parametrize(
    "secret",
    [
        (Annotated[str, Field(exclude=True)], ""),
        (str, Field("", exclude=True)),
        (str, field(default="", metadata={"exclude": True})),
    ],
)
def test_a_result_omits_the_excluded_field_of_a_dataclass(service, caplog, secret):
    cls = dataclasses.make_dataclass("Login", [("name", str), ("secret", *secret)])
    cls.__post_init__ = lambda self: None
    login = cls("ann", "hash")
    for value in login, dataclasses.asdict(login), SimpleNamespace(name="ann", secret="hash"):
        assert service.result(list[cls], [value], with_class=False) == [{"name": "ann"}]
        assert service.result_by_http(cls, value) == {"name": "ann"}
        assert service.result(cls, value) == cls("ann", "")
    assert service.argument(cls, login) == login
    assert not [record for record in caplog.records if record.name == "pyro_cluster.typed"]


def test_a_caller_with_hints_needs_a_default_for_an_excluded_field(service):
    cls = dataclasses.make_dataclass("Login", [("name", str), ("secret", Annotated[str, Field(exclude=True)])])
    assert service.result(cls, cls("ann", "hash"), with_class=False) == {"name": "ann"}
    pytest.raises(pc.SerializeError, service.result, cls, cls("ann", "hash")).match("`secret`.* give it a default")


# The keys of a dict


class Member(BaseModel, alias_generator=to_camel):
    user_id: int
    card_number: Masked = ""
    is_admin: bool = False


class Team(BaseModel, alias_generator=to_camel):
    all_members: list[Member]


GIVEN = {"userId": 1, "cardNumber": NUMBER, "passwordHash": "hash"}
SHOWN = {"userId": 1, "cardNumber": STARS, "isAdmin": False}
BY_NAME = {"user_id": 1, "card_number": STARS, "is_admin": False}


@pytest.mark.parametrize(
    ("hint", "value", "want"),
    [
        (Member, GIVEN, SHOWN),
        (Member | Stats | None, GIVEN, SHOWN),
        (list[Member], [GIVEN, {"user_id": 1, "card_number": NUMBER}, Member(**GIVEN)], [SHOWN, BY_NAME, BY_NAME]),
        (dict[int | str, Member], {"a": GIVEN}, {"a": SHOWN}),
        (pydantic.RootModel[list[Member]], [GIVEN], [SHOWN]),
        (Team, {"allMembers": [GIVEN]}, {"allMembers": [SHOWN]}),
        (Team, SimpleNamespace(allMembers=[GIVEN]), {"all_members": [SHOWN]}),
        (dataclasses.make_dataclass("Seat", [("member", Member)]), {"member": GIVEN}, {"member": SHOWN}),
    ],
)
def test_a_dict_keeps_the_aliases_that_it_uses_as_keys(service, hint, value, want):
    assert service.result(hint, value, with_class=False) == want
    assert service.result_by_http(hint, value) == want
    assert service.result(hint, value) == pydantic.TypeAdapter(hint).validate_python(want, by_name=True)


def test_a_lazy_result_keeps_its_aliases(service):
    assert service.result(Team, {"allMembers": Query(GIVEN)}, with_class=False) == {"allMembers": [SHOWN]}
