"""A union finds the alternative of a value, in a number of steps that grows with the value and no faster."""

import datetime as dt
import typing
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated, Literal

import msgspec
import pydantic
import pytest
import typed_service
from pydantic import BaseModel, Field
from pyro_cluster._codec._hints import Hint
from pyro_cluster._codec._notes import Notes
from pyro_cluster._codec._pydantic._preparation import Preparation
from pyro_cluster._codec._pydantic._validated import Validated
from pyro_cluster._codec._shapes._records import Record
from pyro_cluster._codec._values import SERPENT

T = typing.TypeVar("T")


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


class Term(BaseModel):
    op: Literal["term"] = "term"


class And(BaseModel):
    left: "Filter"
    op: Literal["and"] = "and"


class Or(BaseModel):
    left: "Filter"
    op: Literal["or"] = "or"


Filter = Annotated[Term | And | Or, Field(discriminator="op")]
And.model_rebuild()
Or.model_rebuild()


def nested(depth, value, wrap):
    for _ in range(depth):
        value = wrap(value)
    return value


def counting(monkeypatch, cls, name):
    """Return a list that gets an item for each call of a method."""
    calls, method = [], getattr(cls, name)

    def counted(*args, **kwargs):
        calls.append(name)
        return method(*args, **kwargs)

    monkeypatch.setattr(cls, name, counted)
    return calls


DEPTH = 10
TREE = nested(DEPTH, Term(), lambda left: Or(left=left))


def test_a_tag_chooses_without_a_look_at_what_is_below(service, monkeypatch):
    steps = counting(monkeypatch, Record, "fit")
    assert service.argument(Filter, TREE) == TREE
    assert service.result(Filter, TREE) == TREE
    assert len(steps) <= DEPTH


def test_a_tag_chooses_how_a_dict_is_cut(service, monkeypatch):
    steps = counting(monkeypatch, Record, "_cut_dict")
    assert service.result(Filter, TREE.model_dump()) == TREE
    assert len(steps) <= 2 * DEPTH


def test_a_tree_without_its_tags_is_refused_soon(service, monkeypatch):
    steps = counting(monkeypatch, Record, "fit")
    data = nested(DEPTH, {}, lambda left: {"left": left})
    pytest.raises(TypeError, service.argument, Filter, data, False).match("tag")
    assert len(steps) <= 10 * DEPTH**2


class Card(BaseModel):
    kind: Literal["card"] = "card"
    amount: int


class Bank(BaseModel):
    kind: Literal["bank"] = "bank"
    amount: int
    fee: int = 0


class Credit(BaseModel):
    amount: int


class Debit(BaseModel):
    amount: int


@pytest.mark.parametrize(
    ("hint", "value"),
    [(Card | Bank, Bank(amount=1)), (float | list[pydantic.PositiveInt], [1])],
)
def test_the_sender_does_not_validate_what_cannot_be_confused(monkeypatch, hint, value):
    validations = counting(monkeypatch, Validated, "load")
    Hint(hint, "value").dump(value, SERPENT)
    assert not validations


class Memo(BaseModel):
    text: str


@pytest.mark.parametrize(
    ("hint", "values"),
    [
        (str | int | float | dt.datetime | None, ["tea", 1, 1.5, None]),
        (int | dt.datetime, [1, dt.datetime.min]),
        (Decimal | str, ["1.10"]),
        (Credit | Memo | str, [Credit(amount=1), Memo(text=""), ""]),
    ],
)
def test_pydantic_alone_reads_a_union_whose_data_leaves_no_choice(monkeypatch, hint, values):
    table = pydantic.create_model("Table", cells=(list[hint], ...))
    converter, value = Hint(table, "value"), table(cells=values)
    validations, steps = counting(monkeypatch, Validated, "load"), counting(monkeypatch, Preparation, "prepare")
    assert converter.load(converter.dump(value, SERPENT)) == value
    assert (len(validations), steps) == (1, [])


def test_a_model_without_the_tag_is_none_of_the_alternatives(service):
    pytest.raises(TypeError, service.argument, Card | Bank, Debit(amount=1)).match("none of the classes")


class Paid(msgspec.Struct, tag=True):
    amount: int


class Refunded(msgspec.Struct, tag=True):
    amount: int


def test_a_struct_without_its_tag_is_refused(service):
    pytest.raises(TypeError, service.argument, Paid | Refunded, {"amount": 1}, False).match("required field `type`")


def test_tagged_structs_travel_in_one_pass():
    hint, value = Hint(list[Paid | Refunded | None], "value"), [Paid(1), Refunded(2), None]
    assert hint.load(hint.pack(value)) == value
    pytest.raises(TypeError, Hint(list[Paid | int], "value").load, hint.pack(value)).match(r"value\[1\]")


