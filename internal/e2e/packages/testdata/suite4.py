"""A plugin for pytest that has the test suite of Pyro4 test servers in Go, as suite.py does with that of Pyro5."""
import os

import Pyro4.core
import Pyro4.naming

OBJECTS, NAMES = os.environ["SUITE_OBJECTS"], os.environ["SUITE_NAMES"]
CLASSES = "ServerTestsOnce", "ServerTestsThreadNoTimeout", "NameServerTests", "OfflineNameServerTests"
LEFT_OUT = {
    "testPyroTracebackNormal": "wants a line of Python in the traceback",
    "testPyroTracebackBatch": "wants a line of Python in the traceback",
    "testAutoProxy": "registers an object of the client's with the server",
    "testResourceFreeing": "registers an object of the client's with the server",
    "testNonserializableException_pickle": "wants an exception of a class of its own, which no pickle here may have",
    "testProxyMetadata": "counts the methods, of which the object here has those of Pyro5's suite as well",
    "testProxyRepr": "looks at the server's socket",
    "testExposedNotRequired": "changes the server's configuration",
    "testGeneratorLinger": "changes the server's configuration",
    "testGeneratorNoLinger": "changes the server's configuration",
    "testOnewayDelayed": "changes the server's configuration",
}


class Stub:
    """What is left of a daemon or a thread in Python."""

    def __getattr__(self, name):
        return lambda *_, **__: None

    def proxyFor(self, name):
        proxy = Pyro4.core.Proxy("PYRO:%s@%s" % (name, OBJECTS))
        proxy._pyroBind()
        return proxy


def serve(test):
    Pyro4.config.LOGWIRE = True
    test.objectUri = Pyro4.core.URI("PYRO:something@" + OBJECTS)
    test.daemon = test.daemonthread = Stub()
    with Pyro4.core.Proxy(test.objectUri) as p:
        p.value = 12345  # every test is to find a new object


def serve_names(test):
    test.nsUri = Pyro4.core.URI("PYRO:Pyro.NameServer@" + NAMES)
    Pyro4.config.NS_HOST, Pyro4.config.NS_PORT = test.nsUri.host, test.nsUri.port
    test.nameserver = test.bcserver = test.daemonthread = Stub()


class Names:
    """The node in place of a name server that a test made, and its storage.  Its own entry shows when the test has registered it."""

    def __init__(self, storageProvider=None):
        self.proxy = Pyro4.core.Proxy("PYRO:Pyro.NameServer@" + NAMES)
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
    Pyro4.naming.NameServer = Names
    for cls in {i.cls for i in chosen}:
        if cls.__name__ != "OfflineNameServerTests":
            cls.setUp = serve_names if cls.__name__ == "NameServerTests" else serve
            cls.tearDown = lambda test: None
