"""Rewrites the entries of all tables in batches, so that they are stored as today's classes save them.

Each table is rewritten from its last entry to its first, because a deletion moves entries only towards the start. So
one number per table says how far a rewrite has come. These numbers are table -2, and are committed with each batch.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable
from typing import Any

from ._table_entries import EntryCodec
from ._table_schemas import PREFIX_BYTES, SCHEMAS
from ._table_store import Store

_PROGRESS = -2
_BATCH_SECONDS = 0.025  # other calls wait for this long
_BATCH_BYTES = 1 << 20

Batch = list[tuple[int, Any]]
"""Entries, by the number of their table and their key."""


class Rewrite:
    """The rewrites of one store."""

    def __init__(self, store: Store, entries: EntryCodec) -> None:
        self._store, self._entries = store, entries
        self._keys: dict[int, list[Any]] = {}  # those that remain, by table
        self._listed_after = -1  # the store's count of transfers when they were listed
        self._batch_size = 8

    def step(self, touch: Callable[[Batch], object]) -> dict[str, int]:
        """Let a call that writes ``touch`` the next batch, and return how many ``entries`` exist and are ``left``."""
        store = self._store
        if self._listed_after != store.transfers or not any(self._keys.values()):
            self._keys, self._listed_after = self._list_keys(), store.transfers

        began = time.monotonic()
        batch, taken = self._next_batch()
        touch(batch)
        took = max(time.monotonic() - began, _BATCH_SECONDS / 2)  # so the size doubles at most
        self._batch_size = max(int(sum(taken.values()) * _BATCH_SECONDS / took), 1)

        for number, count in taken.items():
            del self._keys[number][len(self._keys[number]) - count :]
        self._save_progress()
        entries = sum(len(store.read(number)) for number in store.sizes if number > SCHEMAS)
        return {"entries": entries, "left": min(sum(map(len, self._keys.values())), entries)}

    def _progress(self) -> dict[int, int]:
        """Return how many entries remain at the start of each table. It is empty unless a rewrite has begun."""
        stored = self._store.read(_PROGRESS) if _PROGRESS in self._store.sizes else {}
        return {number: int(stored[number]) for number in stored}

    def _list_keys(self) -> dict[int, list[Any]]:
        """List what remains, and the entries that another version has written since the rewrite has passed them."""
        progress, is_current = self._progress(), self._entries.upgrader.is_current
        outdated = {prefix for prefix in self._entries.schemas.texts if not is_current(prefix)}
        listed = {}
        for number in sorted(number for number in self._store.sizes if number > SCHEMAS):
            table = self._store.read(number)
            keys = iter(table)
            listed[number] = list(itertools.islice(keys, progress.get(number)))
            listed[number] += (key for key in keys if table[key][:PREFIX_BYTES] in outdated)
        return listed

    def _next_batch(self) -> tuple[Batch, dict[int, int]]:
        """Return the next entries that still exist, and how many keys that takes from the end of each list."""
        batch: Batch = []
        taken, size, room = dict.fromkeys(self._keys, 0), 0, self._batch_size
        for number, keys in self._keys.items():
            table = self._store.read(number) if number in self._store.sizes else {}
            for key in reversed(keys):
                if not room or size >= _BATCH_BYTES:
                    return batch, taken
                taken[number] += 1
                room -= 1
                if key in table:
                    batch.append((number, key))
                    size += len(table[key])
        return batch, taken

    def _save_progress(self) -> None:
        store, before = self._store, self._progress()
        sizes = {number: size for number, size in store.sizes.items() if number != _PROGRESS}
        if any(self._keys.values()):
            table = store.edit(_PROGRESS)
            for number, keys in self._keys.items():
                table[number] = b"%d" % min(len(keys), before.get(number, len(keys)))
            sizes[_PROGRESS] = 0
        store.update(store.rest, sizes)
