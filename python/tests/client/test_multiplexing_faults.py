"""Two users multiplex hundreds of calls under mTLS, while their servers are killed, frozen and replaced."""

import asyncio
import collections
import contextlib
import itertools
import json
import os
import random
import signal
import ssl
import subprocess
import sys
import uuid
from dataclasses import dataclass, field

import pyro_cluster as pc
import pytest
from Pyro5.callcontext import current_context
from pyro_cluster.testing import LocalCluster
from waiting import WAIT_TIMEOUT, wait_until

pytestmark = [pytest.mark.faults, pytest.mark.unix]

USERS = "ann", "joe"
MEMBERS = "a", "b", "c"
METHODS = "plain", "plain_async", "idempotent", "idempotent_async", "stream", "stream_async"
HELD_CALLS = 240  # wait in their methods when a fault begins
BUSY_TASKS = 60  # make one short call after the other meanwhile
CANCELLED_SHARE = 0.15
RULES = """\
rules:
- {who: ann, may: all}
- {who: joe, may: [lookup, call]}
- {who: service, may: [register, lookup]}
"""


async def until(condition):
    await asyncio.to_thread(wait_until, condition)


class Servers(contextlib.ExitStack):
    """A node and the processes of witness_program.py, which all require certificates."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory
        self.names = {}  # the current server of each member
        self.processes = {}  # by the name of the server
        self._pki = directory / "pki"
        self._runs = collections.defaultdict(list)

    def open(self):
        for words in "init pki", "issue pki --for node node", "issue pki --for server service", "issue pki ann joe":
            command = [os.environ["PCLUSTER_PROGRAM"], "tls", *words.split()]
            subprocess.run(command, cwd=self.directory, check=True, capture_output=True)
        (self.directory / "rules").write_text(RULES)
        (self.directory / "ledger").touch()
        self._ledger = self.enter_context((self.directory / "ledger").open("rb"))
        self._unfinished_line = b""

        pki = self._pki
        flags = [f"--tls-cert={pki}/node.pem", f"--tls-key={pki}/node.key", f"--tls-client-ca={pki}/ca.pem"]
        flags += [f"--acl-file={self.directory}/rules", "--profile=wan"]
        self._nodes = self.enter_context(LocalCluster(1, flags, self._variables("ann")))

    def _variables(self, user):
        return {
            "PCLUSTER_TLS_CA": f"{self._pki}/ca.pem",
            "PCLUSTER_TLS_CERT": f"{self._pki}/{user}.pem",
            "PCLUSTER_TLS_KEY": f"{self._pki}/{user}.key",
            "PCLUSTER_TIMEOUT": f"{WAIT_TIMEOUT}s",
        }

    def connect(self, user):
        tls = ssl.create_default_context(cafile=self._pki / "ca.pem")
        tls.load_cert_chain(self._pki / f"{user}.pem", self._pki / f"{user}.key")
        return pc.aio.connect(self._nodes.address, tls=tls, timeout=WAIT_TIMEOUT, multiplex=True)

    async def start(self, member):
        name = self.names[member] = f"{member}{len(self.processes)}"
        command = [sys.executable, "-m", "witness_program", name, member]
        env = os.environ | self._variables("service") | {"PCLUSTER_NS": self._nodes.address}
        with (self.directory / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(command, cwd=self.directory, env=env, stdin=subprocess.PIPE, stderr=log)  # noqa: ASYNC220
        self.processes[name] = self.enter_context(process)
        self.callback(process.kill)
        self.callback(lambda: print(f"the log of {name}:\n{self._log(name)}"))
        await self.wait_for_log(name, "witness: ready")

    def _log(self, name):
        return (self.directory / f"{name}.log").read_text()

    async def wait_for_log(self, name, text):
        await until(lambda: text in self._log(name) or self.processes[name].poll() is not None)
        assert text in self._log(name)

    async def wait_for_exit(self, name):
        await until(lambda: self.processes[name].poll() is not None)
        return self.processes[name].returncode

    def runs(self):
        """Return the entries of the ledger by the tokens of their calls."""
        *lines, self._unfinished_line = (self._unfinished_line + self._ledger.read()).split(b"\n")
        for entry in map(json.loads, lines):
            self._runs[entry["seen"]["token"]].append(entry)
        return self._runs


@dataclass
class Call:
    user: str
    method: str
    has_annotation: bool  # Calls without one take the client's fast path.
    token: str = field(default_factory=lambda: str(uuid.uuid4()))
    task: asyncio.Task | None = field(default=None, repr=False)
    replies: list = field(default_factory=list)
    error: Exception | None = None
    was_cancelled: bool = False

    @property
    def is_idempotent(self):
        return self.method.startswith("idempotent")

    @property
    def is_stream(self):
        return self.method.startswith("stream")

    @property
    def identity(self):
        """What its method must see."""
        annotation = self.token if self.has_annotation else ""
        return {"token": self.token, "caller": self.user, "annotation": annotation, "correlation_id": self.token}

    async def make(self, proxy, seconds, gate):
        # All tasks share Pyro's context, so nothing may be awaited between here and the call.
        current_context.correlation_id = uuid.UUID(self.token)
        current_context.annotations = {"MINE": self.token.encode()} if self.has_annotation else {}
        try:
            result = await getattr(proxy, self.method)(self.token, seconds, gate)
            if not self.is_stream:
                self.replies.append(result)
                return
            async with contextlib.aclosing(result) as items:
                async for item in items:
                    self.replies.append(item)
        except Exception as error:  # noqa: BLE001 - each phase says which failures it allows
            self.error = error

    def cancel(self):
        self.was_cancelled = self.task.cancel()


class Traffic:
    """The calls of one phase. Short ones run throughout, and held ones wait in their methods until ``release``."""

    def __init__(self, servers, proxies):
        self._servers, self._proxies = servers, proxies
        self._gate = uuid.uuid4().hex
        self._random = random.Random(0)
        self._is_ending = False
        self._short_calls_ended = 0
        self.calls, self.held = [], []

    @contextlib.asynccontextmanager
    async def running(self):
        tasks = [asyncio.create_task(self._make_short_calls()) for _ in range(BUSY_TASKS)]
        try:
            await self._hold_calls()
            yield self
            await self.wait_for_short_calls()
            self._is_ending = True
            await until(lambda: all(task.done() for task in tasks + [call.task for call in self.held]))
            await asyncio.gather(*tasks)
        finally:
            for task in tasks + [call.task for call in self.calls]:
                task.cancel()

    def _begin(self, user, method, seconds=0, gate=None):
        call = Call(user, method, has_annotation=self._random.random() < 0.5)
        call.task = asyncio.create_task(call.make(self._proxies[user], seconds, gate))
        self.calls.append(call)
        return call

    async def _make_short_calls(self):
        choose, uniform = self._random.choice, self._random.uniform
        while not self._is_ending:
            call = self._begin(choose(USERS), choose(METHODS), seconds=uniform(0, 0.2))
            if self._random.random() < CANCELLED_SHARE:
                await asyncio.sleep(choose([0, uniform(0, 0.005), uniform(0, 0.2)]))
                call.cancel()
            await asyncio.wait([call.task])
            self._short_calls_ended += 1

    async def wait_for_short_calls(self):
        goal = self._short_calls_ended + 3 * BUSY_TASKS
        await until(lambda: self._short_calls_ended >= goal)

    async def _hold_calls(self):
        kinds = list(itertools.product(USERS, METHODS))
        await self._hold(kinds * (HELD_CALLS // len(kinds)))
        self._check_shared_sockets()
        for call in self._random.sample(self.held, int(CANCELLED_SHARE * len(self.held))):
            call.cancel()

    async def _hold(self, kinds):
        self.held += [self._begin(user, method, gate=self._gate) for user, method in kinds]

        def all_have_begun():
            runs = self._servers.runs()
            return all(runs[call.token] or call.task.done() for call in self.held)

        await until(all_have_begun)
        assert not [call for call in self.held if call.task.done() and not call.was_cancelled]

    async def hold_each_method_at(self, server):
        """Return the calls that wait at a server. Make more until each method is among them."""

        def waiting():
            runs = self._servers.runs()
            return [call for call in self.held if not call.was_cancelled and runs[call.token][0]["server"] == server]

        for _ in range(50):
            missing = set(METHODS) - {call.method for call in waiting()}
            if not missing:
                return waiting()
            await self._hold(itertools.product(USERS, sorted(missing)))
            await self.wait_for_short_calls()
        raise AssertionError(f"{server} gets no calls of {missing}")

    def _check_shared_sockets(self):
        runs = self._servers.runs()
        sockets = {(run["server"], run["client_port"]) for call in self.held for run in runs[call.token]}
        # Usually each user has one for each server. A server that misses a ping on a busy machine gets another.
        assert len(sockets) <= len(self.held) / 10, "the overlapping calls have not shared their sockets"

    def release(self):
        (self._servers.directory / self._gate).touch()

    def failures(self):
        return [call for call in self.calls if call.error]


async def kill(servers, traffic):
    victim = servers.names["a"]
    async with traffic.running():
        waiting = await traffic.hold_each_method_at(victim)
        servers.processes[victim].kill()
        await servers.wait_for_exit(victim)
        traffic.release()
        await servers.start("a")

    for call in waiting:
        assert call.is_idempotent or isinstance(call.error, pc.OutcomeUnknown), call
    runs = servers.runs()
    for call in traffic.failures():
        assert not call.is_idempotent, call
        assert isinstance(call.error, pc.OutcomeUnknown | pc.NotExecuted), call
        assert all(run["server"] == victim for run in runs[call.token]), call


async def freeze(servers, traffic):
    victim = servers.names["b"]
    process = servers.processes[victim]
    async with traffic.running():
        waiting = await traffic.hold_each_method_at(victim)
        process.send_signal(signal.SIGSTOP)
        await asyncio.to_thread(os.waitpid, process.pid, os.WUNTRACED)
        traffic.release()

        # Idempotent calls go to other servers. The rest must keep waiting, since silence closes no connection.
        await until(lambda: all(call.task.done() for call in waiting if call.is_idempotent))
        assert not [call for call in waiting if call.task.done() and not call.is_idempotent]
        process.send_signal(signal.SIGCONT)

    assert not traffic.failures()


async def replace(servers, traffic, member):
    old = servers.names[member]
    async with traffic.running():
        await traffic.hold_each_method_at(old)
        servers.processes[old].terminate()
        await servers.wait_for_log(old, "witness: draining")
        await traffic.wait_for_short_calls()
        traffic.release()
        assert await servers.wait_for_exit(old) == 0
        await servers.start(member)

    assert not traffic.failures()


def check(call, runs):
    for seen in call.replies + [run["seen"] for run in runs]:
        assert seen == call.identity, call
    if not call.is_idempotent:
        assert len(runs) <= 1, (call, runs)

    assert call.task.cancelled() == call.was_cancelled, call
    if isinstance(call.error, pc.NotExecuted):
        assert not runs, (call, runs)
    elif not call.error and not call.was_cancelled:
        assert runs, call
        assert len(call.replies) == (3 if call.is_stream else 1), call


async def go_through_faults(servers):
    """Return all calls."""
    await asyncio.gather(*map(servers.start, MEMBERS))
    async with contextlib.AsyncExitStack() as stack:
        clusters = {user: await stack.enter_async_context(await servers.connect(user)) for user in USERS}
        proxies = {user: cluster.proxy("witness") for user, cluster in clusters.items()}
        phases = []

        def new_traffic():
            phases.append(Traffic(servers, proxies))
            return phases[-1]

        await kill(servers, new_traffic())
        await freeze(servers, new_traffic())
        for member in MEMBERS:
            await replace(servers, new_traffic(), member)
    return [call for traffic in phases for call in traffic.calls]


def test_each_call_keeps_its_reply_its_identity_and_its_true_outcome(tmp_path, monkeypatch):
    # The calls change these, and monkeypatch restores them.
    monkeypatch.setattr(current_context, "correlation_id", None)
    monkeypatch.setattr(current_context, "annotations", {})

    with Servers(tmp_path) as servers:
        servers.open()
        calls = asyncio.run(go_through_faults(servers))
        runs = servers.runs()

    assert runs.keys() <= {call.token for call in calls}
    for call in calls:
        check(call, runs[call.token])
