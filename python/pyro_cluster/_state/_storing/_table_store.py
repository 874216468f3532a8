"""An object with tables as bytes: the committed state, and the deltas on top of it that may yet be rolled back.

A snapshot is ``HEADER`` and frames, and a delta is frames alone, so a snapshot followed by deltas is a snapshot again.
A frame is a pickled tuple, after its length and its CRC-32, each in 4 bytes and big-endian:

    ("clear", table)
    ("delete", table, [key, ...])
    ("put", table, {key: entry, ...})
    ("object", rest or None if unchanged, {table: stored bytes, ...})    tables that it omits are dropped

Tables are numbers here. The *rest* is the object without its entries, as ``StateCodec`` writes it.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from ._overlay import Overlay
from ._pickling import dumps

HEADER = b'{"format": 2, "module": "", "attributes": []}\n'  # Stored data: every state with tables begins so.

PIECE_BYTES = 1 << 18  # roughly the size of a frame
_KEY_BYTES = 16  # an estimate


@dataclass
class _Delta:
    rest: bytes
    sizes: dict[int, int]
    tables: dict[int, Overlay] = field(default_factory=dict)
    id: bytes = b""  # chosen by the leader


class Store:
    """The committed state of an object with tables, and its uncommitted deltas.

    A *mark* is the leader's name for a committed state. It begins with the id of the delta that led there.
    """

    def __init__(self) -> None:
        self.mark = b""  # the committed state's mark; empty if it has none
        self.transfers = 0  # counts the calls of apply, between which only this server's calls change the entries
        self._tables: dict[int, dict[Any, bytes]] = {}
        self._committed = _Delta(b"", {})
        self._sent: list[_Delta] = []  # the leader has them, and may have committed them
        self._open = _Delta(b"", {})
        self._input = bytearray()  # an incomplete frame
        self._has_header = False

    @property
    def rest(self) -> bytes:
        return self._open.rest

    @property
    def sizes(self) -> dict[int, int]:
        return self._open.sizes

    def read(self, table: int) -> dict[Any, bytes] | Overlay:
        """Return the latest entries of a table. They stay valid until the table is edited or rewound."""
        for delta in (self._open, *reversed(self._sent)):
            if table in delta.tables:
                return delta.tables[table]
        return self._tables.get(table, {})

    def committed_keys(self, table: int) -> Iterable[Any]:
        return self._tables.get(table, {}).keys()

    def edit(self, table: int) -> Overlay:
        if table not in self._open.tables:
            self._open.tables[table] = Overlay(self.read(table))
        if table not in self.sizes:  # The table is new, but may reuse the number of a dropped table.
            self._open.tables[table].clear()
        return self._open.tables[table]

    def update(self, rest: bytes, sizes: dict[int, int]) -> None:
        """Finish the edits of a call."""
        self._open.rest, self._open.sizes = rest, sizes

    def send(self, delta_id: bytes, whole: bool) -> bytes:
        """Close the open delta. Return it, or all of the state."""
        data = (
            self.dump() if whole else b"".join(_frames(self._open, self._sent[-1] if self._sent else self._committed))
        )
        self._open.id = delta_id
        self._sent.append(self._open)
        self._open = _Delta(self.rest, self.sizes)
        return data

    def send_nothing(self, delta_id: bytes) -> bytes:
        """Return an empty delta without closing the open delta. All deltas sent before must have been empty too."""
        self._sent.append(_Delta(self._committed.rest, self._committed.sizes, id=delta_id))
        return b""

    def confirm(self, mark: bytes) -> None:
        """Commit the sent deltas, oldest first, up to the one that ``mark`` names. An unknown mark changes nothing."""
        while any(mark.startswith(delta.id) for delta in self._sent):
            delta = self._sent.pop(0)
            for table, changes in delta.tables.items():
                self._tables[table] = changes.flush()
                for later in *self._sent, self._open:
                    if table in later.tables and later.tables[table].below is changes:
                        later.tables[table].below = changes.below
            self._commit(delta.rest, delta.sizes)
            self.mark = mark

    def rewind(self) -> None:
        """Drop all that is not known to be committed."""
        self._sent, self._open = [], _Delta(self._committed.rest, self._committed.sizes)

    def _commit(self, rest: bytes, sizes: dict[int, int]) -> None:
        self._committed = _Delta(rest, sizes)
        for table in self._tables.keys() - sizes.keys():
            del self._tables[table]

    def snapshot(self) -> Iterator[bytes]:
        """Return the frames of the committed state, which later changes do not affect."""
        copies = {table: (list(entries), list(entries.values())) for table, entries in self._tables.items()}
        last = self._committed

        def frames() -> Iterator[bytes]:
            yield HEADER
            for table, (keys, entries) in copies.items():
                yield from _puts(table, zip(keys, entries, strict=True))
            yield _frame("object", last.rest, last.sizes)

        return frames()

    def dump(self) -> bytes:
        """Return the latest state, committed or not."""
        frames, previous = list(self.snapshot()), self._committed
        for delta in *self._sent, self._open:
            frames += _frames(delta, previous)
            previous = delta
        return b"".join(frames)

    def apply(self, data: bytes, mark: bytes, loads: Callable[[bytes], Any]) -> Iterator[tuple[int, dict[Any, bytes]]]:
        """Apply the next bytes of the committed state. They may end within a frame, unless ``mark`` is given.

        Yields the entries that arrive, with the number of their table.
        """
        self.mark = b""  # Without a mark, an interrupted transfer cannot apply its frames twice.
        self.transfers += 1
        buffer = self._input
        buffer += data
        if not (self._has_header or self._committed.rest) and len(buffer) >= len(HEADER):
            if not buffer.startswith(HEADER):
                raise ValueError("the state has an unknown format: upgrade pyro_cluster on this server")
            del buffer[: len(HEADER)]
            self._has_header = True
        while (pickled := _first_frame(buffer)) is not None:
            match loads(pickled):
                case "clear", table:
                    self._tables[table] = {}
                case "delete", table, keys:
                    for key in keys:
                        del self._tables[table][key]
                case "put", table, entries:
                    self._tables.setdefault(table, {}).update(entries)
                    yield table, entries
                case "object", rest, sizes:
                    self._commit(rest or self._committed.rest, sizes)
                case _:
                    raise ValueError("the state has an unknown frame: upgrade pyro_cluster on this server")
            del buffer[: 8 + len(pickled)]
        self.rewind()
        if mark and (buffer or not self.rest):
            raise ValueError("the state is cut off")
        self.mark = mark


def _first_frame(buffer: bytearray) -> bytes | None:
    """Return the pickle of the first frame, or None if that is incomplete."""
    end = 8 + int.from_bytes(buffer[:4], "big")
    if len(buffer) < end:
        return None
    pickled = bytes(buffer[8:end])
    if zlib.crc32(pickled) != int.from_bytes(buffer[4:8], "big"):
        raise ValueError("the state is damaged")
    return pickled


def has_intact_frames(snapshot: bytes) -> bool:
    buffer = bytearray(snapshot.removeprefix(HEADER))
    try:
        while (pickled := _first_frame(buffer)) is not None:
            del buffer[: 8 + len(pickled)]
    except ValueError:
        return False
    return not buffer


def _frames(delta: _Delta, previous: _Delta) -> Iterator[bytes]:
    for table, changes in delta.tables.items():
        if table not in delta.sizes:
            continue
        if changes.cleared:
            yield _frame("clear", table)
        if changes.deleted:
            yield _frame("delete", table, list(changes.deleted))
        yield from _puts(table, changes.updated.items())
        yield from _puts(table, changes.added.items())
    if delta.rest != previous.rest or delta.sizes != previous.sizes:
        yield _frame("object", delta.rest if delta.rest != previous.rest else None, delta.sizes)


def _puts(table: int, entries: Iterable[tuple[Any, bytes]]) -> Iterator[bytes]:
    piece, size = {}, 0
    for key, entry in entries:
        piece[key] = entry
        size += _KEY_BYTES + len(entry)
        if size >= PIECE_BYTES:
            yield _frame("put", table, piece)
            piece, size = {}, 0
    if piece:
        yield _frame("put", table, piece)


def _frame(*fields: object) -> bytes:
    pickled = dumps(fields)
    return len(pickled).to_bytes(4, "big") + zlib.crc32(pickled).to_bytes(4, "big") + pickled
