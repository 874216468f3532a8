"""Leases whose renewals are slow."""

import threading

import pytest
from pyro_cluster._client._core import Client

LONG = 60


@pytest.mark.long
def test_a_slow_renewal_costs_no_other_lease(cluster, monkeypatch):
    real_read = Client.read
    is_hanging, may_answer = threading.Event(), threading.Event()

    async def read(client, method, *args, **options):
        if method == "renew" and long.id in args[0]:
            is_hanging.set()
            while not may_answer.is_set():
                await client.runtime.sleep(0.05)
        return await real_read(client, method, *args, **options)

    with cluster.lease(LONG) as long:
        monkeypatch.setattr(Client, "read", read)
        long._grant.renewed -= LONG / 3
        assert is_hanging.wait(LONG)
        with cluster.lease(2) as short:
            may_answer.wait(2 * short.ttl)
            may_answer.set()
            assert short.time_left() > 0
        assert long.time_left() > 0
