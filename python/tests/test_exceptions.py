"""A method's exception arrives as itself, with the server's frames."""

import builtins
import pickle
import sys
import traceback
import uuid

import pydantic
import pyro_cluster as pc
import pytest


class Failing:
    class Refused(KeyError):
        pass

    def nested(self):
        raise self.Refused("no")

    def local(self):
        class Hidden(self.Refused):
            pass

        raise Hidden("no")

    def validate(self):
        pydantic.TypeAdapter(int).validate_python("x")

    def decode(self):
        b"\xff".decode()

    def group(self):
        raise builtins.ExceptionGroup("two", [ValueError(1), builtins.ExceptionGroup("one", [self.Refused(2)])])


@pytest.fixture(scope="module", params=[False, True], ids=["group", "replicated"])
def server(request, shared_cluster):
    with pc.Server(str(uuid.uuid4()), Failing(), cluster=shared_cluster.address, replicated=request.param) as server:
        assert server.ready.wait(60)
        yield server


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "marshal"])
def test_classes(cluster, server, serializer):
    proxy = cluster.proxy(server.name, serializer=serializer)
    assert pytest.raises(Failing.Refused, proxy.nested).type is Failing.Refused
    unknown = pickle.loads(pickle.dumps(pytest.raises(pc.RemoteError, proxy.local).value))
    assert isinstance(unknown, Failing.Refused) and str(unknown) == "test_exceptions.Hidden: no"
    pytest.raises(ValueError, proxy.validate).match("valid integer")
    assert pytest.raises(UnicodeDecodeError, proxy.decode).value.object == b"\xff"
    if sys.version_info >= (3, 11):
        first, second = pytest.raises(builtins.ExceptionGroup, proxy.group).value.exceptions
        assert repr((first, *second.exceptions)) == "(ValueError(1), Refused(2))"


def test_traceback_has_the_server(cluster, server):
    text = "".join(traceback.format_exception(pytest.raises(KeyError, cluster.proxy(server.name).nested).value))
    assert f"on the server {server.uri.partition('@')[2]}" in text
    assert 'raise self.Refused("no")' in text
