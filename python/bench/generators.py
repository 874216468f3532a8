"""Compares how many tasks a second one process generates, under the load tester and under Locust.

Both run the same functions, in a closed loop. The server is in Go, so that the generator is the limit.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from figures import median, print_head, print_row, ratio
from pyro_cluster.testing import LocalCluster

PROGRAM = os.environ["PCLUSTER_PROGRAM"]
CALLERS = 8
TASKS = {"nothing": "pass", "one call": "assert server.add(n := rng.randrange(1000), 1) == n + 1"}

SCRIPT = """
import pyro_cluster as pc
from pyro_cluster import load

server = pc.connect().proxy("loadtest")

@load.task
def work(rng):
    {body}
"""

LOCUSTFILE = """
import random, time
import locust
from script import work

class User(locust.User):
    rng = random.Random()

    @locust.task
    def run_task(self):
        began = time.perf_counter()
        work(self.rng)
        took = 1000 * (time.perf_counter() - began)
        self.environment.events.request.fire(request_type="task", name="work", response_time=took, response_length=0)
"""


def ours(directory: Path, duration: str) -> float:
    command = [PROGRAM, "loadtest", "run", "script.py", "--python", sys.executable, "--output", "json"]
    command += ["--callers", str(CALLERS), "--duration", duration, "--warmup", "0s"]
    report = json.loads(subprocess.run(command, cwd=directory, capture_output=True, check=True).stdout)
    return float(report["total"]["rate"])


def locust(directory: Path, duration: str) -> float:
    command = [sys.executable, "-m", "locust", "--headless", "--json", "--users", str(CALLERS)]
    command += ["--spawn-rate", str(CALLERS), "--run-time", duration]
    (stats,) = json.loads(subprocess.run(command, cwd=directory, capture_output=True, check=True).stdout)
    return float(stats["num_requests"] / (stats["last_request_timestamp"] - stats["start_time"]))


def compare(directory: Path, rounds: int, duration: str) -> None:
    (directory / "locustfile.py").write_text(LOCUSTFILE)
    print_head("tasks per second", "pyro-cluster", "Locust", "ratio")
    for name, body in TASKS.items():
        (directory / "script.py").write_text(SCRIPT.format(body=body))
        pairs = [(ours(directory, duration), locust(directory, duration)) for _ in range(rounds)]
        our_rates, their_rates = zip(*pairs, strict=True)
        print_row(name, median(our_rates), median(their_rates), ratio(our_rates, their_rates))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-rounds", type=int, default=5)
    parser.add_argument("-duration", default="3s")
    options = parser.parse_args()
    with LocalCluster() as cluster, tempfile.TemporaryDirectory() as directory:
        os.environ["PCLUSTER_NS"] = cluster.address
        with subprocess.Popen([PROGRAM, "loadtest", "serve", "--group", "loadtest"], stdout=subprocess.PIPE) as server:
            try:
                assert server.stdout is not None
                server.stdout.readline()  # it serves
                compare(Path(directory), options.rounds, options.duration)
            finally:
                server.terminate()


if __name__ == "__main__":
    main()
