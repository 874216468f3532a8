"""Endless iterators over long polls, for watches and subscriptions."""

import asyncio
import collections
import math
import time
from abc import ABC, abstractmethod
from collections.abc import Generator
from typing import Any, Self

from Pyro5.errors import CommunicationError

from .._client._core import Client
from .._errors import Closed
from .._io._process import PerProcess, notice_fork
from .._io._runtime import deadline_after, log, run, time_left
from .._io._semaphore import Semaphore

_POLL_WAIT = 1.0  # Seconds of one long poll. It is short, because a hung node is noticed only afterwards.
_RETRY_PAUSE = 0.2
_MIN_WAIT = 0.5  # minimum seconds to wait for a node's reply, so that get(0) can fetch an item
_GRACE = 0.1  # extra seconds for the reply to a poll that ends at the deadline


def _reply_deadline(deadline: float) -> float:
    return max(deadline + _GRACE, time.monotonic() + _MIN_WAIT)


class Source[T](ABC):
    """Fetches items from the nodes into a buffer. One caller polls at a time."""

    items: PerProcess[collections.deque[T]] = PerProcess(lambda _: collections.deque())
    _turn = PerProcess(lambda self: Semaphore(self.client.runtime, 1))

    def __init__(self, client: Client, name: str) -> None:
        self.client = client
        self.name = name
        self.opened = False
        self.closed = False
        self._failing = False

    @abstractmethod
    async def _open(self) -> None:
        """Establish the position at which the stream starts."""

    @abstractmethod
    async def _poll(self, wait: float, timeout: float) -> None:
        """Add items to the buffer. The node may block for ``wait`` seconds, and finding one may take ``timeout``."""

    async def close(self) -> None:
        self.closed = True

    def has_jobs(self) -> bool:
        """Report whether the program works on items that it would lose with the connection."""
        return False

    async def end_iteration(self) -> None:
        """Give back what the calling thread or task has taken and not finished. The source is closed."""
        return

    async def release(self) -> None:
        """Close the source, and give back what the program has taken and not finished."""
        await self.close()

    def take(self) -> T | None:
        """Return the next buffered item, if there is one."""
        notice_fork()
        if self.closed or self.client.runtime.closed:
            raise Closed(f"{self.name} is closed")
        try:
            return self.items.popleft()
        except IndexError:
            return None

    async def fill(self, deadline: float) -> None:
        """Open the source, or else poll once. After it was opened, an outage is no error."""
        notice_fork()
        with self._turn.ticket() as ticket:
            if not await self._turn.acquire(ticket, deadline):
                return
            if not self.opened:
                await self._open()
                self.opened = True
            elif not self.items and not self.closed:
                await self._poll_once(max(deadline - time.monotonic(), 0.0))

    async def _poll_once(self, left: float) -> None:
        try:
            await self._poll(min(left, _POLL_WAIT), min(max(left, 1.0), self.client.timeout))
            self._failing = False
        except CommunicationError as error:
            if self.closed or self.client.runtime.closed:
                return
            if not self._failing:
                log.warning("%s waits for a node: %s", self.name, error)
            self._failing = True
            await self.client.runtime.sleep(min(left, _RETRY_PAUSE))


class Stream[T]:
    """An iterator over events or changes that waits for the next one, also through outages.

    You get one from `Cluster.subscribe` or `Cluster.watch`, and do not construct it yourself. A `for` loop over it ends
    when the stream or its cluster is closed, and otherwise raises what `get` does. The end of a `with` block closes the
    stream. Threads that read one stream share its items.

    Example:
        ```python
        with cluster.subscribe("news") as events:
            signal.signal(signal.SIGTERM, lambda *_: events.close())  # ends the loop
            for event in events:
                print(event.data)
        ```
    """

    def __init__(self, source: Source[T]) -> None:
        """Internal: use `Cluster.subscribe` or `Cluster.watch` to get a stream."""
        self._source = source
        self._error: Exception | None = None  # the error of a background poll, which the next get() raises
        run(source.fill(math.inf))

    async def _fill(self, deadline: float, limit: float) -> None:
        source = self._source
        if deadline == math.inf and not source.has_jobs():
            await source.fill(deadline)
            return
        # The poll outlives the timeout, or an exception from a signal handler. To break it off would end the
        # connection, and a worker would lose its events.
        done = source.client.runtime.event()

        async def poll() -> None:
            try:
                await source.fill(deadline)
            except Exception as error:  # noqa: BLE001 (get raises it)
                self._error = error
            finally:
                done.set()

        try:
            source.client.runtime.spawn(poll(), source.name)
        except RuntimeError:  # no thread can start, as in an atexit handler
            await poll()
        await done.wait(time_left(limit))

    def get(self, timeout: float | None = None) -> T:
        """Wait for the next item. Threads that call this share the items.

        Args:
            timeout: Seconds to wait. With 0, it returns only an item that is available now. By default it waits without
                a limit.

        Returns:
            The next event or change.

        Raises:
            TimeoutError: No item came within the timeout. The stream stays usable.
            NotExecuted: The stream or its cluster is closed.
            NamingError: The nodes no longer remember the changes that a watch needs next.
            PermissionError: The ACL does not allow the subscription or the watch.
            ValueError: `timeout` is negative, or the nodes refuse the subscription, as after the removal of its topic.
            RuntimeError: A job is taken while `multiprocessing` imports a program that lacks the `__main__` guard.
        """
        deadline, source = deadline_after(timeout), self._source
        item, limit = source.take(), _reply_deadline(deadline)
        while item is None:
            if self._error is None:
                run(self._fill(deadline, limit))
            error = self._error
            if error is not None:
                self._error = None
                raise error
            item = source.take()
            if item is None and time.monotonic() >= deadline:
                raise TimeoutError(f"{source.name} had nothing within {timeout:g} s")
        return item

    def close(self) -> None:
        """End the stream. Any thread may call this, and so may a signal handler.

        A worker of a consumer group gets no more events, and this method does not wait for those that it has. The
        worker keeps each event until it is acknowledged, `ack_wait` passes, the loop that took it finds the stream
        closed, or the stream's `with` block ends. An event in a `with` block of its own stays until the end of that
        block.
        """
        run(self._source.close())

    def __iter__(self) -> Stream[T]:
        return self

    def __next__(self) -> T:
        try:
            return self.get()
        except Closed:
            run(self._source.end_iteration())
            raise StopIteration from None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        run(self._source.release())


