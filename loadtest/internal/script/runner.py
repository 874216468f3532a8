"""Imports the script of a load test, and runs its tasks and checks when the generator asks for them.

Requests come on standard input and replies go to standard output, a line of JSON each; see process.go.
"""

import collections
import contextlib
import importlib.machinery
import importlib.util
import inspect
import json
import os
import queue
import random
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import pyro_cluster as pc
from pyro_cluster import load

Message = dict[str, Any]

SCRIPT = Path(sys.argv[1]).absolute()
IMPORT_TIMEOUT = float(sys.argv[2])
# Selects the core of this process. The processes of a run get consecutive numbers, or -1 for no pin.
CORE_NUMBER, PROCESSES = int(sys.argv[3]), int(sys.argv[4])
MAX_TEXT = 1000

# The script may print or read, so the generator's pipes move out of its way.
requests = os.fdopen(os.dup(0), "rb")
replies = os.fdopen(os.dup(1), "wb")
os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
os.dup2(2, 1)
writing = threading.Lock()
unsent: collections.deque[bytes] = collections.deque()


def encode(reply: Message) -> bytes:
    try:
        return msgspec.json.encode(reply)
    except (TypeError, UnicodeEncodeError):
        # Only the slower json takes a subclass of str, or the lone surrogates that the name of a file may have.
        return json.dumps(reply).encode()


def send(reply: Message) -> None:
    """Write a reply at once. If another thread is writing, that thread writes this reply too before it goes on."""
    unsent.append(encode(reply) + b"\n")
    # The writer looks again after it has released the lock, or a reply that came during its write would stay unsent.
    while unsent and writing.acquire(blocking=False):
        try:
            while unsent:
                replies.write(unsent.popleft())
            replies.flush()
        finally:
            writing.release()


def is_users(frame: traceback.FrameSummary) -> bool:
    path = Path(frame.filename)
    return SCRIPT.parent in path.parents and "site-packages" not in path.relative_to(SCRIPT.parent).parts


def place(stack: traceback.StackSummary) -> Message:
    """Return the innermost line of the user's own files."""
    frames = [frame for frame in stack if is_users(frame)]
    if not frames:
        return {}
    frame = frames[-1]
    file = Path(frame.filename).relative_to(SCRIPT.parent).as_posix()
    return {"file": file, "line": frame.lineno, "code": frame.line}


def describe(error: BaseException) -> Message:
    try:
        text = str(error)
    except Exception:  # noqa: BLE001 (the class is the user's, and the reply must be sent)
        text = ""
    return {"class": type(error).__name__, "text": text[:MAX_TEXT]} | place(traceback.extract_tb(error.__traceback__))


def import_script() -> None:
    """Import the script as ``python SCRIPT`` would run it, but not as ``__main__``."""
    sys.argv = [str(SCRIPT)]
    sys.path = [str(SCRIPT.parent), *filter(None, sys.path)]
    name = SCRIPT.stem if SCRIPT.stem not in sys.modules else "__load_script__"
    loader = importlib.machinery.SourceFileLoader(name, str(SCRIPT))
    # The stubs still ask for load_module, which Python 3.15 has removed.
    spec = importlib.util.spec_from_file_location(name, SCRIPT, loader=loader)  # type: ignore[arg-type]
    assert spec is not None
    sys.modules[name] = importlib.util.module_from_spec(spec)
    loader.exec_module(sys.modules[name])


def report_hung_import() -> None:
    main_frame = sys._current_frames()[threading.main_thread().ident or 0]
    text = f"the import still runs after {IMPORT_TIMEOUT:g} s: does a server lack the guard if __name__ == '__main__'?"
    send(
        {"id": 0, "outcome": "raised", "class": "TimeoutError", "text": text}
        | place(traceback.extract_stack(main_frame))
    )


def announce() -> None:
    """Import the script, and tell the generator what it has declared."""
    watchdog = threading.Timer(IMPORT_TIMEOUT, report_hung_import)
    watchdog.start()
    try:
        import_script()
    except BaseException as error:  # noqa: BLE001 (also sys.exit)
        send({"id": 0, "outcome": "raised"} | describe(error))
        return
    finally:
        watchdog.cancel()
    tasks = [{"name": name, "weight": task.weight} for name, task in load._tasks.items()]
    send({"id": 0, "outcome": "ok", "tasks": tasks, "checks": [check.__name__ for check in load._checks]})


def classify(error: BaseException, expected: tuple[type[BaseException], ...]) -> Message:
    # An assert that fails in a server is an exception of the service, and no verdict of the script.
    is_remote = hasattr(error, "_pyroTraceback")
    pytest = sys.modules.get("pytest")  # whose raises() and fail() have an exception of their own
    is_verdict = isinstance(error, AssertionError) or (pytest is not None and isinstance(error, pytest.fail.Exception))
    if is_verdict and not is_remote:
        return {"outcome": "wrong"} | describe(error)
    if isinstance(error, pc.NotExecuted):
        # A lock's TimeoutError may mean that no node has answered, and not that somebody else holds the lock.
        expected = tuple(each for each in expected if each is not TimeoutError)
    if isinstance(error, expected):
        return {"outcome": "expected"}
    if isinstance(error, pc.NotExecuted):
        return {"outcome": "not executed", "cause": error.code} | describe(error)
    if isinstance(error, pc.OutcomeUnknown):
        return {"outcome": "unknown", "cause": error.code} | describe(error)
    return {"outcome": "raised"} | describe(error)


