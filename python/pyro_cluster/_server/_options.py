"""The options of a server, and the checks of their values.

A new option is a field here, an entry in the docstring of ``serve``, and a parameter of ``serve``, ``Server`` and
``aio.Server``. Those three spell out the parameters with their defaults, because editors, type checkers and the manual
read them from the source. They pass them on through ``options_among``.
"""

from __future__ import annotations

import dataclasses
import ssl
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from .._interceptor import Interceptor
from .._io._runtime import check_seconds
from .._settings._zone import check_zone
from .._state._replica_state import MAX_TABLE_BYTES
from .._state._storing._allowlist import Allowed
from . import _variables
from ._turns import is_multiplex

_MAX_WEIGHT = 1_000_000  # The nodes refuse a higher one.


@dataclasses.dataclass(frozen=True)
class Options:
    """Raises TypeError or ValueError for an option that is invalid, or that does not go with the others."""

    replicated: bool
    host: str | None
    port: int
    advertise: str | None
    http_port: int | None
    ttl: float
    drain_timeout: float
    allow: Iterable[Allowed]
    new_contract: bool
    tls: ssl.SSLContext | None
    acl: bool | None
    max_concurrency: int | None
    max_connections: int
    max_request_bytes: int | None
    max_handshake_bytes: int
    max_oneway: int
    max_abandoned: int
    interceptors: Iterable[Interceptor]
    health: Callable[[], object] | None
    max_table_bytes: int
    cancel_abandoned: bool
    state_version: int
    zone: str | None
    weight: int
    tolerate: Iterable[type]
    client_cert: str | None
    member: str | None
    max_concurrency_of: Mapping[Any, int | None] | None  # _method_limits.py checks it, against the served class
    own_packages: Iterable[str]  # _libraries.py checks it

    def __post_init__(self) -> None:
        self._check_types()
        self._choose_acl()
        self._choose_http_port()
        self._choose_client_cert()
        self._check_numbers()
        check_zone(self.zone)
        _check_weight(self.weight)
        _check_member(self.member)
        if self.replicated:
            self._refuse_those_for_groups()
        else:
            self._refuse_those_for_replicas()
            self._follow_server_type()

    @property
    def is_client_cert_optional(self) -> bool:
        return self.client_cert == "optional" and not self.replicated  # Only nodes call a replica, and they have one.

    @property
    def has_guard(self) -> bool:
        return not self.replicated if self.acl is None else self.acl  # The nodes check the calls of a replica.

    def _choose_acl(self) -> None:
        if self.acl is None:
            object.__setattr__(self, "acl", _variables.acl())

    def _choose_client_cert(self) -> None:
        source, value = "client_cert", self.client_cert
        if value is None:
            source, value = _variables.CLIENT_CERT, _variables.client_cert()
        if value not in ("required", "optional"):
            raise ValueError(f"{source} is {value!r}: want required or optional")
        if value == "optional" and not (self.has_guard or self.replicated):
            raise ValueError(
                f"{source} is 'optional', which does not go with acl=False or {_variables.ACL}=false: "
                "nothing else would check a client without a certificate"
            )
        object.__setattr__(self, "client_cert", value)

    def _choose_http_port(self) -> None:
        if self.http_port is None:
            object.__setattr__(self, "http_port", _variables.http_port())

    def _follow_server_type(self) -> None:
        if not is_multiplex():
            return
        if self.max_concurrency not in (None, 1) or self.max_concurrency_of:
            option = "max_concurrency_of" if self.max_concurrency_of else f"max_concurrency={self.max_concurrency}"
            raise ValueError(
                f"{option} runs calls concurrently, and PYRO_SERVERTYPE=multiplex asks for one at a time: "
                "remove one of the two"
            )
        object.__setattr__(self, "max_concurrency", 1)

    def _check_types(self) -> None:
        is_for_servers = isinstance(self.tls, ssl.SSLContext) and self.tls.protocol != ssl.PROTOCOL_TLS_CLIENT
        if self.tls is not None and not is_for_servers:
            raise TypeError(
                "tls must be a server's context, such as ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)"
            )
        if not isinstance(self.acl, bool | None):
            raise TypeError(f"acl is {self.acl!r}: want True or False, and set the rules with `pyro-cluster acl set`")
        if not isinstance(self.cancel_abandoned, bool):
            raise TypeError(f"cancel_abandoned is {self.cancel_abandoned!r}: want True or False")

    def _check_numbers(self) -> None:
        check_seconds("ttl", self.ttl)
        check_seconds("drain_timeout", self.drain_timeout)
        if not (self.ttl >= 1 and self.drain_timeout >= 0):
            raise ValueError(f"ttl is {self.ttl} and drain_timeout {self.drain_timeout}: want at least 1 and 0 seconds")
        object.__setattr__(self, "ttl", float(self.ttl))  # A Decimal cannot be added to a time.
        object.__setattr__(self, "drain_timeout", float(self.drain_timeout))
        _check_limit("max_connections", self.max_connections)
        _check_limit("max_handshake_bytes", self.max_handshake_bytes, least=1024)  # A node's handshake must fit.
        _check_limit("max_table_bytes", self.max_table_bytes)
        _check_limit("max_oneway", self.max_oneway)
        _check_limit("max_abandoned", self.max_abandoned)
        if self.max_concurrency is not None:
            _check_limit("max_concurrency", self.max_concurrency)
        if self.max_request_bytes is not None:
            _check_limit("max_request_bytes", self.max_request_bytes)
        if isinstance(self.state_version, bool) or not isinstance(self.state_version, int) or self.state_version < 0:
            raise ValueError(f"state_version is {self.state_version!r}: want an integer of at least 0")

    def _refuse_those_for_groups(self) -> None:
        if self.new_contract:
            raise ValueError("new_contract is for groups that are not replicated")
        if self.health is not None:
            raise ValueError("health is for groups: the nodes choose the primary of a replicated object")
        if self.zone or self.weight != 1:
            raise ValueError("zone and weight are for groups: the nodes choose the primary of a replicated object")
        if self.member is not None:
            raise ValueError("member is for groups: the servers of a replicated object share all of its state and keys")
        for option in "max_concurrency", "max_concurrency_of", "max_request_bytes":
            if getattr(self, option) is not None:
                raise ValueError(f"{option} is for groups: the nodes limit the calls of a replicated object")

    def _refuse_those_for_replicas(self) -> None:
        given = {
            "allow": bool(self.allow),
            "max_table_bytes": self.max_table_bytes != MAX_TABLE_BYTES,
            "state_version": self.state_version != 0,
            "tolerate": bool(self.tolerate),
        }
        for option, is_given in given.items():
            if is_given:
                raise ValueError(f"{option} is for the state of a replicated object: add replicated=True")


def options_among(variables: Mapping[str, Any]) -> dict[str, Any]:
    """Pick the options from the ``locals()`` of a function that has all of them as parameters."""
    return {field.name: variables[field.name] for field in dataclasses.fields(Options)}


def _check_weight(weight: object) -> None:
    problem = f"weight is {weight!r}: want an integer from 1 to {_MAX_WEIGHT:,}, relative to the other members' weights"
    if isinstance(weight, bool) or not isinstance(weight, int):
        raise TypeError(problem)
    if not 1 <= weight <= _MAX_WEIGHT:
        raise ValueError(problem)


def _check_member(member: object) -> None:
    if member is None:
        return
    problem = f"member is {member!r}: want a printable string that is not empty, such as 'carts-1'"
    if not isinstance(member, str):
        raise TypeError(problem)
    if not (member and member.isprintable()):
        raise ValueError(problem)


def _check_limit(option: str, limit: object, least: int = 1) -> None:
    if not isinstance(limit, int) or limit < least:
        raise ValueError(f"{option} is {limit!r}: want an integer of at least {least}")
