"""What the Python clients and servers of the test share."""

import asyncio
import threading
from collections.abc import Coroutine
from typing import Any

import Pyro5.api
import stock_tls

TINY = 8

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def on_loop[T](coroutine: Coroutine[Any, Any, T]) -> T:
    return asyncio.run_coroutine_threadsafe(coroutine, loop).result()


def data_of(call_id: int, size: int) -> bytes:
    return (b"%07d," % call_id * (size // TINY + 1))[:size]


def mark_of(data: bytes) -> int:
    return len(data) % 43


def obey(control: object, *, has_stock_clients: bool = False) -> None:
    """Serve the object through which the test controls this process, always without TLS."""
    Pyro5.api.config.THREADPOOL_SIZE = 200
    daemon = Pyro5.api.Daemon("127.0.0.1")
    if has_stock_clients:
        stock_tls.configure()
    print("ready", daemon.register(control), flush=True)
    daemon.requestLoop()