def close_if_unread(result: Any) -> bool:
    """Close a remote stream from which no item was requested, and return whether the result was one."""
    # This misses a stream that the task has discarded, wrapped as in map(), or opened with a stock proxy.
    # This asks the class, since a proxy would ask its server for an attribute.
    is_unread: bool = hasattr(type(result), "_is_unread") and result._is_unread is True
    if is_unread:
        result.close()
    return is_unread


def run_task(name: str, seed: int) -> Message:
    task = load._tasks[name]
    try:
        result = task.function(random.Random(seed))
        if result is not None and inspect.iscoroutine(result):
            result.close()
            raise TypeError(f"the task {name} returned a coroutine, which nobody awaits: tasks cannot be async")
        if result is not None and close_if_unread(result):
            return {"outcome": "ok", "unread_stream": True}
    except BaseException as error:  # noqa: BLE001 (the generator counts every failure)
        return classify(error, task.expected)
    return {"outcome": "ok"}


class Threads:
    """Starts each task at once. The generator limits their number, and a task that it has given up keeps its thread."""

    def __init__(self, cpu_seconds: Callable[[], float]) -> None:
        self._cpu_seconds = cpu_seconds
        self._requests: queue.SimpleQueue[Message] = queue.SimpleQueue()
        # This has an item for each idle thread. A Semaphore would do, but it is written in Python and much slower.
        self._idle: list[None] = []

    def submit(self, request: Message) -> None:
        """Only the main thread may call this."""
        self._requests.put(request)
        if self._idle:
            self._idle.pop()
        else:
            threading.Thread(target=self._work, daemon=True).start()

    def _work(self) -> None:
        while True:
            request = self._requests.get()
            began = time.perf_counter()
            reply = run_task(request["task"], request["seed"])
            reply["seconds"] = time.perf_counter() - began
            reply["cpu"] = self._cpu_seconds()
            reply["id"] = request["id"]
            self._idle.append(None)
            send(reply)


class Counts(NamedTuple):
    ok: int
    expected: int
    unknown: int
    failed: int


@contextlib.contextmanager
def interruptible() -> Iterator[None]:
    """Let SIGINT, by which the generator passes Ctrl-C on, end the block. Afterwards it ends nothing."""
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, lambda *_: None)


class Checks:
    """The generators of ``@load.around``. Both halves of each run in the main thread."""

    def __init__(self) -> None:
        self._open: dict[int, Generator[None, Any, None]] = {}

    def advance(self, request: Message) -> Message:
        try:
            with interruptible():
                if request.get("abandon"):
                    self._abandon()
                elif "counts" in request:
                    self._finish(request["check"], request["counts"])
                else:
                    self._begin(request["check"])
        except BaseException as error:  # noqa: BLE001 (the report names it)
            return {"id": request["id"], "outcome": "raised"} | describe(error)
        return {"id": request["id"], "outcome": "ok"}

    def _begin(self, index: int) -> None:
        generator = load._checks[index]()
        try:
            next(generator)
        except StopIteration:
            raise RuntimeError("it returned before its yield") from None
        self._open[index] = generator

    def _finish(self, index: int, counts: Message) -> None:
        run = {name: Counts(**numbers) for name, numbers in counts.items()}
        try:
            self._open[index].send(run)
        except StopIteration:
            return
        raise RuntimeError("it has a second yield")

    def _abandon(self) -> None:
        """Run the ``finally`` blocks of the checks whose run has ended early."""
        with contextlib.ExitStack() as stack:
            for generator in self._open.values():
                stack.callback(generator.close)


class Pin:
    """Keeps the main thread on one core, and with it the task threads that it starts.

    Threads that share the GIL gain nothing from a second core, and lose much by handing the GIL between two.
    """

    def __init__(self) -> None:
        self._all: list[int] = []
        if sys.platform == "linux" and CORE_NUMBER >= 0 and getattr(sys, "_is_gil_enabled", lambda: True)():
            self._all = sorted(os.sched_getaffinity(0))
        self._applies = len(self._all) >= PROCESSES

    def cpu_seconds(self) -> float:
        """Return the CPU time so far, with that of the programs that have shared the process's core."""
        return time.process_time() + (sum(os.times()[2:4]) if self._applies else 0.0)

    def set(self, is_pinned: bool) -> None:
        if sys.platform == "linux" and self._applies:
            own = self._all[CORE_NUMBER % len(self._all)]
            # A sandbox may forbid this, or the core may have been taken away. The pin only adds speed.
            with contextlib.suppress(OSError):
                os.sched_setaffinity(0, [own] if is_pinned else self._all)


def make_room_for_connections() -> None:
    """Raise the limit on open files, since each caller may have a connection."""
    with contextlib.suppress(ImportError):  # the package may be of another release
        from pyro_cluster._io import _open_files

        while _open_files.max_open_files() < 8192 and _open_files.raise_file_limit():
            pass


def main() -> None:
    make_room_for_connections()
    announce()
    pin = Pin()
    threads, checks = Threads(pin.cpu_seconds), Checks()
    pin.set(True)
    for line in requests:
        request = msgspec.json.decode(line)
        if "task" in request:
            threads.submit(request)
        else:
            pin.set(False)  # A check may start a server, which would inherit the pin.
            send(checks.advance(request))
            pin.set(True)


if __name__ == "__main__":
    main()
