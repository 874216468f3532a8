"""Only bytes from a server show that it is alive, and a client's own trouble does not condemn a healthy one.

Each of the client's watchers meets each situation, with each way in which a new connection can fail. The situation
begins during a call, whose connection stays open. The logic is the same for threads and for asyncio.
"""

import contextlib
import ssl
import subprocess
import types
from dataclasses import dataclass

import pyro_cluster as pc
import pytest
from Pyro5.callcontext import current_context
from pyro_cluster._io._runtime import run
from pyro_cluster.testing import find_program
from simulated_network import HOSTS, Network, Way, ways

TIMEOUT = 60.0
USUAL_CALL = 8.0  # After calls of this length, a call is not overdue until 30 % of its timeout have passed.
FIRST_PROBE = 2.0  # seconds until the first probe has failed, also after a lookup that hangs

POOLED, BLOCK, PLAIN_BLOCK, NODES = "pooled", "repeatable in a block", "plain in a block", "client of the nodes"
CALLERS = POOLED, BLOCK, PLAIN_BLOCK
SILENCE = {POOLED: 3, BLOCK: 10, PLAIN_BLOCK: TIMEOUT, NODES: 1}  # seconds for which each waits for a silent server
DRAIN_TIMEOUT = 20

WAYS = {way.name: way for way in ways()}
REFUSED = {"ECONNREFUSED"}
SHORTAGES = {"EMFILE", "ENFILE", "ENOMEM", "ENOBUFS", "EADDRNOTAVAIL", "EADDRINUSE"}
LOOKUPS = {name for name, way in WAYS.items() if way.lookup_error}
ON_THE_PATH = WAYS.keys() - LOOKUPS - SHORTAGES
QUICK = {name for name in WAYS if " " in name} | REFUSED | {"EMFILE", "EPIPE", "EAI_AGAIN"}
WAYS["none"] = Way("none")


@dataclass(frozen=True)
class Deliberate:
    """Cases that break their promise on purpose."""

    cells: set  # pairs of a watcher and the name of a situation
    ways: set
    reason: str


EXCEPTIONS = [
    Deliberate(
        {(POOLED, "frozen"), (BLOCK, "frozen"), (BLOCK, "frozen_in_drain")},
        REFUSED,
        "A frozen server behind a firewall that rejects connections does not count as silent.",
    ),
    Deliberate(
        {(POOLED, "frozen"), (BLOCK, "frozen"), (BLOCK, "frozen_in_drain")},
        SHORTAGES,
        "While the client lacks the files, ports or memory for a probe, no server counts as silent.",
    ),
    Deliberate(
        {(POOLED, "own_trouble")},
        SHORTAGES,
        "Outside a block, an overdue repeatable call may still be hedged over an idle connection.",
    ),
    Deliberate(
        {(BLOCK, "drains_without_notices")},
        ON_THE_PATH - REFUSED,
        "Behind a proxy, a server that drains without notices counts as silent.",
    ),
    Deliberate(
        {(POOLED, "drains_without_notices")},
        ON_THE_PATH,
        "Without notices, a long idempotent or read-only call may start at a second member during a drain.",
    ),
]


class Service:
    """Each method returns its member and its connection, which stands for the session."""

    def __init__(self, network, member):
        self._network, self._member = network, member

    def _work(self, step):
        if step == "usual":
            self._network.scheduler.sleep(USUAL_CALL)
        elif step == "watched":
            self._network.trial.run_at(self._member)
        return self._member, id(current_context.client), "padding" * 100

    def plain(self, step):
        return self._work(step)

    @pc.read_only
    def read_only(self, step):
        return self._work(step)


class Trial:
    """One case. The situation strikes the member that gets the watched call, and runs in place of its method."""

    def __init__(self, network, watcher, situation, way):
        network.trial = self
        self.network, self.watcher, self.way = network, watcher, way
        self.sleep = network.scheduler.sleep
        self.runs, self.victim, self.promise = [], None, None
        self._situation, self._client = situation, network.new_client()

    def run_at(self, member):
        self.runs.append(member)
        if self.victim is None:
            self.victim = member
            self.network.failing[member] = self.way
            self._situation(self)

    def freeze(self, promise):
        """Freeze the victim. Calls must succeed again after the promised seconds."""
        self.promise = promise + FIRST_PROBE
        self.network.interpreters[self.victim].freeze(3600)

    def send_notices(self, seconds):
        for _ in range(round(5 * seconds)):
            self.network.daemons[self.victim]._send_drain_notices()
            self.sleep(0.2)

    def open_other_block(self):
        """Make a call that needs a new connection, as another thread of the program might."""
        with contextlib.suppress(pc.NotExecuted), pc.Proxy(self._client, "it", Service, 2) as proxy:
            proxy.plain("quick")

    @contextlib.contextmanager
    def _method(self):
        proxy = pc.Proxy(self._client, "it", Service, TIMEOUT)
        if self.watcher == NODES:
            yield lambda step: run(self._client.read("read_only", step, obj="it", timeout=TIMEOUT))
        elif self.watcher == POOLED:
            # Two calls at once leave an idle connection to each member, over which a hedge can always go.
            self.network.scheduler.spawn(lambda: proxy.read_only("usual"))
            self.sleep(0.1)
            proxy.read_only("usual")
            yield proxy.read_only
        else:
            with proxy as block:
                yield block.read_only if self.watcher == BLOCK else block.plain

    def _calls(self):
        """Make a call before the watched one and another after it. Return what is wrong, or an empty string."""
        scheduler = self.network.scheduler
        with self._method() as method:
            before = method("quick")
            began = scheduler.now
            try:
                result = method("watched")
            except (pc.NotExecuted, pc.OutcomeUnknown) as error:
                must_time_out = self.watcher == PLAIN_BLOCK and self.promise is not None
                waited = round(scheduler.now - began)
                if not (must_time_out and waited == TIMEOUT and self.runs == [self.victim]):
                    return f"it failed after {waited} s: {error}"
            seconds = scheduler.now - began

            if self.promise is not None:
                assert method("quick")[0] != self.victim
                return f"it took {seconds:.0f} s" if seconds > self.promise else ""
            if self.runs != [self.victim]:
                return f"it ran at {self.runs}"
            has_session = self.watcher == POOLED or before == result == method("quick")
            return "" if has_session else "the block has lost its session"

    def problem(self):
        scheduler, outcome = self.network.scheduler, []
        scheduler.spawn(lambda: outcome.append(self._calls()))
        while not outcome:
            assert scheduler.now < self.network.start + 4 * TIMEOUT
            scheduler.run_until(scheduler.now + 1)
        return outcome[0]


