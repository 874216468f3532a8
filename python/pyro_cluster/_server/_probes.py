"""Liveness and readiness probes and metrics over HTTP, with the paths that the nodes have."""

from __future__ import annotations

import socket
import socketserver
import sys
import time
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

from .._io._process import reset_after_fork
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
        except (OSError, RuntimeError):  # out of files or threads, or closed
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
