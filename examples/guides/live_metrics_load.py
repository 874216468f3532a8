r"""Exports the progress of a load test of story_writer.py to Prometheus.

    pyro-cluster loadtest run live_metrics_load.py --spawn nodes=1,writer=1 --command 'writer=python story_writer.py' \
        --rate 20 --duration 5m

While it runs, scrape http://127.0.0.1:9400/metrics. Each further process of --processes uses the next port. Unlike the
report, these times leave out any wait in the generator.
"""

import os

import prometheus_client
import pyro_cluster as pc
from pyro_cluster import load

SECONDS = prometheus_client.Histogram("load_task_seconds", "Time within a task.", ["task"])
ERRORS = prometheus_client.Counter("load_task_errors", "Tasks that raised.", ["task"])
FIRST_PORT = int(os.environ.get("METRICS_PORT", "9400"))
prometheus_client.start_http_server(FIRST_PORT + int(os.environ["LOADTEST_PROCESS"]), "127.0.0.1")

writer = pc.connect().proxy("writer")


@load.task
def story() -> None:
    with SECONDS.labels("story").time(), ERRORS.labels("story").count_exceptions():
        assert len(list(writer.words(10))) == 10