def frozen(trial):
    trial.freeze(SILENCE[trial.watcher])


def frozen_in_drain(trial):
    trial.send_notices(1)
    trial.freeze(max(1 + DRAIN_TIMEOUT, SILENCE[trial.watcher]))


def drains(trial):
    trial.send_notices(30)


def drains_and_holds_the_gil(trial):
    trial.send_notices(2)
    trial.network.interpreters[trial.victim].hold(15)


def drains_without_notices(trial):
    trial.sleep(30)


def replies_slowly(trial):
    sock = current_context.client.sock

    def send(data):
        del sock.send, sock.sendall
        size = len(data) // 15
        for start in range(0, len(data), size):
            sock.send(data[start : start + size])
            trial.sleep(1)
        return len(data)

    sock.send = sock.sendall = send


def has_full_pool(trial):
    trial.network.daemons[trial.victim]._admit = lambda connection: False
    trial.sleep(30)


def own_trouble(trial):
    trial.network.failing = dict.fromkeys(range(len(HOSTS)), trial.way)
    trial.sleep(30)


def dns_fails_later(trial):
    """The call is overdue by then, and another call notices the failure before a probe does."""
    trial.network.failing.clear()
    trial.sleep(20)
    trial.network.failing = dict.fromkeys(range(len(HOSTS)), trial.way)
    trial.network.scheduler.spawn(trial.open_other_block)
    trial.sleep(15)


SITUATIONS = {
    frozen: ((*CALLERS, NODES), WAYS.keys()),
    frozen_in_drain: (CALLERS, WAYS.keys()),
    drains: (CALLERS, WAYS.keys()),
    drains_and_holds_the_gil: (CALLERS, ON_THE_PATH - {"none"}),
    drains_without_notices: (CALLERS, ON_THE_PATH - {"none"}),
    replies_slowly: (CALLERS, WAYS.keys()),
    has_full_pool: (CALLERS, {"none"} | LOOKUPS),
    own_trouble: (CALLERS, LOOKUPS | SHORTAGES),
    dns_fails_later: (CALLERS, LOOKUPS),
}


def cases():
    """The quick tests have the relays and an error of each kind, and use TLS only for the repeatable call of a block."""
    quick_ways = QUICK | {"none"}
    for situation, (watchers, names) in SITUATIONS.items():
        for watcher in watchers:
            for label, has_tls, selected, is_quick in (
                ("plain", False, names & quick_ways, watcher != PLAIN_BLOCK),
                ("mtls", True, names & {"none", "relay closes", "relay sends an alert", "EAI_AGAIN"}, watcher == BLOCK),
                ("all other ways", False, names - quick_ways, False),
            ):
                name = f"{situation.__name__}-{watcher}-{label}"
                marks = () if is_quick else pytest.mark.long
                yield pytest.param(situation, watcher, has_tls, sorted(selected), id=name, marks=marks)


@pytest.fixture(scope="module")
def mutual_tls(tmp_path_factory):
    folder = tmp_path_factory.mktemp("liveness")
    hosts = [argument for host in HOSTS for argument in ("--host", host)]
    for args in (["init", "pki"], ["issue", "pki", "app", "--for", "server", *hosts]):
        subprocess.run([find_program(), "tls", *args], cwd=folder, check=True, capture_output=True)
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for context in server, client:
        context.load_cert_chain(folder / "pki/app.pem", folder / "pki/app.key")
        context.load_verify_locations(folder / "pki/ca.pem")
        context.verify_mode = ssl.CERT_REQUIRED
    return types.SimpleNamespace(server=server, client=client)


def is_deliberate(situation, watcher, way):
    return any((watcher, situation.__name__) in row.cells and way in row.ways for row in EXCEPTIONS)


@pytest.mark.parametrize(("situation", "watcher", "has_tls", "names"), list(cases()))
def test_liveness(monkeypatch, mutual_tls, situation, watcher, has_tls, names):
    wrong = {}
    for name in names:
        with monkeypatch.context() as patch:
            network = Network(patch, Service, looks_stock=watcher != POOLED, tls=mutual_tls if has_tls else None)
            with contextlib.closing(network):
                problem = Trial(network, watcher, situation, WAYS[name]).problem()
        if is_deliberate(situation, watcher, name):
            problem = "" if problem else "its exception is no longer needed"
        if problem:
            wrong[name] = problem
    assert not wrong, f"{len(wrong)} of {len(names)} ways: {wrong}"
