"""The unset fields of a model stay unset wherever the model stands, or the call is refused."""

import contextlib
import dataclasses
import datetime as dt
import enum
import itertools
import math
import typing
import uuid
from decimal import Decimal
from typing import Annotated, Any

import pydantic
import pyro_cluster as pc
import pytest
import typed_service
from pydantic import BaseModel, Field, RootModel
from pyro_cluster._codec._hints import Hint


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


class Patch(BaseModel):
    name: str | None = None
    email: str | None = None
    key: uuid.UUID = Field(default_factory=uuid.uuid4)


class Language(str, enum.Enum):
    GERMAN = "de"
    FRENCH = "fr"


class Aliased(BaseModel):
    patch: Patch = Field(alias="thePatch")


class Pair(typing.NamedTuple):
    patch: Patch


class Boxed(BaseModel):
    """Its data has other keys than its fields."""

    patch: Patch

    @pydantic.model_serializer(mode="wrap")
    def box(self, handler):
        return {"box": handler(self)}

    @pydantic.model_validator(mode="before")
    @classmethod
    def unbox(cls, data):
        return data.get("box", data)


PATCH = Patch(name="bo")
Lower = Annotated[str, pydantic.StringConstraints(to_lower=True)]


@pytest.mark.parametrize(
    ("hint", "value", "find"),
    [
        (dict[str, Patch], {Language.FRENCH: Patch(email=""), Language.GERMAN: PATCH}, lambda got: got["de"]),
        (dict[float, Patch], {1: PATCH}, lambda got: got[1.0]),
        (Annotated[dict[Lower, Patch], Field(min_length=1)], {"A": PATCH}, lambda got: got["a"]),
        (Aliased, {"thePatch": PATCH}, lambda got: got.patch),
        (Pair, (PATCH,), lambda got: got.patch),
        (Patch | list[Patch], (PATCH,), lambda got: got[0]),
        (list[Patch], RootModel[list[Patch]]([PATCH]), lambda got: got[0]),
        (Boxed, Boxed(patch=PATCH), lambda got: got.patch),
    ],
)
def test_a_patch_keeps_its_unset_fields(service, hint, value, find):
    got = find(service.argument(hint, value))
    assert (got.key, got.model_fields_set) == (PATCH.key, {"name"})


def test_the_caller_needs_no_hint_for_the_model(service):
    assert service.argument(list[Patch], [PATCH], client_hint=Any)[0].model_fields_set == {"name"}


def test_unset_fields_without_a_target_are_refused():
    of_release_04 = [[], {"Language.GERMAN": [["email"], {}]}]  # it lists only the keys whose models have any
    with pytest.raises(TypeError, match=r"patches: .*'Language.GERMAN' has unset fields"):
        Hint(dict[str, Patch], "patches").load({"fr": {}, "de": {"email": None}}, unset=of_release_04)


def test_keys_with_the_same_text_are_refused(service):
    patches = {1: PATCH, "1": Patch(email="")}
    pytest.raises(TypeError, service.argument, dict[int | str, Patch], patches).match(r"value\['1'\]: another key")


class Flags(BaseModel):
    values: list[int | bool] = [1]


def test_a_default_that_was_changed_to_an_equal_value_keeps_its_class(service):
    flags = Flags()
    flags.values[0] = True
    assert service.argument(Flags, flags).values[0] is True


class Change(BaseModel, frozen=True):
    price: int = 0
    stock: int = 0


def test_a_root_model_with_a_set_of_models(service):
    changes = RootModel[set[Change]]({Change(price=9), Change(stock=7)})
    got = service.argument(type(changes), changes)
    assert {each: each.model_fields_set for each in got.root} == {each: each.model_fields_set for each in changes.root}


class Filtered(BaseModel):
    patches: list[Patch]

    @pydantic.field_serializer("patches")
    def with_names(self, patches):
        return [patch for patch in patches if patch.name]


