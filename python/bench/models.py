"""Compares the CPU time of typed calls, there and back, with that of pydantic's own JSON and of release 0.4.

Client and server share this process, so the time is that of both. Run it with: make bench-models
"""

from __future__ import annotations

import datetime
import gc
import importlib.util
import statistics
import subprocess
import sys
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path
from types import ModuleType
from typing import Annotated, Any, Literal

import msgspec
import pydantic
import pyro_cluster as pc
from pyro_cluster.testing import LocalCluster

UNION_COUNT = 2_000
COUNT = 20_000
ROUNDS = 15


class Row(pydantic.BaseModel):
    id: int
    name: str
    price: float
    paid: bool = False


class Order(pydantic.BaseModel):
    row: Row
    due: datetime.datetime
    tags: list[str]


@pc.typed
class Echo:
    def rows(self, rows: list[Row]) -> list[Row]:
        return rows

    def orders(self, orders: list[Order]) -> list[Order]:
        return orders


def cpu_seconds(work: Callable[[], object]) -> float:
    gc.collect()
    began = time.process_time()
    work()
    return time.process_time() - began


def ratio(call: Callable[..., object], models: list[Row] | list[Order]) -> float:
    """Return the median of the rounds, in each of which both ways take a turn."""
    adapter = pydantic.TypeAdapter(list[type(models[0])])

    def own_json() -> object:
        at_server = adapter.validate_json(adapter.dump_json(models))
        return adapter.validate_json(adapter.dump_json(at_server))

    assert call(models) == models
    return statistics.median(cpu_seconds(lambda: call(models)) / cpu_seconds(own_json) for _ in range(ROUNDS))


class Cells(pydantic.BaseModel):
    rows: list[dict[str, str | int | float | datetime.datetime | None]]


class Paid(msgspec.Struct, tag=True):
    amount: int


class Refunded(msgspec.Struct, tag=True):
    amount: int
    reason: str


class Cat(pydantic.BaseModel):
    kind: Literal["cat"] = "cat"
    lives: int


class Dog(pydantic.BaseModel):
    kind: Literal["dog"] = "dog"
    breed: str


class Pets(pydantic.BaseModel):
    pets: list[Annotated[Cat | Dog, pydantic.Field(discriminator="kind")]]


class Person(pydantic.BaseModel):
    name: str
    age: int


class Company(pydantic.BaseModel):
    name: str
    register_number: str


class Parties(pydantic.BaseModel):
    parties: list[Person | Company]


class Amounts(pydantic.BaseModel):
    amounts: list[Decimal | str]


class Number(pydantic.BaseModel):
    value: int


class Sum(pydantic.BaseModel):
    left: Number | Sum
    right: Number | Sum


def union_cases() -> dict[str, tuple[Any, Any]]:
    """Return a hint and a value for each row."""
    cells = [{"id": i, "name": "tea", "price": 1.5, "note": None} for i in range(UNION_COUNT)]
    pairs = UNION_COUNT // 2
    tree = Sum(left=Number(value=0), right=Number(value=0))
    for i in range(59):
        tree = Sum(left=tree, right=Number(value=i))
    return {
        "rows of str | int | float | datetime | None": (Cells, Cells(rows=cells)),
        "tagged Structs": (list[Paid | Refunded], [Paid(1), Refunded(1, "late")] * pairs),
        "untagged models": (
            Parties,
            Parties(parties=[Person(name="a", age=1), Company(name="b", register_number="1")] * pairs),
        ),
        "Decimal | str": (Amounts, Amounts(amounts=["1.10", "free"] * pairs)),
        "a recursive union, 60 deep": (Sum, tree),
        "discriminated models": (Pets, Pets(pets=[Cat(lives=9), Dog(breed="pug")] * pairs)),
        "plain models": (list[Person], [Person(name="a", age=i) for i in range(UNION_COUNT)]),
    }


def release_04() -> ModuleType:
    """Import the release under another name, so that both packages take turns in one process."""
    script = Path(__file__).parents[2] / "scripts/release.sh"
    directory = subprocess.check_output([script, "0.4"], text=True).strip()
    spec = importlib.util.spec_from_file_location("release_04", f"{directory}/python/pyro_cluster/__init__.py")
    assert spec and spec.loader
    package = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(package)
    return package


def echo_of(package: ModuleType, address: str, hint: Any, stack: ExitStack) -> Callable[[object], object]:
    def echo(self: object, value: object) -> object:
        return value

    echo.__annotations__ = {"value": hint, "return": hint}
    cls, name = package.typed(type("Echo", (), {"echo": echo})), str(uuid.uuid4())
    cluster = stack.enter_context(package.connect(address, timeout=60))
    stack.enter_context(package.Server(name, cls(), cluster=cluster))
    return cluster.proxy(name, cls).echo


def against_release(release: ModuleType, address: str, hint: Any, value: object) -> float:
    with ExitStack() as stack:
        now, then = (echo_of(package, address, hint, stack) for package in (pc, release))
        assert now(value) == then(value) == value
        return statistics.median(
            cpu_seconds(lambda: now(value)) / cpu_seconds(lambda: then(value)) for _ in range(ROUNDS)
        )


def main() -> None:
    rows = [Row(id=i, name=f"customer {i}", price=i * 1.5, paid=True) for i in range(COUNT)]
    partial_rows = [Row(id=row.id, name=row.name, price=row.price) for row in rows]
    now = datetime.datetime.now(datetime.timezone.utc)
    orders = [Order(row=row, due=now, tags=["new"]) for row in rows]
    with (
        LocalCluster(nodes=1) as nodes,
        pc.connect(nodes.address, timeout=60) as cluster,
        pc.Server("echo", Echo(), cluster=cluster),
    ):
        echo = cluster.proxy("echo", Echo)
        print(f"flat models:               {ratio(echo.rows, rows):.1f} times pydantic's own JSON")
        print(f"nested models:             {ratio(echo.orders, orders):.1f}")
        print(f"each with an unset field:  {ratio(echo.rows, partial_rows):.1f}")

        print("\nagainst release 0.4:")
        release = release_04()
        for name, (hint, value) in union_cases().items():
            print(f"{name + ':':45} {against_release(release, nodes.address, hint, value):.1f}")


if __name__ == "__main__":
    main()
