"""Liveness and readiness probes and metrics over HTTP, with the paths that the nodes have."""

from __future__ import annotations

import contextlib
import socket
import socketserver
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import NamedTuple

from .._io._process import PerProcess, reset_after_fork
from . import _variables
from ._address import is_wildcard
from ._metrics import exposition
from ._reactor import REACTOR


class Probes(socketserver.ThreadingTCPServer):
    """Answers ``GET path`` with 200 if ``checks[path]()`` is None, and otherwise with 503 and that reason."""

    daemon_threads = True
    request_queue_size = socket.SOMAXCONN

    def __init__(self, host: str, port: int, checks: Mapping[str, Callable[[], str | None]]) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.allow_reuse_address = sys.platform != "win32"  # On Windows, two servers could then share the port.
        self.checks = checks
        super().__init__((host, port), _Handler)
        reset_after_fork(self)

    def after_fork(self) -> None:
        self.socket.close()  # Otherwise the child would hold the port, and a restarted server could not bind it.

    def start(self) -> None:
        REACTOR.watch(self.socket, self._accept)

    def close(self) -> None:
        REACTOR.unwatch(self.socket)

    def _accept(self) -> None:
        try:
            self.process_request(*self.get_request())
        except OSError, RuntimeError:  # out of files or threads, or closed
            time.sleep(0.01)


class _Handler(BaseHTTPRequestHandler):
    server: Probes
    timeout = 10

    def do_GET(self) -> None:
        path = self.path.partition("?")[0]
        if path == "/metrics":
            self._reply(HTTPStatus.OK, *exposition(self.headers.get("Accept", "")))
            return
        check = self.server.checks.get(path)
        if check is None:
            status, text = HTTPStatus.NOT_FOUND, f"want {', '.join(self.server.checks)} or /metrics"
        elif reason := check():
            status, text = HTTPStatus.SERVICE_UNAVAILABLE, reason
        else:
            status, text = HTTPStatus.OK, "ok"
        self._reply(status, "text/plain; charset=utf-8", f"{text}\n".encode())

    def _reply(self, status: HTTPStatus, content_type: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, format: str, *args: object) -> None:
        """Keep probes out of the application's output."""


class Probed(NamedTuple):
    """A server, as its probes see it."""

    name: str
    problem: Callable[[], str | None]  # returns why the server is not ready


class _Port:
    """An HTTP port, which is ready while all of its servers are."""

    def __init__(self, host: str, number: int) -> None:
        self._host, self._number = host, number
        self.servers: list[Probed] = []
        try:
            self.probes = Probes(host, number, {"/livez": lambda: None, "/readyz": self._problem})
        except OSError as error:
            error.strerror = f"{error.strerror}: port {number} of {host}, from http_port or {_variables.HTTP_PORT}"
            raise

    def occupies(self, host: str, number: int) -> bool:
        is_same_family = (":" in host) == (":" in self._host)
        has_wildcard = is_wildcard(host) or is_wildcard(self._host)
        hosts_overlap = host == self._host or (is_same_family and has_wildcard)
        return number != 0 and number == self._number and hosts_overlap

    def _problem(self) -> str | None:
        servers = self.servers.copy()
        for server in servers:
            if problem := server.problem():
                return problem if len(servers) == 1 else f"{server.name}: {problem}"
        return None if servers else "stopped"


class _Ports:
    """The HTTP ports of this process. Its servers share them, since a variable gives all the same number."""

    _lock = PerProcess(lambda _: threading.RLock())
    _open = PerProcess[list[_Port]](lambda _: [])

    @contextlib.contextmanager
    def share(self, host: str, number: int, server: Probed) -> Iterator[None]:
        """Answer the probes of a server. The last server of a port closes it."""
        with self._lock:
            port = next((port for port in self._open if port.occupies(host, number)), None)
            if port is None:
                port = _Port(host, number)
                self._open.append(port)
            port.servers.append(server)
        opened_here = self._open  # A forked child has another list when it finalizes this generator.
        try:
            port.probes.start()
            yield
        finally:
            with self._lock:
                port.servers.remove(server)
                if not port.servers:
                    opened_here.remove(port)
                    port.probes.close()


shared_probes = _Ports().share
