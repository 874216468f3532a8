"""TCP keepalive, which keeps a firewall from forgetting the connection of a long call."""

from __future__ import annotations

import contextlib
import socket

# These are the defaults of Go's package net. By default, systems send the first probe only after two hours.
_OPTIONS = {
    "TCP_KEEPIDLE": 15,  # idle seconds before the first probe
    "TCP_KEEPALIVE": 15,  # the same on macOS
    "TCP_KEEPINTVL": 15,  # seconds between probes
    "TCP_KEEPCNT": 9,  # unanswered probes that end the connection
}


def keep_alive(sock: socket.socket) -> None:
    """Turn on keepalive for a TCP socket, with those of the options that this system has."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in _OPTIONS.items():
        if hasattr(socket, name):
            with contextlib.suppress(OSError):  # the kernel may be older than Python, and calls work without the option
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
