"""Calls each server of prices.py once: python every_member.py

The members include those that are dead, unready or drained. The outcome of a dead one is pc.NotExecuted.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc


def is_replicated(cluster: pc.Cluster, name: str) -> bool:
    """Report whether a name is a replicated object. One in Go is a group whose writes have the contract "numbered"."""
    names = cluster.proxy("Pyro.NameServer")
    _, tags = names.lookup(name, return_metadata=True)
    is_replicated_in_go = any(tag.startswith("contract:") and "=numbered" in tag for tag in tags)
    return is_replicated_in_go or names.members(name).get("replicated", False)


def call_every_member(
    cluster: pc.Cluster, name: str, call: Callable[[pc.Proxy], object], timeout: float = 5
) -> dict[str, object]:
    """Return each member's result or exception, by its id. Servers that start later do not get the call."""
    if is_replicated(cluster, name):
        raise ValueError(f"{name} is a replicated object, whose members share one state: call it once")

    def call_member(member: pc.Member) -> object:
        try:
            return call(cluster.proxy(member.uri, timeout=timeout))
        except Exception as error:  # noqa: BLE001 (one member's error must not hide the other results)
            return error

    members = cluster.members(name)
    with ThreadPoolExecutor(max_workers=32) as pool:
        outcomes = pool.map(call_member, members)
        return {member.id: outcome for member, outcome in zip(members, outcomes, strict=True)}


if __name__ == "__main__":
    with pc.connect() as cluster:
        for member_id, outcome in call_every_member(cluster, "prices", lambda prices: prices.total("tea")).items():
            print(member_id, "failed:" if isinstance(outcome, Exception) else "returned", outcome)
