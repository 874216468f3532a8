"""A replicated object without nodes, and a real cluster on this machine, for tests.

`LocalReplica` runs the class of a replicated object within the test's process. It can also open a saved state, so that
you can query your data, or rehearse a change of your classes.

`LocalCluster` starts nodes as processes on free loopback ports. A test can then kill, pause and restart them, to see
what its own code does under failure.

With pytest, ask for the fixture `local_cluster`, which is installed with this package. It gives the test three new
nodes, and sets `PCLUSTER_NS` so that `connect` and `Server` find them. `docs/guide/testing.md` is the guide.

Example:
    ```python
    def test_deposit_survives_the_leader(local_cluster):
        with pc.Server("bank", Bank(), replicated=True), pc.connect() as cluster:
            bank = cluster.proxy("bank", Bank)
            bank.deposit("joe", 10)
            local_cluster.kill_leader()
            assert bank.balance("joe") == 10
    ```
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
from typing import Self

from ._local_replica import LocalReplica
from ._settings._config import find_program

__all__ = ["LocalCluster", "LocalReplica"]

_HOST = "127.0.0.1"
_TIMEOUT = 60.0  # seconds; a start or an election takes about one on an idle machine
_MAX_NODES = 7
_NODE_PORTS = 4  # Pyro, UDP, raft, HTTP

# A restarted node needs its ports again, so they are below those that the system gives to clients.
_BLOCK_PORTS = _MAX_NODES * _NODE_PORTS + 1
_BLOCKS = range(17000, 20000, _BLOCK_PORTS)

# The watchdog kills the nodes when its input ends, which happens however the cluster's owner exits. Each line of the
# input lists the pids of the running nodes.
_WATCHDOG = """
import contextlib, os, signal, sys
for pid in ["", *sys.stdin][-1].split():
    with contextlib.suppress(OSError):
        os.kill(int(pid), getattr(signal, "SIGKILL", signal.SIGTERM))
