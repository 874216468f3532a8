"""The server's end of a connection: reads messages within a size limit, and writes replies."""

from __future__ import annotations

import contextlib
import socket
import time
import zlib
from collections.abc import Mapping
from typing import Any

from Pyro5 import errors, protocol, socketutil

_PREFIX_SIZE = 6  # enough to recognize another protocol
_HEADER_SIZE = 40
_CHUNK = 1 << 16


class Connection(socketutil.SocketConnection):  # type: ignore[misc]
    """Methods see it as ``current_context.client``."""

    def __init__(self, sock: socket.socket, peer: Any) -> None:
        super().__init__(sock)
        self.peer = peer
        self.credentials: object = None  # what the validator made of the handshake
        self.idle_since: float | None = time.monotonic()  # None during a request
        subject = (self.getpeercert() or {}).get("subject", ())
        self.common_name: str | None = dict(pair for part in subject for pair in part).get("commonName")

    def read_header(self, *types: int) -> Any:
        prefix = bytes(self.recv(_PREFIX_SIZE))
        protocol.ReceivingMessage.validate(prefix)
        message = protocol.ReceivingMessage(prefix + self.recv(_HEADER_SIZE - _PREFIX_SIZE))
        if message.type not in types:
            raise errors.ProtocolError(f"unexpected message of type {message.type}")
        return message

    def read_body(self, message: Any, limit: int | None) -> None:
        """Complete the message. After MessageTooLargeError the connection is still usable."""
        size = message.annotations_size + message.data_size
        if limit is not None and size > limit:
            for left in range(size, 0, -_CHUNK):  # a client reads no reply before it has sent everything
                self.recv(min(left, _CHUNK))
            raise errors.MessageTooLargeError(f"the message has {size} bytes, and the server takes {limit}")
        body = self.recv(size)
        try:
            if limit is not None and message.flags & protocol.FLAGS_COMPRESSED:
                room = limit - message.annotations_size
                if len(zlib.decompressobj().decompress(body[message.annotations_size :], room + 1)) > room:
                    raise errors.MessageTooLargeError(f"the message inflates to more than {limit} bytes")
            message.add_payload(body)
        except (zlib.error, ValueError, AssertionError) as error:
            raise errors.ProtocolError(f"invalid message: {error}") from error

    def hang_up(self) -> None:
        """End the connection from any thread."""
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self.sock, socket.SHUT_RDWR)  # SSLSocket's own would switch off encryption


def reply_to(
    request: Any,
    payload: bytes,
    annotations: Mapping[str, bytes] | None = None,
    *,
    flags: int = 0,
    kind: int = protocol.MSG_RESULT,
) -> bytes:
    data: bytes = protocol.SendingMessage(kind, flags, request.seq, request.serializer_id, payload, annotations).data
    return data
