"""Subclasses of plain types keep their content."""

import collections
from pathlib import Path, PureWindowsPath

import Pyro5.api
import pyro_cluster as pc
import pytest
from Pyro5.serializers import serializers
from pyro_cluster._codec import _values

SERPENT = serializers["serpent"]


class Rendered(str):
    __slots__ = ()

    def __str__(self):
        return self  # as Django's SafeString does


class Detail(str):
    def __init__(self, text):
        self.code = "required"


class Cents(int):
    pass


class Length(float):
    def __repr__(self):
        return "Length()"


class Digest(bytes):
    pass


class Recent(collections.deque):
    pass


SENT_AND_RECEIVED = [
    (Rendered("Your parcel has left."), "Your parcel has left."),
    (Detail("This field is required."), "This field is required."),
    (Cents(0), 0),
    (Length(1.5), 1.5),
    (Recent([1, Path("a")]), [1, "a"]),
    (Path("/reports/1.pdf"), "/reports/1.pdf"),
    (PureWindowsPath("C:/reports"), "C:\\reports"),
]


@pytest.mark.parametrize("name", ["serpent", "msgpack", "json"])
@pytest.mark.parametrize(("sent", "received"), SENT_AND_RECEIVED, ids=lambda value: type(value).__name__)
def test_stock_pyro_reads_the_content(name, sent, received):
    serializer = serializers[name]
    (got,) = serializer.loads(_values.dump_event(serializer, [sent]))
    assert (type(got), got) == (type(received), received)


@pc.typed(False)
class Echo:
    def echo(self, value):
        return value

    def rendered(self):
        return [Rendered("text"), Path("a"), Digest(b"\xff")]


@pytest.mark.parametrize("serializer", ["serpent", "msgpack"])
def test_calls_and_events_carry_the_content(cluster, shared_cluster, serializer, request):
    name = request.node.name.replace("[", "-").replace("]", "")
    with pc.Server(name, Echo(), cluster=shared_cluster.address):
        echo = cluster.proxy(name, serializer=serializer)
        assert echo.echo([Rendered("text"), Path("a"), Digest(b"\xff")]) == ["text", "a", b"\xff"]
        assert echo.rendered() == ["text", "a", b"\xff"]
    with cluster.subscribe(name) as events:
        cluster.broadcast(name, {"body": Rendered("text")})
        assert events.get(timeout=30).data == {"body": "text"}
        cluster.broadcast(name, {"body": Rendered("text"), "file": Path("a")}, type=dict)
        assert events.get(timeout=30).data == {"body": "text", "file": "a"}


def test_registered_converters_come_first():
    Pyro5.api.register_class_to_dict(Path, lambda path: {"file": path.name})
    try:
        for serializer in (SERPENT, serializers["msgpack"], serializers["json"]):
            assert serializer.loads(_values.dump(serializer, Path("a/b"))) == {"file": "b"}
    finally:
        Pyro5.api.unregister_class_to_dict(Path)


class WithState(str):
    def __getstate__(self):
        return {"letters": list(self)}


class WithAttribute(str):
    def __init__(self, text):
        self.text = text


@pytest.mark.parametrize("value", [WithState("ab"), WithAttribute("ab")])
def test_a_value_that_a_converter_of_the_receiver_can_rebuild_travels_as_with_stock_pyro(value):
    assert _values.dump(SERPENT, value) == SERPENT.dumps(value)
