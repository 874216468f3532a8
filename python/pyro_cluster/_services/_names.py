"""Reading, changing and watching names."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from Pyro5.errors import NamingError

from .._client._core import Client
from .._io._runtime import log
from ._stream import Source

_LIST_TIMEOUT = 5.0  # Seconds per node. A list comes in one message, and may be long.


@dataclass(frozen=True)
class Change:
    """A change of a name, or of a member of a group. The stream of `Cluster.watch` yields these.

    Attributes:
        revision: The revision of the change. Changes that were made together have the same one.
        time: When the change was made, in seconds since the epoch, by the leader's clock.
        action: `"registered"`, `"tagged"` or `"removed"` for a name. `"joined"`, `"left"`, `"suspected"` or `"alive"`
            for a member.
        name: The name, or the name of the member's group.
        uri: The URI of the name or of the member.
        tags: The tags of the name.
        member: The id of the member. It is empty for a change of a name.
        reason: Why the change was made, such as `"the lease expired"`. It is empty if no reason is known.
    """

    revision: int
    time: float
    action: str
    name: str
    uri: str
    tags: frozenset[str]
    member: str
    reason: str


@dataclass(frozen=True)
class Member:
    """A member of a group, as the nodes know it. `Cluster.members` returns these.

    Attributes:
        id: The member's id, which is its URI unless the server has chosen one.
        uri: The URI of its object.
        zone: Its zone, or an empty string.
        weight: Its share of the calls, relative to the other members.
        alive: Whether it is healthy. This is false while it is dead, unready or drained.
        standby: Whether clients skip it for another member. That holds for all but the active member of an
            active/standby group, and for an unready or drained member while a healthier one exists.
        reason: Why it is not alive, or an empty string.
    """

    id: str
    uri: str
    zone: str
    weight: int
    alive: bool
    standby: bool
    reason: str


async def list_members(client: Client, name: str) -> list[Member]:
    if not isinstance(name, str):
        raise TypeError(f"want the name of a group, got {name!r}")
    group = await client.read("members", str.__str__(name))
    return [
        Member(
            id=entry.get("id") or entry["uri"],
            uri=entry["uri"],
            zone=entry.get("zone") or "",
            weight=max(entry["weight"], 1),
            alive=entry["alive"],
            standby=bool(entry.get("standby")),
            reason=entry.get("reason") or "",
        )
        for entry in group["members"]
    ]


def _check_filters(**filters: str) -> None:
    if sum(map(bool, filters.values())) > 1:
        raise ValueError(f"give at most one of {', '.join(filters)}")


async def list_names(client: Client, prefix: str, regex: str, tag: str) -> dict[str, str]:
    _check_filters(prefix=prefix, regex=regex, tag=tag)
    method, args = ("yplookup", ([tag], None, False)) if tag else ("list", (prefix, regex))
    return dict(await client.read(method, *args, attempt=_LIST_TIMEOUT, serializer="msgpack"))


async def register(client: Client, name: str, uri: object, tags: Iterable[str], safe: bool, lease: str | None) -> None:
    if isinstance(tags, str):
        raise TypeError(f"tags is one string, want a list such as [{tags!r}]")
    await client.write("register", name, str(uri), safe, list(tags), lease)


class Watch(Source[Change]):
    """Polls for the changes after a revision. The nodes keep no state for a watch, so any node can answer."""

    def __init__(self, client: Client, name: str, prefix: str, tag: str, after: int | None) -> None:
        _check_filters(name=name, prefix=prefix, tag=tag)
        super().__init__(client, "the watch")
        self._filters = (name, prefix, tag)
        self._after = after
        self._may_be_ahead = bool(after)
        self._cluster_id: str | None = None  # the cluster to which `_after` belongs, once a node has named it

    async def _open(self) -> None:
        if self._after is None:
            self._after = await self.client.read("revision")
            # This learns the cluster's id. By the program's first read, another cluster may have taken its place.
            await self._poll(0.0, self.client.timeout)

    async def _warn_if_ahead(self, timeout: float) -> None:
        """Log a position that is still to come. It is no error, since a program may mean to wait for it."""
        latest = await self.client.read("revision", timeout=timeout)
        if latest < self._after:
            log.warning(
                "the watch skips all changes up to revision %s, which the cluster has not reached, "
                "and which may be from an earlier cluster: the latest is %s",
                self._after,
                latest,
            )

    def _check_cluster(self, cluster_id: str | None) -> None:
        """Raise if an answer is from another cluster."""
        self._cluster_id = self._cluster_id or cluster_id
        if cluster_id and cluster_id != self._cluster_id:
            error = NamingError("the history does not go back that far: the cluster was restored or set up anew")
            # Mark the error as remote, like an answer of the nodes, so that no served method forwards it as its own.
            error._pyroTraceback = []
            raise error

    async def _poll(self, wait: float, timeout: float) -> None:
        answer = await self.client.read("changes", self._after, *self._filters, wait, wait=wait, timeout=timeout)
        self._check_cluster(answer.get("cluster"))
        if self._may_be_ahead and answer["revision"] == self._after:
            await self._warn_if_ahead(timeout)
        self._may_be_ahead = False
        self.items += [
            Change(
                c["revision"],
                c["time"],
                c["action"],
                c["name"],
                c["uri"],
                frozenset(c["tags"]),
                c["member"],
                c["reason"],
            )
            for c in answer["changes"]
        ]
        self._after = answer["revision"]
