"""A server that needs no nodes, and stops at once."""

import contextlib

import pyro_cluster as pc
from pyro_cluster._server._daemon import Daemon


@contextlib.contextmanager
def lone_server(obj, tls=None, **options):
    """Serve an object as "it", and yield its daemon, which has the attribute ``uri``."""
    server = pc.Server("it", obj, **options)
    daemon = Daemon("127.0.0.1", 0, dispatcher=server._dispatcher(), contracts=b"", tls=lambda: tls)
    daemon.uri = f"PYRO:it@127.0.0.1:{daemon.port}"
    with contextlib.closing(server._runner), contextlib.closing(daemon):
        daemon.start()
        yield daemon
