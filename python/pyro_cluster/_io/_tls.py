"""TLS on top of a runtime's stream.

asyncio's own TLS transport does not tell when data has left the process, and an SSLSocket blocks all
greenlets if its context predates gevent's patching.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import cast

from ._runtime import PushingStream, Stream, check_deadline

_RECORD_SIZE = 16384
_WRITE_SIZE = 16 * _RECORD_SIZE


class TLSStream:
    """Implements :class:`Stream`, after :meth:`handshake`."""

    def __init__(self, stream: Stream, context: ssl.SSLContext, hostname: str) -> None:
        self._stream = stream
        self._unsent: bytes | memoryview = b""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=hostname)

    async def handshake(self, deadline: float) -> None:
        while True:
            try:
                return self._tls.do_handshake()
            except ssl.SSLWantReadError:
                pass
            finally:
                if self._outgoing.pending:  # After a failure, this sends the TLS alert.
                    await self._stream.send(self._outgoing.read(), deadline)
            self._incoming.write(await self._stream.receive(deadline))

    def begin(self, data: bytes) -> bool:
        if len(data) <= _RECORD_SIZE:  # Most requests are this small, and need neither a view nor a loop.
            self._unsent = data[self._tls.write(data) :]
            return self._stream.begin(self._outgoing.read()) and not self._unsent
        self._unsent = memoryview(data)
        while self._unsent:
            if not self._stream.begin(self._encrypt_next()):
                return False
        return True

    def _encrypt_next(self) -> bytes:
        self._unsent = self._unsent[self._tls.write(self._unsent[:_WRITE_SIZE]) :] or b""
        return self._outgoing.read()

    async def send(self, data: bytes, deadline: float) -> None:
        if data:
            self._unsent = memoryview(data)
        else:
            await self._stream.send(b"", deadline)
        while self._unsent:
            await self._stream.send(self._encrypt_next(), deadline)
            if self._unsent:
                check_deadline(deadline)

    def send_nowait(self, data: bytes) -> None:
        written = self._tls.write(data)
        while written < len(data):
            written += self._tls.write(memoryview(data)[written:])
        self._stream.send_nowait(self._outgoing.read())

    async def receive(self, deadline: float) -> bytes:
        while True:
            if not self._incoming.pending:
                self._incoming.write(await self._stream.receive(deadline))
            if data := self._read_record():
                return data

    def push_to(self, on_data: Callable[[bytes], None], on_end: Callable[[Exception | None], None]) -> None:
        """Implements :class:`PushingStream`, if the underlying stream does."""

        def decrypt(encrypted: bytes) -> None:
            self._incoming.write(encrypted)
            try:
                while self._incoming.pending:
                    if data := self._read_record():
                        on_data(data)
            except OSError as error:
                on_end(error)

        decrypt(b"")
        cast(PushingStream, self._stream).push_to(decrypt, on_end)

    def _read_record(self) -> bytes:
        """Return the next whole record, so that none stays buffered in OpenSSL, or nothing if it has not arrived."""
        try:
            data = self._tls.read(_RECORD_SIZE)
        except ssl.SSLWantReadError:
            if self._outgoing.pending:  # the server renegotiates
                self._stream.send_nowait(self._outgoing.read())
            return b""
        if not data:
            raise ConnectionResetError("the connection was closed")
        return data

    def is_quiet(self) -> bool:
        return not self._incoming.pending and self._stream.is_quiet()

    def linger_on_close(self) -> None:
        self._stream.linger_on_close()

    def close(self) -> None:
        self._stream.close()
