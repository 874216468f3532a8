"""Draws the cases for a run of generated typed calls, and compares what has arrived with what was sent."""

import collections
import dataclasses
import datetime as dt
import enum
import itertools
import os

import attrs
import generated_hints
import hypothesis
import numpy
import pydantic
from generated_hints import Language

COUNT = int(os.environ.get("PCLUSTER_TEST_HINTS", "150"))
SEED = int(os.environ.get("PCLUSTER_TEST_SEED", "1"))


def fields_of(value):
    """Return the fields of a record by name, or None for another value."""
    cls = type(value)
    if isinstance(value, pydantic.BaseModel):
        names = cls.model_fields
    elif dataclasses.is_dataclass(cls):
        names = [field.name for field in dataclasses.fields(cls)]
    elif attrs.has(cls):
        names = attrs.fields_dict(cls)
    else:
        names = getattr(cls, "__struct_fields__", None) or getattr(cls, "_fields", None)
    return names and {name: getattr(value, name) for name in names}


def spelling(value):
    """Return what travels for a value that is no record, as docs/reference/values.md#values-with-type-hints has it."""
    match value:
        case enum.Enum():
            return value.value
        case dt.timedelta():
            return value.total_seconds()
        case pydantic.SecretStr():
            return spelling(value.get_secret_value())
        case dict():
            return {str(spelling(key)).lower(): spelling(item) for key, item in value.items()}
        case list() | tuple() | set() | frozenset() | collections.deque():
            return sorted(map(spelling, value), key=repr)
        case dt.date() | dt.time():
            return value.isoformat().replace("+00:00", "Z")
        case None | bool() | int() | float() | bytes() | bytearray():
            return value
    return str(value).strip("()").replace("+00:00", "Z")


@dataclasses.dataclass
class Comparison:
    with_unset: bool
    has_union: bool

    def same(self, sent, got):
        if Language in (type(sent), type(got)):
            return sent == got
        if type(sent) is not type(got):
            # The one conversion of a union: no record changes its class, and nothing is lost.
            return self.has_union and not fields_of(sent) and (spelling(sent) == spelling(got) or sent == got)
        if fields := fields_of(sent):
            keeps_unset = getattr(sent, "model_fields_set", None) == getattr(got, "model_fields_set", None)
            return self.same(fields, fields_of(got)) and (keeps_unset or not self.with_unset)
        if isinstance(sent, dict):
            return len(sent) == len(got) and all(any(self.same(a, b) for b in got.items()) for a in sent.items())
        if isinstance(sent, list | tuple | collections.deque):
            return len(sent) == len(got) and all(map(self.same, sent, got))
        if isinstance(sent, set | frozenset):
            return len(sent) == len(got) and all(any(self.same(a, b) for b in got) for a in sent)
        if isinstance(sent, numpy.ndarray):
            return sent.dtype == got.dtype and numpy.array_equal(sent, got)
        return sent == got


def generate():
    """Return COUNT different hints. Hypothesis goes on to vary its examples slightly, so each seed gives only a few."""
    found = {}

    def collect(case):
        found.setdefault(case[0].text, case)

    settings = hypothesis.settings(
        max_examples=6, database=None, phases=[hypothesis.Phase.generate], suppress_health_check=hypothesis.HealthCheck
    )
    for seed in itertools.count(SEED * 1_000_000):
        hypothesis.seed(seed)(settings(hypothesis.given(generated_hints.cases())(lambda case: collect(case))))()
        if len(found) >= COUNT:
            return list(found.values())


def assert_none(faults):
    if faults:
        shortest = "\n".join(sorted(faults, key=len)[:4])
        raise AssertionError(f"{len(faults)} faults, of which the shortest are:\n{shortest}")
