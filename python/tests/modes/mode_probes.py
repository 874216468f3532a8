"""The rows of the table. Each thing that a method or its caller can observe is written here once.

A probe gets a client, and a key that is new in each run. Where its expectation depends on the mode or the client, a
comment names the page of the manual that says so.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from typing import NamedTuple

import pytest
from mode_clients import CLIENTS, OF_THE_PACKAGE, Asyncio, Gateway, Multiplexing, Stock
from mode_objects import NOTES, PERMISSIONS, PROXIES, Card, Item
from prometheus_client import REGISTRY
from waiting import wait_until

# This is less than the 30 seconds for which a server keeps the generator of a stock client that has hung up.
_NOTE_TIMEOUT = 20
_PROXIES = (*OF_THE_PACKAGE, Stock)


class Probe(NamedTuple):
    run: Callable
    clients: tuple
    applies_to: Callable
    is_healthy: bool  # whether all of its calls succeed, so that nothing may be logged


PROBES = []
_call_ids = set()
_correlation_ids = set()


def probe(clients=CLIENTS, when=lambda mode: True, is_healthy=True):
    return lambda run: PROBES.append(Probe(run, clients, when, is_healthy))


def has_streams(mode):
    return not mode.is_replicated  # docs/guide/state.md


def has_limits(mode):
    return mode.kind == "limited"


def is_intercepted(mode):
    return mode.is_intercepted


def is_typed(mode):
    return mode.is_typed


def note(key):
    return NOTES[key].get(timeout=_NOTE_TIMEOUT)


def error_of(function, *args):
    with pytest.raises(Exception) as raised:
        function(*args)
    return raised.typename


def check_context(client, seen, **otherwise):
    """Compare the result of ``look`` with what the client has sent."""
    seen = dict(seen)
    call_id, correlation_id = seen.pop("id"), seen.pop("correlation")
    wanted = {
        "caller": client.user,
        "annotation": "" if isinstance(client, Gateway) else client.tag,  # HTTP has no annotations.
        "has_deadline": not client.mode.is_replicated and not isinstance(client, Stock),
        "has_stale_variable": False,
        "is_intercepted": client.mode.is_intercepted,
    }
    assert seen == wanted | otherwise
    assert call_id not in _call_ids
    assert correlation_id not in _correlation_ids
    if client.tag:
        assert correlation_id == client.tag
    _call_ids.add(call_id)
    _correlation_ids.add(correlation_id)


def check_change_of_failed_call(client, key):
    is_kept = client.mode.kind != "replicated"  # docs/guide/state.md
    assert client.call("take", key) == is_kept


@probe()
def method(client, key):
    check_context(client, client.call("write"))


@probe()
def read_only_method(client, key):
    check_context(client, client.call("read"))


@probe()
def getter(client, key):
    check_context(client, client.get("view"))


@probe(_PROXIES)
def setter(client, key):
    client.set("view", key)
    check_context(client, note(key))


@probe()
def one_way_method(client, key):
    client.call("tell", key)
    check_context(client, note(key), has_deadline=False)


@probe([Stock])
def batch(client, key):
    first, second = client.batch("write", "read")
    check_context(client, first)
    assert first.pop("id") != second.pop("id")
    assert first == second


@probe()
def nested_call(client, key):
    seen = client.call("nested")
    check_context(client, seen, caller="service", annotation="", has_deadline=True, is_intercepted=False)


@probe(when=has_streams)
def generator(client, key):
    first, second = client.stream("items", key)
    check_context(client, first, has_deadline=False)
    assert first == second == note(key)


@probe(_PROXIES, when=has_streams)
def cleanup_of_a_closed_generator(client, key):
    items = client.stream("items", key)
    first = next(items)
    items.close()
    assert note(key) == first


@probe([Asyncio, Multiplexing], when=has_streams)
def cleanup_of_a_cancelled_generator(client, key):
    client.cancel_stream(lambda: note(key), "items", key, waits=True)
    PERMISSIONS[key].put("go on")
    check_context(client, note(key), has_deadline=False)


@probe(OF_THE_PACKAGE, when=has_streams)
def connection_of_open_iterators(client, key):
    first, second = client.stream("ports"), client.stream("ports")
    is_shared = next(first) == next(second)
    assert is_shared == isinstance(client, Multiplexing)
    assert list(first) == list(second) == []


@probe(when=has_limits)
def stream_that_waits_for_a_place(client, key):
    def count_queued():
        return REGISTRY.get_sample_value("pyro_server_queued_calls", labels)

    def end_when_a_call_waits():
        try:
            wait_until(count_queued)
        finally:
            holder.close()

    labels = {"object": client.mode.name, "method": "limited_items"}
    holder = PROXIES["limited"].limited_items()
    with ThreadPoolExecutor(1) as pool:
        ending = pool.submit(end_when_a_call_waits)
        assert list(client.stream("limited_items")) == [1]
        ending.result()


@probe(when=is_intercepted)
def interceptor(client, key):
    client.call("intercepted", key, "look")
    check_context(client, note(key))


@probe(when=is_intercepted)
def keyword_of_an_interceptor(client, key):
    assert client.call("intercepted", key, "add a keyword") == "acme"


@probe(_PROXIES)
def response_annotation(client, key):
    client.call("annotate", key)
    assert client.response_annotations["BACK"] == key.encode()
    client.call("read")
    assert "BACK" not in client.response_annotations


@probe()
def plain_values(client, key):
    values = [None, True, -(2**53), 0.1, "é\U0001f600\n\0", [], {}, {"a": [1, {"b": None}]}]
    assert client.call("echo", values, extra=key) == [values, key]


@probe()
def large_value(client, key):
    assert client.call("echo", key * 1000) == [key * 1000, ""]


@probe(when=is_typed)
def record(client, key):
    if isinstance(client, OF_THE_PACKAGE):
        assert client.call("double", Item(key, Decimal("2.50"))) == Item(key, Decimal(5))
    else:  # docs/guide/types.md
        assert client.call("double", {"name": key, "price": "2.50"}) == {"name": key, "price": "5.00"}


@probe(when=is_typed)
def secret_field(client, key):
    without_hints = {Stock: {"pin": "1234"}, Gateway: {"pin": "**********"}}  # docs/guide/types.md
    assert client.call("card") == without_hints.get(type(client), Card(pin="1234"))


@probe(when=is_typed, is_healthy=False)
def invalid_argument(client, key):
    wanted = "InvalidArgument" if isinstance(client, OF_THE_PACKAGE) else "TypeError"  # see InvalidArgument
    assert error_of(client.call, "annotate", 5) == wanted


@probe(is_healthy=False)
def exceptions(client, key):
    assert error_of(client.call, "fail", key, "KeyError") == "KeyError"
    assert error_of(client.call, "fail", key, "TimeoutError") == "TimeoutError"
    assert error_of(client.call, "fail", key, "SystemExit") == "RuntimeError"
    assert error_of(client.call, "fail", key, "CommunicationError") == "PyroError"
    check_change_of_failed_call(client, key)


@probe([*OF_THE_PACKAGE, Gateway], is_healthy=False)  # Stock Pyro5 creates only the classes that are registered.
def exception_of_the_application(client, key):
    assert error_of(client.call, "fail", key, "SoldOut") == "SoldOut"


@probe(OF_THE_PACKAGE, is_healthy=False)
def unavailable(client, key):
    wanted = "Unavailable" if client.mode.is_replicated else "NotExecuted"
    assert error_of(client.call, "fail", key, "Unavailable") == wanted


@probe(is_healthy=False)
def unsendable_result(client, key):
    error_of(client.call, "fail", key, "unsendable result")
    check_change_of_failed_call(client, key)


@probe(is_healthy=False)
def exception_of_a_generator(client, key):
    wanted = "KeyError" if has_streams(client.mode) else "TypeError"
    assert error_of(lambda: list(client.stream("items", key, fails=True))) == wanted


@probe(when=is_intercepted, is_healthy=False)
def refusal_by_an_interceptor(client, key):
    assert error_of(client.call, "intercepted", key, "refuse") == "ValueError"
    assert not client.call("take", key)


@probe(when=is_intercepted, is_healthy=False)
def late_failure_of_an_interceptor(client, key):
    assert error_of(client.call, "intercepted", key, "fail afterwards") == "ValueError"
    check_change_of_failed_call(client, key)


@probe(is_healthy=False)
def data_attribute(client, key):
    assert error_of(client.get, "stored") == "AttributeError"


@probe(is_healthy=False)
def acl(client, key):
    is_allowed = client.user == "ann"
    if is_allowed:
        client.call("only_for_ann", key)
    else:
        assert error_of(client.call, "only_for_ann", key) == "PermissionError"
    assert client.call("take", key) == is_allowed
