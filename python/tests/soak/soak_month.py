"""What happens to the system of the soak in one month. The name of each step is its line in the final counts."""

import collections
import os
import random
import shutil
import signal
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fleet import NODES, new_secret, output
from soak_system import ELDER

YOUNGER = [name for name in NODES if name != ELDER]
PAUSES = [0.1, 1, 7]  # seconds, which end before and after an election and a change of primary


class NodeFaults:
    """Each step ends when all nodes are ready again."""

    def __init__(self, system, rng):
        self._system = system
        self._rng = rng

    def steps(self):
        return [
            *[self.node_restarts] * 2,
            *[self.node_crashes] * 3,
            *[self.node_pauses] * 3,
            self.catch_ups_by_snapshot,
            self.replaced_disks,
            self.backups,
            *[self.short_lived_topics] * 20,
        ]

    def _victim(self, candidates):
        name = self._rng.choice(candidates)
        if self._rng.random() < 0.5:
            self._system.give_leadership(name)
        return name

    def node_restarts(self):
        name = self._victim(YOUNGER)
        self._system.stop(name)
        self._system.start_nodes(name)

    def node_crashes(self):
        name = self._victim(YOUNGER)
        self._system.stop(name, signal.SIGKILL)
        time.sleep(self._rng.choice(PAUSES))
        self._system.start_nodes(name)

    def node_pauses(self):
        with self._system.paused(self._victim(list(NODES))):
            time.sleep(self._rng.choice(PAUSES))
        self._system.await_nodes()

    def catch_ups_by_snapshot(self):
        """Pause the oldest node until the log that it needs is gone, and the events that it has are dropped."""

        def publish(megabytes):
            for _ in range(megabytes):
                self._system.cluster.publish("bulk", "x" * 1_000_000)

        def catch_ups():
            return output(ELDER).count("has all events again")

        before = catch_ups()
        publish(20)
        with self._system.paused(ELDER):
            publish(150)
            time.sleep(10)
        self._system.wait_until(lambda: catch_ups() > before)
        self._system.await_nodes()

    def replaced_disks(self):
        name = self._victim(YOUNGER)
        self._system.stop(name, signal.SIGKILL)
        shutil.rmtree(name)
        self._system.start_nodes(name)

    def backups(self):
        self._system.run("backup save backup")

    def short_lived_topics(self):
        cluster = self._system.cluster
        topic = f"project.{uuid.uuid4()}"
        cluster.create_topic(topic)
        cluster.publish(topic, "never acknowledged")
        with cluster.subscribe(topic, durable="workers") as events:
            assert next(iter(events)).data == "never acknowledged"
        self._system.run(f"events remove {topic}")


class ServerChanges:
    """Each step ends when all servers are ready again."""

    def __init__(self, system, rng):
        self._system = system
        self._rng = rng

    def steps(self):
        return [*[self.deployments] * 25, *[self.server_crashes] * 3, *[self.primary_pauses] * 2]

    def deployments(self):
        """Replace both replicas of the bank, which moves its primary, and one instance of two other services."""
        self._system.release += 1
        with ThreadPoolExecutor() as pool:
            others = [self._rng.choice(["echo", "jobs", "model"]), self._rng.choice(["go.group", "go.replicated"])]
            restarts = [pool.submit(self._system.restart_server, service, 1) for service in others]
            for instance in (0, 1):
                self._system.restart_server("bank", instance)
            for restart in restarts:
                restart.result()

    def server_crashes(self):
        # The method of the Go group is not idempotent, so a crash there would rightly fail a call.
        victims = [("bank", 0), *((name, 1) for name in ["bank", "vault", "echo", "jobs", "model", "go.replicated"])]
        self._system.restart_server(*self._rng.choice(victims), signal.SIGKILL)

    def primary_pauses(self):
        pid = self._system.cluster.proxy(self._rng.choice(["bank", "vault"])).pid()
        os.kill(pid, signal.SIGSTOP)
        time.sleep(self._rng.choice(PAUSES))
        os.kill(pid, signal.SIGCONT)


class Credentials:
    """Replaces the CA, all keys and the programs' secret as docs/operate/security.md says, and restarts nothing."""

    def __init__(self, system):
        self._system = system

    def introduce_new(self):
        system = self._system
        self._previous = Path("pki").resolve()
        directory = f"pki.{uuid.uuid4()}"
        system.create_ca(directory)
        self._ca = Path(directory, "ca.pem").read_text()
        both_cas = Path("pki/ca.pem").read_text() + self._ca
        replace("pki/ca.pem", both_cas)
        replace(f"{directory}/ca.pem", both_cas)
        system.secrets["new"] = new_secret("app")
        system.accept("ann", "old", "new")
        time.sleep(3)  # Handshakes that have begun with the old files must end first.

        # All files change at once, as in a secret that Kubernetes mounts.
        os.symlink(directory, "link")
        os.replace("link", "pki")
        replace("app.secret", system.secrets["new"])

    def revoke_old(self):
        shutil.rmtree(self._previous)
        replace("pki/ca.pem", self._ca)
        self._system.secrets["old"] = self._system.secrets["new"]
        self._system.accept("ann", "old")


def replace(path, text):
    Path("draft").write_text(text)
    os.replace("draft", path)


class Month:
    """Runs the faults of nodes and the changes of servers side by side, each in a random order."""

    def __init__(self, system, seed):
        self.counts = collections.Counter()
        self._system = system
        self._rng = random.Random(seed)
        self._failed = threading.Event()

    def run(self, seconds):
        credentials = Credentials(self._system)
        credentials.introduce_new()
        with ThreadPoolExecutor() as pool:
            lanes = [
                pool.submit(self._run_steps, actor, random.Random(self._rng.random()), seconds)
                for actor in (NodeFaults, ServerChanges)
            ]
            try:
                for lane in lanes:
                    lane.result()
            except KeyboardInterrupt:
                self._failed.set()
                raise
        credentials.revoke_old()
        self.counts["rotations of all credentials"] += 1

    def _run_steps(self, actor, rng, seconds):
        steps = actor(self._system, rng).steps()
        rng.shuffle(steps)
        due = time.monotonic()
        for step in steps:
            title = step.__name__.replace("_", " ")
            with open("steps.log", "a") as log:
                print(time.strftime("%F %T"), title, file=log)
            try:
                step()
                self._system.check_all_running()
            except BaseException:
                self._failed.set()
                raise
            self.counts[title] += 1
            due += seconds / len(steps)
            if self._failed.wait(due - time.monotonic()):
                return
