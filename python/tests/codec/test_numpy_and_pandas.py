"""Values of numpy and pandas arrive whole by every way, or their sender is told."""

import contextlib
import dataclasses
import importlib
import uuid
from typing import Annotated, Any

import Pyro5.api
import pyro_cluster as pc
import pytest
import typed_service
from pydantic import BaseModel, PlainSerializer, PlainValidator, create_model
from pyro_cluster._codec import _values
from replicas import serve
from typed_service import TIMEOUT

pytestmark = pytest.mark.long

WAYS = ["argument", "result", "event", "job", "job_of_a_call"]
REFUSALS = (TypeError, ValueError, pc.PyroError)
slot = []  # This passes values to and from the server without sending them.


class Untyped:
    def take(self, value):
        slot.append(value)

    def give(self):
        return slot.pop()

    def publish(self, topic):
        hint, value = slot.pop()
        pc.current_call().publish(topic, value, type=hint)


class Ways:
    """Each method sends a value, with a hint unless that is None, and returns what has arrived."""

    def __init__(self, cluster, name, typed):
        self.cluster, self.name, self.typed = cluster, name, typed

    def argument(self, hint, value):
        if hint:
            return self.typed.argument(hint, value)
        self.cluster.proxy(self.name).take(value)
        return slot.pop()

    def result(self, hint, value):
        if hint:
            return self.typed.result(hint, value)
        slot.append(value)
        return self.cluster.proxy(self.name).give()

    def event(self, hint, value):
        topic = f"live.{uuid.uuid4().hex}"
        with self.cluster.subscribe(topic, type=hint) as stream:
            self.cluster.broadcast(topic, value, type=hint)
            return data_of(stream.get(TIMEOUT))

    def job(self, hint, value):
        self.cluster.publish(self.name, value, type=hint)
        return self._next_job(hint)

    def job_of_a_call(self, hint, value):
        slot.append((hint, value))
        self.cluster.proxy(self.name).publish(self.name)
        return self._next_job(hint)

    def _next_job(self, hint):
        with self.cluster.subscribe(self.name, durable="workers", type=hint) as stream:
            job = stream.get(TIMEOUT)
            job.ack()
            return data_of(job)


def data_of(event):
    """Return the data, or None if it cannot be read, since that error does not reach the publisher."""
    with contextlib.suppress(*REFUSALS):
        return event.data


@pytest.fixture(scope="module")
def samples():
    """Imported only here, so that collecting the quick tests does not wait for pandas."""
    return importlib.import_module("scientific_values")


@pytest.fixture(scope="module")
def ways(shared_cluster):
    name = f"science.{uuid.uuid4().hex}"
    with pc.connect(shared_cluster.address, timeout=TIMEOUT) as cluster, typed_service.serving(shared_cluster) as typed:
        cluster.create_topic(name)
        with serve(cluster, name, Untyped()):
            yield Ways(cluster, name, typed)


@pytest.fixture(params=WAYS)
def send(request, ways):
    return getattr(ways, request.param)


@pytest.fixture(params=["serpent", "json", "msgpack", "marshal"])
def serializer(request, monkeypatch):
    monkeypatch.setattr(Pyro5.config, "SERIALIZER", request.param)


@pytest.mark.usefixtures("serializer")
@pytest.mark.parametrize("has_hints", [False, True])
def test_a_value_arrives_alike_or_its_sender_is_told(samples, send, has_hints):
    def outcome(hint, value):
        try:
            got = send(dict[str, hint] if has_hints else None, {"value": value})
        except REFUSALS:
            return "told"
        return "whole" if got and samples.is_alike(value, got["value"]) else "lost"

    outcomes = {name: outcome(*sample) for name, sample in samples.VALUES.items()}
    assert [name for name in outcomes if outcomes[name] == "lost"] == []
    assert outcome(int, 7) == "whole"
    if has_hints:
        assert [name for name in samples.WHOLE_WITH_HINTS if outcomes[name] != "whole"] == []


def test_the_recipe_keeps_a_frame_or_raises(samples, send):
    for name, frame in samples.KEPT_BY_ARROW.items():
        got = send(samples.Frame, frame)
        samples.pd.testing.assert_frame_equal(got, frame, check_exact=True, check_freq=False, obj=name)
        if len(got):
            got.iloc[0, 0] = got.iloc[-1, 0]  # This raises if the memory is read-only.
    for frame in samples.REFUSED_BY_ARROW.values():
        pytest.raises(REFUSALS, send, samples.Frame, frame)


@pytest.mark.parametrize("data", ["sales.arrow", b"no frame", b"", 7])
def test_the_recipe_takes_only_frames(samples, ways, data):
    pytest.raises(REFUSALS, ways.typed.argument, samples.Frame, data, with_class=False)


def test_the_recipe_on_json_works_and_refuses_changes(samples, send):
    assert send(samples.JsonFrame, samples.SALES).equals(samples.SALES)
    for frame in samples.CHANGED_BY_JSON.values():
        pytest.raises(REFUSALS, send, samples.JsonFrame, frame).match("would arrive with another value")


def test_a_frame_in_a_model(samples, ways):
    class Report(BaseModel):
        new: samples.Frame
        old: samples.JsonFrame

    frame = samples.CHANGED_BY_JSON["infinity"]
    pytest.raises(pc.InvalidArgument, ways.job, Report, Report(new=frame, old=frame)).match(r"data\.old: it would")
    assert ways.job(Report, Report(new=frame, old=samples.SALES)).new.equals(frame)


