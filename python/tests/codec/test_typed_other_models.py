"""A model that stands for another class of record masks and hides its fields, and is then cut down to the hint."""

import collections
import dataclasses
import datetime as dt
import uuid
from typing import Annotated, Any, Generic, NamedTuple, TypeAliasType, TypeVar

import attrs
import msgspec
import pydantic
import pyro_cluster as pc
import pytest
import typed_service
from pydantic import BaseModel, Field, HttpUrl, create_model
from pydantic_core import core_schema
from typing_extensions import TypedDict

T = TypeVar("T")
NUMBER, STARS, URL = "4242424242421234", "****1234", "https://a.example/"


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


def mask(number):
    return "****" + number[-4:]


Masked = Annotated[str, pydantic.PlainSerializer(mask)]


class Shouting(BaseModel):
    name: str = "ANN"

    @pydantic.field_serializer("name")
    def shout(self, name):
        return name.upper()


KINDS = {
    "model": lambda hint: create_model("Out", card=(hint, ...)),
    "model with a serializer": lambda hint: create_model("Out", card=(hint, ...), __base__=Shouting),
    "dataclass": lambda hint: dataclasses.make_dataclass("Out", [("card", hint)]),
    "attrs": lambda hint: attrs.define(type("Out", (), {"__annotations__": {"card": hint}})),
    "struct": lambda hint: msgspec.defstruct("Out", [("card", hint)]),
    "typed dict": lambda hint: TypedDict("Out", {"card": hint}),
    "named tuple": lambda hint: NamedTuple("Out", [("card", hint)]),
}


def source(hint, value):
    return create_model("Source", card=(hint, ...), password=(str, "hash"))(card=value)


class ByMethod(BaseModel):
    card: str = NUMBER

    @pydantic.field_serializer("card")
    def masked(self, card):
        return mask(card)


class AsAWhole(BaseModel):
    card: str = NUMBER

    @pydantic.model_serializer
    def masked(self):
        return {"card": mask(self.card), "password": "hash"}


class Key:
    def __init__(self, text):
        self.text = text

    @classmethod
    def __get_pydantic_core_schema__(cls, *_):
        dump = core_schema.plain_serializer_function_ser_schema(lambda key: key.text)
        return core_schema.no_info_plain_validator_function(cls, serialization=dump)


@dataclasses.dataclass
class MaskedNumber:
    number: Masked


class Number(BaseModel):
    number: str


class UserOut(BaseModel):
    name: str


class User(UserOut):
    password: str = "hash"


SOURCES = {
    "optional": (source(Masked | None, NUMBER), str, STARS),
    "list": (source(list[Masked], [NUMBER]), list[str], [STARS]),
    "alias": (source(TypeAliasType("Card", Masked), NUMBER), str, STARS),
    "method": (ByMethod(), str, STARS),
    "whole": (AsAWhole(), str, STARS),
    "in a dataclass": (source(MaskedNumber, MaskedNumber(NUMBER)), Number, {"number": STARS}),
    "in a model": (source(ByMethod, ByMethod()), KINDS["model"](str) | None, {"card": STARS}),
    "url": (source(HttpUrl, URL), str, URL),
    "url in any": (source(dict[str, Any], {"a": HttpUrl(URL)}), dict[str, Any], {"a": URL}),
    "own class": (source(Key, "abc"), str, "abc"),
    "subclass for any": (source(UserOut, User(name="ann")), Any, {"name": "ann"}),
}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("case", SOURCES)
def test_a_model_dumps_itself_for_every_kind_of_record(service, kind, case):
    value, hint, expected = SOURCES[case]
    got = service.result(KINDS[kind](hint), value, with_class=False)
    if kind == "named tuple":
        assert list(got) == [expected]
    else:
        assert got.pop("name", "ANN") == "ANN"
        assert got == {"card": expected}


@pytest.mark.parametrize("kind", KINDS)
def test_an_excluded_field_stays_at_the_server(service, kind):
    value = source(Annotated[str, Field(exclude=True)], NUMBER)
    pytest.raises(pc.PyroError, service.result, KINDS[kind](str), value, False).match("card")


def test_the_hint_still_masks_what_the_model_does_not(service):
    value = create_model("Source", card=(str, NUMBER), site=(HttpUrl, HttpUrl(URL)))()
    hint = create_model("Out", card=(Annotated[str, pydantic.AfterValidator(mask)], ...), site=(str, ...))
    assert service.result(hint, value, with_class=False) == {"card": STARS, "site": URL}


