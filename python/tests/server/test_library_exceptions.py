"""Pyro callers get only the class, message and traceback of a library's exception, and HTTP callers only its class."""

import contextlib
import dataclasses
import http.client
import json
import pickle
import smtplib
import socket
import sqlite3
import subprocess
import traceback
import uuid

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest

# These are not spelt out in the lines that a traceback shows.
CONTENT, COMMAND = "the-content", "the-command"


class Declined(Exception):
    pass


@dataclasses.dataclass
class Step:
    error: Exception


def failed_command():
    return subprocess.CalledProcessError(1, COMMAND, CONTENT)


class Site:
    def parse(self):
        json.loads(CONTENT)

    def run(self):
        raise failed_command()

    async def run_async(self):
        self.run()

    @pc.read_only
    def items(self):
        yield 1
        self.run()

    def resolve(self):
        raise socket.gaierror(-2, "no such name")

    def mail(self):
        raise smtplib.SMTPResponseException(550, b"no")

    def query(self):
        with contextlib.closing(sqlite3.connect(":memory:")) as database:
            database.execute("nonsense")

    def decline(self):
        error = Declined("no tea")
        error.left = 0
        raise error from failed_command()

    def wrap(self):
        error = Declined(failed_command())
        error.all, error.step, error.inner = (
            {"all": [failed_command()]},
            Step(failed_command()),
            OSError(failed_command()),
        )
        error.cycle = [failed_command()]
        error.cycle.append(error.cycle)
        raise error

    def group(self):
        raise ExceptionGroup("two", [Declined("no tea"), ExceptionGroup("one", [failed_command()])])

    def refuse(self):
        error = Pyro5.errors.NamingError("taken")
        error.holder = "ann"
        raise error

    def relay(self, nodes, name):
        with pc.connect(nodes, timeout=60) as cluster:
            cluster.proxy(name).run()


HOLDERS = {"wrap": Declined, "group": ExceptionGroup}


@contextlib.contextmanager
def serving(nodes, **options):
    with pc.Server(f"http.{uuid.uuid4()}", Site(), cluster=nodes.address, **options) as server:
        assert server.ready.wait(60)
        yield server


@pytest.fixture(scope="module", params=[False, True], ids=["group", "replicated"])
def server(request, shared_cluster):
    with serving(shared_cluster, replicated=request.param) as server:
        yield server


@pytest.fixture(scope="module")
def member(shared_cluster):
    with serving(shared_cluster) as server:
        yield server


def get(nodes, path):
    host, port = nodes.addresses[0].split(":")
    with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=60)) as connection:
        connection.request("GET", f"/pyro/{path}")
        return connection.getresponse().read().decode()


def contents(error):
    members = [contents(each) for each in getattr(error, "exceptions", ())]
    return repr((error.args, vars(error), members))


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "marshal", "json"])
def test_a_pyro_caller_gets_the_class_the_message_and_the_traceback(cluster, server, serializer):
    proxy = cluster.proxy(server.name, serializer=serializer)
    for method in proxy.run, proxy.run_async:
        error = pytest.raises(subprocess.CalledProcessError, method).value
        assert str(error) == str(pickle.loads(pickle.dumps(error))) == str(failed_command())
        assert "raise failed_command()" in "".join(traceback.format_exception(error))
        assert CONTENT not in contents(error)
    assert not hasattr(pickle.loads(pickle.dumps(pytest.raises(json.JSONDecodeError, proxy.parse).value)), "doc")
    assert "550" in str(pickle.loads(pickle.dumps(pytest.raises(smtplib.SMTPResponseException, proxy.mail).value)))
    assert pytest.raises(socket.gaierror, proxy.resolve).value.args == (-2, "no such name")


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "json"])
def test_another_exception_does_not_carry_the_attributes_out(cluster, server, serializer):
    for method, cls in HOLDERS.items():
        error = pytest.raises(cls, getattr(cluster.proxy(server.name, serializer=serializer), method)).value
        assert COMMAND in contents(error) and CONTENT not in contents(error)


def test_the_errors_of_pyro_and_of_the_application_keep_their_attributes(cluster, server):
    proxy = cluster.proxy(server.name)
    assert pytest.raises(Declined, proxy.decline).value.left == 0
    assert pytest.raises(pc.PyroError, proxy.refuse).value.__cause__.holder == "ann"


def test_an_own_package_keeps_its_attributes(cluster, shared_cluster):
    with serving(shared_cluster, own_packages=["json"]) as server:
        assert pytest.raises(json.JSONDecodeError, cluster.proxy(server.name).parse).value.doc == CONTENT
        assert CONTENT in get(shared_cluster, f"{server.name}/parse")


def test_a_stream_follows_the_rule(cluster, shared_cluster, member):
    error = pytest.raises(subprocess.CalledProcessError, list, cluster.proxy(member.name).items()).value
    assert CONTENT not in contents(error)
    body = get(shared_cluster, f"{member.name}/items?$format=events")
    assert "CalledProcessError" in body and COMMAND not in body


def test_a_stock_caller_loads_the_marked_exception(member):
    with Pyro5.api.Proxy(member.uri) as proxy:
        batch = Pyro5.api.BatchProxy(proxy)
        batch.query()
        for call in proxy.query, lambda: next(batch()):
            error = pytest.raises(sqlite3.OperationalError, call).value
            assert "syntax error" in str(error) and not hasattr(error, "sqlite_errorname")


def test_an_http_caller_gets_only_the_class(shared_cluster, server):
    only_class = {"__class__": "subprocess.CalledProcessError", "__exception__": True, "args": [], "attributes": {}}
    assert json.loads(get(shared_cluster, f"{server.name}/run")) == only_class
    own = json.loads(get(shared_cluster, f"{server.name}/decline"))
    assert (own["args"], own["attributes"]) == (["no tea"], {"left": 0})
    for method in HOLDERS:
        body = get(shared_cluster, f"{server.name}/{method}")
        assert json.dumps(only_class) in body and COMMAND not in body and CONTENT not in body


def test_the_mark_passes_through_a_nested_call(shared_cluster, member):
    with serving(shared_cluster, own_packages=["subprocess"]) as outer:
        body = get(shared_cluster, f"{outer.name}/relay?nodes={shared_cluster.addresses[0]}&name={member.name}")
    assert "CalledProcessError" in body and COMMAND not in body


def test_an_http_caller_of_a_missing_method_gets_the_advice_to_override_it(shared_cluster, server):
    assert "override it" in get(shared_cluster, f"{server.name}/read")
