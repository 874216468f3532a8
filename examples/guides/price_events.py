"""Subscribes to the prices in euros, publishes three prices, and prints those that arrive."""

import pyro_cluster as pc

with pc.connect() as cluster, cluster.subscribe("prices.*.eur") as events:
    cluster.publish("prices.tea.eur", {"cents": 350})
    cluster.publish("prices.tea.usd", {"cents": 380})  # does not match the pattern
    cluster.publish("prices.coffee.eur", {"cents": 420})
    for _ in range(2):
        event = events.get(timeout=10)
        print(event.topic, event.data)
