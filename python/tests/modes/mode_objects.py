"""The served side of the table: one object with plain methods, and its twin with async ones."""

import asyncio
import contextlib
import contextvars
import dataclasses
import functools
import queue
import threading
from collections.abc import AsyncIterator, Iterator
from decimal import Decimal
from typing import Any

import pydantic
import pyro_cluster as pc
from Pyro5.api import current_context, oneway
from waiting import WAIT_TIMEOUT


class _Queues(dict):
    """Creates a queue for each new key. With a defaultdict, two threads could each create their own."""

    def __missing__(self, key):
        return self.setdefault(key, queue.SimpleQueue())


# By these, a method and its probe talk without the product. Each run of a probe has a key of its own.
NOTES = _Queues()
PERMISSIONS = _Queues()

# The deployment puts proxies here, through which methods make their nested calls, and probes take a server's places.
PROXIES = {}

# The servers of a mode with limits get these. Most streams and calls then need the one place that the last has freed.
LIMITS = {
    "max_concurrency": 4,
    "max_concurrency_of": {("items", "limited_items", "write", "view", "tell", "fail"): 1, ("read", "ports"): None},
}

_LOOKED_AT = contextvars.ContextVar("looked_at")
_INTERCEPTED = contextvars.ContextVar("intercepted", default=None)


class SoldOut(LookupError):
    pass


@dataclasses.dataclass
class Item:
    name: str
    price: Decimal


class Card(pydantic.BaseModel):
    pin: pydantic.SecretStr


_ERRORS = {
    cls.__name__: cls for cls in (KeyError, SoldOut, SystemExit, TimeoutError, pc.CommunicationError, pc.Unavailable)
}


def look():
    """Return all that the application's code can learn about its call."""
    call = pc.current_call()
    has_stale_variable = _LOOKED_AT.get(call.id) != call.id
    _LOOKED_AT.set(call.id)
    return {
        "caller": call.caller,
        "id": call.id,
        "correlation": current_context.correlation_id.hex,
        "annotation": bytes(current_context.annotations.get("MINE", b"")).decode(),
        "has_deadline": call.time_left is not None,
        "has_stale_variable": has_stale_variable,
        "is_intercepted": _INTERCEPTED.get() == call.id,
    }


@contextlib.contextmanager
def interceptor(call):
    """Surround each call. In a call of ``intercepted``, also do what its second argument says."""
    _INTERCEPTED.set(pc.current_call().id)
    key, action = call.args if call.method == "intercepted" else (None, None)
    if action == "look":
        NOTES[key].put(look())
    if action == "add a keyword":
        call.kwargs["tenant"] = "acme"
    if action == "refuse":
        raise ValueError(action)
    yield
    if action == "fail afterwards":
        raise ValueError(action)


class Plain:
    def __init__(self):
        self.stored = set()

    def write(self) -> dict:
        return look()

    @pc.read_only
    def read(self) -> dict:
        return look()

    @property
    def view(self) -> Any:
        return look()

    @view.setter
    def view(self, key: Any) -> None:
        NOTES[key].put(look())

    @oneway
    def tell(self, key: str) -> None:
        NOTES[key].put(look())

    def nested(self) -> dict:
        return PROXIES["inner"].write()

    def items(self, key: str, waits: bool = False, fails: bool = False) -> Iterator[dict]:
        try:
            yield look()
            if waits:
                NOTES[key].put("waiting")
                PERMISSIONS[key].get(timeout=WAIT_TIMEOUT)
            if fails:
                raise KeyError(key)
            yield look()
        finally:
            NOTES[key].put(look())

    def limited_items(self) -> Iterator[int]:
        yield 1

    def ports(self) -> Iterator[int]:
        yield current_context.client_sock_addr[1]

    def annotate(self, text: str) -> None:
        current_context.response_annotations["BACK"] = text.encode()

    def echo(self, value: Any, extra: str = "") -> list:
        return [value, extra]

    def intercepted(self, key: str, action: str, tenant: str = "nobody") -> str:
        self.stored.add(key)
        return tenant

    def fail(self, key: str, error: str) -> Any:
        self.stored.add(key)
        if error == "unsendable result":
            return threading.Lock()
        raise _ERRORS[error](key)

    def take(self, key: str) -> bool:
        was_stored = key in self.stored
        self.stored.discard(key)
        return was_stored

    def only_for_ann(self, key: str) -> None:
        self.stored.add(key)

    def double(self, item: Item) -> Item:
        return Item(item.name, item.price * 2)

    def card(self) -> Card:
        return Card(pin="1234")


class Async(Plain):
    async def write(self) -> dict:
        await asyncio.sleep(0)
        return look()

    @pc.read_only
    async def read(self) -> dict:
        return await self.write()

    @oneway
    async def tell(self, key: str) -> None:
        NOTES[key].put(await self.write())

    async def nested(self) -> dict:
        return super().nested()

    async def items(self, key: str, waits: bool = False, fails: bool = False) -> AsyncIterator[dict]:
        try:
            yield look()
            if waits:
                NOTES[key].put("waiting")
                await asyncio.Event().wait()
            if fails:
                raise KeyError(key)
            yield look()
        finally:
            NOTES[key].put(look())

    async def limited_items(self) -> AsyncIterator[int]:
        yield 1

    async def annotate(self, text: str) -> None:
        super().annotate(text)

    async def echo(self, value: Any, extra: str = "") -> list:
        return super().echo(value, extra)

    async def intercepted(self, key: str, action: str, tenant: str = "nobody") -> str:
        return super().intercepted(key, action, tenant)

    async def fail(self, key: str, error: str) -> Any:
        return super().fail(key, error)

    async def only_for_ann(self, key: str) -> None:
        super().only_for_ann(key)

    async def double(self, item: Item) -> Item:
        return super().double(item)

    async def card(self) -> Card:
        return super().card()


@functools.cache
def class_for(mode):
    base = Async if mode.methods == "async" else Plain
    cls = type(mode.name, (base,), {})
    globals()[mode.name] = cls  # A replicated object is stored under the name of its class.
    if mode.is_typed:
        pc.typed(cls)
    if mode.kind == "nonatomic":
        pc.atomic(False)(cls)
    return cls
