"""Sends one value with one hint to a real server."""

import contextlib
import http.client
import json
import uuid

import pyro_cluster as pc

TIMEOUT = 60


def service_class(hint, slot, package=pc):
    """Return a class whose methods put their argument into a list, and take their result from it."""

    def take(self, value: hint) -> None:
        slot.append(value)

    def give(self) -> hint:
        return slot.pop()

    return package.typed(type("Service", (), {"take": take, "give": give}))


class Service:
    def __init__(self, cluster, servers, address=None):
        self._cluster, self._servers, self._address = cluster, servers, address
        self._slot = []
        self._names = {}

    def _proxy(self, hint, with_class, client_hint, serializer=None):
        if hint not in self._names:
            name = self._names[hint] = f"http.typed-{uuid.uuid4()}"
            server = pc.Server(name, service_class(hint, self._slot)(), cluster=self._cluster, drain_timeout=0)
            assert self._servers.enter_context(server).ready.wait(TIMEOUT)
        cls = service_class(client_hint or hint, []) if with_class else None
        return self._cluster.proxy(self._names[hint], cls, serializer=serializer)

    def argument(self, hint, value, with_class=True, client_hint=None, serializer=None):
        """Return what the method gets."""
        self._proxy(hint, with_class, client_hint, serializer).take(value)
        return self._slot.pop()

    def result(self, hint, value, with_class=True, client_hint=None):
        """Return what the caller gets."""
        self._slot[:] = [value]
        return self._proxy(hint, with_class, client_hint).give()

    def argument_by_http(self, hint, value):
        self._post(hint, "take", {"value": value})
        return self._slot.pop()

    def result_by_http(self, hint, value):
        self._slot[:] = [value]
        return self._post(hint, "give", {})

    def _post(self, hint, method, arguments):
        self._proxy(hint, False, None)
        host, port = self._address.split(":")
        with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=TIMEOUT)) as gateway:
            body = json.dumps({"kwargs": arguments})
            gateway.request("POST", f"/pyro/{self._names[hint]}/{method}", body, {"Content-Type": "application/json"})
            return json.load(gateway.getresponse())


@contextlib.contextmanager
def serving(local_cluster):
    with pc.connect(local_cluster.address, timeout=TIMEOUT) as cluster, contextlib.ExitStack() as servers:
        yield Service(cluster, servers, local_cluster.addresses[0])
