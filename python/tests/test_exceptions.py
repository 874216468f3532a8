"""A method's exception arrives as itself, with the server's frames."""

import builtins
import pickle
import sys
import traceback
import uuid

import pydantic
import Pyro5.api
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

    def holding(self, grouped=False):
        error = ValueError("no")
        error.code, error.handle = 7, object()
        raise builtins.ExceptionGroup("one", [error]) if grouped else error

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


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "marshal", "json"])
def test_an_attribute_that_cannot_be_sent_is_left_out(cluster, server, serializer):
    proxy = cluster.proxy(server.name, serializer=serializer)
    errors = [pytest.raises(ValueError, proxy.holding).value]
    if sys.version_info >= (3, 11):
        errors += pytest.raises(builtins.ExceptionGroup, proxy.holding, True).value.exceptions
    for error in errors:
        assert (error.args, error.code, hasattr(error, "handle")) == (("no",), 7, False)


def test_a_batch_leaves_out_such_an_attribute_too(shared_cluster):
    with (
        pc.Server(str(uuid.uuid4()), Failing(), cluster=shared_cluster.address) as server,
        Pyro5.api.Proxy(server.uri) as proxy,
    ):
        batch = Pyro5.api.BatchProxy(proxy)
        batch.holding()
        assert pytest.raises(ValueError, next, batch()).value.args == ("no",)


def test_traceback_has_the_server(cluster, server):
    text = "".join(traceback.format_exception(pytest.raises(KeyError, cluster.proxy(server.name).nested).value))
    assert f"on the server {server.uri.partition('@')[2]}" in text
    assert 'raise self.Refused("no")' in text
