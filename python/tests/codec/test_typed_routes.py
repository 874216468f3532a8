"""A value of its hint's class arrives the same by each route: packed, as serpent, and through the shapes.

The first two let msgspec convert a whole value in one pass, which is right only where it agrees with the shapes.
"""

import collections
import contextlib
import dataclasses
import datetime
import enum
import functools
import typing
from collections import abc

import generated_hints
import hypothesis
import msgspec
import pyro_cluster as pc
import pytest
from generated_runs import SEED, Comparison, assert_none
from pyro_cluster._codec import _packed, _serpent, _values
from pyro_cluster._codec._hints import Hint
from pyro_cluster._codec._shapes._shape import Role

REFUSED = object()


def as_dataclass(hint):
    cls = dataclasses.make_dataclass("Record", [("field", hint)])
    return cls, cls


def as_struct(hint):
    cls = msgspec.defstruct("Record", [("field", hint)])
    return cls, cls


def as_items(origin, make=list):
    return lambda hint: (origin[hint], lambda value: make([value]))


def as_entries(origin, key, make=dict):
    return lambda hint: (origin[type(key), hint], lambda value: make({key: value}))


# Each takes a hint. It returns a hint around that one, and a function that puts a value into it.
CONTAINERS = {
    "optional": lambda hint: (typing.Optional[hint], lambda value: value),  # noqa: UP045 (a hint may lack the operator)
    "struct": as_struct,
    "list": as_items(list),
    "tuple": as_items(tuple, tuple),
    "deque": as_items(collections.deque, collections.deque),
    "Iterable": as_items(abc.Iterable),
    "typing.Iterable": as_items(typing.Iterable),
    "Collection": as_items(abc.Collection),
    "Sequence": as_items(abc.Sequence),
    "MutableSequence": as_items(abc.MutableSequence),
    "dict": as_entries(dict, "key"),
    "Mapping": as_entries(abc.Mapping, 7),
    "MutableMapping": as_entries(abc.MutableMapping, "key"),
    "OrderedDict": as_entries(collections.OrderedDict, "key", collections.OrderedDict),
}


@functools.cache
def leaves():
    """Return each hint without parts, with a few of its values."""

    def draw(strategy):
        found = []

        @hypothesis.seed(SEED)
        @hypothesis.settings(max_examples=6, database=None, deadline=None, suppress_health_check=hypothesis.HealthCheck)
        @hypothesis.given(strategy)
        def collect(value):
            found.append(value)

        collect()
        return found

    return [(kind, draw(kind.values)) for kind in generated_hints.LEAVES + generated_hints.LEAVES_OUTSIDE_MODELS]


def as_serpent(hint, value, role):
    payload = _serpent.dump(hint.dump(value, _values.SERPENT, role), bytes_repr=True)
    return _values.load_plain(_values.SERPENT, payload)


def packed(hint, value, role):
    return hint.pack(value, role is Role.RESULT) or as_serpent(hint, value, role)


def arrival(write, sender, receiver, value, role):
    try:
        return receiver.load(write(sender, value, role), role=role)
    except pc.InvalidArgument:
        return REFUSED


def differences(annotation, values, role, expected=None):
    usual, by_shapes = Hint(annotation, "value"), Hint(annotation, "value")
    by_shapes._one_pass = None
    routes = {
        "packed": (packed, usual, usual),
        "packed for the shapes": (packed, usual, by_shapes),
        "serpent": (as_serpent, usual, usual),
        "shapes": (as_serpent, by_shapes, by_shapes),
    }
    same = Comparison(with_unset=False, has_union=False).same
    for value, valid in zip(values, expected or values, strict=True):
        want = REFUSED if str(generated_hints.VIOLATION) in repr(value) else valid
        for name, route in routes.items():
            got = arrival(*route, value, role)
            if not same(want, got):
                yield f"{name}: {value!r} arrived as {got!r}"


