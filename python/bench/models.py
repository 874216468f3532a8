"""Compares the CPU time of typed calls, there and back, with that of pydantic's own JSON.

Client and server share this process, so the time is that of both. Run it with: make bench-models
"""

from __future__ import annotations

import datetime
import gc
import time
from collections.abc import Callable

import pydantic
import pyro_cluster as pc
from figures import ratio
from pyro_cluster.testing import LocalCluster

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


def compare(call: Callable[..., object], models: list[Row] | list[Order]) -> str:
    """Return the ratio over the rounds, in each of which both ways take a turn."""
    adapter = pydantic.TypeAdapter(list[type(models[0])])

    def own_json() -> object:
        at_server = adapter.validate_json(adapter.dump_json(models))
        return adapter.validate_json(adapter.dump_json(at_server))

    assert call(models) == models
    rounds = [(cpu_seconds(lambda: call(models)), cpu_seconds(own_json)) for _ in range(ROUNDS)]
    ours, theirs = zip(*rounds, strict=True)
    return ratio(ours, theirs)


def main() -> None:
    rows = [Row(id=i, name=f"customer {i}", price=i * 1.5, paid=True) for i in range(COUNT)]
    partial_rows = [Row(id=row.id, name=row.name, price=row.price) for row in rows]
    now = datetime.datetime.now(datetime.UTC)
    orders = [Order(row=row, due=now, tags=["new"]) for row in rows]
    with (
        LocalCluster(nodes=1) as nodes,
        pc.connect(nodes.address, timeout=60) as cluster,
        pc.Server("echo", Echo(), cluster=cluster),
    ):
        echo = cluster.proxy("echo", Echo)
        print(f"flat models:               {compare(echo.rows, rows)} times pydantic's own JSON")
        print(f"nested models:             {compare(echo.orders, orders)}")
        print(f"each with an unset field:  {compare(echo.rows, partial_rows)}")


if __name__ == "__main__":
    main()
