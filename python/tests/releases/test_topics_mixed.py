"""Creating a topic that exists leaves its limits alone, also on the nodes of the last release."""

import json
import subprocess

import pyro_cluster as pc
import pytest
from released import LAST, TODAY, cluster_of, program

pytestmark = pytest.mark.releases


def test_creating_a_topic_again_keeps_its_limits() -> None:
    with cluster_of(LAST) as nodes, pc.connect(nodes.address) as cluster:

        def events(*args: str) -> subprocess.CompletedProcess[str]:
            command = [program(TODAY), "events", *args, "--ns", nodes.address, "--output", "json"]
            return subprocess.run(command, check=False, capture_output=True, text=True, timeout=300)

        cluster.create_topic("jobs", retention=0.1 + 3600, max_events=10)
        for job in range(5):
            cluster.publish("jobs", job)
        before = json.loads(events("info", "jobs").stdout)

        cluster.create_topic("jobs")
        cluster.create_topic("jobs", retention=0.1 + 3600, max_events=10)
        with pytest.raises(ValueError, match="exists with other limits"):
            cluster.create_topic("jobs", max_events=3)
        assert events("create", "jobs").returncode == 0
        assert "exists with other limits" in events("create", "jobs", "--max-events", "3").stderr

        assert json.loads(events("info", "jobs").stdout) == before
