"""The threads of multiplexed connections, and the rules for when a call needs one of its own."""

from __future__ import annotations

import contextlib
import queue
import threading
import time
from collections.abc import Callable

from .._io._process import reset_after_fork

_Job = Callable[[], object]

_IDLE_TIMEOUT = 15.0  # seconds after which a worker without a job ends
_TICK = 0.004  # seconds between two checks of the watchdog
_IDLE_TICKS = 250  # The watchdog ends after this many checks without any call.

# A call is slow if it takes long, or has waited for something, however briefly. The unit is seconds.
_SLOW_CALL, _SLOW_WAIT = 0.001, 0.00005
# A slow call raises its method's score by the penalty, and a quick one lowers it by 1. So a single slow call, as after
# a preemption, changes nothing.
_PENALTY, _SLOW_SCORE, _FIRST_SCORE, _MAX_SCORE = 12, 16, 20, 32


class Workers:
    """The threads of one connection. No other connection gets them, since a method may keep data in its thread."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._idle: list[queue.SimpleQueue[_Job | None]] = []  # The latest gets the next job, so that a surplus ends.
        self._is_closed = False

    def submit(self, job: _Job) -> None:
        """Run a job at once. Raises RuntimeError if no thread can start."""
        try:
            jobs = self._idle.pop()
        except IndexError:
            jobs = queue.SimpleQueue()
            jobs.put(job)
            threading.Thread(target=self._work, args=[jobs], name=self._name, daemon=True).start()
        else:
            jobs.put(job)

    def close(self) -> None:
        self._is_closed = True
        with contextlib.suppress(IndexError):
            while True:
                self._idle.pop().put(None)

    def _work(self, jobs: queue.SimpleQueue[_Job | None]) -> None:
        while job := self._next_job(jobs):
            job()
            del job  # It may refer to a call.
            self._idle.append(jobs)

    def _next_job(self, jobs: queue.SimpleQueue[_Job | None]) -> _Job | None:
        try:
            return jobs.get(timeout=0 if self._is_closed else _IDLE_TIMEOUT)
        except queue.Empty:
            pass
        try:
            self._idle.remove(jobs)
        except ValueError:  # Another thread has just chosen this worker.
            return jobs.get()
        return None


class Paces:
    """Knows which methods are quick enough to run in the thread that reads their connection."""

    def __init__(self) -> None:
        self._scores: dict[str, int] = {}  # Threads that race may lose an update.

    def is_slow(self, method: str) -> bool:
        return self._scores.get(method, _FIRST_SCORE) >= _SLOW_SCORE

    def note_stall(self, method: str) -> None:
        """Take a method for slow at once, since the call that has stalled may not end for a long time."""
        self._scores[method] = max(self._scores.get(method, 0), _FIRST_SCORE)

    def observe(self, method: str, seconds: float, cpu_before: float) -> bool:
        """Record a call that has just ended in this thread, and report whether it was slow."""
        is_slow = seconds > _SLOW_WAIT and (seconds > _SLOW_CALL or _waited(seconds, cpu_before) > _SLOW_WAIT)
        score = self._scores.get(method, _FIRST_SCORE)
        if is_slow:
            self._scores[method] = min(score + _PENALTY, _MAX_SCORE)
        elif score:
            self._scores[method] = score - 1
        return is_slow


def _waited(seconds: float, cpu_before: float) -> float:
    return seconds - (time.thread_time() - cpu_before)


class Watchdog:
    """Notices when a call holds up the thread that reads its connection. It has a thread only while calls arrive."""

    def __init__(self) -> None:
        self.after_fork()
        reset_after_fork(self)

    def after_fork(self) -> None:
        self._lock = threading.Lock()  # The lock may predate gevent's patching, so never block while holding it.
        self._calls: dict[object, _Job] = {}
        self._has_thread = False
        self._idle_ticks = 0

    def watch(self, call: object, on_stall: _Job) -> None:
        """Call ``on_stall`` every few milliseconds, until somebody claims the call. It may raise RuntimeError."""
        self._calls[call] = on_stall
        self._idle_ticks = 0
        if not self._has_thread:
            self._start()

    def is_watching(self, call: object) -> bool:
        return call in self._calls

    def claim(self, call: object) -> bool:
        """End the watch of a call. This returns True for exactly one of the threads that try."""
        return self._calls.pop(call, None) is not None

    def _start(self) -> None:
        with self._lock:
            had_thread, self._has_thread = self._has_thread, True
        if not had_thread:
            try:
                threading.Thread(target=self._run, name="pyro-cluster watchdog", daemon=True).start()
            except RuntimeError:  # The next call tries again.
                self._has_thread = False

    def _run(self) -> None:
        earlier: dict[object, _Job] = {}
        while not self._may_end():
            time.sleep(_TICK)
            calls = self._calls.copy()
            for call in calls.keys() & earlier.keys():
                with contextlib.suppress(RuntimeError):  # out of threads
                    calls.pop(call)()
            earlier = calls

    def _may_end(self) -> bool:
        self._idle_ticks += 1
        if self._idle_ticks < _IDLE_TICKS:
            return False
        with self._lock:
            # ``watch`` adds its call before it reads the flag, and this does the reverse. So one sees the other.
            self._has_thread = False
            self._has_thread = bool(self._calls)
            return not self._has_thread


WATCHDOG = Watchdog()
