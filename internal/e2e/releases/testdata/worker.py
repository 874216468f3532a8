"""Leaves jobs in each state that a consumer group stores, and prints those that wait for a retry, as JSON."""

import json
import time

import pyro_cluster as pc

DAY = 86400
# A short delay keeps a job from coming again before this program has ended.
SHORT = 20
# The delay of each failed attempt of each job.  The third failure makes a dead letter.
DELAYS = {"dead": [0, 0, 0], "done": [], "failed-twice": [0, SHORT], "failed-once": [SHORT], "delayed": [DAY]}

waiting = []
with pc.connect() as cluster:
    cluster.create_topic("jobs")
    with cluster.subscribe("jobs", durable="workers", max_attempts=3) as jobs:
        for name, delays in DELAYS.items():
            cluster.publish("jobs", name, id=name, key="batch")
            if not delays:
                next(jobs).ack()
            for attempt, delay in enumerate(delays, 1):
                job = next(jobs)
                assert (job.data, job.attempt) == (name, attempt)
                failed_at = int(time.time())
                job.retry(delay)
                if delay > 0:
                    waiting.append({"name": name, "attempts": attempt, "delay": delay, "failed_at": failed_at})
print(json.dumps(waiting))
