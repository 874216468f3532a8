"""A stock Pyro5 proxy that signs a token for each connection, and so never sends its secret.

A node accepts the token if its --secret-file has the line NAME:KEY, and so does a Go server with auth.Tokens.
The key must have at least 16 bytes. Without TLS, an eavesdropper can replay a token at another node or server.
"""

import hmac
import secrets
import time

import Pyro5.api


class TokenProxy(Pyro5.api.Proxy):  # type: ignore[misc]  # Pyro5 has no type annotations
    _name: str
    _key: bytes

    def __init__(self, uri: str, name: str, key: bytes) -> None:
        # A proxy would send an ordinary assignment to the remote object.
        object.__setattr__(self, "_name", name)
        object.__setattr__(self, "_key", key)
        super().__init__(uri)

    @property
    def _pyroHandshake(self) -> str:
        text = f"p1:{self._name}:{int(time.time())}:{secrets.token_hex(16)}"
        return f"{text}:{hmac.new(self._key, text.encode(), 'sha256').hexdigest()}"

    @_pyroHandshake.setter
    def _pyroHandshake(self, value: object) -> None:
        """Ignore the default handshake that Proxy.__init__ sets."""
