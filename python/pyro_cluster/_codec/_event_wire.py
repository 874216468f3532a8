"""The binary arguments and results of Pyro.EventService, as core/PROTOCOL.md specifies them."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from Pyro5.errors import ProtocolError

EVENT_SERVICE = "Pyro.EventService"
# The serializer of the calls to the service, chosen because it carries bytes as they are. The events in those calls
# have their own serializer.
SERIALIZER = "msgpack"
MAX_ERROR_BYTES = 8 << 10  # the size limit of the error text of a failed attempt

_HAS_LETTER = 1 << 63  # This bit of a record's offset says that the record has dead-letter details.


class Refusal(enum.IntEnum):
    """The attribute ``code`` of a ValueError from the event service."""

    FORMAT_NEEDED = 10
    UNKNOWN_TOPIC = 11
    DISK_FULL = 13
    TOO_MANY_WAITING = 15
    OTHER_GROUP = 16

    def explains(self, error: BaseException) -> bool:
        return isinstance(error, ValueError) and getattr(error, "code", None) == self


@dataclass(frozen=True)
class DeadLetter:
    """Why an event of a dead-letter topic is there. You get one from `Event.letter`.

    Attributes:
        id: The id that the publisher gave the job. It is empty if there was none. The letter has an id of its own.
        attempts: How many attempts the job has had.
        error: What ended the last attempt, with the traceback if it was an exception. It has at most 8 KiB.
    """

    id: str
    attempts: int
    error: str


class Record(NamedTuple):
    """An event of a durable topic."""

    offset: int
    time: float
    id: str
    key: str
    letter: DeadLetter | None
    codec: int
    message: bytes


def read_record(reader: Reader) -> Record:
    size, _checksum = reader.fixed(4), reader.take(4)
    record = Reader(reader.take(size))
    offset, nanoseconds = record.fixed(8), record.fixed(8)
    id, key = record.text(), record.text()
    letter = _read_letter(Reader(record.sized())) if offset & _HAS_LETTER else None
    return Record(offset & ~_HAS_LETTER, nanoseconds / 1e9, id, key, letter, record.fixed(1), record.rest())


def _read_letter(reader: Reader) -> DeadLetter:
    id, _topic, _group = reader.text(), reader.text(), reader.text()
    _offset, _time = reader.uvarint(), reader.uvarint()
    return DeadLetter(id, attempts=reader.uvarint(), error=reader.text())


def uvarint(number: int) -> bytes:
    out = bytearray()
    while number >= 0x80:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def sized(data: bytes) -> bytes:
    return uvarint(len(data)) + data


def ranges(offsets: Iterable[int]) -> bytes:
    """Encode offsets as ranges of one each."""
    return b"".join(uvarint(offset) * 2 for offset in sorted(offsets))


def holds(jobs: Iterable[tuple[int, int, float, float]]) -> bytes:
    """Encode the offset, the attempt, the seconds so far and the seconds left of each job."""
    return b"".join(
        uvarint(offset) + uvarint(attempt) + _milliseconds(age) + _milliseconds(left)
        for offset, attempt, age, left in jobs
    )


def _milliseconds(seconds: float) -> bytes:
    return uvarint(max(round(seconds * 1000), 0))


def offsets_in(encoded_ranges: bytes) -> set[int]:
    """Decode ranges."""
    reader = Reader(encoded_ranges)
    offsets: set[int] = set()
    while reader:
        first, last = reader.uvarint(), reader.uvarint()
        offsets.update(range(first, last + 1))
    return offsets


class Reader:
    """Reads fields from bytes. A reader is true while unread bytes remain."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def __bool__(self) -> bool:
        return self._at < len(self._data)

    def take(self, size: int) -> bytes:
        if self._at + size > len(self._data):
            raise ProtocolError("a node sent truncated events")
        self._at += size
        return self._data[self._at - size : self._at]

    def rest(self) -> bytes:
        return self.take(len(self._data) - self._at)

    def fixed(self, size: int) -> int:
        return int.from_bytes(self.take(size), "big")

    def uvarint(self) -> int:
        number = 0
        for shift in range(0, 70, 7):
            byte = self.fixed(1)
            number |= (byte & 0x7F) << shift
            if byte < 0x80:
                return number
        raise ProtocolError("a node sent a number of more than 64 bits")

    def varint(self) -> int:
        number = self.uvarint()
        return number >> 1 ^ -(number & 1)

    def sized(self) -> bytes:
        return self.take(self.uvarint())

    def text(self) -> str:
        return self.sized().decode(errors="replace")
