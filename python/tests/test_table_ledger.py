"""A bank with a table under random faults. "make soak-tables" runs it for long.

Every acknowledged transfer takes effect once and has one event. One that raises halfway has neither.
"""

import collections
import contextlib
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc
import pytest
from pyro_cluster._settings._duration import parse_duration
from table_model import Account

BOUND = 120
DURATION = parse_duration(os.environ.get("SOAK_DURATION", "15s"))
ACCOUNTS = int(os.environ.get("SOAK_ACCOUNTS", "5000"))
SEED = int(os.environ.get("SOAK_SEED", "1")) or random.randrange(1 << 30)

TOPIC = "transfers"


@pc.atomic
class Bank:
    def __init__(self):
        self.accounts, self.transfers = pc.Table(), 0

    def open(self, first, last):
        self.accounts.update({number: Account(0) for number in range(first, last)})

    def transfer(self, source, target, amount):
        self.transfers += 1
        self.accounts[source].balance -= amount
        pc.current_call().publish(TOPIC, [self.transfers, source, target, amount])
        self.accounts[target].balance += amount
        return self.transfers

    def share(self, source):
        self.accounts[source].balance += 1
        self.accounts[-1] = self.accounts[source]

    @pc.read_only
    def balances(self):
        return [account.balance for account in self.accounts.values()]

    @pc.read_only
    def pid(self):
        return os.getpid()


class Faults:
    """Each public method injects one fault, and heals it."""

    def __init__(self, nodes, bank, rng):
        self._nodes, self._bank, self._rng, self._servers = nodes, bank, rng, {}
        self._replace()

    def _replace(self, *pids, sig=signal.SIGKILL):
        for pid in pids:
            os.kill(pid, sig)
        for pid in pids:
            self._servers.pop(pid).communicate(timeout=BOUND)
        while len(self._servers) < 3:
            server = subprocess.Popen([sys.executable, __file__], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
            self._servers[server.pid] = server

    def _close(self):
        for server in self._servers.values():
            server.kill()
            server.communicate()

    def _wait(self):
        time.sleep(self._rng.choice([0.1, 1, 7]) if DURATION > 60 else 0.5)

    def kill_primary(self):
        self._replace(self._bank.pid())

    def kill_server(self):
        self._replace(self._rng.choice(list(self._servers)))

    def kill_all_servers(self):
        self._replace(*self._servers)

    def stop_primary(self):
        self._replace(self._bank.pid(), sig=signal.SIGTERM)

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


def published(nodes, count):
    """Return the events of the topic, once it has as many as it should."""
    deadline = time.monotonic() + BOUND
    while len(lines := nodes.run("events", "replay", TOPIC, "--output", "json").splitlines()) < count:
        assert time.monotonic() < deadline, f"the topic has {len(lines)} of {count} events"
        time.sleep(0.1)
    return [tuple(json.loads(line)["message"]) for line in lines]


@pytest.mark.faults
def test_no_transfer_is_lost_or_doubled(local_cluster):
    rng, stop, acknowledged = random.Random(SEED), threading.Event(), []
    refused = []
    kinds, injected = [name for name in vars(Faults) if name[0] != "_"], collections.Counter()

    def call(rng):
        while not stop.wait(0.002):
            source, target, amount = rng.randrange(ACCOUNTS), rng.randrange(ACCOUNTS), rng.randrange(1, 1000)
            if rng.random() < 0.1:
                with pytest.raises(KeyError):
                    bank.transfer(source, ACCOUNTS, amount)
                refused.append(amount)
            else:
                acknowledged.append((bank.transfer(source, target, amount), source, target, amount))

    def await_progress():
        goal = len(acknowledged) + 50
        while len(acknowledged) < goal:
            for caller in callers:
                assert not caller.done(), caller.exception()  # at the latest when a call reaches its deadline
            time.sleep(0.01)

    print("seed", SEED)
    with pc.connect(timeout=BOUND) as cluster, ThreadPoolExecutor(8) as pool, contextlib.ExitStack() as stack:
        stack.callback(stop.set)
        cluster.create_topic(TOPIC)
        bank = cluster.proxy("bank", Bank)
        faults = Faults(local_cluster, bank, rng)
        stack.callback(faults._close)
        end = time.monotonic() + BOUND
        while "bank" not in local_cluster.run("replicate", "list"):
            assert time.monotonic() < end
        for first in range(0, ACCOUNTS, 10_000):
            bank.open(first, min(first + 10_000, ACCOUNTS))
        callers = [pool.submit(call, random.Random(rng.random())) for _ in range(8)]
        end = time.monotonic() + DURATION
        while time.monotonic() < end:
            await_progress()
            injected[kind := rng.choice(kinds)] += 1
            getattr(faults, kind)()
            time.sleep(rng.random() * min(DURATION / 15, 4))
        await_progress()
        stop.set()
        for caller in callers:
            caller.result()

        want = [0] * ACCOUNTS
        for _, source, target, amount in acknowledged:
            want[source] -= amount
            want[target] += amount
        assert sorted(position for position, *_ in acknowledged) == list(range(1, len(acknowledged) + 1))
        assert bank.balances() == want
        faults.kill_everything()
        assert bank.balances() == want
        assert published(local_cluster, len(acknowledged)) == sorted(acknowledged)
    print(f"{len(acknowledged):,} transfers and {len(refused):,} that raised, through {injected.total()} faults:")
    print(dict(injected))


if __name__ == "__main__":
    threading.Thread(target=lambda: (sys.stdin.read(), os._exit(1)), daemon=True).start()
    while True:
        with contextlib.suppress(pc.PyroError):  # the nodes may be down
            pc.serve("bank", Bank(), replicated=True, ttl=5)
            break
