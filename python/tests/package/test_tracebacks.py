"""Tracebacks show the names that a program can import, and begin at the program's own frames."""

import pickle
import traceback

import pyro_cluster as pc
import pytest
from pyro_cluster._state._storing._allowlist import AllowList


class Catalog:
    def price(self, item):
        raise LookupError(f"we do not sell {item}")


def last_line(error):
    return traceback.format_exception_only(error)[-1]


@pytest.mark.parametrize("name", ["NotExecuted", "OutcomeUnknown", "RemoteError"])
def test_errors_have_public_names(name):
    cls = getattr(pc, name)
    assert last_line(cls("text")).startswith(f"pyro_cluster.{name}: ")
    # States of release 0.4 have the private name.
    assert AllowList(Catalog, allow=[cls]).resolve("pyro_cluster._errors", name) is cls


def test_a_closed_cluster_raises_a_public_error(shared_cluster):
    with pc.connect(shared_cluster.address) as cluster:
        pass
    with pytest.raises(pc.NotExecuted) as raised:
        cluster.lookup("any")
    assert last_line(raised.value).startswith("pyro_cluster.NotExecuted: ")
    assert type(pickle.loads(pickle.dumps(raised.value))) is pc.NotExecuted


def test_the_frames_of_a_server_begin_at_its_method(shared_cluster, caplog):
    with pc.connect(shared_cluster.address, timeout=60) as cluster, pc.Server("traced", Catalog(), cluster=cluster):
        catalog = cluster.proxy("traced")
        with pytest.raises(LookupError) as raised:
            catalog.price("coffee")
    remote = "".join(traceback.format_exception_only(raised.value.__cause__))
    assert remote.startswith("pyro_cluster.RemoteTraceback: on the server ")
    for text in remote, caplog.text:
        assert text.count('File "') == 1
        assert ", in price\n" in text


def test_an_invalid_argument_is_one_line_in_the_log(shared_cluster, caplog):
    @pc.typed
    class Shelf:
        def take(self, count: int) -> None: ...

    with pc.connect(shared_cluster.address, timeout=60) as cluster, pc.Server("shelf", Shelf(), cluster=cluster):
        shelf = cluster.proxy("shelf")
        with pytest.raises(TypeError):
            shelf.take("many")
    assert "shelf.take raised TypeError: " in caplog.text
    assert "Traceback" not in caplog.text