@pytest.mark.parametrize("role", [Role.ARGUMENT, Role.RESULT])
@pytest.mark.parametrize("container", CONTAINERS)
def test_all_routes_agree(container, role):
    faults = []
    for kind, values in leaves():
        for inner, outer in (CONTAINERS[container], as_dataclass), (as_dataclass, CONTAINERS[container]):
            inner_hint, put_inside = inner(kind.hint)
            hint, put_outside = outer(inner_hint)
            faults += differences(hint, [put_outside(put_inside(value)) for value in values], role)
    assert_none(faults)


@pytest.mark.parametrize("role", [Role.ARGUMENT, Role.RESULT])
@pytest.mark.parametrize("as_record", [as_dataclass, as_struct])
def test_all_routes_agree_on_a_dict_for_a_record(as_record, role):
    faults = []
    for kind, values in leaves():
        record, make = as_record(kind.hint)
        dicts, records = [[{"field": value}] for value in values], [[make(value)] for value in values]
        faults += differences(list[record], dicts, role, records)
    assert_none(faults)


@pytest.mark.parametrize("role", [Role.ARGUMENT, Role.RESULT])
def test_one_pass_does_not_change_a_dict_with_a_value_of_another_type(role):
    def outcome(write, sender, value):
        with contextlib.suppress(pc.InvalidArgument):
            data = write(sender, value, role)
            return repr(sender.load(data, role=role)), repr(_packed.expand(data))  # with and without the class
        return REFUSED

    faults = []
    for kind, _ in leaves():
        record, _ = as_dataclass(kind.hint)
        usual, by_shapes = Hint(record, "value"), Hint(record, "value")
        by_shapes._one_pass = None
        for _, values in leaves():
            value = {"field": values[-1]}
            got, want = outcome(packed, usual, value), outcome(as_serpent, by_shapes, value)
            if got != want:
                faults.append(f"{kind.hint}: {value!r} arrived as {got!r}, and not as {want!r}")
    assert_none(faults)


@pytest.mark.parametrize("is_result", [False, True])
def test_only_dicts_with_the_keys_of_their_record_take_one_pass(is_result):
    record, _ = as_dataclass(str)
    hint = Hint(list[record], "value")
    assert hint.load(hint.pack([{"field": "a"}], is_result)) == [record("a")]
    for other in {}, {"password": "b"}, {"field": "a", "password": "b"}:
        assert hint.pack([{"field": "a"}, other], is_result) is None


def test_a_dict_cannot_carry_a_record_out_in_place_of_a_text():
    record, _ = as_dataclass(str)

    class Member(record, enum.Enum):
        ONLY = "secret"

    holder = enum.Enum("Holder", {"ONLY": record("secret")})
    for hidden in record("secret"), Member.ONLY, holder.ONLY:
        with pytest.raises(pc.InvalidArgument, match="does not have the form of its hint"):
            packed(Hint(record, "value"), {"field": hidden}, Role.RESULT)


@pytest.mark.parametrize("role", [Role.ARGUMENT, Role.RESULT])
@pytest.mark.parametrize(
    ("hint", "value", "want"),
    [
        pytest.param(bytes, memoryview(b"abcd")[::2], b"ac", id="view with gaps"),
        pytest.param(int, enum.Enum("Period", {"DAY": datetime.timedelta(days=1)}).DAY, 86400, id="enum of durations"),
    ],
)
def test_a_value_that_one_pass_cannot_write_takes_the_shapes(hint, value, want, role):
    record, _ = as_dataclass(hint)
    both_ends = Hint(record, "value")
    assert arrival(packed, both_ends, both_ends, {"field": value}, role) == record(want)


def test_a_text_that_is_no_unicode_is_an_invalid_argument():
    record, _ = as_dataclass(int)
    pytest.raises(pc.InvalidArgument, Hint(record, "value").load, {"field": "\ud800"}).match(r"value\.field")
