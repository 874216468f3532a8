"""Durations are seconds, and anything else gets an error that names the argument."""

from datetime import timedelta

import pyro_cluster as pc
import pytest

MINUTE = timedelta(minutes=1)


class Shop:
    def order(self):
        pass


def refused(argument):
    return pytest.raises(TypeError, match=rf"^{argument} must be a number of seconds.*total_seconds")


def test_the_durations_of_a_worker(cluster, request):
    topic = f"durations-{request.node.callspec.id}"
    with refused("retention"):
        cluster.create_topic(topic, retention=MINUTE)
    cluster.create_topic(topic)
    cluster.publish(topic, "job")
    with refused("ack_wait"):
        cluster.subscribe(topic, durable="workers", ack_wait=MINUTE)
    with cluster.subscribe(topic, durable="workers", ack_wait=3600) as jobs:
        with refused("timeout"):
            jobs.get(MINUTE)
        job = jobs.get(60)
        with refused("delay"):
            job.retry(MINUTE)
        with pytest.raises(TypeError, match=r"^delay must be a number of seconds, got '5'$"):
            job.retry("5")
        job.retry(0)
        assert jobs.get(60).attempt == 2


def test_the_durations_of_a_client(cluster):
    with refused("timeout"):
        cluster.proxy("durations", timeout=MINUTE)
    with refused("ttl"):
        cluster.lease(MINUTE)
    with refused("ttl"):
        cluster.lock("durations", ttl=MINUTE).acquire()
    with refused("timeout"):
        cluster.lock("durations", timeout=MINUTE).acquire()


@pytest.mark.parametrize("argument", ["ttl", "drain_timeout"])
def test_the_durations_of_a_server(argument):
    with refused(argument):
        pc.Server("durations", Shop(), **{argument: MINUTE})
