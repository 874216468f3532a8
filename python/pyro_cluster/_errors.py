"""How a call can fail.

An exception of the remote method is raised in the caller as itself. The classes here report all other failures:

```text
PyroError
    CommunicationError
        NotExecuted               No server ran the call. It is safe to make it again.
        OutcomeUnknown            The call may have run, or may still run.
        ProtocolError             (in Pyro5.errors)
            SerializeError        A value cannot be encoded or decoded.
            MessageTooLargeError  A message exceeds a limit.
    NamingError                   A name is unknown or taken, or a lease has ended.
    SecurityError                 Credentials or a dangerous class were refused.
    RemoteError                   The method raised a class that this process has not imported.
    LockLost                      A lock was lost while its with block ran.
```

`NotExecuted`, `OutcomeUnknown`, `RemoteError` and `LockLost` belong to this package. The others are the classes of
Pyro5, so code that catches those keeps working. The ACL raises the built-in `PermissionError`, and locks and streams
raise the built-in `TimeoutError`. A typed call refuses an argument with `InvalidArgument`, which is a `TypeError`.
`docs/guide/failures.md` shows how to handle each outcome.
"""

from __future__ import annotations

import types
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # Pyro5 has no type annotations

    class PyroError(Exception):
        """The base class of the errors of Pyro5 and of this package."""

    class NamingError(PyroError):
        """The nodes have refused a request about a name, for example because the name is unknown or taken."""

    class SecurityError(PyroError):
        """A server has refused credentials, or Pyro5 has refused to load a dangerous class."""

    class CommunicationError(PyroError):
        """A call has ended without a usable reply. Catch `NotExecuted` and `OutcomeUnknown` to learn if it ran."""

    class ProtocolError(CommunicationError):
        """A message does not follow Pyro's protocol."""

    class SerializeError(ProtocolError):
        """A value cannot be encoded or decoded. If the value is a result, the method has run."""

    class MessageTooLargeError(ProtocolError):
        """A request or a reply is larger than its receiver accepts."""

else:
    from Pyro5.errors import (  # noqa: F401 (the package exports them)
        CommunicationError,
        MessageTooLargeError,
        NamingError,
        ProtocolError,
        PyroError,
        SecurityError,
        SerializeError,
    )


def public_name[E: type[Exception]](cls: E) -> E:
    """Make tracebacks show an exported exception as ``pyro_cluster.NAME``, without its private module."""
    cls.__module__ = "pyro_cluster"
    return cls


def shown_as[E: type[Exception]](public: type[Exception]) -> Callable[[E], E]:
    """Make tracebacks and pickles name an internal exception by the base class that programs can catch."""

    def reduce(error: Exception) -> object:
        return public, error.args, vars(error)

    def rename(cls: E) -> E:
        cls.__module__ = public.__module__
        cls.__qualname__ = public.__qualname__
        cls.__reduce__ = reduce  # type: ignore[assignment]
        return cls

    return rename


class _CallDetails:
    object: str | None = None
    method: str | None = None
    code: str | None = None
    errors: Mapping[str, BaseException] = types.MappingProxyType({})


@public_name
class NotExecuted(CommunicationError, _CallDetails):
    """The call failed, and no server ran it. It is safe to make the call again.

    A proxy tries the other members by itself, so one server that fails does not cause this error. Typical causes are
    that no server is reachable within the timeout, that all are overloaded, or that the connection was closed.

    Attributes:
        object: The name of the object, or None if the error is not about one call of a proxy.
        method: The name of the method or the property, or None if the error is not about one call of a proxy.
        code: `"timeout"` if the call's time ran out, `"overloaded"` if a queue refused the call, or else the error code
            of the last member, such as `"unavailable"` or `"access_denied"`. It is None if there is no code, as after a
            broken connection.
        errors: The last error of each member that was tried, by `host:port`.

    Example:
        ```python
        try:
            shop.order("tea")
        except pc.NotExecuted as error:
            status = 429 if error.code == "overloaded" else 503
        ```
    """


@public_name
class OutcomeUnknown(CommunicationError, _CallDetails):
    """The call was sent, and no reply came. It may have run, or may still run.

    Do not simply make the call again, because it could take effect twice. Find out what happened first, or report the
    doubt to your own caller.

    A proxy repeats such a call by itself if the method is `read_only` or `idempotent`, or if the object is replicated.
    It then raises this error only if the repetitions bring no result either, as when the timeout passes.
    `docs/guide/failures.md` is the guide.

    Attributes:
        object: The name of the object, or None if the error is not about one call of a proxy.
        method: The name of the method or the property, or None if the error is not about one call of a proxy.
        code: `"timeout"` if the call's time ran out, or else the error code of the last member. It is None if there is
            no code, as after a broken connection.
        errors: The last error of each member that was tried, by `host:port`.

    Example:
        ```python
        try:
            shop.order(order_id, "tea")
        except pc.NotExecuted:
            print("Nothing was ordered. Please try again.")
        except pc.OutcomeUnknown:
            print("The order may have been placed. Check your orders before you try again.")
        ```
    """


