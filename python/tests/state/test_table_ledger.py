"""A bank with a table under random faults and commands of its operator.

Every acknowledged transfer takes effect once and has one event. One that raises halfway has neither.
Only a restore may undo transfers, namely those after its backup.
"""

import collections
import contextlib
import json
import logging
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc
import pytest
from table_model import Account
from waiting import wait_until

BOUND = 120
DURATION = 10  # seconds of random faults
ACCOUNTS = 5000
SEED = 1

TOPIC = "transfers"


@pc.atomic
class Bank:
    """Each version copies the count of transfers, and leaves the older count behind. No check of fields sees that."""

    version = 0

    def __init__(self):
        self.accounts, self.counts = pc.Table(), {0: 0}

    def open(self, first, last):
        self.accounts.update({number: Account(0) for number in range(first, last)})

    def transfer(self, source, target, amount):
        newest_known = max(version for version in self.counts if version <= self.version)
        position = self.counts[self.version] = self.counts[newest_known] + 1
        self.accounts[source].balance -= amount
        pc.current_call().publish(TOPIC, [position, source, target, amount])
        self.accounts[target].balance += amount
        return position

    def share(self, source):
        self.accounts[source].balance += 1
        self.accounts[-1] = self.accounts[source]

    @pc.read_only
    def balances(self):
        return [account.balance for account in self.accounts.values()]

    @pc.read_only
    def pid(self):
        return os.getpid()


class Servers:
    """The processes that serve the bank, by their pids."""

    def __init__(self, directory):
        self.version = 0  # the version that servers run if they start from now on
        self._directory, self._running = directory, {}

    def __iter__(self):
        return iter(list(self._running))

    def start(self):
        with open(self._directory / f"{time.monotonic_ns()}.log", "w") as log:
            command = [sys.executable, __file__, str(self.version)]
            server = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log)
        self._running[server.pid] = server, log.name

    def stop(self, *pids, sig=signal.SIGKILL):
        for pid in pids:
            os.kill(pid, sig)
        for pid in pids:
            server, _ = self._running.pop(pid)
            server.communicate(timeout=BOUND)

    def replace(self, *pids, sig=signal.SIGKILL):
        self.stop(*pids, sig=sig)
        while len(self._running) < 3:
            self.start()

    def log(self, pid):
        with open(self._running[pid][1]) as log:
            return log.read()

    def problems(self, pid):
        """Return what a server has logged since it was last ready."""
        return self.log(pid).rpartition("bank: ready")[2]

    def await_ready(self):
        wait_until(
            lambda: all("bank: ready" in self.log(pid) and "not ready" not in self.problems(pid) for pid in self)
        )


class Callers:
    """Threads that make transfers, and the ledger of those that were acknowledged."""

    def __init__(self, bank):
        self.acknowledged, self.refused = [], []
        self.events_lost = 0  # how many of the first transfers may lack their events
        self._bank, self._stopping, self._threads = bank, threading.Event(), []
        self._turns = [threading.Lock() for _ in range(8)]
        self._may_call = threading.Event()

    def start(self, pool, rng):
        self._may_call.set()
        self._threads = [pool.submit(self._call, turn, random.Random(rng.random())) for turn in self._turns]

    def stop(self):
        self._stopping.set()

    def join(self):
        for thread in self._threads:
            thread.result()

    def _call(self, turn, rng):
        while not self._stopping.wait(0.002):
            with turn:
                if self._may_call.is_set():
                    self._transfer(rng)

    def _transfer(self, rng):
        source, target, amount = rng.randrange(ACCOUNTS), rng.randrange(ACCOUNTS), rng.randrange(1, 1000)
        if rng.random() < 0.1:
            with pytest.raises(KeyError):
                self._bank.transfer(source, ACCOUNTS, amount)
            self.refused.append(amount)
        else:
            self.acknowledged.append((self._bank.transfer(source, target, amount), source, target, amount))

    def await_progress(self):
        goal = len(self.acknowledged) + 50
        while len(self.acknowledged) < goal:
            for thread in self._threads:
                assert not thread.done(), thread.exception()  # at the latest when a call reaches its deadline
            time.sleep(0.01)

    @contextlib.contextmanager
    def paused(self):
        """Stop the transfers for a block, as the manual asks of an operator who replaces the state."""
        self._may_call.clear()
        for turn in self._turns:
            with turn:
                pass
        yield
        self._may_call.set()

    def check_balances(self):
        want = [0] * ACCOUNTS
        for _, source, target, amount in self.acknowledged:
            want[source] -= amount
            want[target] += amount
        positions = sorted(position for position, *_ in self.acknowledged)
        assert positions == list(range(1, len(positions) + 1))
        assert self._bank.balances() == want

    def check_events(self, nodes):
        want = sorted(self.acknowledged)
        events = []

        def has_the_last():
            lines = nodes.run("events", "replay", TOPIC, "--output", "json").splitlines()
            events[:] = [tuple(json.loads(line)["message"]) for line in lines]
            return events[-1:] == want[-1:]

        wait_until(has_the_last)
        assert len(events) >= len(want) - self.events_lost
        assert events == want[-len(events) :]


