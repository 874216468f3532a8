"""A record arrives as it was sent, or its sender gets an error: its own code runs again, and its fields are renamed."""

import collections
import copy
import dataclasses
import datetime as dt
import itertools
import math
import uuid
import zoneinfo
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Annotated, Any

import attrs
import msgspec
import pydantic
import pyro_cluster as pc
import pytest
import typed_service
from pydantic import AfterValidator, AliasChoices, BaseModel, Field, create_model
from typed_service import TIMEOUT

CHANGED = "it would arrive with another value"


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


def add_fee(self, *_):
    self.total += 5


def init_with_fee(self, total):
    BaseModel.__init__(self, total=total + 5)


def define(*bases, **members):
    return type(bases[0] if bases else object)("Order", bases, {"__annotations__": {"total": float}, **members})


class Charged(collections.namedtuple("Charged", "total")):
    def __new__(cls, total):
        return super().__new__(cls, total + 5)


WITH_FEE = {
    "dataclass": dataclass(define(__post_init__=add_fee)),
    "without equality": dataclass(eq=False)(define(__post_init__=add_fee)),
    "always equal": dataclass(eq=False)(define(__post_init__=add_fee, __eq__=lambda *_: True)),
    "attrs": attrs.define(define(__attrs_post_init__=add_fee)),
    "struct": define(msgspec.Struct, __post_init__=add_fee),
    "named tuple": Charged,
    "model_post_init": define(BaseModel, model_post_init=add_fee),
    "__init__": define(BaseModel, __init__=init_with_fee),
    "pydantic dataclass": pydantic.dataclasses.dataclass(define(__post_init__=add_fee)),
}


@pytest.mark.parametrize("total", [100, 100.0])
@pytest.mark.parametrize("kind", WITH_FEE)
def test_a_hook_that_changes_a_record_again_is_an_error(service, cluster, kind, total):
    cls = WITH_FEE[kind]
    order = cls(total=total)
    for serializer in None, "json":
        with pytest.raises(pc.InvalidArgument, match=rf"take\(\) argument value\[0\]\.total: {CHANGED}"):
            service.argument(list[cls], [order], serializer=serializer)
    pytest.raises(pc.PyroError, service.result, cls, order).match(r"give ran, but cannot return its result\.total")
    pytest.raises(pc.InvalidArgument, cluster.broadcast, "orders", order, type=cls).match(rf"data\.total: {CHANGED}")
    assert order.total == 105


def test_a_hook_is_noticed_in_any_place(service):
    cls = WITH_FEE["without equality"]
    box = create_model("Box", order=(cls, ...))
    places = [(set[cls], {cls(1)}), (box, box(order=cls(1))), (cls | dt.date | dt.datetime, cls(1))]
    for hint, value in places:
        pytest.raises(pc.InvalidArgument, service.argument, hint, value).match(CHANGED)


@dataclass
class Greedy:
    log: list[str]
    raw: bytearray
    more: Any

    def __post_init__(self):
        self.log.append("made")
        self.raw.append(1)
        self.more["made"].append(1)


def test_reading_back_leaves_the_senders_value_alone(service):
    value = Greedy([], bytearray(), {"made": []})
    before = copy.deepcopy(value)
    errors = pytest.raises(pc.InvalidArgument, service.argument, Greedy, value).value.errors
    assert [error["path"] for error in errors] == ["value.log", "value.raw", "value.more"]
    assert value == before


@dataclass(eq=False)
class Part:
    sizes: set[int]


NUMBERS = itertools.count()


@dataclass
class Tidy:
    name: str
    ratio: float
    price: Decimal
    tags: list[str]
    part: Part
    more: Any
    code: Annotated[str, AfterValidator(str.upper)]
    salted: Annotated[str, AfterValidator(lambda text: f"{text}{uuid.uuid4()}")]
    number: int = field(init=False)

    def __post_init__(self):
        if self.price < 0:
            raise ValueError("the price is negative")
        self.name = self.name.strip()
        self.number = next(NUMBERS)


