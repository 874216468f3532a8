"""Prints the price of an item: python price.py tea"""

import sys

import pyro_cluster as pc
from catalog import Catalog

with pc.connect() as cluster:
    catalog = cluster.proxy("catalog", Catalog)
    try:
        print(repr(catalog.price(sys.argv[1])))
    except LookupError as error:
        print("sorry,", error)
