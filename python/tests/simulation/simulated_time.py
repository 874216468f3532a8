"""Threads, sockets and a clock that run in one real thread, so that a minute of load takes a fraction of a second.

Each simulated thread is a greenlet. It runs until it waits, and the clock jumps to the next timer when all are waiting.
"""

import collections
import heapq
import itertools
import math
import socket
import threading
import time

import greenlet
from Pyro5.callcontext import current_context
from pyro_cluster._errors import Closed
from pyro_cluster._io._runtime import run

LATENCY = 0.0002  # seconds, one way
_STEPS_TO_ACCEPT = 5  # These steps need the GIL: select, accept, two for the socket, and the start of a thread.
_CHANCE_TO_LOSE_A_TURN = 0.6
_TICK = 1e-7  # what a wait takes at least, so that rounding cannot stop the clock


class Scheduler:
    def __init__(self, monkeypatch):
        self.now = 1000.0
        self._timers, self._order = [], itertools.count()
        self._main, self._threads = greenlet.getcurrent(), []
        self.unstarted = set()  # coroutines that would cause a warning unless they are closed
        own_thread, real_clock = threading.get_ident(), time.monotonic
        monkeypatch.setattr(
            time, "monotonic", lambda: self.now if threading.get_ident() == own_thread else real_clock()
        )

    def later(self, seconds, action):
        heapq.heappush(self._timers, (self.now + max(seconds, _TICK), next(self._order), action))

    def spawn(self, function, after=0.0):
        def start():
            type(current_context).__init__(current_context)  # as in a new thread
            function()

        self._threads.append(thread := greenlet.greenlet(start, self._main))
        self.later(after, thread.switch)

    def suspend(self):
        own_context = vars(current_context).copy()  # it is local to the real thread
        self._main.switch()
        vars(current_context).update(own_context)

    def sleep(self, seconds):
        self.later(seconds, greenlet.getcurrent().switch)
        self.suspend()

    def run_until(self, end):
        while self._timers and self._timers[0][0] <= end:
            self.now, _, action = heapq.heappop(self._timers)
            action()
        self.now = end

    def close(self):
        for thread in self._threads:
            while thread:
                thread.throw()
        for coroutine in self.unstarted:
            coroutine.close()
        type(current_context).__init__(current_context)


class Event:
    """Like threading.Event."""

    def __init__(self, scheduler):
        self._scheduler, self._flag, self._wakers = scheduler, False, []

    def is_set(self):
        return self._flag

    def clear(self):
        self._flag = False

    def set(self):
        self._flag = True
        for wake in self._wakers:
            self._scheduler.later(0, wake)

    def wait(self, timeout=None):
        if self._flag:
            return True
        waiting = [greenlet.getcurrent()]

        def wake():
            if waiting:
                waiting.pop().switch()

        if timeout is not None and timeout != math.inf:
            self._scheduler.later(timeout, wake)
        self._wakers.append(wake)
        self._scheduler.suspend()
        self._wakers.remove(wake)
        return self._flag


class Interpreter:
    """The GIL of a server's process. Threads get it in turn, and a frozen process gives it to none."""

    def __init__(self, scheduler, rng):
        self._scheduler, self._rng, self._free_at = scheduler, rng, 0.0

    def regain(self):
        """Get the GIL back after a system call. The real one is not fair, so a thread often loses its turn."""
        self.hold(0)
        while self._free_at > self._scheduler.now and self._rng.random() < _CHANCE_TO_LOSE_A_TURN:
            self.hold(0)

    def hold(self, seconds):
        """Wait for a turn, and compute."""
        now = self._scheduler.now
        self._free_at = max(self._free_at, now) + seconds
        if self._free_at > now:
            self._scheduler.sleep(self._free_at - now)

    def freeze(self, seconds):
        self._free_at = max(self._free_at, self._scheduler.now) + seconds


class End:
    """One end of a connection."""

    def __init__(self, scheduler):
        self._scheduler, self._received, self._readable = scheduler, collections.deque(), Event(scheduler)
        self.peer, self.is_closed = None, False

    def write(self, data):
        """Empty data closes the connection."""
        self._scheduler.later(LATENCY, lambda: self.peer._deliver(bytes(data)))

    def _deliver(self, data):
        self._received.append(data)
        self._readable.set()

    def read(self, timeout=None):
        if not self._received:
            self._readable.clear()
            if not self._readable.wait(timeout):
                raise TimeoutError("timed out")
        return self._received.popleft() if self._received[0] else b""

    def has_input(self):
        return bool(self._received)

    def close(self):
        if not self.is_closed:
            self.is_closed = True
            self.write(b"")
            self._deliver(b"")


class ClientStream(End):
    """Implements the package's Stream."""

    async def send(self, data, deadline):
        self.send_nowait(data)

    def begin(self, data):
        self.send_nowait(data)
        return True

    def send_nowait(self, data):
        if data:
            self.write(data)

    async def receive(self, deadline):
        if data := self.read(deadline - self._scheduler.now):
            return data
        raise ConnectionResetError("the connection was closed")

    def linger_on_close(self):
        pass

    def is_quiet(self):
        return not self.has_input()


class ServerSocket(End):
    """What a server uses of a socket. Like a real one, each operation releases the GIL, and must get it back."""

    def __init__(self, scheduler, interpreter):
        super().__init__(scheduler)
        self._interpreter = interpreter

    def __enter__(self):
        for _ in range(_STEPS_TO_ACCEPT):
            self._interpreter.regain()
        return self

    def __exit__(self, *_):
        self.close()

    def setsockopt(self, *_):
        self._interpreter.regain()

    settimeout = setsockopt

    def shutdown(self, how):
        pass  # it must not wait, since a finalizer calls it

    def gettimeout(self):
        return None

    def recv(self, size, flags=0):
        data = self.read()
        if data and flags & socket.MSG_PEEK:
            self._received.appendleft(data)
        self._interpreter.regain()
        return data

    def send(self, data):
        self._interpreter.regain()
        self.write(data)
        return len(data)

    sendall = send


class Runtime:
    """Implements the package's Runtime like the one for threads. ``accept`` connects a stream to a port."""

    closed = False

    def __init__(self, scheduler, accept):
        self._scheduler, self._accept = scheduler, accept

    async def resolve(self, host, deadline):
        return [host]

    async def open(self, address, deadline):
        self._scheduler.sleep(2 * LATENCY)
        stream = ClientStream(self._scheduler)
        self._accept(address[1], stream)
        return stream

    async def sleep(self, seconds):
        await self.event().wait(seconds)

    def event(self):
        return _RuntimeEvent(self._scheduler, self)

    def call_soon(self, function):
        function()

    def spawn(self, work, name, on_end=None):
        self._scheduler.unstarted.add(work)

        def main():
            self._scheduler.unstarted.remove(work)
            try:
                run(work)
            finally:
                if on_end:
                    on_end()

        self._scheduler.spawn(main)

    spawn_for_leases = spawn


class _RuntimeEvent(Event):
    def __init__(self, scheduler, runtime):
        super().__init__(scheduler)
        self._runtime = runtime

    async def wait(self, timeout=None):
        is_set = super().wait(timeout)
        if self._runtime.closed:
            raise Closed
        return is_set