@pytest.mark.parametrize("serializer", [None, "json"])
def test_a_hook_that_checks_tidies_or_derives_is_no_change(service, serializer):
    more = {1: {10, 3, 2}, "at": (dt.date.min, Part({9, 1, 17}))}
    sent = Tidy(" tea ", math.nan, 0.1, ("a",), Part({8, 0, 16}), more, "x", "y")
    got = service.argument(Tidy, sent, serializer=serializer)
    assert (got.name, got.price, got.code, got.number) == ("tea", Decimal("0.1"), "X", sent.number)
    unsalted = dataclasses.make_dataclass("Tidy", [("salted", str)], bases=(Tidy,))
    assert service.result(unsalted, sent).tags == ["a"]


def test_the_forms_of_json_are_no_change(service):
    cls = dataclasses.make_dataclass("Parcel", [("more", Any)], namespace={"__post_init__": lambda self: None})
    assert service.argument(cls, cls({1: b"a"}), serializer="json").more == {"1": "YQ=="}


@pytest.mark.parametrize("kind", ["dataclass", "struct", "model_post_init"])
def test_a_dict_meets_the_hook_once(service, kind):
    assert service.argument(WITH_FEE[kind], {"total": 100}).total == 105


def test_a_model_with_only_a_private_attribute_is_not_read_back(service):
    made = []

    class Cached(BaseModel):
        _cache: list = pydantic.PrivateAttr(default_factory=lambda: made.append(1))

    service.argument(Cached, Cached())
    assert len(made) == 2


# Validators among the methods of a standard dataclass


@dataclass
class Payment:
    price: Decimal
    currency: str = "eur"

    @pydantic.field_validator("price")
    @classmethod
    def check_price(cls, price):
        assert price > 0, "it must be positive"
        return price

    @pydantic.model_validator(mode="after")
    def check_currency(self):
        assert self.currency == "eur" or self.price < 100, "too much"
        return self

    tidy = pydantic.field_validator("currency", mode="before")(lambda currency: currency.lower())


class Inherited(Payment):
    pass


@pytest.mark.parametrize("cls", [Payment, Inherited])
def test_a_standard_dataclass_with_validators_is_refused(service, cluster, cls):
    advice = rf"validators of {cls.__name__} would not run.*__post_init__.*pydantic.dataclasses.dataclass"
    for hint in cls, list[cls | None], dataclasses.make_dataclass("Order", [("payment", cls)]):
        pytest.raises(TypeError, service.argument, hint, None).match(advice)
        pytest.raises(TypeError, cluster.subscribe, "payments", type=hint).match(advice)


def test_such_validators_run_where_pydantic_makes_the_class(service):
    advised = pydantic.dataclasses.dataclass(type("Charge", (Payment,), {}))
    ways = [
        (advised, lambda data: data),
        (create_model("Order", payment=(Payment, ...)), lambda data: {"payment": data}),
        (tuple[Payment, zoneinfo.ZoneInfo], lambda data: [data, "UTC"]),
    ]
    for hint, around in ways:
        assert "'usd'" in repr(service.argument(hint, around({"price": "2.50", "currency": "USD"}), False))
        pytest.raises(pc.InvalidArgument, service.argument, hint, around({"price": "-1"}), False).match("positive")


def test_a_model_refuses_a_dataclass_whose_validators_it_would_skip(service):
    charge = dataclasses.make_dataclass("Charge", [("fee", int, field(default=0, init=False))], bases=(Payment,))
    order = create_model("Order", charge=(charge, ...))
    pytest.raises(TypeError, service.argument, order, None).match("validators of Charge would not run")


# Renamed fields


def move(self):
    if self.amount is not None:
        self.cents, self.amount = self.amount, None


def refund(*bases, amount=False, **members):
    hints = {"cents": int, "amount": int | None} if amount else {"cents": int}
    members = {"__annotations__": hints, "cents": 0, **members, **({"amount": None} if amount else {})}
    return type(bases[0] if bases else object)("Refund", bases, members)


