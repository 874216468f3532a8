"""The second and third rule of typed calls: a hint means what it means to pydantic, and a change is reported.

releases/test_recorded_calls.py checks the first rule.
"""

import contextlib
import dataclasses
import http.client
import json
import uuid
from decimal import Decimal

import generated_oracles as oracles
import pydantic
import pyro_cluster as pc
import pytest
from generated_oracles import NUMBER, PLACES_OF_RESULTS, placed
from generated_runs import Comparison, assert_none
from pydantic import Field
from typed_service import TIMEOUT, service_class

REFUSED = "refused"


class Calls:
    """A server with a pair of methods for each hint."""

    def __init__(self, local_cluster, cluster, cases, stack):
        self.cases, self._slot, self._refusals = cases, [], {}
        methods = {}
        for number, (kind, _) in enumerate(cases):
            try:
                one = service_class(kind.hint, self._slot)
                methods |= {f"take{number}": one.take, f"give{number}": one.give}
            except TypeError as error:
                self._refusals[number] = error
        cls, self._name = pc.typed(type("Generated", (), methods)), f"http.{uuid.uuid4()}"
        server = stack.enter_context(pc.Server(self._name, cls(), cluster=cluster, drain_timeout=0))
        assert server.ready.wait(TIMEOUT)
        self._proxy = cluster.proxy(self._name, cls)
        host, port = local_cluster.addresses[0].split(":")
        gateway = http.client.HTTPConnection(host, int(port) + 3, timeout=TIMEOUT)
        self._gateway = stack.enter_context(contextlib.closing(gateway))

    def __iter__(self):
        return ((number, kind, value) for number, (kind, values) in enumerate(self.cases) for value in values)

    def argument(self, number, value):
        if number in self._refusals:
            raise self._refusals[number]
        getattr(self._proxy, f"take{number}")(value)
        return self._slot.pop()

    def result(self, number, value):
        if number in self._refusals:
            raise self._refusals[number]
        self._slot[:] = [value]
        return getattr(self._proxy, f"give{number}")()

    def by_http(self, number, value):
        self._slot[:] = [value]
        self._gateway.request("GET", f"/pyro/{self._name}/give{number}")
        return json.load(self._gateway.getresponse())


@pytest.fixture
def serve(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=TIMEOUT) as cluster, contextlib.ExitStack() as stack:
        yield lambda cases: Calls(shared_cluster, cluster, cases, stack)


def outcome(function, *args, **kwargs):
    try:
        return function(*args, **kwargs)
    except TypeError, pc.PyroError, pydantic.ValidationError:
        return REFUSED


def as_validate_call(hint, value):
    @pydantic.validate_call
    def take(value: hint):
        return value

    return take(value)


def as_response(hint, value):
    """FastAPI validates a response so, except that it would not look into an instance of the hinted class."""
    is_record = dataclasses.is_dataclass(value) or isinstance(value, pydantic.BaseModel)
    fields = vars(value) if is_record and type(value).__name__ == "Record" else value
    return pydantic.TypeAdapter(hint).validate_python(fields, from_attributes=True)


def differences(calls, send, oracle):
    faults = []
    for number, kind, value in calls:
        got, want = outcome(send, number, value), outcome(oracle, kind.hint, value)
        if not Comparison(with_unset=False, has_union=False).same(want, got):
            faults.append(f"{kind.text}: {value!r} gave {got!r}, and pydantic {want!r}")
    return faults


def test_pydantic_gets_the_hints_that_the_package_does_not_take(serve):
    calls = serve(placed(oracles.HINTS_OF_PYDANTIC))
    assert_none(differences(calls, calls.argument, as_validate_call) + differences(calls, calls.result, as_response))


def test_results_are_converted_as_fastapi_does(serve):
    calls = serve(placed(oracles.LOOSE_RESULTS, PLACES_OF_RESULTS))
    assert_none(differences(calls, calls.result, as_response))


def test_the_gateway_masks_what_pydantic_masks_for_json(serve):
    def as_json(hint, value):
        return pydantic.TypeAdapter(hint).dump_python(as_response(hint, value), mode="json")

    cases = placed(oracles.MASKED_FOR_JSON, PLACES_OF_RESULTS)
    for kind, values in cases:
        if kind.text.startswith("model("):  # a real model cannot have a raw value in a field
            values[:] = [as_response(kind.hint, value) for value in values]
    calls = serve(cases)
    assert_none(differences(calls, calls.by_http, as_json))

    # Every other caller gets the value itself.
    assert all(NUMBER in json.dumps(calls.result(number, value), default=revealed) for number, _, value in calls)


