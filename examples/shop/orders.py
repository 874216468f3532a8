"""Orders: a stateless group whose method may safely run again. Usage: orders.py HTTP_PORT"""

import sys
import time

import pyro_cluster as pc
import telemetry
from pyro_cluster import otel
from stock import Stock


class Orders:
    def __init__(self, cluster: pc.Cluster) -> None:
        self.cluster = cluster
        self.stock = cluster.proxy("stock", Stock)

    @pc.idempotent
    def place(self, item: str) -> str:
        order = pc.current_call().id  # the same if another member has to finish this call
        self.stock.reserve(item, key=order)
        self.cluster.publish("orders", order, id=order)
        time.sleep(0.2)  # stands for the payment
        return order


if __name__ == "__main__":
    telemetry.set_up("orders")
    with pc.connect(interceptors=[otel.client_interceptor]) as cluster:
        cluster.create_topic("orders", retention=7 * 86400)
        orders = Orders(cluster)
        pc.serve(
            "orders",
            orders,
            http_port=int(sys.argv[1]),
            max_concurrency=8,
            max_request_bytes=64 << 10,
            health=lambda: orders.stock.left("tea") >= 0,
            interceptors=[otel.server_interceptor],
        )