@public_name
class Unavailable(Exception):
    """Raise this in a served method that has had no effect yet, to send its call to another member.

    The call then fails over whatever its contract is, and asks at most five members. If none takes it, the caller gets
    `NotExecuted` with the code `"unavailable"`. A call by key or in a session stays with its member, and fails in that
    way at once. In a replicated object and in a generator's body, this is an ordinary exception.

    A one-way call that raises it is lost. A stock client gets a `TimeoutError`, as after an overload. In a batch, it
    counts only for the first call, and in an interceptor only if the method has not run.

    Example:
        ```python
        def order(self, item: str) -> None:
            try:
                connection = self.pool.getconn(timeout=0.1)
            except PoolTimeout as error:
                raise pc.Unavailable("no database") from error
            ...
        ```
    """


@shown_as(NotExecuted)
class Closed(NotExecuted):
    """The client was closed."""

    def __init__(self, message: str = "the connection to the cluster is closed") -> None:
        super().__init__(message)


@shown_as(NotExecuted)
class NoRoom(NotExecuted, ValueError):
    """The nodes have no room for an event now. Programs may catch it as a ValueError."""


@public_name
class RemoteError(PyroError):
    """The remote method raised an exception whose class this process has not imported.

    The error is also an instance of the nearest base class that this process knows, so `except ValueError` still
    catches a remote subclass of `ValueError`. To get the exception as itself, import its module in the client.

    Attributes:
        args: The qualified name of the remote class, followed by the arguments of the exception.
    """

    def __str__(self) -> str:
        return f"{self.args[0]}: {', '.join(map(str, self.args[1:]))}" if self.args else ""


@public_name
class LockLost(PyroError):
    """A lock was lost while its `with` block ran, so another program may have held it at the same time.

    The end of the block raises this, unless the block itself raises. So the block has run, and its effects
    remain. An election does not raise it. `docs/guide/names-and-locks.md#locks` is the guide.

    Example:
        ```python
        try:
            with cluster.lock("import"):
                import_rows()
        except pc.LockLost:
            check_for_duplicates()
        ```
    """


@public_name
class InvalidArgument(TypeError):
    """An argument does not match its type hint, so the method has not run.

    Callers without this package get a plain `TypeError`. So does the caller of a method that lets this error escape
    from a call of its own, since that caller's arguments were not at fault.

    Args:
        message: The text of the error, which names the first fault.
        errors: The faults.

    Attributes:
        errors: A dict for each fault, with its `"path"` and its `"reason"`, and without the refused value. There are
            at most 1,000. A path may contain a dict key, and a reason may be the message of your own validator.

    Example:
        ```python
        try:
            shop.order(items, due)
        except pc.InvalidArgument as error:
            response = JSONResponse({"detail": error.errors}, status_code=422)
        ```
    """

    def __init__(self, message: str, errors: Iterable[dict[str, str]] = ()) -> None:
        """Make an error with its faults, as the stand-in for a proxy in a test may want to."""
        super().__init__(message)
        self.errors = list(errors)


_FAULTS = "_pyroInvalidArguments"


def refusal_of_arguments(method: str, message: str, errors: Iterable[dict[str, str]]) -> TypeError:
    """Return an InvalidArgument in its wire form, a TypeError that stock callers can load."""
    refusal = TypeError(f"{method}() argument {message}")
    setattr(refusal, _FAULTS, list(errors))
    return refusal


def as_received(error: BaseException, method: str) -> BaseException:
    """Convert an InvalidArgument from its wire form, and return any other remote exception as it is.

    A server without this package forwards the refusal of a nested call unchanged, so the method's name must match.
    """
    is_refusal = type(error) is TypeError and _FAULTS in vars(error)
    if not (is_refusal and str(error).startswith(f"{method}() ")):
        return error
    invalid = InvalidArgument(str(error), vars(error).pop(_FAULTS))
    vars(invalid).update(vars(error))
    invalid.__cause__ = error.__cause__
    return invalid


def is_nested_refusal(error: BaseException) -> bool:
    """Report whether an error in a server is about the arguments of a call that its method has made."""
    has_come_through_stock_proxy = _FAULTS in vars(error) and "_pyroTraceback" in vars(error)
    return has_come_through_stock_proxy or isinstance(error, InvalidArgument)


def is_unavailable(error: BaseException) -> bool:
    """Report whether a remote exception says, by Pyro's convention, that the server cannot answer now."""
    return isinstance(error, CommunicationError) and not isinstance(error, ProtocolError)
