"""Makes the calls of typed_calls.py through a tap, to record them or to replay a record."""

import contextlib

import pyro_cluster as pc
import typed_calls
from tap import Tap

NAME = "recorded-echo"  # it is part of each request


@contextlib.contextmanager
def serving(cluster):
    with pc.Server(NAME, typed_calls.Echo(), cluster=cluster, host="127.0.0.1") as server:
        assert server.ready.wait(typed_calls.TIMEOUT)
        yield server


@contextlib.contextmanager
def caller(cluster, server, encoding):
    """Yield a function that calls a case, and returns its request, argument, reply and result.

    Given the record of a call, the server gets the recorded request, and the proxy gets the recorded reply.
    """
    with contextlib.closing(Tap(str(server.uri), fast=encoding != "serpent")) as tap:
        proxy = cluster.proxy(tap.uri, typed_calls.Echo, serializer=typed_calls.ENCODINGS[encoding])

        def call(case, recorded=None):
            messages = tap.watch(recorded)
            values = typed_calls.call_case(proxy, case)
            return values | messages

        yield call