class Faults:
    """Each public method injects one fault, and heals it."""

    def __init__(self, nodes, servers, bank, rng):
        self._nodes, self._servers, self._bank, self._rng = nodes, servers, bank, rng

    def _wait(self):
        time.sleep(0.5)

    def kill_primary(self):
        self._servers.replace(self._bank.pid())

    def kill_server(self):
        self._servers.replace(self._rng.choice(list(self._servers)))

    def kill_all_servers(self):
        self._servers.replace(*self._servers)

    def stop_primary(self):
        self._servers.replace(self._bank.pid(), sig=signal.SIGTERM)

    def pause_primary(self):
        os.kill(pid := self._bank.pid(), signal.SIGSTOP)
        self._wait()
        os.kill(pid, signal.SIGCONT)

    def kill_leader(self):
        node = self._nodes.kill_leader()
        self._wait()
        self._nodes.start(node)

    def pause_leader(self):
        self._nodes.pause(node := self._nodes.leader())
        self._wait()
        self._nodes.resume(node)

    def kill_everything(self):
        for node in range(3):
            self._nodes.kill(node)
        self.kill_all_servers()
        self._nodes.start(0, 1, 2)

    def transfer_leadership(self):
        with contextlib.suppress(RuntimeError):  # the last fault may still delay it
            self._nodes.run("cluster", "transfer")

    def kill_during_checkpoint(self):
        def save():
            with contextlib.suppress(RuntimeError):
                self._nodes.run("replicate", "save", "bank")

        saving = threading.Thread(target=save)
        saving.start()
        time.sleep(self._rng.random())
        self._rng.choice([self.kill_leader, self.kill_server, self._wait])()
        saving.join()

    def roll_back(self):
        with pytest.raises(pc.PyroError, match="rolled back"):
            self._bank.share(self._rng.randrange(ACCOUNTS))


