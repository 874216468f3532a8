"""Enforces the cluster's ``call:`` rules. The nodes evaluate the permissions, and verify tokens."""

from __future__ import annotations

import fnmatch
import functools
import ipaddress
import logging
import re
import ssl
import threading
import time
import weakref
from collections.abc import Iterable
from typing import Any

from Pyro5 import errors

from .._client._core import Client
from .._io._runtime import run
from ._connection import Connection, KeptToken
from ._context import Identity
from ._reactor import REACTOR

log = logging.getLogger("pyro_cluster.serve")

GREETING = "hello, the ACL is enforced"
"""The answer to a handshake, by which the nodes know a guarded server."""

_NO_CLIENT_CA = (
    "the nodes require a client certificate, and this server cannot ask its clients for one: set PCLUSTER_TLS_CERT, "
    "_KEY and _CA, pass a context that verifies clients as tls=, or turn the guard off with acl=False or "
    "PCLUSTER_SERVE_ACL=false"
)

_ADMIN = "Pyro.Cluster"
_POLL_INTERVAL = 1.0
_LOG_INTERVAL = 1.0  # between two denials in the log
_TIMEOUT = 2.0
_ATTEMPT_TIMEOUT = 0.9  # leaves time for another node
# The timeout for verifying a known client again. It must be shorter than the client's connect timeout.
_RESUME_TIMEOUT = 0.25
_MAX_CALLERS = 10_000
_MAX_USER_TOKEN = 512  # The nodes refuse a longer one.
_NOBODY = Identity(None)
_OUTLINE = "version", "secret", "certificate"


class _Policy:
    """One answer of ``call_rules``."""

    def __init__(self, answer: dict[str, Any], members: list[str]) -> None:
        self.answer, self._members = answer, members
        self.denials = functools.lru_cache(_MAX_CALLERS)(self._denials)
        self.is_open = not any(rule["deny"] for rule in answer["rules"]) and not any(self.denials(_NOBODY).values())
        """Whether everybody may call everything."""

    def is_same_as(self, answer: dict[str, Any]) -> bool:
        """Report whether another answer has the same version of the rules. Nodes of 0.10 name none."""
        return "version" in answer and all(answer[key] == self.answer.get(key) for key in _OUTLINE)

    def missing_credential(self, caller: Identity) -> str | None:
        """Return why the nodes would not admit the caller."""
        if self.answer["secret"] and not caller.token:
            return "the cluster requires a secret, of 16 bytes or more for direct calls"
        if self.answer["certificate"] and not caller.certificate:
            return "the cluster requires a client certificate"
        return None

    def _denials(self, caller: Identity) -> dict[str, str | None]:
        """Return, for each member of the object, why the caller may not use it."""
        if reason := self.missing_credential(caller):
            return dict.fromkeys(self._members, reason)
        if caller.is_node:
            return dict.fromkeys(self._members)
        rules = [rule for rule in self.answer["rules"] if any(_matches(who, caller) for who in rule["who"])]
        denials: dict[str, str | None] = dict.fromkeys(self._members, "no rule allows it")
        for rule in rules:
            denials.update(dict.fromkeys(rule["allow"]))
        for rule in reversed(rules):
            denials.update(rule["deny"])
        return denials


def _matches(who: str, caller: Identity) -> bool:
    if who in ("anyone", "local"):
        return who == "anyone" or caller.local
    return caller.name is not None and fnmatch.fnmatchcase(caller.name, re.sub(r"[?[]", r"[\g<0>]", who))


