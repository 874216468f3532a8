"""A server of the replicated object "journal", whose state has instances, shared references and a cycle."""

import collections
import dataclasses
import datetime
import decimal
import enum
import threading
import uuid

import pyro_cluster as pc


class Parity(enum.Enum):
    EVEN = 0
    ODD = 1


@dataclasses.dataclass
class Entry:
    raw: bytes
    parity: Parity
    price: decimal.Decimal
    at: datetime.datetime
    ids: frozenset[uuid.UUID]
    siblings: "list[Entry]" = dataclasses.field(repr=False)


class Journal:
    def __init__(self) -> None:
        self._entries: list[Entry] = []
        self._latest: collections.deque[Entry] = collections.deque(maxlen=2)
        self._lengths: collections.defaultdict[int, list[str]] = collections.defaultdict(list)

    def add(self, word: str) -> None:
        n = len(word)
        at = datetime.datetime(2026, 1, n, tzinfo=datetime.UTC)
        ids = frozenset([uuid.UUID(int=n)])
        entry = Entry(word.encode(), Parity(n % 2), decimal.Decimal(n) / 100, at, ids, self._entries)
        self._entries.append(entry)
        self._latest.append(entry)
        self._lengths[n].append(word)

    @pc.read_only
    def words(self) -> list[object]:
        shared = [self._latest[-1] is self._entries[-1], self._entries[0].siblings is self._entries]
        return [*map(repr, self._entries), repr(self._lengths), self._latest.maxlen, shared]


if __name__ == "__main__":
    with pc.Server("journal", Journal(), replicated=True, host="127.0.0.1") as server:
        server.ready.wait()
        print("serving", flush=True)
        threading.Event().wait()
