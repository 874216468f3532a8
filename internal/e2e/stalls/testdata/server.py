"""A Python server that the test can stall. Its arguments are "threads" or "asyncio", its name, and max_oneway."""

import asyncio
import sys
import threading
import time

import peer
import Pyro5.api
import pyro_cluster as pc

MODE, NAME, MAX_ONEWAY = sys.argv[1:]
HEDGE_DELAY = 0.025

journal: list[tuple[int, int]] = []
gate = threading.Event()
async_gate = asyncio.Event()


def record(call_id: int, data: bytes, mark: int) -> bytes:
    is_intact = mark == peer.mark_of(data) and data == peer.data_of(call_id, len(data))
    journal.append((call_id, int(is_intact)))
    return data


class Service:
    def ordinary(self, call_id: int, data: bytes, mark: int) -> bytes:
        gate.wait()
        return record(call_id, data, mark)

    @Pyro5.api.oneway
    def oneway(self, call_id: int, data: bytes, mark: int) -> None:
        self.ordinary(call_id, data, mark)

    @pc.read_only
    def hedged(self, call_id: int, data: bytes, mark: int) -> bytes:
        if len(data) > peer.TINY:
            time.sleep(HEDGE_DELAY)
        return self.ordinary(call_id, data, mark)


class AsyncService:
    async def ordinary(self, call_id: int, data: bytes, mark: int) -> bytes:
        try:
            await async_gate.wait()
        finally:  # A method that is cancelled has run too.
            record(call_id, data, mark)
        return data

    @Pyro5.api.oneway
    async def oneway(self, call_id: int, data: bytes, mark: int) -> None:
        await self.ordinary(call_id, data, mark)

    @pc.read_only
    async def hedged(self, call_id: int, data: bytes, mark: int) -> bytes:
        if len(data) > peer.TINY:
            await asyncio.sleep(HEDGE_DELAY)
        return await self.ordinary(call_id, data, mark)


@Pyro5.api.expose
class Control:
    def __init__(self, uri: object) -> None:
        self._uri = str(uri)
        self.resume()

    def uri(self) -> str:
        return self._uri

    def stall(self) -> None:
        gate.clear()
        peer.loop.call_soon_threadsafe(async_gate.clear)

    def resume(self) -> None:
        gate.set()
        peer.loop.call_soon_threadsafe(async_gate.set)

    def runs(self) -> list[tuple[int, int]]:
        return journal.copy()


async def serve_async() -> None:
    async with pc.aio.Server(NAME, AsyncService(), host="127.0.0.1", max_oneway=int(MAX_ONEWAY)) as server:
        await asyncio.to_thread(server.ready.wait)
        await asyncio.to_thread(peer.obey, Control(server.uri))


def serve() -> None:
    with pc.Server(NAME, Service(), host="127.0.0.1", max_oneway=int(MAX_ONEWAY)) as server:
        server.ready.wait()
        peer.obey(Control(server.uri))


if MODE == "asyncio":
    peer.on_loop(serve_async())
else:
    serve()
