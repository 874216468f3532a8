"""The state of a replicated object, and its tables.

``_storing`` keeps the state durable, and imports neither of the other two packages. ``_upgrading`` reads what other
versions of the classes have stored, and ``_checking`` finds changes that would never be saved. ``_replica_state`` plugs
those two into the hooks of ``_storing``.
"""
