import pyro_cluster as pc
import pytest
from shop import Order, Shop


@pytest.fixture
def cluster(local_cluster):
    with pc.connect(timeout=30) as cluster:
        cluster.create_topic("orders")
        yield cluster


@pytest.fixture
def shop(cluster):
    with pc.Server("shop", Shop(), replicated=True, cluster=cluster):
        shop = cluster.proxy("shop", Shop)
        shop.restock("tea", 5)
        yield shop


def test_a_refused_order_changes_nothing(shop):
    with pytest.raises(ValueError, match="not enough pot"):
        shop.place(Order("ann", {"tea": 1, "pot": 1}))
    assert shop.in_stock() == {"tea": 5}


def test_an_order_survives_the_leader(shop, local_cluster):
    shop.place(Order("ann", {"tea": 2}))
    local_cluster.kill_leader()
    assert shop.in_stock() == {"tea": 3}


def test_an_order_becomes_a_job(shop, cluster):
    number = shop.place(Order("ann", {"tea": 1}))
    with cluster.subscribe("orders", durable="shipping") as jobs:
        job = next(jobs)
    assert job.data == {"number": number, "customer": "ann"}
