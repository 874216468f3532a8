"""The variables with which a deployment sets the options that a program leaves out. An empty one counts as unset."""

from __future__ import annotations

import contextlib
import logging
import os

from .._settings._config import boolean_variable
from .._settings._credentials import trim

log = logging.getLogger("pyro_cluster.serve")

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


def acl() -> bool | None:
    return boolean_variable(ACL) if _value(ACL) else None


def warn_of_mistakes(server: str, is_guarded: bool) -> None:
    """Warn of unknown variables, and of a program that overrides its deployment's wish for a guard."""
    with contextlib.suppress(ValueError):  # A bad value is no error if the program passes the argument.
        if not is_guarded and acl():
            log.warning(
                "%s: this server does not enforce the ACL: the program passes acl=False, which overrides %s",
                server,
                ACL,
            )
    for name in sorted(os.environ):
        if name.startswith("PCLUSTER_SERVE_") and name not in _ALL:
            log.warning("%s: %s sets nothing: a server reads %s", server, name, ", ".join(_ALL))
