"""Decides which TLS a server requires, and spares health checks its handshakes."""

from __future__ import annotations

import logging
import socket
import ssl
from collections.abc import Callable

import Pyro5
import Pyro5.socketutil

from .._settings._config import Config
from .._settings._credentials import Reloading
from .._settings._mistakes import check_lack_of_tls

log = logging.getLogger("pyro_cluster.serve")

_KNOCK = b"\x16PCHT"  # what a health check sends in place of a handshake, to see that the server accepts connections


class Knocked(Exception):
    """The connection was only a knock, which has been answered."""


def choose_tls(
    name: str, given: ssl.SSLContext | None, config: Config, is_client_cert_optional: bool
) -> Callable[[], ssl.SSLContext | None]:
    """Return the source of each connection's context: the argument, the cluster's settings, or Pyro5's."""
    if given is not None:
        mildest = ssl.CERT_OPTIONAL if is_client_cert_optional else ssl.CERT_REQUIRED
        if config.mutual_tls and given.verify_mode not in (mildest, ssl.CERT_REQUIRED):
            raise ValueError(
                f"the PCLUSTER_TLS settings require mTLS: set the verify_mode of tls to ssl.{mildest.name}"
            )
        return lambda: given
    from_files = config.optional_cert_tls if is_client_cert_optional else config.server_tls
    if from_files() is not None:
        return from_files
    if Pyro5.config.SSL:
        if not Pyro5.config.SSL_SERVERCERT:
            raise ValueError("with PYRO_SSL a server needs a certificate: set PYRO_SSL_SERVERCERT")
        stock = Pyro5.socketutil.get_ssl_context(
            servercert=Pyro5.config.SSL_SERVERCERT,
            serverkey=Pyro5.config.SSL_SERVERKEY,
            keypassword=Pyro5.config.SSL_SERVERKEYPASSWD,
            cacerts=Pyro5.config.SSL_CACERTS,
        )
        return lambda: stock
    if config.client_tls() is not None:
        log.warning(
            "%s: the cluster uses TLS, but this server listens in plain text: "
            "pass tls=, or set PCLUSTER_TLS_CERT, _KEY and _CA",
            name,
        )
    else:
        check_lack_of_tls(f"the server of {name} listens in plain text")
    return lambda: None


def is_unchanged(source: Callable[[], ssl.SSLContext | None], sock: socket.socket) -> bool:
    """Report whether a new connection would get the same certificates as this one.

    That is known only for contexts made from files, since a program may load other certificates into its own.
    """
    return isinstance(source, Reloading) and isinstance(sock, ssl.SSLSocket) and source() is sock.context


def answer_knock(sock: socket.socket, server_id: bytes) -> None:
    """Wait for the first bytes of a connection. If they are a knock, send the id and raise `Knocked`."""
    if sock.recv(len(_KNOCK), socket.MSG_PEEK) == _KNOCK:
        sock.recv(len(_KNOCK))
        sock.sendall(server_id)
        raise Knocked
