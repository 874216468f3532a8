"""Refuses a state that would override an argument of this server's constructor.

A *setting* is a scalar argument that the constructor keeps in an attribute of the same name. Calls may change that
attribute, as with an opening balance, so its stored value does not tell what the object was created with. The header of
the state has a digest of that.
"""

from __future__ import annotations

import enum
import functools
import hashlib
import secrets
from collections.abc import Collection
from decimal import Decimal

from ._constructor import kept_arguments
from ._graph import attributes

Digests = dict[str, list[str]]
"""For each setting a salt, the digest of its first value, and those of the latest other values that were accepted."""

_ROUNDS = 200_000  # A text may be a password, whose digest stays in the state after a call has replaced it.
_MAX_LATER_VALUES = 4
_SALT = secrets.token_hex(16)  # one for each process, so that a test suite computes each digest once


class Settings:
    """The settings of one server. ``saved`` names the attributes of ``initial`` that are part of the state."""

    def __init__(self, initial: object, saved: Collection[str]) -> None:
        self._class, self._saved = type(initial), saved
        present = attributes(initial)
        self._values = {
            name: value for name in sorted(kept_arguments(self._class)) if (value := _encode(present.get(name, ...)))
        }
        self._accepted: set[tuple[str, str]] = set()  # names and salts: a ready standby must stay able to take over
        self.digests: Digests | None = self._with_own({})
        """What to save with the object. None if it is unknown what the object was created with."""

    def check(self, obj: object, stored: Digests | None, version: int) -> None:
        """Raise ValueError if a loaded object overrides a setting. ``version`` is the ``state_version`` of both."""
        present, overridden = attributes(obj), []
        for name, value in self._values.items():
            if stored is None or name not in stored or name not in present:
                continue
            salt, *digests = stored[name]
            if value == _encode(present[name]) or (name, salt) in self._accepted:
                self._accepted.add((name, salt))
            elif _digest(name, value, salt) not in digests:
                overridden.append(f"{self._class.__qualname__}.{name}")
        if overridden:
            raise ValueError(
                f"this server passes another value for {', '.join(overridden)} than the object was created with, and "
                "the stored value would override it. To use each server's own value, give the attribute a new name and "
                f"omit it in __getstate__. To keep the stored value, raise state_version to {version + 1}"
            )

    def follow(self, stored: Digests | None, is_new_version: bool) -> bool:
        """Take the digests of a state that was accepted, and report whether they differ from the previous ones.

        This server's values are added, so that it can restart with them whatever calls do to the attributes.
        """
        if stored is not None and is_new_version:
            stored = {}
        before, self.digests = self.digests, None if stored is None else self._with_own(stored)
        return self.digests != before

    def _with_own(self, stored: Digests) -> Digests:
        merged = {name: digests for name, digests in stored.items() if name in self._saved}
        for name, value in self._values.items():
            if name in self._saved:
                salt, *digests = merged.get(name, [_SALT])
                if (own := _digest(name, value, salt)) not in digests:
                    digests.append(own)
                merged[name] = [salt, digests[0], *digests[1:][-_MAX_LATER_VALUES:]]
        return merged


def _encode(value: object) -> bytes | None:
    """Return bytes that are the same for equal scalars, under every version of Python. Return None for other values."""
    if isinstance(value, enum.Enum):
        return f"member {value.name}".encode()
    if type(value) is str:
        return b"str " + value.encode(errors="surrogatepass")
    if type(value) is bytes:
        return b"bytes " + value
    if isinstance(value, int | float | Decimal):
        try:
            return b"number %x/%x" % value.as_integer_ratio()
        except OverflowError, ValueError:  # infinity or NaN
            return f"number {Decimal(value)}".encode()
    return b"none" if value is None else None


@functools.lru_cache(maxsize=1024)
def _digest(name: str, value: bytes, salt: str) -> str:
    kind, _, content = value.partition(b" ")
    rounds = _ROUNDS if kind in (b"str", b"bytes") and content else 1  # No digest protects a number from guessing.
    return hashlib.pbkdf2_hmac("sha256", value, f"{salt} {name}".encode(), rounds, dklen=8).hex()