def test_a_computed_field_and_a_root_model_are_masked(service):
    class Computed(BaseModel):
        @pydantic.computed_field
        @property
        def card(self) -> Masked:
            return NUMBER

    assert service.result(KINDS["dataclass"](str), Computed()).card == STARS
    assert service.result(list[str], pydantic.RootModel[list[Masked]]([NUMBER])) == [STARS]


@pydantic.dataclasses.dataclass
class Page(Generic[T]):
    items: list[T]


def test_a_generic_dataclass_of_pydantic_is_cut_down(service):
    page, expected = Page([User(name="ann")]), {"items": [{"name": "ann"}]}
    assert service.result(Page[UserOut], page, with_class=False) == expected
    assert service.result(list[Page[UserOut]], [page], with_class=False) == [expected]


@pytest.mark.parametrize("base", [KINDS["attrs"](str), KINDS["struct"](str)])
def test_a_record_that_pydantic_does_not_know_is_cut_down_in_a_model(service, base):
    full = type(base)("Full", (base,), {"__annotations__": {"password": str}})
    full = attrs.define(full) if attrs.has(base) else full
    box = create_model("Box", item=(base, ...), __config__={"arbitrary_types_allowed": True})
    assert service.result(box, box(item=full("1", "hash")), with_class=False) == {"item": {"card": "1"}}


class Patch(BaseModel):
    x: int | None = None
    y: int = 5


class Groups(BaseModel):
    groups: collections.defaultdict[str, list[Patch]] = Field(default_factory=lambda: collections.defaultdict(list))


def test_a_defaultdict_in_a_model(service):
    got = service.argument(Groups, Groups(groups={"a": [Patch(x=1)]}))
    assert (got.groups["a"][0].model_fields_set, got.groups["b"]) == ({"x"}, [])

    unset = Groups()
    unset.groups["a"].append(Patch())
    got = service.argument(Groups, unset)
    assert (got.groups["a"], got.groups["b"]) == ([Patch()], [])

    returned = {"groups": {"a": [{"x": 1, "password": "hash"}]}}
    assert service.result(Groups, returned, with_class=False) == {"groups": {"a": [{"x": 1, "y": 5}]}}


@pydantic.dataclasses.dataclass(unsafe_hash=True)
class Job:
    name: str
    id: uuid.UUID = dataclasses.field(init=False, default_factory=uuid.uuid4)
    status: str = dataclasses.field(init=False, default="new")


def test_a_dataclass_of_pydantic_keeps_its_fields_with_init_false(service):
    done, new = Job("a"), Job("a")
    done.status = "done"
    queue = create_model("Queue", jobs=(dict[str, Job | None], ...), waiting=(set[Job], ...))
    cases = [(Job, done), (list[Job], [done, new]), (queue, queue(jobs={"a": done}, waiting={done, new}))]
    for hint, value in cases:
        assert service.argument(hint, value) == value
        assert service.result(hint, value) == value


def test_an_aware_datetime_in_the_place_of_a_text(service):
    note = KINDS["dataclass"](str)
    assert service.result(note, note(dt.datetime(2026, 1, 1, tzinfo=dt.UTC))).card == "2026-01-01T00:00:00Z"


def test_the_dump_of_a_model_is_not_encoded_again(service):
    cls = create_model("File", data=(pydantic.Base64Bytes, ...), texts=(list[pydantic.Base64Str] | None, ...))
    file = cls(data=b"YWJjZA==", texts=["YWJjZA=="])
    assert service.result(cls, file.model_dump()) == service.argument(cls, file.model_dump()) == file


class Square(BaseModel):
    width: int

    @pydantic.computed_field
    @property
    def area(self) -> int:
        return self.width**2


@dataclasses.dataclass
class SquareOut:
    width: int
    area: int = 0


@pytest.mark.parametrize("mark", [pydantic.SerializeAsAny, pydantic.SkipValidation, pydantic.InstanceOf])
def test_a_nested_model_keeps_its_computed_fields(service, mark):
    returned = source(mark[Square], Square(width=2))
    assert service.result(KINDS["dataclass"](SquareOut), returned).card == SquareOut(2, 4)