BOTH_NAMES = Field(0, validation_alias=AliasChoices("cents", "amount"))
KEEP, ALIAS = "keep `amount` as a field .* `cents` in ", r"validation_alias=AliasChoices\('cents', 'amount'\)"
# The class after the rename, its error's advice, and the class that follows the advice.
RENAMED = {
    "dataclass": (dataclass(refund()), KEEP + "__post_init__", dataclass(refund(amount=True, __post_init__=move))),
    "attrs": (
        attrs.define(refund()),
        KEEP + "__attrs_post_init__",
        attrs.define(refund(amount=True, __attrs_post_init__=move)),
    ),
    "struct": (refund(msgspec.Struct), KEEP + "__post_init__", refund(msgspec.Struct, amount=True, __post_init__=move)),
    "model": (refund(BaseModel), ALIAS, refund(BaseModel, cents=BOTH_NAMES)),
    "pydantic dataclass": (
        pydantic.dataclasses.dataclass(refund()),
        ALIAS,
        pydantic.dataclasses.dataclass(refund(cents=BOTH_NAMES)),
    ),
}
Old = dataclasses.make_dataclass("Refund", [("amount", int, 0)])


@pytest.mark.parametrize("kind", RENAMED)
def test_a_renamed_field_is_refused_with_advice_that_works(service, cluster, kind):
    new, advice, mended = RENAMED[kind]
    with pytest.raises(pc.InvalidArgument, match=rf"value\[1\]: .* `amount` and lacks `cents`.*{advice}"):
        service.argument(list[new], [{"cents": 1}, Old(2500)], client_hint=list[Any])
    pytest.raises(pc.SerializeError, service.result, Old, Old(2500), client_hint=new).match(advice)
    with cluster.subscribe("refunds", type=new) as refused, cluster.subscribe("refunds", type=mended) as read:
        cluster.broadcast("refunds", Old(2500), type=Old)
        pytest.raises(pc.SerializeError, lambda: refused.get(TIMEOUT).data).match(advice)
        assert read.get(TIMEOUT).data.cents == 2500
    assert service.argument(mended, Old(2500), client_hint=Old).cents == 2500
    assert service.argument(mended, mended(cents=7)) == mended(cents=7)


@pytest.mark.parametrize("kind", RENAMED)
def test_the_advice_also_works_within_a_model(service, kind):
    new, advice, mended = RENAMED[kind]
    refused, read = (
        create_model("Batch", refunds=(list[cls], ...), __config__={"arbitrary_types_allowed": True})
        for cls in (new, mended)
    )
    data = {"refunds": [{"amount": 2500}]}
    pytest.raises(pc.InvalidArgument, service.argument, refused, data, False).match(rf"refunds\[0\]: .*{advice}")
    assert service.argument(read, data, False).refunds[0].cents == 2500


IGNORE = {"extra": "ignore"}
VIEWS = {
    "dataclass": dataclass(refund(__pydantic_config__=IGNORE)),
    "attrs": attrs.define(refund(__pydantic_config__=IGNORE)),
    "struct": refund(msgspec.Struct, __pydantic_config__=IGNORE),
    "model": refund(BaseModel, model_config=IGNORE),
    "pydantic dataclass": pydantic.dataclasses.dataclass(refund(__pydantic_config__=IGNORE)),
}


@pytest.mark.parametrize("kind", VIEWS)
def test_a_class_that_ignores_extra_fields_is_never_taken_for_renamed(service, cluster, kind):
    view = VIEWS[kind]
    setting = "model_config" if kind == "model" else "__pydantic_config__"
    refusal = pytest.raises(pc.InvalidArgument, service.argument, RENAMED[kind][0], {"amount": 1}, False)
    assert f'`{setting} = {{"extra": "ignore"}}`' in str(refusal.value)

    assert service.argument(view, Old(2500), client_hint=Old) == view()
    assert service.result(Old, Old(2500), client_hint=view) == view()
    batch = create_model("Batch", refund=(view, ...), __config__={"arbitrary_types_allowed": True})
    assert service.argument(batch, {"refund": {"amount": 1}}, False).refund == view()
    with cluster.subscribe("refunds", type=view) as events:
        cluster.broadcast("refunds", Old(2500), type=Old)
        assert events.get(TIMEOUT).data == view()


def test_a_field_that_a_model_refuses_is_not_logged_as_dropped(service, caplog):
    closed = create_model("Closed", cents=(int, ...), __config__={"extra": "forbid"})
    data = {"cents": 1, "note": ""}
    pytest.raises(pc.InvalidArgument, service.argument, closed, data, False).match("Extra inputs")
    assert "dropped" not in caplog.text
    assert service.result(dict, data, client_hint=closed) == closed(cents=1)
    assert "dropped" in caplog.text