class Cached(BaseModel):
    cache: dict[str, Patch] = Field(default={}, exclude=True)

    @pydantic.model_serializer(mode="wrap")
    def unchanged(self, handler):
        return handler(self)


def test_only_excluded_models_may_stay_behind(service):
    filtered = Filtered(patches=[PATCH, Patch()])
    pytest.raises(pc.InvalidArgument, service.argument, Filtered, filtered).match("patches: it would arrive with")
    assert service.argument(Cached, Cached(cache={"a": PATCH})).cache == {}


class Order(BaseModel):
    changes: frozenset[Change]

    @pydantic.field_validator("changes", mode="before")
    @classmethod
    def with_price(cls, changes):
        return [{**change, "price": 1} for change in changes]


class CheckedOrder(BaseModel):
    changes: frozenset[Change]

    @pydantic.model_validator(mode="before")
    @classmethod
    def with_prices(cls, data):
        return {"changes": [change for change in data["changes"] if change.get("price")]}


@pytest.mark.parametrize("cls", [Order, CheckedOrder])
def test_a_validator_gets_the_dicts_of_a_set(service, cls):
    order = cls(changes=[{"price": 9}])
    got = service.argument(cls, order)
    assert got == order
    assert [change.model_fields_set for change in got.changes] == [{"price"}]


@dataclasses.dataclass
class Training:
    model_config: str


def test_a_dataclass_may_have_a_field_that_pydantic_reserves(service):
    assert service.argument(Any, Training("small.yaml"))["model_config"] == "small.yaml"


class Level(BaseModel):
    number: int = 0


@pytest.mark.parametrize("with_class", [True, False])
@pytest.mark.parametrize(
    ("hint", "default"),
    [
        (dt.timedelta, Field(dt.timedelta(0), gt=dt.timedelta(0))),
        (dt.datetime, dt.datetime(2026, 1, 31, tzinfo=dt.UTC)),
        (tuple[int, ...], Field((), min_length=1)),
        (set[str], {"a", "b", "c"}),
        (float, Field(math.nan, gt=0)),
        (str, Field(default_factory=lambda: "", min_length=1)),
        (list[str], Field(default_factory=lambda: ["a"], min_length=2)),
        (Level, Field(default_factory=Level)),
        (Patch, Field(default_factory=Patch)),
        (int, Field(default_factory=lambda fields: fields["page"] + 1)),
    ],
)
def test_a_default_goes_unchecked_in_any_form(service, hint, default, with_class):
    class Search(BaseModel):
        page: int = 1
        other: hint = default

        @pydantic.model_validator(mode="after")
        def has_only_the_page(self):
            assert self.model_fields_set == {"page"}
            return self

    sent = Search(page=2)
    got = service.argument(Search, sent, with_class)
    assert got == sent or math.isnan(got.other)


class Limited(BaseModel, str_max_length=32):
    key: pydantic.UUID4 = Field(default_factory=uuid.uuid4)
    token: str = Field(default_factory=lambda: uuid.uuid4().hex)
    price: Decimal = Field(default_factory=lambda: Decimal(1), decimal_places=2)


@pytest.mark.parametrize("wrong", [{"key": uuid.UUID(int=1)}, {"token": "x" * 33}, {"price": Decimal("0.001")}])
def test_a_scalar_from_a_factory_meets_the_constraints(service, wrong):
    forged = Limited.model_construct(_fields_set=set(), **wrong)
    pytest.raises(TypeError, service.argument, Limited, forged).match(rf"value\.{next(iter(wrong))}")


def is_plain_name(name):
    assert "/" not in name, "it has a slash"
    return name


def is_never_set(value):
    raise ValueError("it cannot be set")


def new_name():
    return uuid.uuid4().hex


