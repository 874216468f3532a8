"""Servers whose answers a test writes byte by byte."""

import contextlib
import socket
import struct
import threading

from Pyro5 import protocol, serializers
from pyro_cluster._client._named_group import Directory
from pyro_cluster._codec import _wire

_SERPENT = serializers.serializers["serpent"]
NOTICE = _wire.encode(protocol.MSG_RESULT, 0, 0xFFFF, 1, b"", _wire.encode_annotations({"PCDR": b""}))


def reply(request, value, kind=protocol.MSG_RESULT, flags=0, **annotations):
    return _wire.encode(kind, flags, request.seq, 1, _SERPENT.dumps(value), _wire.encode_annotations(annotations))


def answer(sock, request):
    sock.sendall(reply(request, "done"))


def hang_up(sock, request):
    sock.close()


def reset(sock, request):
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


class Scripted:
    """Has a read-only ``work`` and a one-way ``note``. Requests go to ``script``, and ``offers`` into handshakes."""

    def __init__(self, script=answer, **offers):
        self.script, self.requests, self.handshakes = script, [], []
        self._offers = {"PCCT": b"work=2\n", **offers}
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.location = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.uri = f"PYRO:it@{self.location}"
        threading.Thread(target=self._accept, daemon=True).start()

    def stop_listening(self):
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                sock, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=[sock], daemon=True).start()

    def read_body(self, sock, message):
        return sock.recv(message.size - _wire.HEADER_SIZE, socket.MSG_WAITALL)

    def _serve(self, sock):
        with sock, contextlib.suppress(OSError):
            while header := sock.recv(_wire.HEADER_SIZE, socket.MSG_WAITALL):
                message = _wire.Message(header)
                message.complete(header + self.read_body(sock, message))
                if message.type == protocol.MSG_CONNECT:
                    self.handshakes.append(message)
                    meta = {"methods": ["work", "note"], "oneway": ["note"], "attrs": []}
                    sock.sendall(reply(message, {"meta": meta}, protocol.MSG_CONNECTOK, **self._offers))
                elif message.type == protocol.MSG_PING:
                    sock.sendall(reply(message, "pong", protocol.MSG_PING, **self._offers))
                else:
                    self.requests.append(message)
                    self.script(sock, message)


def list_members(cluster, uris):
    """Let every name stand for these URIs. Return their entries, which the test may change."""
    entries = [{"uri": uri, "weight": 1, "alive": True} for uri in uris]

    async def members(*_):
        return {"version": 1, "members": [dict(entry) for entry in entries]}

    cluster._client._directory = Directory(members)
    return entries
