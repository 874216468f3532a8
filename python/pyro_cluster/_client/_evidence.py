"""What a failure to connect shows about a server.

These cases are misjudged on purpose, because the client cannot tell them from others:

- A frozen server behind a firewall that rejects connections looks like one that drains, and does not count as silent.
- While the client lacks the files, ports or memory for a probe, no server counts as silent. Outside a session, an
  overdue repeatable call may still be hedged over an idle connection.
- A stock server sends no drain notices, so a long repeatable call may start at a second member while it drains. Behind
  a TCP proxy, which hides its closed port, it also counts as silent.
"""

from __future__ import annotations

import enum
import socket

from .._io._dns import LookupTimeout
from .._io._runtime import is_shortage
from ._connection import Refused


class Evidence(enum.Enum):
    NONE = "nothing: a proxy or the network can cause the error, whether or not the server lives"
    ANSWERED = "the server has rejected the handshake, as a stock server with a full pool does"
    PORT_CLOSED = "the host has refused the connection, as it does while the server drains"
    UNRESOLVED = "the server was not tried, because the lookup of its host name has failed"
    NOT_TRIED = "the server was not tried, because the client lacks files, ports or memory"


def evidence_of(error: BaseException) -> Evidence:
    """Return what an error shows. An error that is not listed here shows nothing, and so is never a sign of life."""
    if isinstance(error, Refused):
        return Evidence.ANSWERED
    if isinstance(error, ConnectionRefusedError):
        return Evidence.PORT_CLOSED
    if isinstance(error, (socket.gaierror, LookupTimeout)):
        return Evidence.UNRESOLVED
    if is_shortage(error):
        return Evidence.NOT_TRIED
    return Evidence.NONE
