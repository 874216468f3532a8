"""Makes each server of model.py load its weights again, one after the other: python reload_all.py"""

import pyro_cluster as pc
from model import Model

with pc.connect() as cluster:
    for member in cluster.members("model"):
        if member.alive:
            version = cluster.proxy(member.uri, Model, timeout=60).reload()
            print(member.id, "has version", version)
        else:
            print(member.id, "was skipped:", member.reason)
