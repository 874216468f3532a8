"""Liveness and readiness probes over HTTP, with the paths that the nodes have."""

from __future__ import annotations

import socket
import socketserver
import threading
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

from ._runtime import reset_after_fork


class Probes(socketserver.ThreadingTCPServer):
    """Answers ``GET path`` with 200 if ``checks[path]()`` is None, and otherwise with 503 and that reason."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, host: str, port: int, checks: Mapping[str, Callable[[], str | None]]) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.checks = checks
        super().__init__((host, port), _Handler)
        threading.Thread(target=self.serve_forever, name="pyro-cluster probes", daemon=True).start()
        reset_after_fork(self)

    def after_fork(self) -> None:
        self.socket.close()  # or the child would keep the port from a restarted server

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: Probes
    timeout = 10

    def do_GET(self) -> None:
        check = self.server.checks.get(self.path.partition("?")[0])
        if check is None:
            status, text = HTTPStatus.NOT_FOUND, "want " + " or ".join(self.server.checks)
        elif reason := check():
            status, text = HTTPStatus.SERVICE_UNAVAILABLE, reason
        else:
            status, text = HTTPStatus.OK, "ok"
        body = f"{text}\n".encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_GET

    def log_message(self, format: str, *args: object) -> None:
        """Keep probes out of the application's output."""
