"""Proxies, which turn attribute access into calls of a group.

A proxy has no public names of its own, since they would hide those of the remote object.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import itertools
import sys
from annotationlib import ForwardRef
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Hashable, Iterator
from typing import Any, Concatenate, NoReturn, Self, cast, overload

from Pyro5.core import URI

from .._codec._packed import are_scalars
from .._codec._signature import Signature
from .._contract import Contract, declared
from .._io._runtime import run
from .._server._expose import Interface, signatures_for_callers
from .._signatures import signature_of
from ._blocks import Blocks
from ._by_key import hash_of_key
from ._call import DESCRIBE, GET_ATTRIBUTE, SET_ATTRIBUTE, Call, Method
from ._calling import make_call
from ._connection import Holder
from ._core import Client, check_timeout
from ._crashes import check_max_crashes
from ._group import Group
from ._ineffective_options import warn_of_ineffective_options
from ._iterator import AsyncRemoteIterator, RemoteIterator
from ._options import NO_OPTIONS, Options

_Starter = Callable[[tuple[Any, ...], dict[str, Any]], Coroutine[Any, Any, Any]]

_declared: Callable[[type], dict[str, Contract]] = functools.lru_cache(maxsize=128)(declared)
_signatures = functools.lru_cache(maxsize=128)(signatures_for_callers)


async def _call_typed(group: Group, call: Call, signature: Signature) -> Any:
    may_pack = not group.interceptors  # Interceptors must see plain data.
    if may_pack and (kinds := signature.kinds_if_unchanged(call.args, call.kwargs, group.serializer_id)):
        call.kinds = kinds
    else:
        call.args, call.kwargs = signature.dump_arguments(
            call.args, call.kwargs, group.serializer_id, call.annotations, may_pack
        )
        call.has_dumped_arguments = True
    call.typed = signature.typing_of_result
    result = await make_call(group, call)
    if isinstance(result, AsyncRemoteIterator):
        result.convert = signature.load_item
        result.typing = call.typed
        return result
    if result is None and group.metadata and call.method.request in group.metadata.oneway:
        return None
    try:
        return signature.load_result(result)
    except Exception as error:
        call.has_returned = True
        group.failures.count(call, error)
        raise


async def _call_with_options(
    group: Group, call: Call, signature: Signature | None, options: Options, declared: dict[str, Contract]
) -> Any:
    call.apply(options)
    try:
        return await (_call_typed(group, call, signature) if signature else make_call(group, call))
    finally:
        warn_of_ineffective_options(group, options, declared)


class _Base:
    _group: Group
    _blocks: Blocks
    _holder: Holder
    _timeout: float
    _max_crashes: float
    _options: Options
    _methods: dict[str, Contract]  # the contracts of the class's methods, if the caller gave a class
    _signatures: dict[tuple[str, str], Signature]  # the signatures of the class, unless it has @typed(False)

    def __init__(
        self,
        client: Client,
        name: str | URI,
        cls: object = None,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
        max_crashes: int | None = None,
        options: Options = NO_OPTIONS,
    ) -> None:
        """Internal: use `Cluster.proxy` to get a proxy."""
        if cls is not None and not inspect.isclass(cls):
            raise TypeError(f"want the class of the remote object, got {cls!r}")
        vars(self).update(
            _group=client.group(name, serializer, handshake),
            _blocks=Blocks(),
            _holder=Holder(),
            _timeout=client.timeout if timeout is None else check_timeout(timeout),
            _max_crashes=check_max_crashes(max_crashes),
            _options=options,
            _methods={} if cls is None else _declared(cls),
            _signatures={} if cls is None else _signatures(cast(Hashable, cls)),
        )

    def _enter(self) -> Self:
        """Begin a session, and return a proxy that uses it from any thread or task."""
        return self._twin(self._blocks.enter(sys._getframe(2), self._group.runtime))

    def _twin(self, blocks: Blocks) -> Self:
        twin = object.__new__(type(self))
        vars(twin).update(
            _group=self._group,
            _blocks=blocks,
            _holder=self._holder,
            _timeout=self._timeout,
            _max_crashes=self._max_crashes,
            _options=self._options,
            _methods=self._methods,
            _signatures=self._signatures,
        )
        return twin

    def __repr__(self) -> str:
        return f"<pyro_cluster.{type(self).__name__} for {self._group.name!r}>"

    def __dir__(self) -> list[str]:
        metadata = self._group.metadata
        remote = metadata.methods | metadata.attributes if metadata else ()
        return sorted({*super().__dir__(), *remote, *(name for name in self._methods if name[0] != "_")})

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, memo: object) -> Self:
        return self

    def __getstate__(self) -> NoReturn:
        raise TypeError(f"{self!r} cannot be pickled or sent: pass the name of the object instead")

    def _call(self, method: str, /, *args: Any, **kwargs: Any) -> Coroutine[Any, Any, Any]:
        declared = self._methods.get(method, Contract.PLAIN)
        session = self._blocks.session()
        call = Call(
            Method.of(method, args, declared), args, kwargs, self._timeout, session, self._max_crashes, self._holder
        )
        signature = self._signatures.get((method, call.name)) if self._signatures else None
        if self._options is not NO_OPTIONS:
            return _call_with_options(self._group, call, signature, self._options, self._methods)
        return _call_typed(self._group, call, signature) if signature else make_call(self._group, call)

    def _starter(self, name: str) -> _Starter:
        """Return a function that begins the calls of a method, with all that they share looked up once.

        The proxy caches the function, so the function must not refer to the proxy: that would be a reference cycle.
        """
        group, timeout, session, holder = self._group, self._timeout, self._blocks.session, self._holder
        max_crashes, options, declared = self._max_crashes, self._options, self._methods
        method = Method(name, name, self._methods.get(name, Contract.PLAIN))
        signature = self._signatures.get((name, name))
        needs_no_hints = signature is not None and signature.leaves_scalar_calls_alone(group.serializer_id)

        def begin(args: tuple[Any, ...], kwargs: dict[str, Any]) -> Coroutine[Any, Any, Any]:
            call = Call(method, args, kwargs, timeout, session(), max_crashes, holder)
            if options is not NO_OPTIONS:
                return _call_with_options(group, call, signature, options, declared)
            values = (*args, *kwargs.values()) if kwargs else args
            if signature is None or (needs_no_hints and are_scalars(map(type, values))):
                return make_call(group, call)
            return _call_typed(group, call, signature)

        return begin


def _check_public(name: str) -> None:
    """Keep the probes of debuggers, notebooks and the standard library off the network."""
    if name.startswith("_"):
        hint = ". Pass timeout= to cluster.proxy instead" if name == "_pyroTimeout" else ""
        raise AttributeError(
            f"a proxy has no attribute {name!r}: names that begin with an underscore are not remote{hint}"
        )


def _run(call: Coroutine[Any, Any, Any]) -> Any:
    result = run(call)
    return RemoteIterator(result) if isinstance(result, AsyncRemoteIterator) else result


class Proxy(_Base):
    """Calls a remote object, and fails over between its servers.

    You get one from `Cluster.proxy`, and do not construct it yourself. Use it as you would use the object: methods,
    properties, iterators, `len`, `in` and item access are all remote. Threads can share a proxy, and it needs no
    closing. It cannot be pickled or sent, so pass the name of the object instead.

    A call raises the exception of the remote method as itself. Besides, it raises:

    - `NotExecuted` if no server ran it, so that it is safe to make it again.
    - `OutcomeUnknown` if it may have run, and no result came.
    - `NamingError` if the name is unknown, and `AttributeError` if the object has no such method.
    - `PermissionError` if the ACL does not allow it.
    - `TypeError` if an argument does not match its type hint, or would not arrive equal.
    - `SerializeError` if a value cannot be encoded or decoded, and `MessageTooLargeError` if a message is too large.
    - `RemoteError` if the method raised an exception whose class this process has not imported.

    A `with` block keeps one connection for all its calls. You need that only for a stock Pyro5 class that has one
    instance for each connection. `docs/guide/calling.md` and `docs/guide/failures.md` are the guides.

    Example:
        ```python
        shop = cluster.proxy("shop", Shop)
        try:
            receipt = shop.order("tea")
        except pc.NotExecuted:
            print("Nothing was ordered.")
        except pc.OutcomeUnknown:
            print("The order may have been placed.")
        ```
    """

    def __getattr__(self, name: str) -> Any:
        _check_public(name)
        if name not in self._methods:
            metadata = self._group.metadata
            if metadata is None or (name not in metadata.methods and name not in metadata.attributes):
                metadata = self._invoke(DESCRIBE, name)
            if name in metadata.attributes:
                return self._invoke(GET_ATTRIBUTE, name)
        return self._method(name)

    def _method(self, name: str) -> Callable[..., Any]:
        begin = self._starter(name)

        def method(*args: Any, **kwargs: Any) -> Any:
            result = run(begin(args, kwargs))
            return RemoteIterator(result) if type(result) is AsyncRemoteIterator else result

        method.__name__ = method.__qualname__ = name
        vars(self)[name] = method  # the next access does not reach __getattr__
        return method

    def _invoke(self, method: str, *args: Any) -> Any:
        return _run(self._call(method, *args))

    def __setattr__(self, name: str, value: Any) -> None:
        _check_public(name)
        self._invoke(SET_ATTRIBUTE, name, value)

    def __enter__(self) -> Self:
        return self._enter()

    def __exit__(self, *exc_info: object) -> None:
        self._blocks.exit(sys._getframe(1))

    def __bool__(self) -> bool:
        return True

    def _offers(self, method: str) -> bool:
        try:
            self._invoke(DESCRIBE, method)
        except AttributeError:
            return False
        return True

    def __contains__(self, item: Any) -> bool:
        return bool(self._invoke("__contains__", item)) if self._offers("__contains__") else item in iter(self)

    def __len__(self) -> int:
        if not self._offers("__len__"):
            raise TypeError(f"{self!r} has no len()")  # list() asks for a length, and expects this if there is none
        length: int = self._invoke("__len__")
        return length

    def __getitem__(self, key: Any) -> Any:
        return self._invoke("__getitem__", key)

    def __setitem__(self, key: Any, value: Any) -> None:
        self._invoke("__setitem__", key, value)

    def __delitem__(self, key: Any) -> None:
        self._invoke("__delitem__", key)

    def __iter__(self) -> Iterator[Any]:
        if not self._offers("__iter__"):
            for index in itertools.count():
                try:
                    yield self[index]
                except IndexError:
                    return
        yield from self._invoke("__iter__")


class AsyncProxy[T = Any](_Base):
    """Calls a remote object from asyncio, and fails over between its servers.

    You get one from `pyro_cluster.aio.Cluster.proxy`, and do not construct it yourself. Tasks can share it, and their
    calls run concurrently. A call that is cancelled may still run at the server.

    A call raises the exception of the remote method as itself. Besides, it raises:

    - `NotExecuted` if no server ran it, so that it is safe to make it again.
    - `OutcomeUnknown` if it may have run, and no result came.
    - `NamingError` if the name is unknown, and `AttributeError` if the object has no such method.
    - `PermissionError` if the ACL does not allow it.
    - `TypeError` if an argument does not match its type hint, or would not arrive equal.
    - `SerializeError` if a value cannot be encoded or decoded, and `MessageTooLargeError` if a message is too large.
    - `RemoteError` if the method raised an exception whose class this process has not imported.

    An `async with` block keeps one connection for all its calls. You need that only for a stock Pyro5 class that has
    one instance for each connection.

    Example:
        ```python
        shop = cluster.proxy("shop", Shop)
        receipt = await shop.order("tea")
        receipt = await shop[Shop.order]("tea")  # the same, in a form that type checkers check

        price = await shop.price  # reads a property
        await shop.price.set(5)  # assigns to it

        async for item in await shop.items():
            print(item)
        ```
    """

    _generators: tuple[str, ...] = ()  # the methods that a stub offers as async generators

    async def __aenter__(self) -> Self:
        bound = self._enter()
        for name in self._generators:
            _add_generator(bound, name)
        return bound

    async def __aexit__(self, *exc_info: object) -> None:
        self._blocks.exit(sys._getframe(1))

    @functools.cached_property
    def _starters(self) -> dict[str, _Starter]:
        return {}

    @overload
    def __getitem__[**P, R](
        self, method: Callable[Concatenate[T, P], Coroutine[Any, Any, R]]
    ) -> Callable[P, Coroutine[Any, Any, R]]: ...

    @overload
    def __getitem__[**P, R](
        self, method: Callable[Concatenate[T, P], Iterator[R]]
    ) -> Callable[P, Coroutine[Any, Any, AsyncIterator[R]]]: ...

    @overload
    def __getitem__[**P, R](self, method: Callable[Concatenate[T, P], R]) -> Callable[P, Coroutine[Any, Any, R]]: ...

    def __getitem__(self, method: Callable[..., Any]) -> Callable[..., Any]:
        """Select a method in a way that type checkers can follow, as in `await shop[Shop.order](items)`.

        Args:
            method: The method, taken from the class of the remote object.

        Returns:
            A function that makes the remote call, and whose result you await.

        Raises:
            TypeError: `method` is not a method.
        """
        name = getattr(method, "__name__", None)
        if name is None or not callable(method):
            raise TypeError(f"want a method of the remote object's class, got {method!r}")
        return _AsyncMember(self, name)

    def __getattr__(self, name: str) -> _AsyncMember:
        _check_public(name)
        metadata = self._group.metadata
        if metadata is None or name not in metadata.methods:
            return _AsyncMember(self, name)
        # The next access does not reach __getattr__. The member gets a twin, which avoids a reference cycle.
        member = vars(self)[name] = _AsyncMember(self._twin(self._blocks), name)
        return member

    def __setattr__(self, name: str, value: Any) -> NoReturn:
        raise AttributeError(f"an assignment cannot be awaited: use `await proxy.{name}.set(value)`")


def stub(proxy: AsyncProxy, cls: Any) -> Any:
    """Make a proxy behave as type checkers expect of an instance of a class with async methods."""
    interface = Interface.for_callers(cls)
    for name, method in interface.methods.items():
        if inspect.isasyncgenfunction(method) or _returns_async_iterator(method):
            _add_generator(proxy, name)
        elif not inspect.iscoroutinefunction(method) and name not in interface.inherited:
            raise TypeError(
                f"{cls.__name__}.{name} is not async: pass a Protocol with async methods, "
                f"or use `await proxy[{cls.__name__}.{name}](...)`"
            )
    return proxy


def _add_generator(proxy: AsyncProxy, name: str) -> None:
    """Let callers iterate over the result of a method without awaiting it first."""
    vars(proxy)[name] = functools.partial(_items, _AsyncMember(proxy, name))
    vars(proxy)["_generators"] = (*proxy._generators, name)


def by_key[R](proxy: R, key: str) -> R:
    """Return a proxy whose calls go to the member of a group that has a key.

    All clients, in Python and in Go, send a key to the same member while that member is alive, and otherwise to the
    same substitute. When a member joins or leaves, only the keys that it gains or loses move. Their state does not move
    with them. A member that is slow, busy or raises keeps its keys, so `retry_on` and `hedge_after` do not apply.

    Keys follow the member's id, so give each server a stable one with `serve(..., member=...)`.

    Args:
        proxy: A proxy or a stub for the name of a group. The result does not share its `with` blocks, and ignores the
            connection's `zone`.
        key: What the calls have in common, such as the name of a user.

    Returns:
        A proxy of the same type, with the same options and connections. It is cheap enough to make for each call.

    Raises:
        TypeError: `proxy` is not a proxy, or `key` is not a string.

    Example:
        ```python
        carts = cluster.proxy("carts", Carts)
        pc.by_key(carts, user).add(user, "tea")
        ```
    """
    if not isinstance(proxy, _Base):
        raise TypeError(f"want a proxy from Cluster.proxy or Cluster.stub, got {proxy!r}")
    if not isinstance(key, str):
        raise TypeError(f"the key must be a string, so that all clients hash it alike, got {key!r}")
    keyed = proxy._twin(Blocks())  # The original's session may be at another member.
    vars(keyed)["_options"] = proxy._options._replace(key_hash=hash_of_key(key))
    if isinstance(proxy, AsyncProxy):
        for name in proxy._generators:
            _add_generator(cast(AsyncProxy, keyed), name)
    return cast(R, keyed)


def _returns_async_iterator(method: Any) -> bool:
    """A Protocol declares an async generator with a plain ``def``."""
    hint = signature_of(method).return_annotation
    text = hint.__forward_arg__ if isinstance(hint, ForwardRef) else str(hint)
    is_iterator = text.partition("[")[0].endswith(("AsyncIterator", "AsyncIterable", "AsyncGenerator"))
    return is_iterator and not inspect.iscoroutinefunction(method)


async def _items(method: _AsyncMember, /, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
    async with contextlib.aclosing(await method(*args, **kwargs)) as items:
        async for item in items:
            yield item


async def _any_coroutine_function(*args: Any, **kwargs: Any) -> Any:
    """Lends its code to the members of an asyncio proxy."""


class _AsyncMember:
    """A method or an attribute of a remote object. Only the server knows which.

    Frameworks ask ``inspect.iscoroutinefunction`` whether to await a callback, and it goes by these attributes. A real
    coroutine function would capture the caller's context and ``with`` block too late, when its task starts.
    """

    __code__ = _any_coroutine_function.__code__
    __defaults__ = __kwdefaults__ = None

    def __init__(self, proxy: AsyncProxy, name: str) -> None:
        self._proxy, self.__name__ = proxy, name
        self.__annotations__ = {}

    def __call__(self, /, *args: Any, **kwargs: Any) -> Coroutine[Any, Any, Any]:
        starters, name = self._proxy._starters, self.__name__
        if name not in starters:
            starters[name] = self._proxy._starter(name)
        return starters[name](args, kwargs)

    def __await__(self) -> Generator[Any, None, Any]:
        return self._proxy._call(GET_ATTRIBUTE, self.__name__).__await__()

    async def set(self, value: Any) -> None:
        """Assign to the remote property, since an assignment with `=` cannot be awaited.

        Args:
            value: The new value.

        Raises:
            AttributeError: The object has no such property, or the property has no setter.
            NotExecuted: No server made the assignment.
            OutcomeUnknown: The assignment may have been made.
        """
        await self._proxy._call(SET_ATTRIBUTE, self.__name__, value)
