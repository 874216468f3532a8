"""Lets one test drive the blocking and the asyncio API."""

import asyncio
import contextlib
import inspect
import threading

import pyro_cluster as pc
import pytest

blocking_only = pytest.mark.parametrize("connect", ["blocking"], indirect=True)


@contextlib.contextmanager
def asyncio_connect():
    with loop_in_thread() as loop:
        yield Blocking(loop, pc.aio.connect)


@contextlib.contextmanager
def loop_in_thread():
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


class Blocking:
    """Runs each call of an asyncio object on a loop in another thread, and waits for it."""

    def __init__(self, loop, target):
        self._loop, self._target = loop, target

    def _wrap(self, value):
        is_async = callable(value) or any(hasattr(type(value), name) for name in ("__aenter__", "__anext__", "ack"))
        return Blocking(self._loop, value) if is_async else value

    def __getattr__(self, name):
        return self._wrap(getattr(self._target, name))

    def __call__(self, *args, **kwargs):
        async def call():
            try:
                result = self._target(*args, **kwargs)
                return (await result if inspect.isawaitable(result) else result), None
            except Exception as error:  # noqa: BLE001 (a future would replace a TimeoutError)
                return None, error

        result, error = asyncio.run_coroutine_threadsafe(call(), self._loop).result()
        if error is not None:
            raise error
        return self._wrap(result)

    def __enter__(self):
        return self.__aenter__()

    def __exit__(self, *exc_info):
        return self.__aexit__(*exc_info)

    def __iter__(self):
        with contextlib.suppress(StopAsyncIteration):
            while True:
                yield self.__anext__()


def by_key(proxy, key):
    if isinstance(proxy, Blocking):
        return Blocking(proxy._loop, pc.by_key(proxy._target, key))
    return pc.by_key(proxy, key)
