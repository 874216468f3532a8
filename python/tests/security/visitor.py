"""A client that makes one connection with exactly the given credentials, and neither retries nor fails over."""

import contextlib
import hmac
import http.client
import secrets
import socket
import ssl
import time
from dataclasses import dataclass

from Pyro5 import errors, protocol, serializers, socketutil

TIMEOUT = 10  # seconds
# A port that is closed or silent is missing here, so that a dead server does not pass for one that refuses.
HANG_UPS = (ssl.SSLError, ConnectionResetError, BrokenPipeError, errors.ConnectionClosedError)


def tls_context(certificate: str | None) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile="pki/ca.pem")
    if certificate:
        context.load_cert_chain(f"{certificate}.pem", f"{certificate}.key")
    return context


@dataclass
class Visitor:
    host: str
    tls: ssl.SSLContext | None = None
    secret: str | None = None

    def connect(self, port: int) -> socket.socket:
        plain = socket.create_connection((self.host, port), TIMEOUT)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.tls.wrap_socket(plain, server_hostname=self.host) if self.tls else plain

    def request(self, port: int, path: str, post: str | None = None) -> str:
        """Return the body of a page, or nothing if the server refuses."""
        connection = http.client.HTTPConnection(self.host, port)
        with contextlib.suppress(*HANG_UPS), contextlib.closing(connection):
            connection.sock = self.connect(port)
            headers = {"Authorization": f"Bearer {self.secret}"} if self.secret else {}
            connection.request("POST" if post else "GET", path, post, headers)
            response = connection.getresponse()
            body = response.read().decode()
            assert response.status in (200, 401, 403), f"{response.status} {body}"
            return body if response.status == 200 else ""
        return ""

    def call(self, port: int, name: str, method: str, *args: str, by_token: bool = False) -> bool:
        """Return whether a Pyro call is served."""
        handshake, annotations = self.secret or "hello", {}
        if by_token and self.secret:
            handshake, annotations = "hello", {"PCTK": self.server_token(f"PYRO:{name}@{self.host}:{port}")}
        serpent = serializers.serializers["serpent"]
        messages = [
            (protocol.MSG_CONNECT, serpent.dumps({"handshake": handshake, "object": name}), annotations),
            (protocol.MSG_INVOKE, serpent.dumpsCall(name, method, args, {}), {}),
        ]
        with contextlib.suppress(*HANG_UPS), socketutil.SocketConnection(self.connect(port)) as connection:
            for number, (kind, data, notes) in enumerate(messages):
                connection.send(protocol.SendingMessage(kind, 0, number, serpent.serializer_id, data, notes).data)
                reply = protocol.recv_stub(connection)
                if reply.type == protocol.MSG_CONNECTFAIL or reply.flags & protocol.FLAGS_EXCEPTION:
                    return False
            return True
        return False

    def server_token(self, uri: str) -> bytes:
        user, key = self.secret.split(":")
        text = f"p1:{user}:{int(time.time())}:{secrets.token_hex(16)}"
        signature = hmac.new(key.encode(), f"{text}:{uri}".encode(), "sha256").hexdigest()
        resumption_key = secrets.token_hex(32)
        return f"{resumption_key} {text}:{signature}".encode()
