"""Calls the servers of prices.py: python prices_client.py"""

import pyro_cluster as pc
from prices import Prices

with pc.connect() as cluster:
    prices = cluster.proxy("prices", Prices, timeout=5)
    print(prices.total("tea", 3))
    try:
        prices.total("cake")
    except LookupError as error:
        print("refused:", error)
