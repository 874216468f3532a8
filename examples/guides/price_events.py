"""Subscribes to the prices in euros, broadcasts three prices, and prints those that arrive."""

import pyro_cluster as pc

with pc.connect() as cluster, cluster.subscribe("prices.*.eur") as events:
    cluster.broadcast("prices.tea.eur", {"cents": 350})
    cluster.broadcast("prices.tea.usd", {"cents": 380})  # does not match the pattern
    cluster.broadcast("prices.coffee.eur", {"cents": 420})
    for _ in range(2):
        event = events.get(timeout=10)
        print(event.topic, event.data)
