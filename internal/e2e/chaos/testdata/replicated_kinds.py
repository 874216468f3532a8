"""Calls a replicated object in all ways that Pyro5 has.  With "again", it only looks whether the values are still there."""
import sys

import Pyro5.api
from Pyro5 import config

from checks import check, equal, raises, run

VALUES = {
    "serpent": {"tuple": (1, (2, 3)), "set": {1, 2}, "big": 1 << 70, "complex": 1 + 2j, "text": "ä'\""},
    "marshal": {("a", 1): b"\x00\xff", 2: {1, 2}, None: 1.5},
    "json": {"list": [1, 2.5, None, True], "text": "ä"},
    "msgpack": {"bytes": b"\x00\xff", "list": [1, -1.5]},
}
serializer, again = sys.argv[1], len(sys.argv) > 2
config.SERIALIZER = serializer
thing = Pyro5.api.Proxy("PYRONAME:thing")
key = "key of " + serializer

if again:
    @check
    def values():
        equal(thing.take(key), VALUES[serializer])

    run()
    sys.exit()


@check
def arguments():
    got = thing.put(key, [1, 2.5, None, "ä"], 3, name="x")
    assert list(got)[:2] == [key, [1, 2.5, None, "ä"]] and list(got[2]) == [3] and got[3] == {"name": "x"}, got
    assert thing.take(key) == [1, 2.5, None, "ä"]


@check
def exceptions():
    try:
        thing.take("nothing")
    except KeyError as error:
        assert error.args == ("nothing",), error.args
    else:
        raise AssertionError("no KeyError")


def unless(*serializers):
    """Leaves out a check for serializers that cannot do it."""
    return check if serializer not in serializers else lambda function: function


@unless("marshal")  # of which Pyro5's own client raises an AttributeError
def attributes():
    thing.put("one more")
    before = thing.size
    thing.size = before - 1  # without the last one
    assert thing.size == before - 1, (thing.size, before)


@unless("marshal")
def batches():
    batch = Pyro5.api.BatchProxy(thing)
    batch.put("a", 1)
    batch.take("a")
    assert list(batch())[1] == 1


@check
def streams():
    try:
        thing.names()
    except TypeError as error:
        assert "item streams" in str(error), error
    else:
        raise AssertionError("no TypeError")


@check
def oneway():
    thing.put("b", 1)
    thing.drop("b")
    raises(KeyError, None, thing.take, "b")


@unless("json", "msgpack")  # in which sets become lists, in any order
def sets():
    assert set(thing.colours()) == {"red", "green", "blue"}


@check
def types():
    thing.put(key, VALUES[serializer])
    equal(thing.take(key), VALUES[serializer])
    thing.put("a text", "ä")


run()
