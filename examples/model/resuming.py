"""Continues a stream at another member if its server dies.

The new server must read the earlier items within the timeout of one item, so it should not generate them again.
A server that freezes costs the stream one timeout. With asyncio, the inner loop is
``async for item in await open_stream(received)``.
"""

from collections.abc import Callable, Iterable, Iterator

import pyro_cluster as pc


def resumed[T](open_stream: Callable[[list[T]], Iterable[T]], attempts: int = 3) -> Iterator[T]:
    """Yield each item once. ``open_stream`` gets the items so far, and continues after them."""
    received: list[T] = []
    for attempts_left in reversed(range(attempts)):
        try:
            for item in open_stream(received):
                received.append(item)
                yield item
            return
        except pc.OutcomeUnknown:
            if not attempts_left:
                raise
