"""The client program of the soak: python soak_callers.py blocking|asyncio|options

It keeps its counts in KIND.json, and exits at the first wrong reply or unexpected error. The first line of its input
stops the calls. After the second, it compares the banks with its ledgers, and ends.
"""

import collections
import contextlib
import itertools
import json
import logging
import math
import os
import random
import sys
import threading
import time
import uuid
from pathlib import Path

import pyro_cluster as pc
import runtimes
from soak_ledger import Accounts, Stamps
from soak_servers import TIMEOUT

BANKS = ("bank", "vault")
ECHOES = ("echo", "go.group", "go.replicated")
URI = "PYRO:nothing@localhost:1"


class Callers:
    """Each activity is a generator, which does one step at a time and yields the name under which it counts."""

    def __init__(self, kind, connect, cluster):
        self.ledgers = []
        self._kind = kind
        self._connect = connect
        self._cluster = cluster
        self._latest_fence = 0

    def activities(self):
        """Return each activity with its steps a second."""
        return [
            *((self._transfer(name), 1) for name in BANKS),
            # TLS handshakes are slow in Python, so most of the short-lived clients are in Go.
            *((self._visit(name), 0.3) for name in BANKS),
            *((self._echo(name), 1) for name in ECHOES),
            (self._submit_jobs(), 1),
            (self._take_lock(), 0.25),
            (self._take_lock(), 0.25),
            (self._time_out_in_group(), 0.3),
            (self._time_out_in_bank(), 0.3),
        ]

    def _ledger(self, ledger_class, name, owner):
        ledger = ledger_class(self._cluster.proxy(name), owner)
        self.ledgers.append(ledger)
        return ledger

    def _transfer(self, name):
        accounts = self._ledger(Accounts, name, f"{self._kind} at {name}")
        bank = self._cluster.proxy(name)
        while True:
            for _ in range(9):
                accounts.transfer(bank)
                yield "transfers"
            accounts.fail_halfway()
            yield "transfers rolled back"

    def _visit(self, name):
        accounts = self._ledger(Accounts, name, f"{self._kind} visitors at {name}")
        while True:
            with self._connect(timeout=TIMEOUT) as cluster:
                accounts.transfer(cluster.proxy(name))
                random.choice(ERRANDS)(cluster, f"visitor.{uuid.uuid4()}")
            yield "short-lived clients in Python"

    def _echo(self, name):
        proxy = self._cluster.proxy(name)
        while True:
            text = str(uuid.uuid4())
            assert proxy.echo(text) == text
            yield f"calls of {name}"

    def _submit_jobs(self):
        owner = f"{self._kind} jobs"
        stamps = self._ledger(Stamps, "vault", owner)
        for number in range(sys.maxsize):
            self._cluster.publish("jobs", [owner, number], delay=random.choice([0, 0, 0, 2]))
            stamps.expect(number, 1, math.inf)
            yield "jobs"

    def _take_lock(self):
        while True:
            with contextlib.suppress(pc.LockLost), self._cluster.lock(self._kind) as lock:
                previous, self._latest_fence = self._latest_fence, lock.fence
                time.sleep(0.3)
                was_alone = previous < lock.fence == self._latest_fence
                assert was_alone or not lock.held, f"fencing tokens {previous}, {lock.fence}, {self._latest_fence}"
            yield "locks"

    def _time_out_in_group(self):
        proxy = self._cluster.proxy("echo", timeout=0.2)
        while True:
            try:
                getattr(proxy, random.choice(["sleep", "sleep_async"]))(1)
            except pc.CommunicationError:
                yield "timeouts in the group"

    def _time_out_in_bank(self):
        owner = f"{self._kind} timeouts"
        stamps = self._ledger(Stamps, "vault", owner)
        proxy = self._cluster.proxy("vault", timeout=0.2)
        for number in range(sys.maxsize):
            try:
                proxy.stamp(owner, number, random.choice([0, 0, 0.25]))
            except pc.NotExecuted:
                stamps.expect(number, 0, 0)
                yield "hasty writes not executed"
            except pc.OutcomeUnknown:
                stamps.expect(number, 0, 1)
                yield "hasty writes with unknown outcome"
            else:
                stamps.expect(number, 1, 1)
                yield "hasty writes acknowledged"


