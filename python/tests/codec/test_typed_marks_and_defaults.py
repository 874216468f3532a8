"""What a comparison with the releases cannot show: defaults that they refuse, and marks that they ignore."""

import dataclasses
import sys
import typing
from decimal import Decimal
from typing import Annotated

import annotated_types
import msgspec
import pytest
from pydantic import BaseModel, Field, field_validator, model_validator
from pyro_cluster._codec._hints import Hint
from pyro_cluster._codec._shapes._shape import Role
from pyro_cluster._codec._values import SERPENT


def arrived(hint, value):
    converter = Hint(hint, "value")
    return converter.load(converter.dump(value, SERPENT, Role.ARGUMENT), unset=converter.unset_fields(value))


def record_with(hint):
    return dataclasses.make_dataclass("Record", [("field", hint)])


class Order(BaseModel):
    discount: Decimal = 0
    count: int = None
    fee: Decimal = 0

    @field_validator("fee")
    @classmethod
    def is_given(cls, fee):
        assert fee, "it may be omitted, but not zero"
        return fee


def test_defaults_are_converted_beside_those_that_are_invalid():
    got = arrived(Order, Order())
    assert (repr(got.discount), got.count, got.fee, got.model_fields_set) == ("Decimal('0')", None, 0, set())


class Patch(BaseModel):
    rate: float = Field(0, ge=0)

    @model_validator(mode="after")
    def is_empty(self):
        self.__dict__["seen"] = set(self.model_fields_set)
        return self


def test_a_model_validator_sees_a_converted_default_as_unset():
    got = arrived(Patch, Patch())
    assert (repr(got.rate), got.seen) == ("0.0", set())


class Address(typing.TypedDict):
    city: str


@pytest.mark.parametrize(
    ("hint", "valid", "invalid"),
    [
        (Annotated[list[Address], Field(min_length=1)], [{"city": "Rome"}], [[], [{"city": 1}]]),
        (Annotated[int, msgspec.Meta(gt=0), Field(lt=9)], 1, [0, 9]),
        (Annotated[str, msgspec.Meta(max_length=2), Field(pattern="^a")], "ab", ["abc", "b"]),
    ],
)
def test_the_constraints_of_both_libraries_are_checked(hint, valid, invalid):
    record = record_with(hint)
    assert arrived(record, record(valid)) == record(valid)
    for value in invalid:
        pytest.raises(TypeError, arrived, record, record(value)).match(r"value\.field")


def test_without_pydantic_a_field_is_served_with_a_warning(monkeypatch, caplog):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    hint = Annotated[int, annotated_types.Gt(0)]
    record = record_with(hint)
    assert Hint(record, "value").load({"field": 1}) == record(1)
    assert "not checked" in caplog.text
    pytest.raises(TypeError, Hint, hint, "value").match("without pydantic")
