"""Orders one of each item that is named: python order.py CUSTOMER ITEM..."""

import sys
from collections import Counter

import pyro_cluster as pc
from shop import Order, Shop

customer, *items = sys.argv[1:]

with pc.connect() as cluster:
    shop = cluster.proxy("shop", Shop, timeout=30)
    try:
        number = shop.place(Order(customer, dict(Counter(items))))
    except ValueError as error:
        print("refused:", error)
    else:
        print("order", number)
    print("in stock:", shop.in_stock())
