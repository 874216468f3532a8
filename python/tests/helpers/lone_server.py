"""A server that needs no nodes, and stops at once."""

import contextlib

import pyro_cluster as pc
from pyro_cluster._server._daemon import Daemon


def lone_server(obj, tls=None, **options):
    """Serve an object as "it", and yield its daemon, which has the attribute ``uri``."""
    return daemon_of_server(pc.Server("it", obj, **options), tls)


@contextlib.contextmanager
def daemon_of_server(server, tls=None):
    """Like ``lone_server``, for a server that was not started. A replica admits a leader that has its token."""
    validate = server._replica.admit if server._replica else lambda _: None
    daemon = Daemon("127.0.0.1", 0, dispatcher=server._dispatcher(), contracts=b"", tls=lambda: tls, validate=validate)
    daemon.uri = f"PYRO:it@127.0.0.1:{daemon.port}"
    with contextlib.closing(server._runner), contextlib.closing(daemon):
        daemon.start()
        yield daemon
