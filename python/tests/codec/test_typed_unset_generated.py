"""Calling a field unset gets no value past its checks, and costs no valid model its values.

Each kind of default meets each kind of check, in each place that a model can have. pydantic is the oracle: it gets the
same data as a fresh dict.
"""

import copy
import datetime as dt
import itertools
import json
from typing import Annotated

import pydantic
import pytest
from generated_runs import assert_none
from pydantic import BaseModel, Field, field_validator, model_validator
from pyro_cluster._codec import _annotations, _values
from pyro_cluster._codec._notes import Notes
from pyro_cluster._server._expose import Interface
from typed_service import service_class

REFUSED = "refused"
DAY = dt.date(2026, 1, 31)
LIMIT = 100
VALUES = [[], [1], [7], [60], [500], [1, 2, 3], [-5]]


def within_limit(amounts):
    if sum(amounts) > LIMIT:
        raise ValueError("above the limit")
    return amounts


def doubled_in_place(amounts):
    amounts[:] = [2 * amount for amount in amounts]
    return within_limit(amounts)


def popped_if_invalid(data):
    if "amounts" in data:
        data["amounts"] = within_limit(data.pop("amounts"))
    return data


def with_total(model):
    model.total = sum(within_limit(model.amounts))
    return model


def seen_by_sibling(day, info):
    within_limit(info.data.get("amounts", []))
    return day


# Each check is the hint of the field, and more members of the class.
CONSTRAINTS = {
    "length": (Annotated[list[int], Field(min_length=1, max_length=2)], {}),
    "items": (list[pydantic.PositiveInt], {}),
    "optional": (Annotated[list[int], Field(max_length=2)] | None, {}),
}
VALIDATORS = {
    "refusing mark": (Annotated[list[int], pydantic.AfterValidator(within_limit)], {}),
    "clamping mark": (Annotated[list[int], pydantic.AfterValidator(lambda amounts: amounts[:1])], {}),
    "field before": (list[int], {"check": field_validator("amounts", mode="before")(doubled_in_place)}),
    "field after": (list[int], {"check": field_validator("amounts")(doubled_in_place)}),
    "sibling": (list[int], {"check": field_validator("day")(seen_by_sibling)}),
    "model before": (list[int], {"check": model_validator(mode="before")(popped_if_invalid)}),
    "model after": (list[int], {"check": model_validator(mode="after")(with_total)}),
    "post init": (list[int], {"model_post_init": lambda self, context: with_total(self) and None}),
}
CHECKS = CONSTRAINTS | VALIDATORS

_numbers = itertools.cycle(range(10, 20))
VARYING = {"default_factory": lambda: [next(_numbers)]}
FIXED = {
    "constant": {"default": [1]},
    "invalid constant": {"default": [500]},
    "validated constant": {"default": [1], "validate_default": True},
    "empty": {"default_factory": list},
    "function": {"default_factory": lambda: [1]},
}

# Each place makes the hint from the model, puts the model's data into the argument, and finds the model again.
PLACES = {
    "alone": (lambda cls: cls, lambda data: data, lambda got: got),
    "list": (lambda cls: list[cls], lambda data: [data], lambda got: got[0]),
    "union in a model": (
        lambda cls: pydantic.create_model("Outer", inner=(dict[str, cls | int], ...)),
        lambda data: {"inner": {"a": data}},
        lambda got: got.inner["a"],
    ),
}


class Receiver:
    """A typed method for one model. With a strict day, the first attempt at validation always fails."""

    def __init__(self, check, default, place, has_strict_day):
        hint, members = CHECKS[check]
        fields = {"amounts": Field(**default), "day": Field(strict=has_strict_day), "total": 0}
        annotations = {"amounts": hint, "day": dt.date, "total": int}
        self.model = type("Order", (BaseModel,), {"__annotations__": annotations, **fields, **members})
        self.text = f"{place}, strict: {has_strict_day}"

        make_hint, self._put, self._find = PLACES[place]
        self._slot = []
        self._service = service_class(make_hint(self.model), self._slot)()
        self._interface = Interface.of(type(self._service))

    def remotely(self, amounts, is_unset=True, is_from_gateway=False):
        data = {"amounts": amounts, "day": DAY.isoformat()}
        if is_unset:
            data = {"__dict__": data, "__pydantic_fields_set__": ["day"]}
        notes = Notes({_annotations.SHOWN_RESULT: b"take"} if is_from_gateway else {})
        args = _values.load_plain(_values.JSON, json.dumps([self._put(data)]).encode(), notes=notes)
        _, run = self._interface.operation("take", args, {}, notes)
        try:
            run(self._service)
        except TypeError:
            return REFUSED
        return self._find(self._slot.pop())

    def locally(self, **fields):
        try:
            return self.model(day=DAY, **copy.deepcopy(fields))
        except pydantic.ValidationError:
            return REFUSED


def receivers(check, default):
    return [Receiver(check, default, *each) for each in itertools.product(PLACES, (False, True))]


def values_of(model):
    return model if model is REFUSED else dict(model)


@pytest.mark.parametrize("default", FIXED)
@pytest.mark.parametrize("check", CHECKS)
def test_only_the_default_goes_unchecked(check, default):
    declared = Field(**FIXED[default]).get_default(call_default_factory=True)
    faults = []
    for receiver in receivers(check, FIXED[default]):
        without = receiver.locally()
        defaults = [declared] if without is REFUSED else [declared, without.amounts]
        for amounts in VALUES + defaults:
            want = without if amounts in defaults else receiver.locally(amounts=amounts)
            got = receiver.remotely(amounts)
            counts_as_set = got is not REFUSED and "amounts" in got.model_fields_set
            if values_of(got) != values_of(want) or counts_as_set:
                faults.append(f"{receiver.text}: {amounts} gave {got!r}, want {want!r}")
    assert_none(faults)


@pytest.mark.parametrize("check", [*CONSTRAINTS, "sibling", "model before", "model after", "post init"])
def test_a_value_from_a_varying_factory_meets_the_constraints(check):
    for receiver, amounts in itertools.product(receivers(check, VARYING), VALUES):
        assert values_of(receiver.remotely(amounts)) == values_of(receiver.locally(amounts=amounts)), receiver.text


@pytest.mark.parametrize("check", CHECKS)
def test_a_value_from_a_varying_factory_arrives_unchanged_and_unset(check):
    for receiver in receivers(check, VARYING):
        sent = receiver.locally()
        got = receiver.remotely(sent.amounts)
        assert (values_of(got), got.model_fields_set) == (dict(sent), sent.model_fields_set), receiver.text


@pytest.mark.parametrize("how", [{"is_unset": False}, {"is_from_gateway": True}], ids=["dict", "gateway"])
@pytest.mark.parametrize("check", CHECKS)
def test_a_field_that_counts_as_set_is_validated_once(check, how):
    for receiver, amounts in itertools.product(receivers(check, VARYING), VALUES):
        got = receiver.remotely(amounts, **how)
        assert values_of(got) == values_of(receiver.locally(amounts=amounts)), (receiver.text, amounts)
        assert got is REFUSED or "amounts" in got.model_fields_set