@pytest.mark.parametrize("validator", [pydantic.AfterValidator, pydantic.BeforeValidator, pydantic.PlainValidator])
@pytest.mark.parametrize("has_closed_field", [False, True])
@pytest.mark.parametrize("with_class", [True, False])
def test_a_validator_may_reject_what_claims_to_come_from_a_factory(service, validator, has_closed_field, with_class):
    fields = {"folder": (Annotated[str, validator(is_plain_name)], Field(default_factory=new_name))}
    if has_closed_field:
        fields["id"] = Annotated[str, pydantic.AfterValidator(is_never_set)], Field(default_factory=new_name)
    upload = pydantic.create_model("Upload", **fields, __config__={"frozen": True})

    sent = upload()
    got = service.argument(upload, sent, with_class)
    assert (got, got.model_fields_set) == (sent, set())
    forged = upload.model_construct(_fields_set=set(), folder="../etc")
    pytest.raises(TypeError, service.argument, upload, forged, with_class).match(r"value\.folder: .*it has a slash")


def test_a_validator_that_reads_wire_forms_may_reject_such_a_value_too(service):
    def is_recent(text):
        assert text.startswith("2"), "it is too old"
        return text

    hint = Annotated[dt.date, pydantic.BeforeValidator(is_recent)]
    entry = pydantic.create_model("Entry", day=(hint, Field(default_factory=dt.date.today)))
    sent = entry()
    assert service.argument(entry, sent) == sent
    forged = entry.model_construct(_fields_set=set(), day=dt.date(1999, 1, 1))
    pytest.raises(TypeError, service.argument, entry, forged).match("too old")


class Invoice(BaseModel):
    fees: list[int] = Field([], max_length=5)
    tags: typing.Sequence[str] = ("new",)

    def model_post_init(self, context):
        self.fees.append(5)

    @pydantic.field_validator("tags")
    @classmethod
    def shout(cls, tags):
        return [tag.upper() for tag in tags]


def test_an_untouched_model_arrives_as_it_has_made_itself(service):
    assert dict(service.argument(Invoice, Invoice())) == {"fees": [5], "tags": ["new"]}


class Ticket(BaseModel):
    id: pydantic.UUID4 = Field(default_factory=uuid.uuid4)
    level: Level


def unique_and_sorted(tickets):
    assert len({ticket.id for ticket in tickets}) == len(tickets), "an id is used twice"
    return sorted(tickets, key=lambda ticket: ticket.level.number)


def test_a_validator_of_a_list_sees_the_senders_ids(service):
    hint = Annotated[list[Ticket], pydantic.AfterValidator(unique_and_sorted)]
    low, high = (Ticket(level=Level(number=number)) for number in (1, 2))
    assert service.argument(hint, [high, low]) == [low, high]
    pytest.raises(TypeError, service.argument, hint, [low, low]).match("used twice")


@pytest.mark.parametrize("is_valid", [True, False])
def test_a_tree_that_was_built_in_place_takes_few_validations(is_valid):
    made = []

    class Node(BaseModel):
        size: pydantic.PositiveInt = 1
        children: "list[Node | None]" = Field([None], max_length=2)

        def model_post_init(self, context):
            made.append(self)

    depth, hint = 10, Hint(Node, "tree")
    nodes = [Node() for _ in range(depth)]
    for parent, child in itertools.pairwise(nodes):
        parent.children.append(child)
    nodes[-1].size = int(is_valid)
    with contextlib.nullcontext() if is_valid else pytest.raises(TypeError, match="greater than 0"):
        assert hint.load(nodes[0].model_dump(), unset=hint.unset_fields(nodes[0])) == nodes[0]
    assert len(made) < 10 * depth


class Guest(BaseModel):
    id: pydantic.UUID4 = Field(default_factory=uuid.uuid4)
    name: Lower


def test_ids_stay_with_records_that_validation_changes_and_reorders(service):
    hint = Annotated[list[Guest], pydantic.AfterValidator(lambda guests: guests[::-1])]
    guests = [Guest.model_construct(name=name) for name in ("Ann", "Bo")]
    assert {each.name: each.id for each in service.argument(hint, guests)} == {"ann": guests[0].id, "bo": guests[1].id}


