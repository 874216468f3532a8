"""A real cluster on this machine, for tests.

With pytest, ask for the fixture ``local_cluster``::

    def test_failover(local_cluster):
        cluster = pc.connect()
        local_cluster.kill_leader()
"""

from __future__ import annotations

import contextlib
import json
import os
import random
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from ._settings._config import find_program

__all__ = ["LocalCluster"]

_HOST = "127.0.0.1"
_TIMEOUT = 60.0  # for what takes a second on an idle machine
_MAX_NODES = 7
_NODE_PORTS = 4  # Pyro, UDP, raft, HTTP

# A restarted node needs its ports again, so they are below those that the system gives to clients.
_BLOCK_PORTS = _MAX_NODES * _NODE_PORTS + 1
_BLOCKS = range(17000, 20000, _BLOCK_PORTS)

# Each line of its input lists the running nodes. The input ends when the owner of the cluster does, however that ends.
_WATCHDOG = """
import contextlib, os, signal, sys
for pid in ["", *sys.stdin][-1].split():
    with contextlib.suppress(OSError):
        os.kill(int(pid), getattr(signal, "SIGKILL", signal.SIGTERM))
"""


class LocalCluster:
    """Nodes that run as processes on free loopback ports, from ``with`` or `open` until `close`.

    Nodes are numbered from 0. ``args`` are more flags for ``pyro-cluster server``. ``env`` holds
    variables for the nodes and for `run`; the caller's own ``PCLUSTER_`` variables do not reach them.
    """

    def __init__(self, nodes: int = 3, args: Sequence[str] = (), env: Mapping[str, str] | None = None) -> None:
        if not 1 <= nodes <= _MAX_NODES:
            raise ValueError(f"nodes is {nodes}, want 1 to {_MAX_NODES}")
        if isinstance(args, str):
            raise TypeError(f"args is one string, want a list such as {args.split()}")
        self._size = nodes
        self._args = list(args)
        self._env = {k: v for k, v in os.environ.items() if not k.startswith("PCLUSTER_")} | dict(env or {})
        self._program = find_program()
        self._ports: list[int] = []
        self._running: dict[int, subprocess.Popen[bytes]] = {}
        self._paused: set[int] = set()
        self._cleanup = contextlib.ExitStack()

    def __enter__(self) -> LocalCluster:  # noqa: PYI034 (typing.Self needs Python 3.11)
        self.open()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def open(self) -> None:
        """Start a new cluster, and wait until all nodes are ready."""
        if self._ports:
            raise RuntimeError("the cluster is open already")
        try:
            self._dir = Path(self._cleanup.enter_context(tempfile.TemporaryDirectory(prefix="pyro-cluster-")))
            self._watchdog = self._cleanup.enter_context(
                subprocess.Popen(
                    [sys.executable, "-ISc", _WATCHDOG], stdin=subprocess.PIPE, bufsize=0, start_new_session=True
                )
            )
            self._cleanup.callback(self._watchdog.kill)  # a forked child may keep its input open
            first, claim = _claim_ports()
            self._cleanup.enter_context(claim)
            self._ports = [first + node * _NODE_PORTS for node in range(self._size)]
            self.start(*range(self._size))
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Kill all nodes, and remove their data."""
        for node in list(self._running):
            self.kill(node)
        self._cleanup.close()
        self._ports = []

    @property
    def addresses(self) -> list[str]:
        """The ``host:port`` of each node."""
        if not self._ports:
            raise RuntimeError('the cluster is not open: use "with LocalCluster() as cluster"')
        return [f"{_HOST}:{port}" for port in self._ports]

    @property
    def address(self) -> str:
        """All addresses in one string, for `pyro_cluster.connect` and ``PCLUSTER_NS``."""
        return ",".join(self.addresses)

    def leader(self) -> int:
        """Return the leader. Waits for an election."""
        deadline = time.monotonic() + _TIMEOUT
        while True:
            if len(self._awake()) <= self._size // 2:
                raise RuntimeError(f"no node can lead: only {len(self._awake())} of {self._size} are up")
            for member in json.loads(self._run("cluster", "members", "--output", "json").stdout or "[]"):
                if member["role"] == "leader" and member["pyro"] in self._awake():
                    return self.addresses.index(member["pyro"])
            if time.monotonic() > deadline:
                raise TimeoutError(f"no leader after {_TIMEOUT:.0f} s")
            time.sleep(0.05)

    def kill_leader(self) -> int:
        """Kill the leader, and return it."""
        node = self.leader()
        self.kill(node)
        return node

    def kill(self, node: int) -> None:
        """End a node as a crash would. It keeps its data."""
        process = self._process(node)
        process.kill()
        process.wait()
        del self._running[node]
        self._update_watchdog()
        self._paused.discard(node)

    def start(self, *nodes: int) -> None:
        """Start killed nodes again, and wait until they are ready, which needs a majority."""
        if not nodes:
            raise TypeError("start needs the numbers of killed nodes; open() starts a new cluster")
        for node in nodes:
            self._launch(node)
        if len(self._awake()) > self._size // 2:
            for node in nodes:
                self._await_ready(node)

    def pause(self, node: int) -> None:
        """Freeze a node, as if its machine hung. Not on Windows."""
        if sys.platform == "win32":
            raise NotImplementedError("Windows cannot pause a process")
        self._process(node).send_signal(signal.SIGSTOP)
        self._paused.add(node)

    def resume(self, node: int) -> None:
        """Let a paused node go on."""
        if sys.platform == "win32":
            raise NotImplementedError("Windows cannot pause a process")
        self._process(node).send_signal(signal.SIGCONT)
        self._paused.discard(node)

    def run(self, *args: str) -> str:
        """Run a ``pyro-cluster`` command on this cluster, and return what it prints."""
        done = self._run(*args)
        if done.returncode != 0:
            raise RuntimeError(
                f"pyro-cluster {' '.join(args)}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
            )
        return done.stdout

    def log(self, node: int) -> str:
        """Return all that a node has logged."""
        return (self._dir / f"{node}.log").read_text(encoding="utf-8", errors="replace")

    def _awake(self) -> list[str]:
        up = self._running.keys() - self._paused
        return [address for node, address in enumerate(self.addresses) if node in up]

    def _process(self, node: int) -> subprocess.Popen[bytes]:
        if node not in self._running:
            raise ValueError(f"node {node} is not running; these are: {sorted(self._running)}")
        return self._running[node]

    def _run(self, *args: str) -> subprocess.CompletedProcess[str]:
        env = self._env | {"PCLUSTER_NS": ",".join(self._awake() or self.addresses)}
        return subprocess.run([self._program, *args], env=env, capture_output=True, encoding="utf-8", check=False)

    def _launch(self, node: int) -> None:
        if node not in range(len(self.addresses)):
            raise ValueError(f"there is no node {node}: want 0 to {self._size - 1}")
        if node in self._running:
            raise ValueError(f"node {node} is running already")
        command = [self._program, "server", "--data-dir", str(self._dir / str(node))]
        command += ["--host", _HOST, "--port", str(self._ports[node]), "--expect", str(self._size)]
        command += ["--join", ",".join(f"{_HOST}:{port + 2}" for port in self._ports), *self._args]
        with open(self._dir / f"{node}.out", "wb") as out, open(self._dir / f"{node}.log", "ab") as log:
            self._running[node] = subprocess.Popen(
                command, env=self._env, stdin=subprocess.DEVNULL, stdout=out, stderr=log
            )
        self._update_watchdog()

    def _update_watchdog(self) -> None:
        assert self._watchdog.stdin is not None
        pids = " ".join(str(process.pid) for process in self._running.values())
        with contextlib.suppress(BrokenPipeError):
            self._watchdog.stdin.write(f"{pids}\n".encode())

    def _await_ready(self, node: int) -> None:
        deadline = time.monotonic() + _TIMEOUT
        while b"ready" not in (self._dir / f"{node}.out").read_bytes().splitlines():
            for other, process in self._running.items():
                if process.poll() is not None:
                    raise RuntimeError(f"node {other} ended with exit code {process.returncode}:\n{self.log(other)}")
            if time.monotonic() > deadline:
                raise TimeoutError(f"node {node} is not ready after {_TIMEOUT:.0f} s:\n{self.log(node)}")
            time.sleep(0.02)


def _claim_ports() -> tuple[int, socket.socket]:
    """Return the first port of a free block, and a socket on its last one that keeps other clusters out."""
    # Tests may seed the shared generator, and parallel ones would then try the same blocks.
    for first in random.SystemRandom().sample(_BLOCKS, len(_BLOCKS)):
        last = first + _BLOCK_PORTS - 1
        with contextlib.suppress(OSError), contextlib.ExitStack() as undo:
            claim = undo.enter_context(socket.create_server((_HOST, last)))
            for port in range(first, last):
                socket.create_server((_HOST, port)).close()
            undo.pop_all()
            return first, claim
    raise OSError(f"no {_BLOCK_PORTS} ports in a row are free from {_BLOCKS.start} to {_BLOCKS.stop}")
