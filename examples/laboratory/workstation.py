"""A workstation of the laboratory:  python workstation.py NAME

It shows all records as they change, and now and then somebody types a line into one of them.
"""
import random
import signal
import sys
import threading
import time

import Pyro5.api
import Pyro5.errors

Pyro5.api.config.MAX_RETRIES = 3  # what is saved again finds itself saved
SAMPLES = [f"sample-{n}" for n in range(1, 9)]


class Screen:
    def __init__(self):
        self.records = {name: {"name": name, "version": 0, "lines": []} for name in SAMPLES}
        self.told = 0  # the latest change that a node has told of
        self.news = threading.Condition()  # held to read or change all this

    def show(self, record):
        with self.news:
            if record["version"] > self.records[record["name"]]["version"]:
                self.records[record["name"]] = record

    @Pyro5.api.expose
    def event(self, event):
        """Nodes tell of each change here, one after the other. They may tell of one twice."""
        record = event["msg"]
        self.show(record)
        with self.news:
            if self.told and record["change"] > self.told + 1:
                print("missed", self.told + 1)
            self.told = max(self.told, record["change"])
            self.news.notify_all()

    def wait_for(self, change):
        """Returns whether a node has told of a change, or does so soon."""
        with self.news:
            return self.news.wait_for(lambda: self.told >= change, timeout=10)


def write(records, name, line):
    """Adds a line to a record, whatever others do to it meanwhile. Returns the record."""
    record = screen.records[name]
    while line not in record["lines"]:
        try:
            record = records.save(name, record["version"], record["lines"] + [line])
        except Pyro5.errors.CommunicationError as x:
            print("failed", type(x).__name__)
    screen.show(record)
    return record


def go_home(*_):
    global working
    working = False


working = True
signal.signal(signal.SIGTERM, go_home)
me = sys.argv[1]
screen = Screen()
daemon = Pyro5.api.Daemon()
daemon.register(screen)
threading.Thread(target=daemon.requestLoop, daemon=True).start()
with Pyro5.api.Proxy("PYRONAME:Pyro.EventService") as service:
    service.subscribe_durable("laboratory.records", me, screen, start="new")
with Pyro5.api.Proxy("PYRONAME:records") as records:
    for record in records.all():
        screen.show(record)
    number = 0
    while working:
        time.sleep(random.uniform(0.5, 1.5))  # somebody types
        number += 1
        name, line = random.choice(SAMPLES), f"{me}: line {number}"
        start = time.monotonic()
        last = write(records, name, line)
        print(f"waited {time.monotonic() - start:.3f}")
        print(f"typed {name} {line}")
if not screen.wait_for(last["change"]):
    print("missed", last["change"])
with Pyro5.api.Proxy("PYRONAME:Pyro.EventService") as service:
    service.remove_subscription("laboratory.records", me)