class AsyncStream[T]:
    """An async iterator over events or changes that waits for the next one, also through outages.

    You get one from `subscribe` or `watch` of `pyro_cluster.aio.Cluster`, and do not construct it yourself. It begins
    when it is awaited, entered or first iterated. So enter it before you send an event that it must see.

    An `async for` loop ends when the stream or its cluster is closed, and otherwise raises what `get` does. Cancelling
    a wait loses no item. The end of an `async with` block closes the stream.

    Example:
        ```python
        async with cluster.subscribe("news") as events:
            await cluster.broadcast("news", "hello")
            event = await events.get(timeout=5)
        ```
    """

    def __init__(self, source: Source[T]) -> None:
        """Internal: use `Cluster.subscribe` or `Cluster.watch` to get a stream."""
        self._source = source
        self._filling: asyncio.Task[None] | None = None

    async def _fill(self, deadline: float, limit: float = math.inf) -> None:
        # The poll is a task of its own and outlives a cancelled caller: its reply may have items.
        if self._filling is None:
            self._filling = asyncio.create_task(self._source.fill(deadline))
            self._filling.add_done_callback(lambda task: task.cancelled() or task.exception())
        task = self._filling
        await asyncio.wait([task], timeout=time_left(limit))
        if not task.done():
            return
        if self._filling is task:
            self._filling = None
        if not task.cancelled():  # The cancellation of the poll is not that of its reader, who polls again.
            task.result()

    async def _open(self) -> Self:
        while not self._source.opened:
            await self._fill(math.inf)
        return self

    async def get(self, timeout: float | None = None) -> T:
        """Wait for the next item. Tasks that call this share the items.

        Args:
            timeout: Seconds to wait. With 0, it returns only an item that is available now. By default it waits without
                a limit.

        Returns:
            The next event or change.

        Raises:
            TimeoutError: No item came within the timeout. The stream stays usable.
            NotExecuted: The stream or its cluster is closed, or the stream has not begun and no node answers.
            NamingError: The nodes no longer remember the changes that a watch needs next.
            PermissionError: The ACL does not allow the subscription or the watch.
            ValueError: `timeout` is negative, or the nodes refuse the subscription, as after the removal of its topic.
            RuntimeError: A job is taken while `multiprocessing` imports a program that lacks the `__main__` guard.
        """
        deadline, source = deadline_after(timeout), self._source
        item, limit = source.take(), _reply_deadline(deadline)
        if not source.opened:
            await self._fill(math.inf, limit)
        while item is None:
            await self._fill(deadline, limit)
            item = source.take()
            if item is None and time.monotonic() >= deadline:
                raise TimeoutError(f"{source.name} had nothing within {timeout:g} s")
        return item

    async def close(self) -> None:
        """End the stream. Any task of its event loop may call this.

        A worker of a consumer group gets no more events, and this method does not wait for those that it has. The
        worker keeps each event until it is acknowledged, `ack_wait` passes, the loop that took it finds the stream
        closed, or the stream's `async with` block ends. An event in a block of its own stays until the end of that
        block.
        """
        await self._source.close()

    def __await__(self) -> Generator[Any, None, AsyncStream[T]]:
        return self._open().__await__()

    def __aiter__(self) -> AsyncStream[T]:
        return self

    async def __anext__(self) -> T:
        try:
            return await self.get()
        except Closed:
            await self._source.end_iteration()
            raise StopAsyncIteration from None

    async def __aenter__(self) -> Self:
        return await self._open()

    async def __aexit__(self, *exc_info: object) -> None:
        await self._source.release()
