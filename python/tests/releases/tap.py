"""A relay between a proxy and a server on this machine, which notes the messages of a call and can replace them."""

import contextlib
import socket
import threading

import Pyro5.api
import Pyro5.errors
from Pyro5 import protocol, socketutil

_FAST_ENCODING = "PCPK"
# The annotations that belong to a message's values. Others, such as the deadline, differ from call to call.
_OF_VALUES = ("PCUS", "PCTZ")


class Tap:
    """Without ``fast``, it keeps the two ends from agreeing on the fast encoding."""

    def __init__(self, uri, fast):
        self._server = Pyro5.api.URI(uri)
        self._fast = fast
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._seen = {}
        self._replacements = {}
        self.uri = f"PYRO:{self._server.object}@127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)  # closing alone would not end accept()
        self._listener.close()

    def watch(self, replacements=None):
        """Return a dict that gets the "request" and the "reply" of the next call, as their senders wrote them.

        The receivers get those of ``replacements`` instead. A message is a dict of its payload and annotations, in hex.
        """
        self._seen = {}
        self._replacements = replacements or {}
        return self._seen

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._relay, args=[client], daemon=True).start()

    def _relay(self, client_socket):
        with (
            socketutil.SocketConnection(client_socket) as client,
            socketutil.SocketConnection(socket.create_connection((self._server.host, self._server.port))) as server,
            contextlib.suppress(Pyro5.errors.ConnectionClosedError),
        ):
            while True:
                server.send(self._forward(protocol.recv_stub(client)))
                client.send(self._forward(protocol.recv_stub(server)))

    def _forward(self, message):
        payload = bytes(message.data)
        annotations = {key: bytes(value) for key, value in message.annotations.items()}
        if message.type == protocol.MSG_CONNECT and not self._fast:
            del annotations[_FAST_ENCODING]
        role = {protocol.MSG_INVOKE: "request", protocol.MSG_RESULT: "reply"}.get(message.type)
        if role and role not in self._seen:
            of_values = {key: annotations.pop(key).hex() for key in _OF_VALUES if key in annotations}
            self._seen[role] = {"payload": payload.hex(), **of_values}
            sent = {key: bytes.fromhex(value) for key, value in self._replacements.get(role, self._seen[role]).items()}
            payload = sent.pop("payload")
            annotations |= sent
        flags = message.flags & ~protocol.FLAGS_CORR_ID
        return protocol.SendingMessage(
            message.type, flags, message.seq, message.serializer_id, payload, annotations
        ).data
