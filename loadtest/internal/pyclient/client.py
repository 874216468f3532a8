"""Makes the calls of a load test through pyro_cluster.

Requests come on standard input and replies go to standard output, a line of JSON each; see pyclient.go.
"""

import asyncio
import contextlib
import contextvars
import json
import os
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pyro_cluster as pc
from Pyro5.api import current_context

Message = dict[str, Any]
writing = threading.Lock()
current: contextvars.ContextVar[Message] = contextvars.ContextVar("request")


class Tracer:
    """Adds each attempt at the object to the "tries" of the current request, and gives it the request's digits.

    The package's interceptors see only whole calls, so this is a private hook: see its _client/_tracer.py.
    """

    def _request_of(self, call: Any) -> Message:
        request = current.get(None)
        return request if request and call.name == request["method"] else {"tries": []}

    def chosen(self, call: Any, member: Any) -> None:
        request, uri = self._request_of(call), member.uri
        if digits := request.get("digits"):
            call.annotations["PCDG"] = digits.encode()
        entry = {"host": uri.host, "port": uri.port, "address": uri.sockname, "began": time.monotonic()}
        request["tries"].append(entry | {"location": member.location, "outcome": "failed"})

    def sent(self, call: Any, member: Any, expects_reply: bool) -> None:
        if tries := self._request_of(call)["tries"]:
            entry = tries[-1]
            entry |= {"outcome": "open" if expects_reply else "ok", "seconds": time.monotonic() - entry["began"]}

    def ended(self, call: Any, member: Any, ending: str) -> None:
        tries = self._request_of(call)["tries"]
        entry = next((t for t in tries if (t["location"], t["outcome"]) == (member.location, "open")), None)
        if entry is None:
            return
        entry |= {"outcome": ending, "seconds": time.monotonic() - entry["began"]}
        tries.sort(key=lambda t: t is entry)  # the attempt that decides the call comes last
        if ending == "handed back":  # the search for an idle member is no retry
            tries.pop()


def trace_attempts(proxy: Any) -> None:
    """Installs the tracer. If the package has no place for it, calls have no tries, and the report says so."""
    group = getattr(proxy, "_group", None)
    if hasattr(group, "tracer"):
        proxy._group.tracer = Tracer()


def send(reply: Message) -> None:
    line = json.dumps(reply, default=repr) + "\n"
    with writing:
        sys.stdout.write(line)
        sys.stdout.flush()


def begin(proxy: Any, request: Message) -> Any:
    """Returns the result of the call, or with asyncio what has to be awaited for it."""
    request["tries"] = []
    current.set(request)
    correlation = request.get("correlation")
    current_context.correlation_id = uuid.UUID(correlation) if correlation else None
    return getattr(proxy, request["method"])(*request["args"] or ())


def succeeded(request: Message, result: object) -> Message:
    iterator = hasattr(result, "__next__") or hasattr(result, "__anext__")
    result = result if request["want_result"] else None
    return {"id": request["id"], "outcome": "ok", "result": result, "iterator": iterator, "tries": request["tries"]}


def failed(request: Message, error: Exception) -> Message:
    outcome, name = "unknown", type(error).__name__  # also for what pyro_cluster should never raise
    if isinstance(error, pc.NotExecuted):
        outcome = "not executed"
    elif hasattr(error, "_pyroTraceback") and not isinstance(error, pc.OutcomeUnknown):
        outcome, name = "raised", f"{type(error).__module__}.{name}"
    return {"id": request["id"], "outcome": outcome, "class": name, "text": str(error), "tries": request["tries"]}


def interface(marks: dict[str, str]) -> type | None:
    """Returns a class that declares the contracts of --contract."""
    if not marks:
        return None
    return type("Target", (), {method: getattr(pc, mark)(lambda self, *args: None) for method, mark in marks.items()})


def with_threads(settings: Message) -> None:
    def call(request: Message) -> None:
        try:
            send(succeeded(request, begin(proxy, request)))
        except Exception as error:  # noqa: BLE001 (the generator counts every failure)
            send(failed(request, error))

    nodes, secret, callers = settings["nodes"], settings["secret"], settings["callers"]
    with pc.connect(nodes, secret=secret, max_connections=callers) as cluster, ThreadPoolExecutor(callers) as threads:
        proxy = cluster.proxy(settings["name"], interface(settings["marks"]), timeout=settings["timeout"])
        trace_attempts(proxy)
        send({"id": 0})
        for line in sys.stdin:
            threads.submit(call, json.loads(line))


async def read_stdin() -> asyncio.StreamReader:
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(limit=1 << 30)

    def forward() -> None:
        while data := os.read(sys.stdin.fileno(), 1 << 16):
            loop.call_soon_threadsafe(reader.feed_data, data)
        loop.call_soon_threadsafe(reader.feed_eof)

    if sys.platform == "win32":  # its event loop cannot wait for an anonymous pipe
        threading.Thread(target=forward, daemon=True).start()
    else:
        await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    return reader


async def with_asyncio(settings: Message) -> None:
    async def call(request: Message) -> None:
        try:
            send(succeeded(request, await begin(proxy, request)))
        except Exception as error:  # noqa: BLE001 (the generator counts every failure)
            send(failed(request, error))

    tasks = set()  # the event loop keeps only weak references
    requests = await read_stdin()
    nodes, secret, callers = settings["nodes"], settings["secret"], settings["callers"]
    async with await pc.aio.connect(nodes, secret=secret, max_connections=callers) as cluster:
        proxy = cluster.proxy(settings["name"], interface(settings["marks"]), timeout=settings["timeout"])
        trace_attempts(proxy)
        send({"id": 0})
        async for line in requests:
            task = asyncio.create_task(call(json.loads(line)))
            tasks.add(task)
            task.add_done_callback(tasks.discard)


def make_room_for_connections() -> None:
    """Raise the limit on open files, since each caller may have a connection."""
    with contextlib.suppress(ImportError):  # the package may be of another release
        from pyro_cluster._io import _open_files

        while _open_files.max_open_files() < 8192 and _open_files.raise_file_limit():
            pass


def main() -> None:
    make_room_for_connections()
    settings = json.loads(sys.argv[1])
    settings["secret"] = json.loads(sys.stdin.buffer.readline()) or None  # no request follows before the first reply
    if settings["asyncio"]:
        asyncio.run(with_asyncio(settings))
    else:
        with_threads(settings)


if __name__ == "__main__":
    main()