class Guard:
    """Polls the ACL of one object until ``close``. While no node answers, the last known rules stay in force."""

    location: str
    """The server's published address, to which tokens are bound."""

    def __init__(
        self,
        client: Client,
        name: str,
        members: Iterable[str],
        *,
        always_identifies: bool,
        can_check_certificates: bool,
        is_client_cert_optional: bool,
    ) -> None:
        self._client, self._name, self._members = client, name, sorted(members)
        self._always_identifies, self._can_check_certificates = always_identifies, can_check_certificates
        self._is_client_cert_optional = is_client_cert_optional
        self._closed = self._outage = False
        self._next_log = 0.0
        self._lock = threading.Lock()
        self._verified: dict[str, dict[str, Any]] = {}  # verified tokens by resumption key, the oldest first
        self._policy = _Policy(run(client.read("call_rules", name, self._members, obj=_ADMIN)), self._members)
        if self.problem:
            raise ValueError(self.problem)
        REACTOR.call_later(_POLL_INTERVAL, self._poll)

    def close(self) -> None:
        self._closed = True
        REACTOR.cancel(self._poll)

    @property
    def problem(self) -> str:
        """Why the server cannot admit the callers that the nodes admit. It is usually empty."""
        return _NO_CLIENT_CA if self._policy.answer["certificate"] and not self._can_check_certificates else ""

    @property
    def identifies(self) -> bool:
        """Whether it matters who a caller is. If not, a call never needs the nodes."""
        return self._always_identifies or not self._policy.is_open

    def needs_verdict(self, caller: Identity) -> bool:
        """Report whether the caller's token was not needed at its handshake, but is now."""
        if caller.unchecked is None:
            return False
        return bool(self._policy.answer["secret"]) if caller.unchecked == "secret" else not self._policy.is_open

    def verify_late(self, connection: Connection) -> bool:
        """Identify the client by the token that was not needed at its handshake, so that closing a cluster loses no call.

        If this fails, the client must connect again. Otherwise a valid user would stay denied.
        """
        kept = connection.kept_token
        assert kept is not None
        try:
            answer = self._ask("authenticate", kept.token, kept.audience, True)
        except errors.PyroError, OSError, TypeError:  # A node of 0.10 does not take the last argument.
            return False
        if answer["refusal"]:
            return False
        if answer["verified"]:
            connection.identity = _verified(kept.peer, answer)
            if whole := kept.connection():  # A lane has only a copy of the identity.
                whole.identity = connection.identity
            return True
        # That node has no secrets yet, and would admit this call. The next call asks again.
        connection.identity = connection.identity._replace(token=True)
        return not any(self._policy.denials(connection.identity).values())

    def allows(self, caller: Identity, member: str) -> bool:
        policy = self._policy
        return policy.is_open or not (policy.denials(caller)[member] or self.needs_verdict(caller))

    def check(self, caller: Identity, member: str) -> None:
        policy = self._policy
        if caller.unchecked == "secret":
            # If the nodes require a secret now, they began to do so after this call had arrived.
            caller = caller._replace(token=True)
        if not policy.is_open and (reason := policy.denials(caller)[member]):
            who = caller.name or "a caller without a name"
            denial = PermissionError(f"{who} may not call:{self._name}.{member} ({reason})")
            if time.monotonic() >= self._next_log:  # A stranger must not be able to fill the log.
                self._next_log = time.monotonic() + _LOG_INTERVAL
                log.warning("%s: a call was denied: %r", self._name, str(denial))
            raise denial

    def denial_of_all(self, caller: Identity) -> PermissionError | None:
        """Return an error if the caller may use no member at all."""
        reasons = self._policy.denials(caller).values()
        if self._policy.is_open or not all(reasons):
            return None
        who = caller.name or "a caller without a name"
        reason = next(iter(reasons), "it has no methods")
        return PermissionError(f"{who} may not call:{self._name} ({reason})")

    def authenticate(self, connection: Connection, target: str, annotation: bytes) -> Identity:
        """Identify a new client. A client without credentials may connect, as health checks do.

        One that has passed TLS only because of ``client_cert="optional"`` must have what the nodes require. Otherwise
        the option would let strangers list the methods, hold connections and have their requests decoded.
        """
        caller = self._identify(connection, target, annotation)
        sock = connection.sock
        was_asked_for_certificate = isinstance(sock, ssl.SSLSocket) and sock.context.verify_mode == ssl.CERT_OPTIONAL
        relies_on_option = was_asked_for_certificate and self._is_client_cert_optional and not caller.certificate
        if relies_on_option and (reason := self._policy.missing_credential(caller)):
            raise errors.SecurityError(f"access denied: {reason}")
        return caller

    def _identify(self, connection: Connection, target: str, annotation: bytes) -> Identity:
        certificate = connection.getpeercert() or {}
        local = _is_local(connection.peer[0], connection.sock.getsockname()[0])
        name = connection.identity.name or _alternative_name(certificate)
        key, _, token = annotation.decode(errors="replace").partition(" ")
        caller = Identity(name, local, certificate=bool(certificate))
        if not annotation:
            return caller
        audience = f"PYRO:{target}@{self.location}"
        connection.kept_token = KeptToken(token, audience, caller, weakref.ref(connection))
        if not self._policy.answer["secret"]:
            if _is_user_token(token):
                return caller._replace(unchecked="secret")
            if not self.identifies:
                return caller._replace(name=None, unchecked="voucher")  # The certificate is that of a node.

        answer = self._verify(key, token, audience)
        if answer["verified"]:
            return _verified(caller, answer)
        return caller._replace(unchecked="secret" if _is_user_token(token) else None)  # That node has no secrets yet.

    def _verify(self, key: str, token: str, audience: str) -> dict[str, Any]:
        known = self._verified.get(key)
        if known and not (known["forwarded"] or known.get("node") or _is_user_token(token)):
            # A failure to verify counts as an outage below, so a user must not be able to cause one, as it could with
            # a token that names an absent node as its issuer.
            known = None
        if known and self._outage:
            return known
        try:
            answer = self._ask("authenticate", token, audience, timeout=_RESUME_TIMEOUT if known else _TIMEOUT)
        except (errors.PyroError, OSError) as error:
            if known:
                return known
            raise errors.DaemonError(f"the nodes cannot verify the token: {error}") from None
        with self._lock:
            self._verified.pop(key, None)
            if answer["refusal"]:
                raise errors.SecurityError(f"access denied: {answer['refusal']}")
            if len(key) == 64:
                self._verified[key] = answer
            if len(self._verified) > _MAX_CALLERS:
                del self._verified[next(iter(self._verified))]
        return answer

    def _ask(self, method: str, *args: object, timeout: float = _TIMEOUT) -> dict[str, Any]:
        return dict(run(self._client.read(method, *args, obj=_ADMIN, timeout=timeout, attempt=_ATTEMPT_TIMEOUT)))

    def _poll(self) -> None:
        try:
            if not self._policy.is_same_as(self._ask("call_rules", "", [])):  # The nodes evaluate no rule for this.
                answer = self._ask("call_rules", self._name, self._members)
                if answer != self._policy.answer:
                    self._policy = _Policy(answer, self._members)
            self._outage = False
        except Exception as error:  # noqa: BLE001 - whatever it was, the next round tries again
            if not self._outage and not self._closed:
                level = logging.DEBUG if self._policy.is_open else logging.WARNING
                log.log(level, "%s: cannot fetch the ACL; the previous one stays in force: %s", self._name, error)
            self._outage = True
        if not self._closed:
            REACTOR.call_later(_POLL_INTERVAL, self._poll)


