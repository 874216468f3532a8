"""The variables with which a deployment sets the options that a program leaves out. An empty one counts as unset."""

from __future__ import annotations

import contextlib
import functools
import logging
import os
from collections.abc import Callable
from typing import Any, TypeVar, cast

from .._settings._config import boolean_variable
from .._settings._credentials import trim
from .._settings._mistakes import mistake_in, resembles

log = logging.getLogger("pyro_cluster.serve")

F = TypeVar("F", bound=Callable[..., None])

ACL = "PCLUSTER_SERVE_ACL"
ADVERTISE = "PCLUSTER_SERVE_ADVERTISE"
CLIENT_CERT = "PCLUSTER_SERVE_CLIENT_CERT"
HTTP_PORT = "PCLUSTER_SERVE_HTTP_PORT"
_ALL = (ACL, ADVERTISE, CLIENT_CERT, HTTP_PORT)


def _value(name: str) -> str:
    return trim(os.environ.get(name, ""))


def advertise() -> str | None:
    return _value(ADVERTISE) or None


def client_cert() -> str:
    return _value(CLIENT_CERT).lower() or "required"


def http_port() -> int | None:
    value = _value(HTTP_PORT) or "0"
    if not value.isdecimal() or int(value) > 65535:
        raise ValueError(f"{HTTP_PORT} is {value!r}: want a port from 1 to 65535, or 0 for none")
    return int(value) or None


def with_default_acl(function: F) -> F:
    """Pass ``acl`` from its variable, unless the caller passes it.

    The released default is False, so the function itself cannot tell whether the argument was left out.
    """

    @functools.wraps(function)
    def with_default(*args: Any, **options: Any) -> None:
        if "acl" not in options:
            options["acl"] = boolean_variable(ACL)
        function(*args, **options)

    return cast(F, with_default)


def warn_of_mistakes(server: str, is_guarded: bool) -> None:
    """Warn of unknown variables, and of a server that enforces no ACL although somebody seems to have asked for it."""
    reason = None if is_guarded else _why_acl_is_off()
    if reason:
        log.warning("%s: this server does not enforce the ACL: %s", server, reason)
    for name in sorted(os.environ):
        is_unknown = name.startswith("PCLUSTER_SERVE_") and name not in _ALL
        was_reported = reason is not None and resembles(name, ACL)
        if is_unknown and not was_reported:
            log.warning("%s: %s sets nothing: a server reads %s", server, name, ", ".join(_ALL))


def _why_acl_is_off() -> str | None:
    with contextlib.suppress(ValueError):  # A bad value is no error if the program passes the argument.
        if boolean_variable(ACL):
            return f"the program passes acl=False, which overrides {ACL}"
    return mistake_in(ACL)
