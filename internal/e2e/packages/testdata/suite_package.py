"""A pytest plugin that runs Pyro5's tests of a server against pc.Server, with the node at SUITE_NAMES."""

import os

import Pyro5.api
import Pyro5.server
import pyro_cluster as pc

CLASSES = "TestServerOnce", "TestServerThreadNoTimeout"
LEFT_OUT = {
    "testAutoProxy": "needs a Pyro5 daemon, which turns its objects into proxies",
    "testNatPortIPv6": "makes no call",
    "testTimeoutConnect": "needs a daemon that does not run",
    "testRegisterWeak": "registers a weak reference",
}


class Servers:
    """Stands in for Pyro5's daemon."""

    def __init__(self, port):
        self.servers = {}

    def register(self, obj, name="anonymous"):
        self.servers[name] = server = pc.Server(name, obj, cluster=os.environ["SUITE_NAMES"], drain_timeout=0)
        server.start()
        return Pyro5.api.URI(server.uri)

    def proxyFor(self, name):
        proxy = Pyro5.api.Proxy(self.servers[name].uri)
        proxy._pyroBind()
        return proxy

    def requestLoop(self):
        pass

    def shutdown(self):
        for server in self.servers.values():
            server.close()


def pytest_collection_modifyitems(config, items):
    chosen = [item for item in items if item.cls and item.cls.__name__ in CLASSES and item.name not in LEFT_OUT]
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = chosen
    Pyro5.server.Daemon = Servers
