"""Presents a plain object to a Pyro daemon, without changing the object or its class."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import Any, TypeAlias

import Pyro5.errors
import Pyro5.server
from Pyro5.callcontext import current_context

Operation: TypeAlias = Callable[[Any], Any]
"""A remote call with its arguments. It takes the object to run on, and returns the result."""

# Stock proxies would send these on with each call that a method makes.
_HOP_BY_HOP = ("PCSQ", "PCDL", "PCID")
_CONTAINER_METHODS = frozenset({"__contains__", "__delitem__", "__getitem__", "__iter__", "__len__", "__setitem__"})


@dataclass(frozen=True)
class Interface:
    """The members of a class that clients may use."""

    methods: dict[str, Any]
    properties: dict[str, Any]

    @classmethod
    def of(cls, served: type) -> Interface:
        """Take the public methods and properties; of a class that uses Pyro's ``@expose``, only the exposed ones."""
        methods, properties = {}, {}
        for name in dir(served):
            member = getattr(served, name, None)
            if Pyro5.server.is_private_attribute(name) or _is_pydantic_class_method(served, name):
                continue
            if isinstance(member, property | functools.cached_property):
                properties[name] = member
            elif inspect.isroutine(member):
                methods[name] = member
        exposed = cls(
            {name: member for name, member in methods.items() if _is_exposed(member)},
            {name: member for name, member in properties.items() if _is_exposed(member)},
        )
        if exposed.methods or exposed.properties:
            return exposed
        public = cls(
            {name: member for name, member in methods.items() if name[0] != "_" or name in _CONTAINER_METHODS},
            properties,
        )
        if not public.methods and not public.properties:
            raise TypeError(f"{served.__qualname__} has no public methods")
        return public

    def servant(self, run: Callable[[Operation], Any], **extra: Callable[..., Any]) -> object:
        """Return the object to register with a daemon. It hands each call to ``run``, and has the ``extra`` methods too."""
        if clash := extra.keys() & (self.methods.keys() | self.properties.keys()):
            raise TypeError(f"the name {min(clash)} is reserved for replication")
        members: dict[str, Any] = {name: _method(name, method, run) for name, method in self.methods.items()}
        members |= {name: _property(name, run) for name in self.properties}
        members |= {name: _delegate(function) for name, function in extra.items()}
        return Pyro5.server.expose(type("Servant", (), members))()


def _is_pydantic_class_method(served: type, name: str) -> bool:
    """These are no part of a service, and ``parse_file`` would let callers read files."""
    owner = next((base for base in served.__mro__ if name in vars(base)), object)
    package = owner.__module__.partition(".")[0]
    return package in ("pydantic", "pydantic_settings") and isinstance(vars(owner)[name], classmethod)


def _is_exposed(member: Any) -> bool:
    function = (member.fget or member.fset) if isinstance(member, property) else member
    return getattr(function, "_pyroExposed", False)


def _method(name: str, original: Any, run: Callable[[Operation], Any]) -> Callable[..., Any]:
    def method(_: object, /, *args: Any, **kwargs: Any) -> Any:
        return run(lambda obj: getattr(obj, name)(*args, **kwargs))

    method.__name__ = method.__qualname__ = name
    if getattr(original, "_pyroOneway", False):
        Pyro5.server.oneway(method)
    return method


def _property(name: str, run: Callable[[Operation], Any]) -> property:
    return property(
        lambda _: run(lambda obj: getattr(obj, name)),
        lambda _, value: run(lambda obj: setattr(obj, name, value)),
    )


def _delegate(function: Callable[..., Any]) -> Callable[..., Any]:
    return lambda _, *args: function(*args)


class Runner:
    """Runs operations in the calling thread, and their coroutines on one event loop that starts on demand."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None

    def run(self, operation: Operation, obj: object) -> Any:
        for annotation in _HOP_BY_HOP:
            current_context.annotations.pop(annotation, None)
        try:
            result = operation(obj)
            if inspect.isawaitable(result):
                result = self._wait(result)
        except Pyro5.errors.CommunicationError as error:
            # The method could not reach another service. A daemon takes that for a failure of its own
            # connection and hangs up, so the caller would believe that this server had died.
            raise Pyro5.errors.PyroError(f"{type(error).__name__} in the remote method: {error}") from error
        except (SystemExit, KeyboardInterrupt, GeneratorExit, asyncio.CancelledError) as error:
            raise _as_exception(error) from error
        return self._iterate(result) if isinstance(result, AsyncIterator) else result

    def close(self) -> None:
        with self._lock:
            loop, self._loop = self._loop, None
        if loop is not None:
            loop.call_soon_threadsafe(loop.stop)

    def _wait(self, awaitable: Awaitable[Any]) -> Any:
        async def wait() -> Any:
            try:
                return await awaitable
            except (SystemExit, KeyboardInterrupt) as error:
                raise _as_exception(error) from error

        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                threading.Thread(target=_run_loop, args=[self._loop], name="pyro-cluster methods", daemon=True).start()
            future = asyncio.run_coroutine_threadsafe(wait(), self._loop)
        return future.result()

    def _iterate(self, items: AsyncIterator[Any]) -> Iterator[Any]:
        end = object()
        while (item := self._wait(anext(items, end))) is not end:
            yield item


def _as_exception(error: BaseException) -> Exception:
    """Return what the caller gets for an exception that would end the connection's thread, or the event loop."""
    return RuntimeError(f"the remote method raised {error!r}")


def _run_loop(loop: asyncio.AbstractEventLoop) -> None:
    while True:
        with contextlib.suppress(SystemExit, KeyboardInterrupt):  # from a task that a method has started
            loop.run_forever()
            break
    tasks = asyncio.all_tasks(loop)
    for task in tasks:
        task.cancel()
    if tasks:
        loop.run_until_complete(asyncio.wait(tasks))
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()
