"""Makes the calls of a load test through pyro_cluster.

Requests come on standard input and replies go to standard output, a line of JSON each; see pyclient.go.
"""

import asyncio
import contextvars
import json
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


def trace_attempts(name: str) -> None:
    """Adds each attempt at the object to the "tries" of the current request, and gives it the request's digits.

    The package's interceptors see only whole calls, so this wraps two private methods. If the installed
    version lacks them, calls have no tries, and the report says so.
    """
    module = sys.modules.get("pyro_cluster._client._group") or sys.modules.get("pyro_cluster._group")  # 0.3
    group: Any = getattr(module, "Group", None)
    if not hasattr(group, "_send") or not hasattr(group, "_conclude"):
        return
    send_attempt, conclude = group._send, group._conclude

    def request_of(self: Any, call: Any) -> Message:
        request = current.get(None)  # the package's own calls, such as lookups, are not the request's
        return request if request and (self.name, call.name) == (name, request["method"]) else {"tries": []}

    def tries(self: Any, call: Any) -> list[Message]:
        so_far: list[Message] = request_of(self, call)["tries"]
        return so_far

    async def traced_send(self: Any, call: Any, member: Any, *args: Any) -> Any:
        if digits := request_of(self, call).get("digits"):
            call.annotations["PCDG"] = digits.encode()
        uri = member.uri
        entry = {"host": uri.host, "port": uri.port, "address": uri.sockname, "began": time.monotonic()}
        entry |= {"location": member.location, "outcome": "failed"}
        tries(self, call).append(entry)
        oneway = await send_attempt(self, call, member, *args)
        entry |= {"outcome": "ok" if oneway else "open", "seconds": time.monotonic() - entry["began"]}
        return oneway

    def traced_conclude(self: Any, call: Any, attempt: Any, *args: Any) -> Any:
        so_far = tries(self, call)
        entry = next((t for t in so_far if (t["location"], t["outcome"]) == (attempt.member.location, "open")), None)
        if entry is None:
            return conclude(self, call, attempt, *args)
        entry |= {"outcome": "failed", "seconds": time.monotonic() - entry["began"]}
        so_far.sort(key=lambda t: t is entry)  # the attempt that decides the call comes last
        try:
            result = conclude(self, call, attempt, *args)
        except Exception as error:
            if type(error).__name__ == "HandedBack":  # the search for an idle member is no retry
                so_far.pop()
            raise
        entry["outcome"] = "ok"
        return result

    group._send, group._conclude = traced_send, traced_conclude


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
        send({"id": 0})
        for line in sys.stdin:
            threads.submit(call, json.loads(line))


async def with_asyncio(settings: Message) -> None:
    async def call(request: Message) -> None:
        try:
            send(succeeded(request, await begin(proxy, request)))
        except Exception as error:  # noqa: BLE001 (the generator counts every failure)
            send(failed(request, error))

    tasks = set()  # the event loop keeps only weak references
    requests = asyncio.StreamReader(limit=1 << 30)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(requests), sys.stdin)
    nodes, secret, callers = settings["nodes"], settings["secret"], settings["callers"]
    async with await pc.aio.connect(nodes, secret=secret, max_connections=callers) as cluster:
        proxy = cluster.proxy(settings["name"], interface(settings["marks"]), timeout=settings["timeout"])
        send({"id": 0})
        async for line in requests:
            task = asyncio.create_task(call(json.loads(line)))
            tasks.add(task)
            task.add_done_callback(tasks.discard)


def main() -> None:
    settings = json.loads(sys.argv[1])
    settings["secret"] = json.loads(sys.stdin.buffer.readline()) or None  # no request follows before the first reply
    trace_attempts(settings["name"])
    if settings["asyncio"]:
        asyncio.run(with_asyncio(settings))
    else:
        with_threads(settings)


if __name__ == "__main__":
    main()