"""


class LocalCluster:
    """Nodes that run as processes on free loopback ports.

    The nodes run within a `with` block, or from `open` until `close`. They are numbered from 0. They keep their data in
    a temporary directory, and they are killed if the process that owns them dies.

    Args:
        nodes: The number of nodes, from 1 to 7. The default of 3 survives the loss of one node.
        args: Further flags for `pyro-cluster server`, as a list. By default there are none.
        env: Further environment variables for the nodes and for `run`. These inherit the caller's variables, except
            those that begin with `PCLUSTER_`.

    Raises:
        ValueError: `nodes` is out of range.
        TypeError: `args` is one string.
        FileNotFoundError: The program `pyro-cluster` is not installed, and `PCLUSTER_PROGRAM` is not set.

    Example:
        ```python
        from pyro_cluster.testing import LocalCluster

        with LocalCluster() as nodes, pc.connect(nodes.address) as cluster:
            cluster.register("printer", "PYRO:printer@localhost:7000")
            killed = nodes.kill_leader()
            assert "printer" in cluster.list()
            nodes.start(killed)
        ```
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

    def __enter__(self) -> Self:
        self.open()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def open(self) -> None:
        """Start a new, empty cluster, and wait until all nodes are ready.

        A `with` block calls this for you.

        Raises:
            RuntimeError: The cluster is open already, or a node has exited. The message then has the node's log.
            TimeoutError: A node is not ready after 60 seconds.
            OSError: There are not enough free ports, or the program cannot be started.
        """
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
        """Kill all nodes, and remove their data and their logs.

        The end of a `with` block calls this for you. It does nothing if the cluster is not open.
        """
        for node in list(self._running):
            self.kill(node)
        self._cleanup.close()
        self._ports = []

    @property
    def addresses(self) -> list[str]:
        """The `host:port` of each node, in the order of their numbers. Killed nodes are included.

        Raises:
            RuntimeError: The cluster is not open.
        """
        if not self._ports:
            raise RuntimeError('the cluster is not open: use "with LocalCluster() as cluster"')
        return [f"{_HOST}:{port}" for port in self._ports]

    @property
    def address(self) -> str:
        """All addresses in one string with commas, as `connect` and `PCLUSTER_NS` take them.

        Raises:
            RuntimeError: The cluster is not open.
        """
        return ",".join(self.addresses)

    def leader(self) -> int:
        """Find the node that leads, and wait for an election if there is none.

        Returns:
            The number of the leader.

        Raises:
            RuntimeError: The cluster is not open, or too few nodes are up for a quorum.
            TimeoutError: There is no leader after 60 seconds.
        """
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
        """Kill the leader as a crash would. This does not wait for the next election.

        Returns:
            The number of the killed node, which `start` takes.

        Raises:
            RuntimeError: The cluster is not open, or too few nodes are up for a quorum.
            TimeoutError: There is no leader after 60 seconds.
        """
        node = self.leader()
        self.kill(node)
        return node

    def kill(self, node: int) -> None:
        """End a node as a crash would. The node keeps its data, so `start` can bring it back.

        Args:
            node: The number of the node, from 0.

        Raises:
            ValueError: The node is not running.
        """
        process = self._process(node)
        process.kill()
        process.wait()
        del self._running[node]
        self._update_watchdog()
        self._paused.discard(node)

    def start(self, *nodes: int) -> None:
        """Start killed nodes again, with their data and their ports.

        If the cluster then has a quorum, this waits until the nodes are ready. Otherwise it returns at once.

        Args:
            *nodes: The numbers of the nodes, at least one.

        Raises:
            TypeError: No node is given.
            ValueError: A node does not exist, or is running already.
            RuntimeError: The cluster is not open, or a node has exited.
            TimeoutError: A node is not ready after 60 seconds.
        """
        if not nodes:
            raise TypeError("start needs the numbers of killed nodes; open() starts a new cluster")
        for node in nodes:
            self._launch(node)
        if len(self._awake()) > self._size // 2:
            for node in nodes:
                self._await_ready(node)

    def pause(self, node: int) -> None:
        """Freeze a node until `resume`, as if its machine hung.

        Unlike a killed node, it keeps its connections open and answers nothing.

        Args:
            node: The number of the node, from 0.

        Raises:
            ValueError: The node is not running.
            NotImplementedError: The system is Windows, which cannot pause a process.
        """
        if sys.platform == "win32":
            raise NotImplementedError("Windows cannot pause a process")
        process = self._process(node)
        process.send_signal(signal.SIGSTOP)
        self._paused.add(node)
        if sys.platform == "linux" and process.returncode is None:
            # The node's threads go on answering until one of them has taken the signal.
            os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self, node: int) -> None:
        """Let a paused node go on.

        Args:
            node: The number of the node, from 0.

        Raises:
            ValueError: The node is not running.
            NotImplementedError: The system is Windows, which cannot pause a process.
        """
        if sys.platform == "win32":
            raise NotImplementedError("Windows cannot pause a process")
        self._process(node).send_signal(signal.SIGCONT)
        self._paused.discard(node)

    def run(self, *args: str) -> str:
        """Run a `pyro-cluster` command on this cluster, and wait for its end.

        Args:
            *args: The words of the command without the name of the program, such as `"ns", "list"`.

        Returns:
            What the command has printed to its standard output.

        Raises:
            RuntimeError: The cluster is not open, or the exit code is not 0. The message then has the command's output.
        """
        done = self._run(*args)
        if done.returncode != 0:
            raise RuntimeError(
                f"pyro-cluster {' '.join(args)}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
            )
        return done.stdout

    def log(self, node: int) -> str:
        """Read the log of a node, while the cluster is open.

        Args:
            node: The number of the node, from 0.

        Returns:
            All that the node has logged, also before a restart.

        Raises:
            FileNotFoundError: There is no such node, or the cluster was closed.
        """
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
