"""How a call can fail. Exceptions of the remote method are raised as they are."""

from __future__ import annotations

import types
from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # Pyro5 has no type annotations

    class PyroError(Exception): ...

    class NamingError(PyroError): ...

    class SecurityError(PyroError): ...

    class CommunicationError(PyroError): ...

    class ProtocolError(CommunicationError): ...

    class SerializeError(ProtocolError): ...

    class MessageTooLargeError(ProtocolError): ...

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


class _CallDetails:
    object: str | None = None
    method: str | None = None
    code: str | None = None
    errors: Mapping[str, BaseException] = types.MappingProxyType({})


class NotExecuted(CommunicationError, _CallDetails):
    """The call failed, and no server ran it. It is safe to make it again.

    Example::

        try:
            shop.order("tea")
        except pc.NotExecuted as error:
            status = 429 if error.code == "overloaded" else 503

    Attributes:
        object: The name of the object, or None if the error is not about one call of a proxy.
        method: The name of the method or the property, or None likewise.
        code: ``"timeout"`` if the call's time ran out, ``"overloaded"`` if a queue refused it, or else the error code of
            the last member, such as ``"access_denied"``. None if there is none, as after a broken connection.
        errors: The last error of each member that was tried, by ``host:port``.
    """


class OutcomeUnknown(CommunicationError, _CallDetails):
    """The call was sent and no reply came. It may have run, or may still run.

    It has the attributes of :class:`NotExecuted`.
    """


class Closed(NotExecuted):
    """The client was closed."""

    def __init__(self, message: str = "the connection to the cluster is closed") -> None:
        super().__init__(message)


class RemoteError(PyroError):
    """The method raised an exception whose class this process has not imported.

    ``args`` has the qualified name of that class, followed by the arguments of the exception.
    """

    def __str__(self) -> str:
        return f"{self.args[0]}: {', '.join(map(str, self.args[1:]))}" if self.args else ""


def is_unavailable(error: BaseException) -> bool:
    """Report whether a remote exception says, by Pyro's convention, that the server cannot answer now."""
    return isinstance(error, CommunicationError) and not isinstance(error, ProtocolError)