def test_the_gateway_masks_by_the_hint_whatever_class_is_returned(serve):
    calls = serve(placed(oracles.MASKED_ONLY_BY_THE_HINT, oracles.PLACES_OF_RAW_RESULTS))
    shown = {f"{kind.text}: {value!r}": json.dumps(calls.by_http(number, value)) for number, kind, value in calls}
    assert_none([f"{case} gave {text}" for case, text in shown.items() if "****" not in text or "1111" in text])


def revealed(value):
    return list(value) if isinstance(value, frozenset) else vars(value)


def reports(send, number, value):
    try:
        send(number, value)
    except (pc.InvalidArgument, pc.PyroError) as error:
        return [str(error)]
    return []


@pytest.mark.parametrize(("table", "changes"), [(oracles.CHANGED_BY_CODE, True), (oracles.KEPT_BY_CODE, False)])
def test_the_sender_reports_what_the_code_of_a_hint_changes(serve, table, changes):
    calls, faults = serve(placed(table)), []
    for number, kind, value in calls:
        is_unvalidated_model = kind.text.startswith("model(") and not isinstance(value.field, pydantic.BaseModel)
        for send in () if is_unvalidated_model else (calls.argument, calls.result):
            messages = reports(send, number, value)
            is_reported = "would arrive with another value" in "".join(messages)
            if bool(messages) != changes or is_reported != changes or "44" in "".join(messages):
                faults.append(f"{kind.text}: {value!r} as {send.__name__} gave {messages}")
    assert_none(faults)


def test_a_validator_that_cannot_run_at_both_ends_is_an_error(serve):
    calls, faults = serve(placed(oracles.VALIDATED_AT_BOTH_ENDS, oracles.PLACES_OF_RAW_RESULTS)), []
    for number, kind, value in calls:
        if not reports(calls.result, number, value):
            faults.append(f"{kind.text}: {value!r} gave no error")
    assert_none(faults)


FIELDS = [
    (int, Field(gt=0), [1, -5]),
    (bool, Field(default=False, description="even with a balance"), [True]),
    (int, Field(20, le=100), [100, 101]),
    (list[int], Field(default_factory=list, max_length=1), [[1], [1, 2]]),
    (str | None, Field(None, pattern="^a"), ["ab", "b", None]),
    (Decimal, Field(max_digits=3), [Decimal("1.5"), Decimal("100.5")]),
    (int, Field(1, strict=True), [2]),
    (Decimal, Field(ge=0.01, le=99.99), [Decimal(text) for text in ("0.01", "99.99", "0.009", "Infinity", "NaN")]),
    (Decimal | None, Field(None, gt=0), [Decimal(1), Decimal("Infinity"), None]),
    (float, Field(multiple_of=0.01), [19.99, 19.995]),
]


@pytest.mark.parametrize("place", ["parameter", "dataclass"])
def test_a_field_as_a_default_is_applied(shared_cluster, place):
    def method(hint, field):
        record = dataclasses.make_dataclass("Record", [("value", hint, field)])

        def with_parameter(self, value: hint = field) -> str:
            return repr(value)

        def with_dataclass(self, given: record) -> str:
            return repr(given.value)

        return with_parameter if place == "parameter" else with_dataclass

    methods = {f"take{number}": method(hint, field) for number, (hint, field, _) in enumerate(FIELDS)}
    cls, faults = pc.typed(type("Service", (), methods)), []
    with (
        pc.connect(shared_cluster.address, timeout=TIMEOUT) as cluster,
        pc.Server(str(uuid.uuid4()), cls(), cluster=cluster, drain_timeout=0) as server,
    ):
        proxy = cluster.proxy(server.name, cls)
        for (name, function), (hint, field, values) in zip(methods.items(), FIELDS, strict=True):
            for given in [{}, *({"value": value} for value in values)]:
                kwargs = given if place == "parameter" else {"given": given}
                got = outcome(getattr(proxy, name), **kwargs)
                want = outcome(pydantic.validate_call(function), None, **kwargs)
                if got != want:
                    faults.append(f"{hint} = {field!r}: {given} gave {got}, and pydantic {want}")
    assert_none(faults)
