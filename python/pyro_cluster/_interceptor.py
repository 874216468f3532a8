"""Interceptors: one form for servers and clients, and for threads and tasks."""

from __future__ import annotations

import contextlib
import inspect
import itertools
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from types import TracebackType
from typing import Any

from ._codec._packed import SCALARS_AND_BYTES
from ._signatures import signature_of


@dataclass(frozen=True, slots=True)
class Invocation:
    """The description of a call that an interceptor is given.

    An interceptor is a function that takes an `Invocation` and returns a context manager, which surrounds the call.
    `connect`, `serve` and their asyncio twins take a list of them. An interceptor can refuse a call by raising, and can
    replace an exception. It cannot suppress an exception, or replace the result. It should only read the arguments, since
    a change to them may reach the method. At a server, it runs in a thread after the call was admitted. If the method
    returns an iterator, it stays entered until that iterator ends.

    Attributes:
        name: The name of the object.
        method: The name of the method or the property.
        args: The positional arguments of the call.
        kwargs: The keyword arguments of the call.
        annotations: The annotations of the request. A client's interceptor may add some, with names of four characters.

    Example:
        ```python
        @contextlib.contextmanager
        def timed(call: pc.Invocation):
            began = time.monotonic()
            try:
                yield
            finally:
                log.info("%s.%s took %.3f s", call.name, call.method, time.monotonic() - began)

        cluster = pc.connect(interceptors=[timed])
        ```
    """

    name: str
    method: str
    args: Sequence[Any]
    kwargs: Mapping[str, Any]
    annotations: dict[str, bytes]


type Interceptor = Callable[[Invocation], contextlib.AbstractContextManager[object]]

_FORM = "want a function that takes the call and returns a context manager, as with @contextlib.contextmanager"


def check_interceptors(interceptors: Iterable[Interceptor]) -> tuple[Interceptor, ...]:
    if not isinstance(interceptors, Iterable):
        raise TypeError(f"interceptors is {interceptors!r}: want a list")
    checked = tuple(interceptors)
    for each in checked:
        if inspect.iscoroutinefunction(each) or inspect.isasyncgenfunction(inspect.unwrap(each)):
            raise TypeError(f"the interceptor {each!r} is asynchronous: {_FORM}, which also serves async calls")
        if inspect.isgeneratorfunction(each):
            raise TypeError(f"the interceptor {each!r} is a generator: {_FORM}")
        try:
            with contextlib.suppress(ValueError):  # it has no signature
                signature_of(each).bind(None)
        except TypeError as error:
            raise TypeError(f"the interceptor {each!r} cannot be called ({error}): {_FORM}") from None
    return checked


class Interception:
    """The interceptors around one call. The constructor enters them, the first outermost, and ``with`` exits them.

    They may replace an exception, but not suppress it, since there would be no result to return instead. An ExitStack
    would allow that, and is much slower.
    """

    __slots__ = ("_entered",)

    def __init__(self, interceptors: Sequence[Interceptor], invocation: Invocation) -> None:
        self._entered: list[contextlib.AbstractContextManager[object]] = []
        try:
            for interceptor in interceptors:
                manager = interceptor(invocation)
                is_context_manager = hasattr(type(manager), "__enter__") and hasattr(type(manager), "__exit__")
                if not is_context_manager:
                    raise TypeError(f"the interceptor {interceptor!r} returned {manager!r}: {_FORM}")
                manager.__enter__()
                self._entered.append(manager)
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise

    def __enter__(self) -> None:
        pass

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        try:
            while self._entered:
                self._entered.pop().__exit__(kind, error, traceback)
        except BaseException:
            self.__exit__(*sys.exc_info())  # The outer interceptors get the new exception.
            raise
        finally:
            # The frames of the interceptors refer to the exception. If its traceback referred to them in turn, that
            # cycle would keep the locals of the failed method alive.
            if error is not None:
                BaseException.with_traceback(error, traceback)
            del error, traceback


def arguments(method: str, args: Sequence[Any]) -> Sequence[Any]:
    """Leave out the name of a property, which travels as the first argument."""
    return args[1:] if method in ("__getattr__", "__setattr__") else args


def run_intercepted(interceptors: Sequence[Interceptor], invocation: Invocation, call: Callable[[], Any]) -> Any:
    """Run a server's call. If it returns an iterator, the interceptors stay entered until that ends."""
    interception = Interception(interceptors, invocation)
    try:
        result = call()
        is_iterator = type(result) not in SCALARS_AND_BYTES and isinstance(result, Iterator)
    except BaseException:
        interception.__exit__(*sys.exc_info())
        raise
    if is_iterator:
        result = _within(interception, result)
        next(result)
    else:
        interception.__exit__(None, None, None)
    return result


def _within(interception: Interception, items: Iterator[Any]) -> Iterator[Any]:
    with interception:
        try:
            # The first item is for run_intercepted, since a generator that has not started would not clean up.
            for item in itertools.chain([None], items):
                try:
                    yield item
                except GeneratorExit:  # The reader has stopped, which is no failure.
                    return
        finally:
            del items  # Drop the iterator here, so that its cleanup runs within the interceptors.
