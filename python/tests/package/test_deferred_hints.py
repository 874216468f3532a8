"""Hints without quotes may name what is imported only for type checking, wherever the package does not need them."""

import asyncio
import contextlib
import uuid
from typing import TYPE_CHECKING, Protocol

import pydantic
import pyro_cluster as pc
import pytest
from pyro_cluster import aio, load
from pyro_cluster._server._expose import Interface
from things import BOUND

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator
    from decimal import Decimal
    from random import Random


@pc.typed(False)
class Counter:
    def double(self, number: Decimal) -> Decimal:
        return 2 * number

    async def count(self) -> AsyncIterator[int]:
        yield 1

    async def repeat(self) -> AsyncIterator:
        yield 2


@pc.typed(False)
class Counting(Protocol):
    def count(self) -> AsyncIterator[int]: ...
    def repeat(self) -> AsyncIterator: ...


@contextlib.contextmanager
def intercept(call: pc.Invocation) -> Iterator[None]:
    yield


def is_healthy() -> Decimal | bool:
    return True


def test_a_class_an_interceptor_and_a_health_check(shared_cluster):
    name = f"deferred.{uuid.uuid4()}"

    async def call():
        async with await aio.connect(shared_cluster.address, timeout=BOUND, interceptors=[intercept]) as cluster:
            assert await cluster.proxy(name, Counter).double(2) == 4
            counting = cluster.stub(name, Counting)
            assert [each async for each in counting.count()] == [1]
            assert [each async for each in counting.repeat()] == [2]

    options = {"cluster": shared_cluster.address, "interceptors": [intercept], "health": is_healthy}
    with pc.Server(name, Counter(), **options) as server:
        assert server.ready.wait(BOUND)
        asyncio.run(call())


def test_the_function_of_a_worker():
    def handle(job: pc.Event[Decimal], other): ...

    with pytest.raises(TypeError, match="must take the job as its only argument"):
        pc.work("orders", handle, durable="billing")


def test_a_task_of_a_load_test(monkeypatch):
    monkeypatch.setattr(load, "_tasks", {})

    @load.task
    def draw(rng: Random) -> None: ...

    assert list(load._tasks) == ["draw"]


def test_a_computed_field_that_states_its_type(shared_cluster):
    class Order(pydantic.BaseModel):
        count: int

        @pydantic.computed_field(return_type=int)
        def total(self) -> Decimal:
            return 2 * self.count

    class Bill(pydantic.BaseModel):
        total: int

    @pc.typed
    class Shop:
        def bill(self, count: int) -> Bill:
            return Order(count=count)

    name = f"deferred.{uuid.uuid4()}"
    with pc.Server(name, Shop(), cluster=shared_cluster.address) as server:
        assert server.ready.wait(BOUND)
        with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
            assert cluster.proxy(name, Shop).bill(1).total == 2


def test_a_typed_class_needs_its_hints():
    with pytest.raises(NameError, match="its type hints must exist at run time"):
        Interface.of(pc.typed(type("Typed", (Counter,), {})))
