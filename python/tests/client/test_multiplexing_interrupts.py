"""A signal handler may raise anywhere in the main thread. No call on a shared connection then gets another's bytes."""

import asyncio
import contextlib
import sys
import threading
import time

import pyro_cluster as pc
import pytest
from multiplexed import Service, Site, port
from waiting import WAIT_TIMEOUT


@pytest.fixture
def site(shared_cluster):
    with Site(shared_cluster.address) as site:
        yield site


@contextlib.contextmanager
def interrupt_after_second_read(own_port):
    """Raise KeyboardInterrupt in this thread, where a signal that arrives during the read of a socket is handled."""
    returns = []

    def profile(frame, event, callee):
        if event == "c_return" and callee.__name__ == "recv_into" and callee.__self__.getsockname()[1] == own_port:
            returns.append(None)
            if len(returns) == 2:
                raise KeyboardInterrupt

    sys.setprofile(profile)
    try:
        with contextlib.suppress(KeyboardInterrupt):
            yield
    finally:
        sys.setprofile(None)


class Letters(Service):
    def letters(self, letter):
        return letter * 300_000

    async def echo(self, value):
        return value, port()


def test_an_interrupted_read_ends_the_connection_and_splices_no_replies(site):
    site.enter_context(pc.Server(site.name, Letters(), cluster=site.address, ttl=60)).ready.wait(WAIT_TIMEOUT)
    proxy = site.proxy()

    async def call(method, *args):
        return await method(*args)

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        own_port = loop.run_until_complete(call(proxy.port))
        calls = {letter: loop.create_task(call(proxy.letters, letter)) for letter in "abcd"}
        loop.call_soon(loop.call_soon, time.sleep, 0.2)  # The replies queue up meanwhile.
        with interrupt_after_second_read(own_port):
            loop.run_until_complete(asyncio.wait(calls.values()))
        loop.run_until_complete(asyncio.wait(calls.values()))
        loop.run_until_complete(site.clusters[0].close())

    failed = [task for task in calls.values() if task.exception()]
    assert {type(task.exception()) for task in failed} == {pc.OutcomeUnknown}
    assert all(set(task.result()) == {letter} for letter, task in calls.items() if task not in failed)


def test_an_event_loop_in_the_main_thread_leaves_the_writes_of_a_server_to_other_threads(site, monkeypatch):
    own_thread, sends = threading.current_thread(), []
    monkeypatch.setattr(threading, "main_thread", lambda: own_thread)

    def note_sends(frame, event, callee):
        if event == "c_call" and callee.__qualname__ == "socket.send" and "pyro_cluster" in frame.f_code.co_filename:
            sends.append(frame.f_code.co_name)

    async def call():
        async with pc.aio.connect(site.address, lazy=True, multiplex=True, timeout=WAIT_TIMEOUT) as cluster:
            return await asyncio.gather(*map(cluster.proxy(site.name).echo, range(50)))

    async def serve():
        async with pc.aio.Server(site.name, Letters(), cluster=site.address, ttl=60):
            sys.setprofile(note_sends)
            try:
                return await asyncio.to_thread(asyncio.run, call())
            finally:
                sys.setprofile(None)

    values, ports = zip(*asyncio.run(serve()), strict=True)
    assert (values, len(set(ports))) == (tuple(range(50)), 1)
    assert not sends
