"""The file that ``pyro-cluster replicate state --file`` writes, and that ``replicate load`` reads.

It has two marshal values: the state, and the list of calls that the state lacks. A state with tables is the tuple
``("pyro-cluster parts", [bytes, ...])``. The Go program compares those bytes one by one, and Python's ``marshal`` is
not safe with damaged data, so this module reads and writes the few codes itself.
"""

from __future__ import annotations

import json
import os
import pickletools
from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO

from ._storing._codec import PLAIN_FORMATS
from ._storing._table_store import HEADER, has_intact_frames

_PARTS = b")\x02z\x12pyro-cluster parts"  # partsHead in internal/cli/replicate/parts.go, without the list's code
_BYTES, _LIST = b"s", b"["
_REFERENCED = 0x80  # Python sets this bit in the code of a value that it might refer to again.
_HEAD_BYTES = 5  # a code and a length
_BACKUP = b"pyrobak"
_STATE_START = b'{"format"'

_SAVE_COMMAND = '"pyro-cluster replicate state NAME --file FILE"'


def read_state(path: Path) -> bytes:
    """Return the state in a file. Raises ValueError if the file has no whole state of ``serve``."""
    with path.open("rb") as file:
        start = file.read(len(_PARTS))
        if start.startswith(_BACKUP):
            raise ValueError(
                f"{path} is a backup of a cluster, and not the state of one object: restore it into a node of its own "
                f"(docs/operate/backup.md#restore-a-backup), and run {_SAVE_COMMAND} there"
            )
        has_parts = start == _PARTS
        if not has_parts and not start[_HEAD_BYTES:].startswith(_STATE_START):
            raise ValueError(f"{path} is not the state of an object of pc.serve: save one with {_SAVE_COMMAND}")
        if not has_parts:
            file.seek(0)
        count = _read_length(file, _LIST) if has_parts else 1
        state = b"".join(_read_bytes(file) for _ in range(count))

        if later_calls := _read_length(file, _LIST):
            raise ValueError(
                f"the state in {path} lacks {later_calls} later calls, since no server was in sync when it was saved: "
                f"start a server, and save the state again with {_SAVE_COMMAND}"
            )
        if file.read(1):
            raise damage_of(path)
    return state


def _read_length(file: BinaryIO, code: bytes) -> int:
    head = file.read(_HEAD_BYTES)
    if len(head) < _HEAD_BYTES or head[0] & ~_REFERENCED != code[0]:
        raise damage_of(file.name)
    return int.from_bytes(head[1:], "little")


def _read_bytes(file: BinaryIO) -> bytes:
    length = _read_length(file, _BYTES)
    remaining = os.fstat(file.fileno()).st_size - file.tell()
    if length > remaining:
        raise damage_of(file.name)
    return file.read(length)


def is_damaged(state: bytes) -> bool:
    """Report whether a state is malformed. Only a state with tables has checksums, which show every change."""
    if state.startswith(HEADER):
        return not has_intact_frames(state)
    line, _, pickled = state.partition(b"\n")
    try:
        header = json.loads(line)
        has_one_pickle = isinstance(header, dict) and header.get("format") in PLAIN_FORMATS
        if has_one_pickle:  # A later release's format must not be called damaged.
            for _ in pickletools.genops(pickled):
                pass
    except ValueError:
        return True
    return False


def damage_of(path: Path | str) -> ValueError:
    return ValueError(f"{path} is cut off or damaged: copy it again, or save the state again with {_SAVE_COMMAND}")


def write_state(path: Path, parts: Sequence[bytes]) -> None:
    """Write a state to a new file, which only its owner can read. A state without tables has one part."""
    has_tables = parts[0].startswith(HEADER)
    file = open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600))  # noqa: SIM115 (closed below)
    try:
        with file:
            if has_tables:
                file.write(_PARTS + _head(_LIST, len(parts)))
            for part in parts:
                file.write(_head(_BYTES, len(part)))
                file.write(part)
            file.write(_head(_LIST, 0))
    except BaseException:
        path.unlink()  # An incomplete file would block another attempt.
        raise


def _head(code: bytes, length: int) -> bytes:
    return code + length.to_bytes(4, "little")
