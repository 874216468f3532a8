"""Ages a whole system by a month every five minutes. "make soak" runs it.

Three nodes with mTLS, secrets and an ACL serve groups, replicated objects, jobs and locks, with a constant amount of
data. Meanwhile servers and nodes are deployed, crashed and paused, disks are replaced, and all keys are rotated.

Nothing may be lost or doubled: the callers compare each transfer, its event and its job with their ledgers, also after
all processes have been killed at the end. The ledgers cover the Python objects, since the Go servers here only echo.
Every process must level off, too. A restart would hide a leak, so one node, one server of each kind and the callers
run throughout. DURATION=5m checks the ledgers but no trend, and SEED=n repeats the order of the steps.

The current directory gets the output of each process, the steps in steps.log, and the measurements in footprints.txt.
"""

import argparse
import collections
import contextlib
import json
import math
import random
import signal
import sys
import time
from pathlib import Path

import soak_footprint
from fleet import NODES, output
from pyro_cluster._settings._duration import parse_duration
from soak_callers import BANKS
from soak_ledger import TransferEvents
from soak_month import Month
from soak_system import CALLERS, ELDER, SERVICES, System

MONTH = 300  # seconds
INSPECTION = 20  # seconds of a month that are left for its inspection


class Soak:
    def __init__(self, system, seed):
        self.footprints = []
        self._system = system
        self._month = Month(system, seed)
        self._events = TransferEvents()

    def counts(self):
        counts = collections.Counter(self._month.counts)
        for kind in CALLERS:
            counts.update(json.loads(Path(f"{kind}.json").read_text()))
        return counts

    def live_a_month(self):
        self._month.run(MONTH - INSPECTION)
        # A leader needs more than a follower, so each inspection has the same one.
        self._system.give_leadership(ELDER)
        self._check_events()
        self.footprints.append(soak_footprint.measure(self._system))
        Path("footprints.txt").write_text(soak_footprint.table(self.footprints))
        expect_none(soak_footprint.deleted_files(self.footprints[-1]))
        self._await_clients(soak_footprint.CLIENTS_A_MONTH * len(self.footprints))

    def _await_clients(self, goal):
        """A slow machine takes longer for a month, and leaves nothing out."""

        def clients():
            counts = self.counts()
            return counts["short-lived clients in Go"] + counts["short-lived clients in Python"]

        while (so_far := clients()) < goal:
            self._system.wait_until(lambda: clients() > so_far)

    def _check_events(self):
        lines = self._system.run("events replay transfers -o json").splitlines()
        self._events.check(json.loads(line)["message"] for line in lines if line.startswith("{"))

    def audit(self):
        """Compare the ledgers with what the nodes and the servers load after all of them have crashed."""
        system = self._system
        for kind in CALLERS:
            system.processes[kind].stdin.write(b"stop\n")
        system.wait_until(lambda: all("the calls have stopped" in output(kind) for kind in CALLERS))

        for name in list(system.processes):
            if name in NODES or name.rpartition("-")[0] in SERVICES:
                system.stop(name, signal.SIGKILL)
        system.start_nodes(*NODES)
        system.start_servers()

        for kind in CALLERS:
            with system.processes.pop(kind) as callers:
                callers.communicate(b"audit\n")
            assert callers.returncode == 0, output(kind)[-3000:]
        transfers = {}
        for bank in BANKS:
            transfers |= system.cluster.proxy(bank).transfers_by_owner()

        def has_all_events():
            self._check_events()
            return self._events.latest == transfers

        system.wait_until(has_all_events)


def expect_none(findings):
    if findings:
        sys.exit("\n".join(["FAILED:", *findings, f"The measurements are in {Path('footprints.txt').absolute()}."]))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--duration", type=parse_duration, required=True, help="is rounded up to whole months")
    parser.add_argument("--seed", type=int, required=True, help="selects the order of the steps; 0 means any")
    args = parser.parse_args()
    months = max(math.ceil(args.duration / MONTH), 1)
    seed = args.seed or random.randrange(1, 1 << 30)
    print(f"seed {seed}; the logs are in {Path.cwd()}")
    # The first process of a namespace ignores the signals for which it has no handler.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    with contextlib.closing(System()) as system:
        system.open()
        soak = Soak(system, seed)
        began = time.monotonic()
        for month in range(1, months + 1):
            soak.live_a_month()
            print(f"month {month} of {months} has ended after {(time.monotonic() - began) / 60:.0f} minutes")
        soak.audit()

    for what, count in sorted(soak.counts().items()):
        print(f"{count:10,} {what}")
    print("The ledgers agree: nothing is lost, and no replicated write is doubled.")
    if months < soak_footprint.MONTHS_FOR_A_TREND:
        print("NOT TESTED: whether the processes level off, which needs DURATION=1h or more")
        return
    expect_none(soak_footprint.growth(soak.footprints))
    print("All processes have levelled off, or stayed within their bounds.")


if __name__ == "__main__":
    main()
