"""The error codes of core/PROTOCOL.md that this package branches on."""

from __future__ import annotations

import enum

from Pyro5.errors import PyroError

ATTRIBUTE = "_pyroErrorCode"
UNAVAILABLE = "_pyroUnavailable"
"""Marks the refusal that follows Unavailable. Its code is "overloaded", which is what release 0.10 sends and expects."""
_MAY_RETURN = "_pyroMayReturn"


class Code(str, enum.Enum):
    UNKNOWN_NAME = "unknown_name"
    LEASE_EXPIRED = "lease_expired"
    CONDITION_FAILED = "condition_failed"
    CONTRACT_MISMATCH = "contract_mismatch"
    KEY_EXPIRED = "idempotency_key_expired"
    OVERLOADED = "overloaded"
    UNAVAILABLE = "unavailable"
    TOO_MANY_CRASHES = "too_many_crashes"
    CUT_OFF = "cut_off"
    ACCESS_DENIED = "access_denied"
    TLS_REQUIRED = "tls_required"


# Stock Pyro sends no code. Its messages begin like this.
_PREFIXES = {
    "unknown name: ": Code.UNKNOWN_NAME,
    "the lease has ended: ": Code.LEASE_EXPIRED,
    "a condition does not hold: ": Code.CONDITION_FAILED,
    "cannot join group: the contract differs from that of ": Code.CONTRACT_MISMATCH,
    "the idempotency key of the call has expired: ": Code.KEY_EXPIRED,
    "this call was answered before, and the answer is forgotten": Code.KEY_EXPIRED,
    "the router has given the call up: ": Code.TOO_MANY_CRASHES,
    "the node is cut off: ": Code.CUT_OFF,
    "access denied": Code.ACCESS_DENIED,
    "this server requires TLS": Code.TLS_REQUIRED,
}


def may_return(error: BaseException) -> bool:
    """Report whether a name is unknown only because its last server has just lost its lease."""
    return vars(error).get(_MAY_RETURN) is True


def code_of(error: BaseException) -> str | None:
    """Return the code of a remote exception or of a refused handshake, if it has one."""
    if vars(error).get(UNAVAILABLE) is True:
        return Code.UNAVAILABLE
    if code := vars(error).get(ATTRIBUTE):
        return str(code)
    if not isinstance(error, PyroError):
        return None
    message = str(error)
    return next((code for prefix, code in _PREFIXES.items() if message.startswith(prefix)), None)
