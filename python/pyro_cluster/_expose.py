"""Finds and runs the members of a plain object, without changing the object or its class."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, TypeAlias, TypeVar

import Pyro5.errors
import Pyro5.server
from Pyro5.callcontext import current_context

from ._context import task_factory, with_pyro_context
from ._signature import Signature, signatures_of

T = TypeVar("T", bound=type)

Operation: TypeAlias = Callable[[Any], Any]
"""A remote call with its arguments. It takes the object to run on, and returns the result."""

_DATA = frozenset({type(None), bool, int, float, str, bytes, list, tuple, dict})
_CONTAINER_METHODS = frozenset({"__contains__", "__delitem__", "__getitem__", "__iter__", "__len__", "__setitem__"})

_TYPED = weakref.WeakSet[type]()  # not an attribute, which would become a member of a Protocol


def typed(cls: T) -> T:
    """Declare that the arguments and results of a class or a Protocol, and of its subclasses, arrive as hinted.

    An unsupported hint raises TypeError: here, or with a forward reference when a server or a proxy is made.
    """
    if not isinstance(cls, type):
        raise TypeError(f"@typed is for classes, not for {cls!r}")
    _TYPED.add(cls)
    with contextlib.suppress(NameError):
        Interface.of(cls)
    return cls


def is_typed(cls: type) -> bool:
    return any(base in _TYPED for base in cls.__mro__)


@dataclass(frozen=True)
class Interface:
    """The members of a class that clients may use."""

    methods: dict[str, Any]
    properties: dict[str, Any]
    signatures: dict[tuple[str, str], Signature] = field(default_factory=dict)
    """Those of a typed class, by the method of a request and the member that it names."""

    @classmethod
    def of(cls, served: type) -> Interface:
        found = cls._members(served)
        if not is_typed(served):
            return found
        return cls(found.methods, found.properties, signatures_of(served, found.methods, found.properties))

    @classmethod
    def _members(cls, served: type) -> Interface:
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

    @property
    def oneway(self) -> set[str]:
        return {name for name, method in self.methods.items() if getattr(method, "_pyroOneway", False)}

    def operation(self, method: str, args: Any, kwargs: Any) -> tuple[str, Operation]:
        """Return the member that a request names, and what to do with it."""
        name = args[0] if method in ("__getattr__", "__setattr__") else method
        if self.signatures and (signature := self.signatures.get((method, name))):
            return name, lambda obj: signature.serve(obj, args, kwargs)
        if method == "__getattr__" and name in self.properties:
            return name, lambda obj: getattr(obj, name)
        if method == "__setattr__" and name in self.properties:
            return name, lambda obj: setattr(obj, name, args[1])
        if method in self.methods:
            return name, lambda obj: getattr(obj, name)(*args, **kwargs)
        if Pyro5.server.is_private_attribute(name):
            raise AttributeError(f"attempt to access private attribute {name!r}")
        raise AttributeError(f"the object has no attribute {name!r}")


def _is_pydantic_class_method(served: type, name: str) -> bool:
    """These are no part of a service, and ``parse_file`` would let callers read files."""
    owner = next((base for base in served.__mro__ if name in vars(base)), object)
    package = owner.__module__.partition(".")[0]
    return package in ("pydantic", "pydantic_settings") and isinstance(vars(owner)[name], classmethod)


def _is_exposed(member: Any) -> bool:
    function = (member.fget or member.fset) if isinstance(member, property) else member
    return getattr(function, "_pyroExposed", False)


def contain(function: Callable[[Any], Any], argument: object) -> Any:
    """Call the application's code, and replace the exceptions that would fail more than this call."""
    try:
        return function(argument)
    except Pyro5.errors.CommunicationError as error:
        # The method could not reach another service. The caller would believe that this server had failed.
        raise Pyro5.errors.PyroError(f"{type(error).__name__} in the remote method: {error}") from error
    except (SystemExit, KeyboardInterrupt, GeneratorExit, asyncio.CancelledError) as error:
        raise _as_exception(error) from error


class Runner:
    """Runs operations in the calling thread, and their coroutines on one event loop that starts on demand."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._borrowed: asyncio.AbstractEventLoop | None = None
        self._pending: set[Future[Any]] = set()

    def borrow(self, loop: asyncio.AbstractEventLoop) -> None:
        """Use the application's loop."""
        self._borrowed = loop

    def run(self, operation: Operation, obj: object) -> Any:
        result = contain(operation, obj)
        if type(result) in _DATA:
            return result
        if inspect.isawaitable(result):
            result = contain(self._wait, result)
        return self._iterate(result) if isinstance(result, AsyncIterator) else result

    def close(self) -> None:
        with self._lock:
            loop, self._loop = self._loop, None
        if loop is not None:
            loop.call_soon_threadsafe(loop.stop)
        elif self._borrowed is not None and not self._borrowed.is_closed():
            for future in self._pending.copy():
                future.cancel()

    def _wait(self, awaitable: Awaitable[Any]) -> Any:
        async def wait() -> Any:
            try:
                return await awaitable
            except (SystemExit, KeyboardInterrupt) as error:
                raise _as_exception(error) from error

        async def in_context() -> Any:
            return await with_pyro_context(wait(), values)

        values = current_context.to_global()
        with self._lock:
            if (loop := self._borrowed or self._loop) is None:
                loop = self._loop = asyncio.new_event_loop()
                loop.set_task_factory(task_factory)
                threading.Thread(target=_run_loop, args=[self._loop], name="pyro-cluster methods", daemon=True).start()
            future = asyncio.run_coroutine_threadsafe(in_context(), loop)
            self._pending.add(future)
        future.add_done_callback(self._pending.discard)
        result = future.result()
        current_context.from_global(values)
        return result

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
