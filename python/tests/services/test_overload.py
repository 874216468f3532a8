"""What publishers see of a cluster that commits events more slowly than they arrive."""

import logging
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed

import Pyro5.api
import pyro_cluster as pc
import pytest
from Pyro5.errors import DaemonError
from pyro_cluster._client import _core
from pyro_cluster._services import _publish
from pyro_cluster.testing import LocalCluster

LONG = 60
LARGE = "x" * 1_000_000


def test_slow_large_event_is_sent_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_core, "_ATTEMPT_TIMEOUT", 0.05)
    monkeypatch.setattr(_publish, "_ATTEMPT_TIMEOUT", LONG)
    copies = []

    @Pyro5.api.expose
    class SlowNode:
        def ping(self) -> None:
            pass

        def append_events(self, topic: str, offset: int, events: bytes) -> None:
            copies.append(topic)
            time.sleep(0.15)

    with Pyro5.api.Daemon(host="127.0.0.1") as daemon:
        daemon.register(SlowNode(), "Pyro.NameServer")
        daemon.register(SlowNode(), "Pyro.EventService")
        threading.Thread(target=daemon.requestLoop, daemon=True).start()
        with pc.connect(daemon.locationStr, timeout=LONG) as cluster:
            cluster.publish("t", LARGE)
        daemon.shutdown()
    assert copies == ["t"]


@pytest.mark.faults
def test_full_queue(local_cluster: LocalCluster, caplog: pytest.LogCaptureFixture) -> None:
    """A stock publisher gets an exception, and the package retries. A paused quorum stands in for a slow one."""
    caplog.set_level(logging.INFO)
    address = local_cluster.addresses[0]

    def stock_publish(id: str) -> None:
        with Pyro5.api.Proxy(f"PYRO:Pyro.EventService@{address}") as service:
            service.publish("t", LARGE, id=id)

    with pc.connect(address, timeout=LONG) as cluster, ThreadPoolExecutor(100) as pool:
        cluster.create_topic("t")
        local_cluster.pause(1)
        local_cluster.pause(2)
        try:
            calls = {pool.submit(stock_publish, str(i)): str(i) for i in range(90)}
            refusal = next(call.exception() for call in as_completed(calls) if type(call.exception()) is DaemonError)
            assert "nothing was published" in str(refusal)
            retried = pool.submit(cluster.publish, "t", LARGE, id="retried")
            while "is ejected" not in caplog.text and not retried.done():
                time.sleep(0.01)
        finally:
            local_cluster.resume(1)
            local_cluster.resume(2)
        retried.result()
        refused = {id for call, id in calls.items() if type(call.exception()) is DaemonError}
        acknowledged = {id for call, id in calls.items() if call.exception() is None}
        cluster.publish("t", None, id="end")
        stored = set()
        with cluster.subscribe("t", durable="check") as events:
            while (event := events.get(LONG)).id != "end":
                stored.add(event.id)
                event.ack()
    assert stored >= acknowledged | {"retried"}
    assert not stored & refused