@pytest.mark.parametrize(
    ("hint", "factory"), [(uuid.UUID, uuid.uuid4), (dt.timedelta, lambda: dt.timedelta(seconds=uuid.uuid4().time_low))]
)
def test_a_strict_model_below_a_validator_keeps_its_generated_value(service, hint, factory):
    class Line(BaseModel, strict=True):
        key: hint = Field(default_factory=factory)

    class Cart(BaseModel):
        lines: Annotated[list[Line], pydantic.BeforeValidator(lambda lines: lines)]

        def model_post_init(self, context):
            assert len({line.key for line in self.lines}) == len(self.lines), "a key is used twice"

    cart = Cart(lines=[Line()])
    got = service.argument(Cart, cart)
    assert (got, got.lines[0].model_fields_set) == (cart, set())
    cart.lines *= 2
    pytest.raises(TypeError, service.argument, Cart, cart, with_class=False)


class Booking(BaseModel):
    start: dt.date
    end: dt.date = Field(default_factory=lambda fields: fields["start"] + dt.timedelta(days=7))

    def model_post_init(self, context):
        assert self.start < self.end, "it ends before it starts"


def test_the_model_checks_a_default_that_is_derived_from_other_fields(service):
    booking = Booking(start=dt.date(2027, 1, 1))
    booking.start = dt.date(2027, 1, 3)
    assert service.argument(Booking, booking) == booking
    booking.start = dt.date(2027, 3, 1)
    pytest.raises(TypeError, service.argument, Booking, booking).match("ends before it starts")


class ValidatedTickets(RootModel[list[Ticket]]):
    check = pydantic.field_validator("root")(unique_and_sorted)


class HookedTickets(RootModel[list[Ticket]]):
    def model_post_init(self, context):
        unique_and_sorted(self.root)


@dataclasses.dataclass
class PlainTickets:
    root: list[Ticket]

    def __post_init__(self):
        unique_and_sorted(self.root)


@pytest.mark.parametrize("cls", [ValidatedTickets, HookedTickets, PlainTickets])
def test_the_code_of_any_container_sees_the_senders_ids(service, cls):
    class Desk(BaseModel):
        tickets: cls

    desk = Desk(tickets=cls([Ticket(level=Level())]))
    assert service.argument(Desk, desk) == desk
    desk.tickets.root *= 2
    pytest.raises(TypeError, service.argument, Desk, desk).match("used twice")


def test_lists_that_were_filled_in_place_are_validated_once(service):
    made = []

    class Counted(BaseModel):
        def model_post_init(self, context):
            made.append(type(self))

    value = Counted()
    for name in "Parcel", "Pallet", "Truck":
        parts = (list[type(value)], Field(default_factory=list, max_length=5))
        outer = pydantic.create_model(name, __base__=Counted, parts=parts)()
        outer.parts.append(value)
        value = outer
    made.clear()
    assert service.argument(type(value), value) == value
    assert made.count(Counted) == 2  # once at each end


def to_cents(fee):
    return int(fee * 100)


def from_cents(fee):
    return Decimal(fee) / 100 if isinstance(fee, int) else fee


class Fee(BaseModel):
    fee: Decimal = Field(default_factory=lambda: Decimal("2.50"), ge=0)


class FeeWithMethods(Fee):
    write = pydantic.field_serializer("fee")(to_cents)
    read = pydantic.field_validator("fee", mode="before")(from_cents)


class FeeWithMark(BaseModel):
    fee: Annotated[Decimal, pydantic.PlainSerializer(to_cents)] = Field(default_factory=lambda: Decimal("2.50"))
    read = pydantic.field_validator("fee", mode="before")(from_cents)


class FeeWithOwnForm(Fee):
    @pydantic.model_serializer
    def write(self):
        return {"fee": to_cents(self.fee)}

    @pydantic.model_validator(mode="before")
    @classmethod
    def read(cls, data):
        return {key: from_cents(item) for key, item in data.items()}


class Stamped(BaseModel):
    day: dt.date = Field(default_factory=dt.date.today)

    @pydantic.field_serializer("day")
    def write(self, day):
        return f"on {day}"

    @pydantic.field_validator("day", mode="before")
    @classmethod
    def read(cls, day):
        return day.removeprefix("on ")


