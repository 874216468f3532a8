"""Exports the progress of a load test of story_writer.py to Prometheus."""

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
