"""Makes each server of model.py load its weights again, one after the other: python reload_all.py

This stops at the first error, so a broken file does not affect the other members. It skips members that are dead,
unready or drained, so run it again when they are back. Open streams finish with the old weights.
"""

import pyro_cluster as pc
from model import Model

with pc.connect() as cluster:
    for member in cluster.members("model"):
        if member.alive:
            version = cluster.proxy(member.uri, Model, timeout=60).reload()
            print(member.id, "has version", version)
        else:
            print(member.id, "was skipped:", member.reason)
