"""A model whose calls and streams a test can hold, for the tests of per-method limits and of the gauges."""

import asyncio
import contextlib
import threading
import uuid

import Pyro5.api
import pyro_cluster as pc
from prometheus_client import REGISTRY
from waiting import WAIT_TIMEOUT, wait_until


class Model:
    def __init__(self):
        self.events = []
        self.proceed = threading.Event()

    def _hold(self, event):
        self.events.append(event)
        assert self.proceed.wait(WAIT_TIMEOUT)

    def predict(self, holds=False):
        if holds:
            self._hold("predicting")
        return "a cat"

    async def predict_async(self):
        return "a cat"

    def stats(self):
        return "busy"

    @property
    def version(self):
        return 2

    def generate(self, then="end"):
        yield id(self)
        if then == "hold":
            self._hold("stepping")
        if then == "raise":
            raise RuntimeError("out of memory")
        yield id(self)

    def chat(self, holds=False):
        if holds:
            self._hold("opening")
        return iter([id(self)])

    async def generate_async(self):
        try:
            yield id(self)
            self.events.append("stepping")
            await asyncio.Event().wait()
        finally:
            await asyncio.to_thread(self._hold, "cleaning up")

    @Pyro5.api.oneway
    def notify(self):
        self.events.append("notified")
        return iter([1])


class ModelSite(contextlib.ExitStack):
    """Servers of a model under one new name."""

    def __init__(self, address):
        super().__init__()
        self.address, self.name = address, f"model{uuid.uuid4().hex}"
        self.servers = []

    def serve(self, **options):
        model = Model()
        options = {"cluster": self.address, "ttl": 60, "drain_timeout": 0} | options
        self.servers.append(self.enter_context(pc.Server(self.name, model, **options)))
        self.callback(model.proceed.set)
        assert self.servers[-1].ready.wait(WAIT_TIMEOUT)
        return model

    def proxy(self, **options):
        return self.enter_context(pc.connect(self.address, timeout=WAIT_TIMEOUT)).proxy(self.name, **options)

    def stock(self):
        proxy = self.enter_context(Pyro5.api.Proxy(self.servers[0].uri))
        proxy._pyroTimeout = WAIT_TIMEOUT
        return proxy

    def gauge(self, metric, method):
        return REGISTRY.get_sample_value(f"pyro_server_{metric}", {"object": self.name, "method": method})

    def await_queued(self, method, count=1):
        wait_until(lambda: self.gauge("queued_calls", method) == count)