def reading_first(change):
    """Return models in which each kind of early code gets the data of a refund, with the way to their refund."""
    before = pydantic.model_validator(mode="before")(classmethod(lambda cls, data: change(data)))
    around = pydantic.model_validator(mode="wrap")(classmethod(lambda cls, data, handler: handler(change(data))))
    marked = [Annotated[RENAMED[kind][0], pydantic.BeforeValidator(change)] for kind in ("model", "dataclass")]
    init = refund(BaseModel, __init__=lambda self, **data: BaseModel.__init__(self, **change(data)))
    return [refund(BaseModel, read=before), refund(BaseModel, read=around), *marked, init]


@pytest.mark.parametrize("amount", [0, 2500])
def test_a_validator_may_read_the_old_name(service, amount):
    for change in (lambda data: {"cents": data.pop("amount")}), (lambda data: data | {"cents": data["amount"]}):
        for hint in reading_first(change):
            assert service.argument(hint, {"amount": amount}, False).cents == amount


def test_a_validator_may_drop_an_old_field(service):
    for hint in reading_first(lambda data: {})[:-1]:
        assert service.argument(hint, {"amount": 1}, False).cents == 0


def test_a_validator_that_ignores_the_old_name_is_no_excuse(service):
    for hint in reading_first(lambda data: data):
        pytest.raises(pc.InvalidArgument, service.argument, hint, {"amount": 1}, False).match("as after a rename")


def test_an_alias_of_a_dataclass_within_a_model_is_no_rename(service):
    inner = dataclasses.make_dataclass("Refund", [("cents", Annotated[int, Field(alias="amount")], 0)])
    batch = create_model("Batch", refund=(inner, ...))
    assert service.argument(batch, {"refund": {"amount": 5}}, False).refund.cents == 5


def test_a_model_that_forbids_extra_fields_notices_a_rename_in_a_result(service):
    new = create_model("Refund", cents=(int, 0), __config__={"extra": "forbid"})
    pytest.raises(pc.SerializeError, service.result, Old, Old(2500), client_hint=new).match("as after a rename")


@pytest.mark.parametrize("kind", RENAMED)
def test_an_http_caller_may_add_and_omit_fields(service, kind):
    assert service.argument_by_http(RENAMED[kind][0], {"amount": 1}).cents == 0


# Floats that JSON cannot write


@pytest.mark.parametrize("text", ["NaN", "Infinity", "-Infinity"])
def test_a_float_takes_the_text_of_a_number_that_is_not_finite(service, text):
    for hint in float, float | None, float | int, float | dt.date, pydantic.StrictFloat:
        assert repr(service.argument(hint, text, False)) == repr(float(text))
        assert repr(service.argument(list[hint], [text], False)) == repr([float(text)])
        record = dataclasses.make_dataclass("Limit", [("value", hint)])
        models = [create_model("Limit", value=(hint, ...), __config__={"strict": each}) for each in (False, True)]
        for cls in record, *models:
            assert repr(service.argument(cls, {"value": text}, False).value) == repr(float(text))
    for hint in float | str, str | float:
        assert service.argument(hint, text, False) == text
        assert service.argument(create_model("Limit", value=(hint, ...)), {"value": text}, False).value == text
    assert type(service.argument(float | Decimal, text, False)) is Decimal


@pytest.mark.parametrize(
    ("hint", "text"), [(float, "nan"), (float, "1.5"), (int, "NaN"), (pydantic.FiniteFloat, "NaN")]
)
def test_no_other_text_is_a_float(service, hint, text):
    pytest.raises(pc.InvalidArgument, service.argument, hint, text, False)


@dataclass
class Tagged:
    tags: list[int]
    direction: tuple[float, float]

    def __post_init__(self):
        length = math.hypot(*self.direction)
        self.tags, self.direction = list(set(self.tags)), tuple(each / length for each in self.direction)


@dataclass
class Reversed:
    steps: list[str]

    def __post_init__(self):
        self.steps = self.steps[::-1]


def test_the_order_of_a_set_and_rounding_are_no_change(service):
    sent = Tagged([7, 15], (1, 1))
    assert Tagged(sent.tags, sent.direction).tags != sent.tags
    assert sorted(service.argument(Tagged, sent).tags) == [7, 15]
    pytest.raises(pc.InvalidArgument, service.argument, Reversed, Reversed(list("abcdefghijklmnop"))).match(CHANGED)
