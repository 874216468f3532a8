"""Proves the client's identity to an object server, which must not see the secret."""

from __future__ import annotations

import hmac
import secrets
import time

from ._credentials import trim

_MIN_KEY_BYTES = 16
_PROCESS_SALT = secrets.token_hex(16)


def server_token(secret: str | None, uri: str) -> bytes:
    """Return the annotation for one connection, as in core/PROTOCOL.md. It is empty if the secret cannot sign."""
    if not secret or secret.startswith("p1:"):
        return b""
    name, text = secret.split(":", 1) if ":" in secret else ("", secret)
    key = trim(text).encode()
    if len(key) < _MIN_KEY_BYTES:
        return b""

    def sign(text: str) -> str:
        return hmac.new(key, f"{text}:{uri}".encode(), "sha256").hexdigest()

    signed = f"p1:{trim(name)}:{int(time.time())}:{secrets.token_hex(16)}"
    return f"{sign(_PROCESS_SALT + trim(name))} {signed}:{sign(signed)}".encode()
