"""A replicated bank of stock Pyro5 servers, and what an operator does with it."""

import contextlib
import itertools
import json
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

import Pyro5.api
import Pyro5.errors

TIMEOUT = 60  # for what takes a second on an idle machine
MODES = ["active", "primary"]

_names = itertools.count()


def eventually(check):
    """Return the first true result of check.  It is repeated also when it cannot connect."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            result = check()
        except Pyro5.errors.CommunicationError as e:
            result = e
        else:
            if result:
                return result
        assert time.monotonic() < deadline, f"still {result!r} after {TIMEOUT} s"
        time.sleep(0.05)


def connect(uri):
    proxy = Pyro5.api.Proxy(uri)
    proxy._pyroTimeout = TIMEOUT
    return proxy


@contextlib.contextmanager
def key(session, sequence, floor=1):
    """Give the calls in the block an idempotency key."""
    Pyro5.api.current_context.annotations = {"PCSQ": struct.pack(">16sQQ", session.encode(), sequence, floor)}
    try:
        yield
    finally:
        Pyro5.api.current_context.annotations = {}


class Member:
    def __init__(self, traits):
        # A socket that is bound, and does not listen, keeps the port for the server's restarts.
        self.claim = socket.socket()
        self.claim.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.claim.bind(("127.0.0.1", 0))
        self.port = self.claim.getsockname()[1]
        self.uri = f"PYRO:bank@127.0.0.1:{self.port}"
        self.start(*traits)

    def start(self, *traits):
        command = [sys.executable, Path(__file__).with_name("member.py"), str(self.port), *traits]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.process.stdout.readline() == b"serving\n"

    def kill(self):
        with self.process:
            self.process.kill()

    def restart(self, *traits):
        self.kill()
        self.start(*traits)

    def call(self, method, *args, target="bank"):
        with connect(f"PYRO:{target}@127.0.0.1:{self.port}") as proxy:
            return getattr(proxy, method)(*args)


class World:
    """One object on a cluster that other tests use before and after it."""

    def __init__(self, cluster, mode, directory):
        self.cluster, self.mode, self.directory = cluster, mode, directory
        self.name = f"bank{next(_names)}"
        self.members = []

    def close(self):
        with contextlib.suppress(RuntimeError):  # the test has ended it, or has never made it
            self.end(force=True)
        for member in self.members:
            member.kill()
            member.claim.close()

    def add(self, count, *traits):
        self.members += [Member(traits) for _ in range(count)]

    def replicate(self, *flags, uris=None):
        uris = [member.uri for member in self.members] if uris is None else uris
        flags = ["--mode", self.mode, "--state", "get_state,set_state", "--read", "balances,describe,report", *flags]
        return self.cluster.run("replicate", self.name, *flags, *uris)

    def begin(self, count=3, *traits):
        self.add(count, *traits)
        self.replicate()

    def tool(self, command, *flags):
        return self.cluster.run("replicate", command, self.name, *flags)

    def end(self, force=False):
        return self.tool("end", *["--force", "--file", str(self.directory / "forced.state")] * force)

    def status(self):
        return json.loads(self.tool("status", "--output", "json"))

    def await_sync(self):
        eventually(lambda: all(member["in_step"] for member in self.status()["members"]))

    def proxy(self, node=0):
        """Return a stock proxy that is connected to a node."""
        proxy = connect(f"PYRO:{self.name}@{self.cluster.addresses[node]}")
        eventually(proxy._pyroBind)
        return proxy

    def call(self, method, *args, node=0):
        with self.proxy(node) as proxy:
            return getattr(proxy, method)(*args)

    def change_leader(self):
        self.cluster.start(self.cluster.kill_leader())

    def restart_members(self, *traits):
        """Kill all members before any starts again, so that only the log has the state."""
        for member in self.members:
            member.kill()
        for member in self.members:
            member.start(*traits)
        self.await_sync()
