"""A stock object that is called through HTTP gateways: web.py HOST PORT, of the name server."""
import datetime
import sys
import time

import Pyro5.api
import Pyro5.errors

import checks

checks.end_with_parent()


@Pyro5.api.expose
class Thing:
    def __init__(self):
        self.noted = []

    @property
    def answer(self):
        return 42

    def echo(self, message="nothing"):
        return message

    def add(self, a, b=10):
        return a + b

    def values(self):
        return {"h\u00e9": [1, 2.5, None, True], "when": datetime.datetime(2024, 1, 2, 3, 4, 5)}

    def nan(self):
        return float("nan")

    def fail(self):
        raise ValueError("no", 3)

    def fail_as_pyro(self):
        raise Pyro5.errors.NamingError("mine")

    def nothing(self):
        pass

    def correlation_id(self):
        return str(Pyro5.api.current_context.correlation_id)

    @Pyro5.api.oneway
    def note(self, text):
        self.noted.append(text)

    def noted_texts(self):
        return self.noted

    def count(self, to):
        for i in range(int(to)):
            yield i

    def sleep(self, seconds):
        time.sleep(float(seconds))
        return "slept"


@Pyro5.api.expose
class Session:
    """Registered as a class, so each connection has an instance."""

    def __init__(self):
        self.lines = []

    def write(self, line):
        self.lines.append(line)
        return self.lines


with Pyro5.api.Daemon(host="127.0.0.1") as daemon:
    uri = daemon.register(Thing(), "thing")
    with Pyro5.api.locate_ns(sys.argv[1], int(sys.argv[2])) as ns:
        for name in ["http.thing", "http.a/b", "private"]:
            ns.register(name, uri)
        ns.register("http.session", daemon.register(Session))
    print("uri", uri, flush=True)
    daemon.requestLoop()