def test_nanoseconds_are_refused_with_their_path(samples, ways):
    for name in "fine datetime64", "fine Timestamp", "fine Timedelta":
        hint, value = samples.VALUES[name]
        for cls in dataclasses.make_dataclass("Tick", [("at", hint)]), create_model("Tick", at=(Any, ...)):
            pytest.raises(pc.InvalidArgument, ways.argument, cls, cls(at=value)).match(r"value\.at: .*nanoseconds")


@pytest.mark.parametrize("name", ["event", "job", "job_of_a_call"])
def test_a_frame_without_a_hint_is_not_published(samples, ways, name):
    send = getattr(ways, name)
    for data in samples.SALES, {"rows": [samples.SALES]}:
        pytest.raises(pc.PyroError, send, None, data).match("DataFrame would have no values")
    assert send(None, "next") == "next"


@dataclasses.dataclass
class Order:
    number: int


def test_a_frame_is_refused_in_a_call_and_in_an_attribute(samples, ways):
    order = Order(7)
    order.cache = samples.SALES
    for send in ways.argument, ways.result, ways.event:
        pytest.raises(REFUSALS, send, None, samples.SALES).match("DataFrame")
    pytest.raises(REFUSALS, ways.argument, None, order).match("DataFrame")
    for send in ways.result, ways.event:  # these refuse any record without a hint, before they look inside it
        pytest.raises(REFUSALS, send, None, order).match("Order would not arrive equal")


@pytest.mark.usefixtures("serializer")
def test_a_frame_with_a_converter_is_sent(samples, ways):
    Pyro5.api.register_class_to_dict(samples.pd.DataFrame, lambda frame: frame.to_dict("list"))
    try:
        assert ways.job(None, samples.SALES) == samples.SALES.to_dict("list")
    finally:
        Pyro5.api.unregister_class_to_dict(samples.pd.DataFrame)


def test_an_array_with_its_own_state_is_sent(samples):
    class Listed(samples.np.ndarray):
        def __getstate__(self):
            return {"items": self.tolist()}

    for each in Pyro5.serializers.serializers.values():
        payload = _values.dump_event(each, samples.np.arange(2).view(Listed))
        assert _values.parse(each.serializer_id, payload)["items"] == [0, 1]


def test_a_hinted_subclass_of_an_array_is_refused_unless_a_validator_makes_it(samples, ways):
    class Grid(samples.np.ndarray):
        pass

    def to_grid(value):
        return samples.np.array(value).view(Grid)

    converted = Annotated[Grid, PlainValidator(to_grid), PlainSerializer(lambda grid: grid.tolist())]
    assert type(ways.argument(converted, to_grid([1, 2]))) is Grid
    pytest.raises(TypeError, typed_service.service_class, Grid, []).match("Grid would arrive as a plain array")


@pytest.mark.parametrize(
    ("name", "advised"),
    [("float32", float), ("float64", float), ("uint8", int), ("bool_", bool), ("complex64", complex)],
)
def test_the_type_of_a_number_is_refused_as_a_hint_with_advice_that_works(samples, ways, name, advised):
    cls = getattr(samples.np, name)
    with pytest.raises(TypeError, match=f"cannot be a hint: use {advised.__name__},"):
        typed_service.service_class(cls, [])
    for send in ways.argument, ways.result:
        arrived = send(advised, cls(1))
        assert (type(arrived), arrived) == (advised, 1)


@dataclasses.dataclass
class Normalized:
    vector: Any

    def __post_init__(self):
        self.vector = self.vector / (abs(self.vector) ** 2).sum() ** 0.5


@pytest.mark.parametrize("dtype", ["float16", "float32", "float64", "complex64"])
def test_rounding_within_an_array_is_no_change(ways, samples, dtype):
    np = samples.np
    cls = dataclasses.make_dataclass("Embedding", [("vector", np.ndarray)], bases=(Normalized,))
    for seed in range(20):
        sent = cls(np.random.default_rng(seed).random(64).astype(dtype))
        assert np.allclose(ways.argument(cls, sent).vector, ways.result(cls, sent).vector)

    def scale(self):
        self.vector = self.vector * (1 + 16 * np.finfo(dtype).eps)

    growing = dataclasses.make_dataclass("Growing", [("vector", np.ndarray)], namespace={"__post_init__": scale})
    pytest.raises(pc.InvalidArgument, ways.argument, growing, growing(np.ones(2, dtype))).match("another value")


def test_rounding_of_a_numpy_number_is_no_change(ways, samples):
    def normalize(self):
        length = (self.x**2 + self.y**2) ** 0.5
        self.x, self.y = self.x / length, self.y / length

    cls = dataclasses.make_dataclass("Direction", [("x", float), ("y", float)], namespace={"__post_init__": normalize})
    for dtype in "float32", "float64":
        for x, y in samples.np.random.default_rng(0).random((20, 2)).astype(dtype):
            assert ways.argument(cls, cls(x, y)).x == pytest.approx(cls(x, y).x)


def test_rounding_within_a_data_frame_is_no_change(ways, samples):
    pd = samples.pd
    frame = Annotated[pd.DataFrame, PlainValidator(pd.DataFrame), PlainSerializer(lambda each: each.to_dict("list"))]
    series = Annotated[pd.Series, PlainValidator(pd.Series), PlainSerializer(lambda each: each.tolist())]
    for hint, make in (frame, pd.DataFrame), (series, lambda columns: pd.Series(columns["a"])):
        cls = dataclasses.make_dataclass("Weights", [("vector", hint)], bases=(Normalized,))
        for column in samples.np.random.default_rng(0).random((20, 64)):
            assert len(ways.argument(cls, cls(make({"a": column}))).vector) == 64
