"""Puts storing, upgrading and checking together."""

from __future__ import annotations

from collections.abc import Iterable

from ._checking._misuse import Misuse
from ._storing._allowlist import Allowed
from ._storing._codec import StateCodec
from ._storing._stored_object import StoredObject
from ._upgrading._upgrader import ClassUpgrader

MAX_TABLE_BYTES = 256 << 20


def new_codec(
    initial: object,
    allow: Iterable[Allowed] = (),
    state_version: int = 0,
    tolerate: Iterable[type] = (),
    converted: str | None = None,
) -> StateCodec:
    """Return a codec that also loads the states of other versions of the classes.

    ``converted`` describes a parameter whose arguments releases up to 0.10 did not convert.
    """
    return StateCodec(initial, allow, state_version, lambda codec: ClassUpgrader(codec, tolerate, converted))


class ReplicaState(StoredObject):
    """The object of a replica, with the upgrades of its classes and the checks for misuse."""

    def __init__(
        self,
        name: str,
        initial: object,
        allow: Iterable[Allowed] = (),
        max_table_bytes: int = MAX_TABLE_BYTES,
        state_version: int = 0,
        tolerate: Iterable[type] = (),
        converted: str | None = None,
    ) -> None:
        codec = new_codec(initial, allow, state_version, tolerate, converted)
        super().__init__(name, initial, codec, Misuse, max_table_bytes)