class Operator:
    """Each public method is something that an operator does on purpose, by the manual."""

    def __init__(self, nodes, servers, bank, callers, rng):
        self._nodes, self._servers, self._bank, self._callers, self._rng = nodes, servers, bank, callers, rng

    def _exists(self):
        return "bank" in self._nodes.run("replicate", "list")

    def _end_and_load(self, *flags, stalled=()):
        with self._callers.paused():
            ended = json.loads(self._nodes.run("replicate", "end", "bank", *flags, "--timeout", "20s", "-o", "json"))
            for pid in stalled:
                os.kill(pid, signal.SIGCONT)

            def has_noticed(pid):
                assert not self._exists(), "a server has created the object again from its memory"
                return "was ended" in self._servers.problems(pid)

            wait_until(lambda: all(has_noticed(pid) for pid in self._servers))
            self._servers.replace(self._rng.choice(list(self._servers)))
            wait_until(self._exists)
            assert self._bank.balances() == []
            self._nodes.run("replicate", "load", "bank", ended["file"], "--timeout", f"{BOUND}s")
            self._callers.check_balances()

    def end_with_stalled_standbys(self):
        self._servers.await_ready()
        primary = self._bank.pid()
        missing, lagging = [pid for pid in self._servers if pid != primary]
        os.kill(missing, signal.SIGSTOP)  # until it has lost its lease, so that it misses the end altogether
        wait_until(lambda: self._nodes.run("replicate", "status", "bank").count("PYRO:") < 3)
        os.kill(lagging, signal.SIGSTOP)
        self._callers.await_progress()
        self._end_and_load(*self._rng.choice([[], ["--force"]]), stalled=[missing, lagging])

    def end_twice(self):
        self._servers.await_ready()
        for flags in self._rng.sample([[], ["--force"]], 2):
            self._callers.await_progress()
            self._end_and_load(*flags)

    def _restore(self, *flags):
        nodes, callers = self._nodes, self._callers
        with callers.paused():
            nodes.run("backup", "save", "backup", *flags, "--timeout", f"{BOUND}s")
            saved = len(callers.acknowledged)
        callers.await_progress()
        with callers.paused():
            del callers.acknowledged[saved:]
            for node in range(3):
                nodes.kill(node)
                shutil.rmtree(nodes._dir / str(node))
            survivors = self._rng.choice([0, 1, 3])
            self._servers.stop(*list(self._servers)[survivors:])
            nodes.run("restore", "backup", "--data-dir", str(nodes._dir / "0"))
            nodes.start(0, 1, 2)
            self._servers.replace()
            nodes.run("replicate", "resume", "bank", "--timeout", f"{BOUND}s")
            callers.check_balances()
        return saved

    def restore(self):
        self._restore()

    def restore_without_events(self):
        self._callers.events_lost = self._restore("--no-events")

    def upgrade_and_roll_back(self):
        servers = self._servers
        servers.version += 1
        servers.replace(*servers)
        servers.await_ready()
        self._callers.await_progress()

        def refuses(pid):
            assert "bank: ready" not in servers.log(pid), "the older program serves the newer state"
            return "state_version" in servers.log(pid)

        with self._callers.paused():
            servers.version -= 1
            servers.replace(*servers, sig=self._rng.choice([signal.SIGKILL, signal.SIGTERM]))
            wait_until(lambda: all(refuses(pid) for pid in servers))
            servers.version += 1
            servers.replace(*servers)
            self._callers.check_balances()


def steps_of(actor):
    return [getattr(actor, name) for name in vars(type(actor)) if name[0] != "_"]


@pytest.mark.faults
def test_no_transfer_is_lost_or_doubled(local_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the commands write their files there
    rng, taken = random.Random(SEED), collections.Counter()

    def take(step):
        callers.await_progress()
        taken[step.__name__] += 1
        step()

    with pc.connect(timeout=BOUND) as cluster, ThreadPoolExecutor(8) as pool, contextlib.ExitStack() as stack:
        cluster.create_topic(TOPIC)
        bank = cluster.proxy("bank", Bank)
        servers, callers = Servers(tmp_path), Callers(bank)
        stack.callback(lambda: servers.stop(*servers))
        stack.callback(callers.stop)
        servers.replace()
        wait_until(lambda: "bank" in local_cluster.run("replicate", "list"))
        bank.open(0, ACCOUNTS)
        callers.start(pool, rng)

        faults = Faults(local_cluster, servers, bank, rng)
        commands = steps_of(Operator(local_cluster, servers, bank, callers, rng))
        for command in rng.sample(commands, len(commands)):
            take(command)
        steps = steps_of(faults)
        end = time.monotonic() + DURATION
        while time.monotonic() < end:
            take(rng.choice(steps))
            time.sleep(rng.random() * DURATION / 15)
        callers.await_progress()
        callers.stop()
        callers.join()

        callers.check_balances()
        faults.kill_everything()
        callers.check_balances()
        callers.check_events(local_cluster)
    transfers, refused = len(callers.acknowledged), len(callers.refused)
    print(f"{transfers:,} transfers and {refused:,} that raised, through {taken.total()} steps:")
    print(dict(taken))


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    threading.Thread(target=lambda: (sys.stdin.read(), os._exit(1)), daemon=True).start()
    Bank.version = int(sys.argv[1])
    while True:
        with contextlib.suppress(pc.PyroError):  # the nodes may be down
            pc.serve("bank", Bank(), replicated=True, ttl=5, state_version=Bank.version)
            break
