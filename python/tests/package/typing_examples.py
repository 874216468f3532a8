"""For type checkers only. Strict mypy reports each ``type: ignore`` whose line has no error."""

# pyright: reportUnnecessaryTypeIgnoreComment=true

from collections.abc import Iterator
from decimal import Decimal
from typing import Protocol, assert_type

import pyro_cluster as pc
from pyro_cluster.testing import LocalReplica


@pc.typed
class Shop(Protocol):
    def price(self, name: str) -> Decimal: ...

    def prices(self) -> Iterator[Decimal]: ...

    async def count(self) -> int: ...


@pc.typed
class AsyncShop(Protocol):
    async def price(self, name: str) -> Decimal: ...


def blocking(cluster: pc.Cluster) -> None:
    try:
        assert_type(cluster.proxy("shop", Shop).price("tea"), Decimal)
    except pc.NamingError as error:
        print(error.nmae)  # type: ignore[attr-defined]
    for event in cluster.subscribe("prices", type=list[Decimal]):
        assert_type(event.data, list[Decimal])


def local(obj: Shop) -> None:
    with LocalReplica(obj) as replica:
        assert_type(replica.proxy().price("tea"), Decimal)
        assert_type(replica.snapshot(), Shop)
        assert_type(replica.published("prices", Decimal)[0].data, Decimal)


async def concurrent(cluster: pc.aio.Cluster) -> None:
    shop = cluster.proxy("shop", Shop)
    assert_type(await shop[Shop.price]("tea"), Decimal)
    assert_type(await shop[Shop.count](), int)
    async for price in await shop[Shop.prices]():
        assert_type(price, Decimal)
    await shop[Shop.prize]("tea")  # type: ignore[attr-defined]
    await shop[Shop.price](1)  # type: ignore[arg-type]

    stub = cluster.stub("shop", AsyncShop)
    assert_type(await stub.price("tea"), Decimal)
    assert_type(await pc.by_key(stub, "ann").price("tea"), Decimal)
    assert_type(await pc.by_key(shop, "ann")[Shop.price]("tea"), Decimal)
    assert_type(await cluster.members("shop"), list[pc.Member])
    await stub.prize("tea")  # type: ignore[attr-defined]
    await stub.price(1)  # type: ignore[arg-type]


async def without_type_arguments(cluster: pc.aio.Cluster, event: pc.Event) -> None:
    shop: pc.aio.AsyncProxy = cluster.proxy("shop", Shop)
    await shop.price(event.data["name"])
