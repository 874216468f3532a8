"""Runs a function for each job of a consumer group, until a signal comes."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable
from typing import Any

from .._client import _aio_cluster
from .._client._cluster import Cluster
from .._client._core import DEFAULT_TIMEOUT, Client
from .._io._asyncio import AsyncioRuntime
from .._io._blocking import BlockingRuntime
from .._io._hosts import check_main_guard
from .._services._subscribe import AsyncEvent, Event, Start, consumer
from .._settings import _config
from .._signatures import signature_of
from ._signals import run_until_signal
from ._work_loops import TaskWorker, ThreadWorker


def work(
    topic: str,
    function: Callable[[Event[Any]], object] | Callable[[AsyncEvent[Any]], Awaitable[object]],
    *,
    durable: str,
    concurrency: int = 1,
    max_attempts: int | None = None,
    backoff: float | None = None,
    type: object = None,
    start: Start | None = None,
    ack_wait: float | None = None,
    cluster: Cluster | _aio_cluster.Cluster | str | None = None,
) -> None:
    """Call a function for each job of a consumer group until SIGTERM or SIGINT, then finish those that run and return.

    A job is acknowledged when the function returns. If the function raises, the failure is logged, and the job is
    retried with backoff. The worker takes a job only when it has room for it, and waits through outages, also at its
    start. A second signal ends it at once, and its jobs then go to other workers. Even then, Python waits at its exit
    for the threads of any thread pool, such as those of `asyncio.to_thread`.

    This function blocks, and belongs in the main thread. A program that needs a loop of its own uses
    `Cluster.subscribe`. `docs/guide/jobs.md` is the guide.

    Args:
        topic: The durable topic of the jobs. If it does not exist yet, the worker logs a warning and waits for it.
        function: Takes the job. A plain function gets an `Event`, in one of the worker's threads. An `async` function
            gets an `AsyncEvent`, on the worker's event loop.
        durable: The name of the consumer group. Workers with the same name share the jobs.
        concurrency: The number of jobs that run at a time. The default is 1.
        max_attempts: The number of attempts after which a job moves to the dead-letter topic, `dead.TOPIC.GROUP`. By
            default the group keeps its limit, and a new one has none.
        backoff: Seconds between the first attempt and the second, from 0 to 86400. The delay then doubles, up to 300
            seconds or `backoff`, whichever is more. The default is 1.
        type: A type hint to which `job.data` is converted. By default that is plain data.
        start: Where a new consumer group begins. That is `"first"` for the oldest event, which is the default, `"new"`
            for the next event, or an offset from 1. A group that exists goes on where it was, and one that has waited
            for its topic begins with the first event.
        ack_wait: Seconds for which the worker may be silent before its jobs go to others, from 1 to 86400. The default
            is 30. It does not limit how long a job runs.
        cluster: The address of the nodes, or a connection whose settings the worker uses for one of its own. By default
            the worker finds the nodes as `connect()` does.

    Raises:
        TypeError: An argument has the wrong type, `function` cannot be called with a job or is a generator, or `type`
            is an unsupported hint.
        ValueError: An argument or a setting is invalid, or the topic or the group was removed while the worker ran.
        PermissionError: The ACL does not let this worker subscribe.
        NotExecuted: The nodes refused the credentials at the start.
        OSError: A certificate, a key or the file of the secret cannot be read.
        RuntimeError: `multiprocessing` is importing a program that lacks the `__main__` guard.

    Example:
        ```python
        def build(job: pc.Event) -> None:
            build_report(**job.data)

        if __name__ == "__main__":
            pc.work("reports", build, durable="builders", concurrency=4, max_attempts=10, backoff=15)
        ```
    """
    _check_function(function)
    if not isinstance(durable, str):
        raise TypeError(f"durable is {durable!r}: want the name of a consumer group")
    if not isinstance(concurrency, int) or concurrency < 1:
        raise ValueError(f"concurrency is {concurrency!r}: want an integer of at least 1")
    check_main_guard(f"join the consumer group {durable!r}")

    if isinstance(cluster, Cluster | _aio_cluster.Cluster):
        config, timeout = cluster._client.config, cluster._client.timeout
    else:
        config, timeout = _config.load(cluster), DEFAULT_TIMEOUT
    is_async = _is(inspect.iscoroutinefunction, function)
    client = Client(config, AsyncioRuntime() if is_async else BlockingRuntime(), timeout=timeout)
    kind: Callable[..., Any] = AsyncEvent if is_async else Event
    jobs = consumer(client, kind, topic, durable, start, ack_wait, max_attempts, backoff, type)
    worker = (TaskWorker if is_async else ThreadWorker)(jobs, function, concurrency)
    run_until_signal(worker.run, worker.close)


def _is(has_kind: Callable[[object], bool], function: Callable[..., object]) -> bool:
    """Apply a test of ``inspect`` to a function, or to the ``__call__`` of an object."""
    return has_kind(function) or has_kind(type(function).__call__)


def _check_function(function: Callable[..., object]) -> None:
    """Refuse a function that would fail every job, or have it acknowledged without having run."""
    if not callable(function):
        raise TypeError(f"the topic comes first, and then a function that takes a job: got {function!r}")
    if _is(inspect.isgeneratorfunction, function) or _is(inspect.isasyncgenfunction, function):
        raise TypeError(f"{function!r} is a generator, whose body a call does not run: remove its yield")
    try:
        signature = signature_of(function, follow_wrapped=False)  # a decorator may supply further arguments
    except ValueError:  # some built-in functions have none
        return
    try:
        signature.bind(None)
    except TypeError as error:
        raise TypeError(f"{function!r} must take the job as its only argument: {error}") from None