class Prefixed(BaseModel):
    """Its validator decodes nothing, and so must not change a generated value."""

    token: str = Field(default_factory=lambda: uuid.uuid4().hex)
    write = pydantic.field_serializer("token")(lambda token: token.lower())
    read = pydantic.field_validator("token", mode="before")(lambda token: f"custom-{token}")


class Retyped(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)
    write = pydantic.field_serializer("id")(lambda id: f"{id}")
    read = pydantic.field_validator("id")(lambda id: id.hex)


class ReadOnly(Prefixed):
    @pydantic.field_validator("token", mode="before")
    @classmethod
    def read(cls, token):
        raise ValueError("it cannot be set")


@pytest.mark.parametrize("with_class", [True, False])
@pytest.mark.parametrize("cls", [FeeWithMethods, FeeWithMark, FeeWithOwnForm, Stamped, Prefixed, Retyped, ReadOnly])
def test_a_generated_value_with_a_serializer_arrives_as_it_was(service, cls, with_class):
    sent = cls()
    got = service.argument(cls, sent, with_class)
    assert (got, got.model_fields_set) == (sent, set())


def test_a_generated_value_that_is_refused_does_not_arrive_encoded(service):
    class Minimum(FeeWithMethods):
        fee: Decimal = Field(default_factory=lambda: Decimal(20), ge=10)

    forged = Minimum.model_construct(_fields_set=set(), fee=Decimal(1))
    pytest.raises(TypeError, service.argument, Minimum, forged).match("greater than or equal to 10")


@pytest.mark.parametrize("constraints", [{}, {"max_length": 5}])
@pytest.mark.parametrize(("hint", "default"), [(str, None), (str, 7), (list[str], [None])])
def test_a_factory_may_return_another_type_than_its_hint(service, hint, default, constraints):
    class Job(BaseModel):
        owner: hint = Field(default_factory=lambda: default, **constraints)

    assert service.argument(Job, Job()).owner == default
    assert service.result(Job, Job()).owner == default
    forged = Job.model_construct(_fields_set=set(), owner=8)
    pytest.raises(TypeError, service.argument, Job, forged).match(r"value\.owner")


def test_no_later_attempt_overrules_a_validator_that_reads_wire_forms(service):
    booked = Patch()

    def refuse_booked(patches):
        assert str(booked.key) not in [each.get("key") for each in patches], "it is booked already"
        return patches

    class Batch(BaseModel):
        patches: Annotated[list[Patch], pydantic.BeforeValidator(refuse_booked)]

    pytest.raises(TypeError, service.argument, Batch, Batch.model_construct(patches=[booked])).match("booked already")


@pytest.mark.parametrize("factor", ["1.19", "1.001"])
def test_a_serializer_that_only_formats_lets_no_validator_change_a_generated_value(service, factor):
    class Taxed(Fee):
        write = pydantic.field_serializer("fee")(lambda fee: f"{fee:.2f}")
        add_tax = pydantic.field_validator("fee")(lambda fee: fee * Decimal(factor))

    assert service.argument(Taxed, Taxed()).fee == Decimal("2.50")


class StrictBooking(BaseModel, strict=True):
    start: int
    end: dt.date = Field(default_factory=lambda fields: dt.date(fields["start"], 1, 1))


class ComparedBooking(StrictBooking, strict=False):
    @pydantic.model_validator(mode="before")
    @classmethod
    def check(cls, data):
        assert data.get("end", dt.date.max) > dt.date.min
        return data


@pytest.mark.parametrize("cls", [StrictBooking, ComparedBooking])
def test_a_derived_default_arrives_where_its_wire_form_is_refused(service, cls):
    class Trip(BaseModel):
        part: Annotated[cls | Aliased, pydantic.BeforeValidator(lambda part: part)]

    trip = Trip.model_construct(part=cls(start=2027))
    assert service.argument(Trip, trip) == trip
