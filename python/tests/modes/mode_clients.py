"""The clients of the table behind one interface. Each belongs to one user, and keeps its connection.

A client sends its ``tag``, if it has one, as an annotation and as the correlation id.
"""

import asyncio
import contextlib
import functools
import http.client
import json
import uuid

import Pyro5.api
import Pyro5.socketutil
import pyro_cluster as pc
import pytest
from mode_objects import class_for
from Pyro5.api import current_context
from runtimes import Blocking
from waiting import WAIT_TIMEOUT

_HTTP_PORT_OFFSET = 3


class Client(contextlib.ExitStack):
    def __init__(self, mode, user):
        super().__init__()
        self.mode, self.user = mode, user
        self.tag = ""
        self.response_annotations = {}

    @contextlib.contextmanager
    def _tagged(self):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(current_context, "annotations", {"MINE": self.tag.encode()} if self.tag else {})
            patch.setattr(current_context, "correlation_id", uuid.UUID(self.tag) if self.tag else None)
            yield
            self.response_annotations = current_context.response_annotations


class _BlockingClient(Client):
    def call(self, method, *args, **kwargs):
        with self._tagged():
            return getattr(self._proxy, method)(*args, **kwargs)

    stream = call

    def get(self, name):
        with self._tagged():
            return getattr(self._proxy, name)

    def set(self, name, value):
        with self._tagged():
            setattr(self._proxy, name, value)


class Threads(_BlockingClient):
    def open(self, deployment, loop):
        cluster = self.enter_context(deployment.connect(pc.connect, self.user))
        self._proxy = cluster.proxy(self.mode.name, class_for(self.mode))


class Stock(_BlockingClient):
    def open(self, deployment, loop):
        self._proxy = self.enter_context(Pyro5.api.Proxy(f"PYRO:{self.mode.name}@{deployment.node_of[self.user]}"))
        self._proxy._pyroHandshake = deployment.secret(self.user) or "hello"
        self._proxy._pyroTimeout = WAIT_TIMEOUT
        tls = deployment.tls(self.user)
        with pytest.MonkeyPatch.context() as patch:  # Pyro5 has only one certificate for a whole process.
            patch.setattr(Pyro5.config, "SSL", tls is not None)
            patch.setattr(Pyro5.socketutil, "get_ssl_context", lambda **_: tls)
            self._proxy._pyroBind()

    def stream(self, method, *args, **kwargs):
        # An iterator that has raised stays open. Its finalizer would connect to the server from an arbitrary thread,
        # which may be the one that has to accept that connection.
        with contextlib.closing(self.call(method, *args, **kwargs)) as items:
            yield from items

    def batch(self, *methods):
        batch = Pyro5.api.BatchProxy(self._proxy)
        for method in methods:
            getattr(batch, method)()
        with self._tagged():
            return list(batch())


class Asyncio(Client):
    multiplex = False

    def open(self, deployment, loop):
        self._loop = loop

        async def connect():
            cluster = await deployment.connect(functools.partial(pc.aio.connect, multiplex=self.multiplex), self.user)
            self.callback(self._await, cluster.close)
            self._proxy = cluster.proxy(self.mode.name, class_for(self.mode))

        self._await(connect)

    def _await(self, start):
        async def run():
            with self._tagged():
                return await start()

        return Blocking(self._loop, run)()

    def call(self, method, *args, **kwargs):
        return self._await(lambda: getattr(self._proxy, method)(*args, **kwargs))

    def get(self, name):
        return self._await(lambda: getattr(self._proxy, name))

    def set(self, name, value):
        self._await(lambda: getattr(self._proxy, name).set(value))

    def stream(self, method, *args, **kwargs):
        with contextlib.closing(self.call(method, *args, **kwargs)) as items:
            yield from items

    def cancel_stream(self, wait, method, *args, **kwargs):
        """Read a stream in a task, and cancel that when ``wait`` returns."""

        async def read():
            return [item async for item in await getattr(self._proxy, method)(*args, **kwargs)]

        async def cancel():
            task = asyncio.create_task(read())
            await asyncio.to_thread(wait)
            task.cancel()
            await asyncio.wait([task])

        self._await(cancel)


class Multiplexing(Asyncio):
    multiplex = True


class Gateway(Client):
    def open(self, deployment, loop):
        host, pyro_port = deployment.node_of[self.user].split(":")
        port = int(pyro_port) + _HTTP_PORT_OFFSET
        if tls := deployment.tls(self.user):
            self._http = http.client.HTTPSConnection(host, port, timeout=WAIT_TIMEOUT, context=tls)
            self._headers = {}
        else:
            self._http = http.client.HTTPConnection(host, port, timeout=WAIT_TIMEOUT)
            self._headers = {"Authorization": f"Bearer {deployment.secret(self.user)}"}
        self.callback(self._http.close)

    def call(self, method, *args, **kwargs):
        return _decode(self._request(method, json.dumps({"args": args, "kwargs": kwargs})))

    def get(self, name):
        return _decode(self._request(name, None))

    def stream(self, method, *args, **kwargs):
        body = self._request(method, json.dumps({"args": args, "kwargs": kwargs}), Accept="application/x-ndjson")
        return map(_decode, body.splitlines())

    def _request(self, member, body, **headers):
        if self.tag:
            headers["X-Pyro-Correlation-Id"] = str(uuid.UUID(self.tag))
        self._http.request("POST" if body else "GET", f"/pyro/{self.mode.name}/{member}", body, self._headers | headers)
        with self._http.getresponse() as response:
            try:
                body = response.read()
            except http.client.IncompleteRead as cut:  # An exception cuts a stream short.
                body = cut.partial
                self._http.close()
        if response.status == 403:
            raise PermissionError(body)
        assert response.status in (200, 500), body
        return body


def _decode(text):
    """Return a result of the gateway, or raise an exception with the name of the remote one."""
    value = json.loads(text or "null")
    if isinstance(value, dict) and value.get("__exception__"):
        name = value["__class__"].rpartition(".")[2]
        raise type(name, (Exception,), {})(*value["args"])
    return value


CLIENTS = Threads, Asyncio, Multiplexing, Stock, Gateway
OF_THE_PACKAGE = Threads, Asyncio, Multiplexing