class Page(BaseModel, typing.Generic[T]):
    items: list[T]


@dataclass
class Envelope(typing.Generic[T]):
    body: T


def test_alternatives_of_one_generic_class(service):
    bank = Bank(amount=5, fee=2)
    assert service.result(Envelope[Card] | Envelope[Bank], Envelope(bank)) == Envelope(bank)
    assert service.result(Page[Card] | Page[Bank], Page(items=[bank])).items == [bank]
    debits = Page(items=[Debit(amount=5)])
    pytest.raises(TypeError, service.argument, Page[Credit] | Page[Debit], debits).match("another alternative")


def test_a_proxy_without_a_class_keeps_the_class_of_the_items(service):
    debits = [Debit(amount=1)]
    try:
        assert service.argument(list[Credit] | list[Debit], debits, with_class=False) == debits
    except TypeError as error:  # only newer versions of serpent name the class of a model
        assert "the model came without its class" in str(error)


class Note(BaseModel):
    amount: int
    text: str


@pytest.mark.parametrize("second", [Bank(amount=1), Note(amount=1, text="")])
def test_a_validator_may_sort_the_values_of_a_union(service, second):
    by_amount = pydantic.AfterValidator(lambda items: sorted(items, key=lambda item: item.amount))
    hint = Annotated[list[Card | type(second)], by_amount]
    assert service.result(hint, [Card(amount=2), second]) == [second, Card(amount=2)]


class Shapes(BaseModel):
    size: tuple[int, int] | list[int]
    prices: set[Decimal] | list[Decimal]


def test_a_list_stays_a_list(service):
    shapes = Shapes(size=[1, 2], prices=[Decimal(2), Decimal(1)])
    assert service.argument(Shapes, shapes) == shapes


@dataclass
class Thread:
    replies: "list[Thread]"


class Comment(BaseModel):
    text: str = ""
    replies: list["Comment"] = []


@pytest.mark.parametrize(
    ("hint", "leaf", "wrap"),
    [
        (Filter, Term(), lambda left: Or(left=left)),
        (Comment, Comment(), lambda reply: Comment(replies=[reply])),
        (Thread, Thread([]), lambda reply: Thread([reply])),
    ],
)
def test_a_deep_tree_arrives(service, hint, leaf, wrap):
    tree = nested(168, leaf, wrap)  # the oldest serpent takes little more
    for got in service.argument(hint, tree), service.result(hint, tree):
        depth = 0
        while below := getattr(got, "left", None) or getattr(got, "replies", None):
            got, depth = below[0] if isinstance(below, list) else below, depth + 1
        assert (depth, got.__class__) == (168, leaf.__class__)


def test_a_set_may_arrive_as_the_list_of_its_union(service):
    hint = pydantic.RootModel[set[int] | list[int]]
    assert sorted(service.argument(hint, hint({2, 10})).root) == [2, 10]


class Code(pydantic.RootModel[str]):
    pass


def test_a_proxy_without_a_class_names_a_root_model():
    data, notes = {"root": "a"}, Notes()
    notes.add_class_name(data, "Code")
    assert Hint(Code | dict[str, str], "value").load(data, notes) == Code("a")


class Kitten(BaseModel):
    kind: Literal["kitten"] = "kitten"


class Puppy(BaseModel):
    kind: Literal["puppy"] = "puppy"


class TersePuppy(Puppy):
    def model_dump(self, **options):
        return super().model_dump(**options | {"exclude_defaults": True})


class SecretPuppy(Puppy):
    kind: Literal["puppy"] = Field("puppy", exclude=True)


class FalseKitten(Kitten):
    kind: Literal["puppy"] = "puppy"


@pytest.mark.parametrize(
    ("hint", "pet"),
    [(Kitten | TersePuppy, TersePuppy()), (Kitten | Puppy, SecretPuppy()), (Kitten | Puppy, FalseKitten())],
)
def test_a_model_that_does_not_write_its_tag_is_refused(service, hint, pet):
    pytest.raises(TypeError, service.argument, hint, pet).match("would arrive as another alternative")


def test_the_first_alternative_needs_no_tag(service):
    assert service.argument(TersePuppy | Term, TersePuppy()) == TersePuppy()


class LastPage(BaseModel):
    rows: list[int]
    total: int


class FirstPage(BaseModel):
    rows: list[int]
    next: str


class PageWithCode(FirstPage):
    @pydantic.field_serializer("next")
    def as_it_is(self, value):
        return value


@pytest.mark.parametrize("first", [FirstPage, PageWithCode])
def test_each_alternative_gets_the_items_of_a_lazy_result(service, first):
    assert service.result(first | LastPage, {"rows": iter([1, 2]), "total": 2}) == LastPage(rows=[1, 2], total=2)
