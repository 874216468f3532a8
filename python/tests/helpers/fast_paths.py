"""Turns the fast path of an end off, so that tests can compare it with the slow path."""

from pyro_cluster._client import _calling
from pyro_cluster._server import _daemon


def without_fast_path(monkeypatch, *ends):
    """``ends`` are "client" and "server". A server decides it for each new connection."""

    async def decline(*_):
        return None

    if "client" in ends:
        monkeypatch.setattr(_calling, "first_attempt", decline)
    if "server" in ends:
        monkeypatch.setattr(_daemon, "is_possible", lambda *_: False)