def _verified(peer: Identity, answer: dict[str, Any]) -> Identity:
    """Combine the verdict on a valid token with what the connection itself shows."""
    if answer["forwarded"]:
        return Identity(answer["name"] or None, answer["local"], token=True, certificate=True)
    if answer.get("node"):
        return peer._replace(token=True, certificate=True, is_node=True)
    return peer._replace(name=answer["name"] or peer.name, token=True)


def _is_user_token(token: str) -> bool:
    """Report whether a token has the form that any node accepts or refuses by itself."""
    return token.startswith("p1:") and len(token.encode()) <= _MAX_USER_TOKEN and token.isprintable()


def _is_local(source: str, dialed: str) -> bool:
    """Report whether a connection comes from a program on this machine.

    A loopback source is not enough: a service mesh's sidecar forwards other machines' clients from
    one, to the address that they dialed.
    """
    return source == dialed or (_is_loopback(source) and _is_loopback(dialed))


def _is_loopback(host: str) -> bool:
    # Older versions of Python do not count an IPv4-mapped address as loopback.
    address = ipaddress.ip_address(host)
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return (mapped or address).is_loopback


def _alternative_name(certificate: dict[str, Any]) -> str | None:
    names = certificate.get("subjectAltName", ())
    return next((name for wanted in ("DNS", "email", "URI") for kind, name in names if kind == wanted), None)