class CallersWithOptions(Callers):
    """Uses what is off by default: multiplexing, the options for failures, calls by key, and limits of methods."""

    def activities(self):
        return [
            (self._transfer("bank"), 1),
            *((self._echo(name), 1) for name in ECHOES),
            (self._time_out_in_group(), 0.3),
            *((self._predict(), 2) for _ in range(4)),
            (self._call_by_key(), 1),
            *((self._read_tokens(), 0.5) for _ in range(3)),
        ]

    def _predict(self):
        model = self._cluster.proxy("model", retry_on=LookupError, hedge_after=0.2, silence_timeout=0.5)
        while True:
            text = str(uuid.uuid4())
            # On a busy machine the client may eject the healthy member for a while, and has only the faulty one left.
            try:
                reply = model.predict(text)
            except (LookupError, pc.NotExecuted) as error:
                assert isinstance(error, LookupError) or error.code == "unavailable", error
                yield "predictions that no member has served"
            else:
                assert reply == text
                yield "predictions"

    def _call_by_key(self):
        model = self._cluster.proxy("model")
        while True:
            key = str(uuid.uuid4())
            assert runtimes.by_key(model, key).cached(key) == key
            assert {member.id for member in self._cluster.members("model")} <= {"model-0", "model-1"}
            yield "calls by key"

    def _read_tokens(self):
        model = self._cluster.proxy("model")
        while True:
            wanted = random.choice([0, 2, 5])
            stream = model.tokens(5)
            with contextlib.suppress(pc.CommunicationError):  # A stream ends with its server.
                assert list(itertools.islice(stream, wanted)) == list(range(wanted))
            stream.close()
            yield "limited streams"


def call_an_echo(cluster, name):
    assert cluster.proxy(random.choice(ECHOES)).echo(name) == name


def abandon_a_stream(cluster, _):
    with contextlib.suppress(pc.CommunicationError):  # A stream ends with its server.
        assert next(iter(cluster.proxy("echo").count(1_000_000))) == 0


def take_a_new_lock(cluster, name):
    with contextlib.suppress(pc.LockLost), cluster.lock(name):
        pass


def register_a_new_name(cluster, name):
    with cluster.lease(ttl=TIMEOUT) as lease:
        cluster.register(name, URI, lease=lease)
        assert cluster.lookup(name) == URI


def watch_a_new_name(cluster, name):
    with cluster.watch(name):
        pass


def use_a_new_topic(cluster, name):
    with cluster.subscribe(name):
        cluster.broadcast(name, "hello")


# A short-lived client also does one of these, with a name that nobody uses again.
ERRANDS = [call_an_echo, abandon_a_stream, take_a_new_lock, register_a_new_name, watch_a_new_name, use_a_new_topic]


class Runner:
    """Runs each activity in a thread, and catches up on the steps that an outage has delayed."""

    def __init__(self, kind, activities):
        self._kind = kind
        self._counts = collections.Counter()
        self._counts_lock = threading.Lock()
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=activity) for activity in activities]
        self._threads.append(threading.Thread(target=self._report))
        for thread in self._threads:
            thread.start()

    def stop(self):
        self._stopping.set()
        for thread in self._threads:
            thread.join()
        self._save_counts()

    def _run(self, activity, rate):
        due = time.monotonic()
        for step in activity:
            with self._counts_lock:
                self._counts[step] += 1
            due += 1 / rate
            if self._stopping.wait(due - time.monotonic()):
                return

    def _report(self):
        while not self._stopping.wait(1):
            self._save_counts()

    def _save_counts(self):
        draft = Path(f"{self._kind}.new")
        with self._counts_lock:
            draft.write_text(json.dumps(self._counts))
        draft.replace(f"{self._kind}.json")


def exit_at_once(failure):
    logging.getLogger("soak").error("FAILED", exc_info=failure.exc_value)
    os._exit(1)


def main(kind):
    logging.basicConfig(level=logging.WARNING, format="%(asctime)s %(message)s")
    threading.excepthook = exit_at_once
    runtime = contextlib.nullcontext(pc.connect) if kind == "blocking" else runtimes.asyncio_connect()
    callers_class, options = (CallersWithOptions, {"multiplex": True}) if kind == "options" else (Callers, {})
    with runtime as connect, connect(timeout=TIMEOUT, **options) as cluster:
        callers = callers_class(kind, connect, cluster)
        runner = Runner(kind, callers.activities())
        sys.stdin.readline()
        runner.stop()
        print("the calls have stopped")
        sys.stdin.readline()
        for ledger in callers.ledgers:
            ledger.audit()


if __name__ == "__main__":
    main(sys.argv[1])
