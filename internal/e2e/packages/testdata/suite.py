"""A plugin for pytest that has the test suite of Pyro5 test servers in Go: the objects at SUITE_OBJECTS and the node at SUITE_NAMES.

Left out is what tests Python's classes and not what they do over the network, and the few tests below, each with its reason.
"""
import os

import Pyro5
import Pyro5.client
import Pyro5.core
import Pyro5.nameserver

OBJECTS, NAMES = os.environ["SUITE_OBJECTS"], os.environ["SUITE_NAMES"]
CLASSES = "TestServerOnce", "TestServerThreadNoTimeout", "TestNameServer", "TestOfflineNameServer"
LEFT_OUT = {
    "testPyroTracebackNormal": "wants a line of Python in the traceback",
    "testPyroTracebackBatch": "wants a line of Python in the traceback",
    "testAutoProxy": "registers an object of the client's with the server",
    "testRegisterWeak": "registers a weak reference with the server",
    "testResourceFreeing": "looks into the server's memory",
    "testGeneratorLinger": "changes the server's configuration",
    "testGeneratorNoLinger": "changes the server's configuration",
    "testAutoClean": "changes the server's configuration",
    "testEmptyMetadata": "wants an empty set, which serpent sends as an empty tuple, from a name server in the same process",
    "testRemoveNameThreadSafe": "takes the server's lock",
}


class Stub:
    """What is left of a daemon or a thread in Python."""

    def __getattr__(self, name):
        return lambda *_, **__: None

    def proxyFor(self, name):
        proxy = Pyro5.client.Proxy("PYRO:%s@%s" % (name, OBJECTS))
        proxy._pyroBind()
        return proxy


def serve(test):
    test.objectUri = Pyro5.core.URI("PYRO:something@" + OBJECTS)
    test.daemon = test.daemonthread = Stub()
    with Pyro5.client.Proxy(test.objectUri) as p:
        p.value = 12345  # every test is to find a new object


def serve_names(test):
    test.nsUri = Pyro5.core.URI("PYRO:Pyro.NameServer@" + NAMES)
    Pyro5.config.NS_HOST, Pyro5.config.NS_PORT = test.nsUri.host, test.nsUri.port
    test.nameserver = test.bcserver = test.daemonthread = Stub()


class Names:
    """The node in place of a name server that a test made, and its storage.  Its own entry shows when the test has registered it."""

    def __init__(self, storageProvider=None):
        self.proxy = Pyro5.client.Proxy("PYRO:Pyro.NameServer@" + NAMES)
        self.storage, self.own = self, False
        self.clear()

    def __getattr__(self, name):
        return getattr(self.proxy, name)

    def clear(self):
        self.proxy.remove(regex=".*")

    def close(self):
        self.proxy._pyroRelease()

    def register(self, name, *args, **kwargs):
        self.own = self.own or name == "Pyro.NameServer"
        return self.proxy.register(name, *args, **kwargs)

    def list(self, *args, **kwargs):
        return {name: entry for name, entry in self.proxy.list(*args, **kwargs).items() if self.own or name != "Pyro.NameServer"}

    def count(self):
        return self.proxy.count() - (not self.own)


def pytest_collection_modifyitems(config, items):
    chosen = [i for i in items if i.cls and i.cls.__name__ in CLASSES and i.name not in LEFT_OUT]
    config.hook.pytest_deselected(items=[i for i in items if i not in chosen])
    items[:] = chosen
    Pyro5.nameserver.NameServer = Names
    for cls in {i.cls for i in chosen}:
        if cls.__name__ != "TestOfflineNameServer":
            cls.setup_method = serve_names if cls.__name__ == "TestNameServer" else serve
            cls.teardown_method = lambda test: None
