"""Leaves three dead letters with their errors, and two delayed jobs. Prints when those are due, as JSON."""

import contextlib
import json
import time

import pyro_cluster as pc

DELAYS = {"soon": 1, "tomorrow": 86400}

delayed = []
with pc.connect() as cluster:
    cluster.create_topic("mails")
    with cluster.subscribe("mails", durable="senders", max_attempts=1) as jobs:
        for name in "rejected", "requeued":
            cluster.publish("mails", name, id=name, key="batch")
            next(jobs).reject("no such address: zwölf")
        cluster.publish("mails", "raised", id="raised", key="batch")
        with contextlib.suppress(ValueError), next(jobs):
            raise ValueError("the mailbox is full")
    for name, delay in DELAYS.items():
        delayed.append({"name": name, "due": int(time.time()) + delay})
        cluster.publish("mails", name, id=name, key="batch", delay=delay)
print(json.dumps(delayed))
