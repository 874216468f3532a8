"""Changes to a mapping that leave it untouched, so that they can be dropped, or applied later."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, filterfalse
from typing import Any

_ABSENT = object()


class Overlay:
    """Behaves like the dict that results from the changes, in its order too. ``below`` is a dict or an overlay."""

    __slots__ = ("added", "below", "cleared", "deleted", "updated")

    def __init__(self, below: dict[Any, Any] | Overlay) -> None:
        self.below = below
        self.cleared = False  # ``below`` has been replaced by an empty dict
        self.deleted: set[Any] = set()  # keys of ``below``
        self.updated: dict[Any, Any] = {}  # keys of ``below`` that keep their position
        self.added: dict[Any, Any] = {}  # keys at the end, including those deleted and then added again

    def __len__(self) -> int:
        return len(self.below) - len(self.deleted) + len(self.added)

    def __contains__(self, key: object) -> bool:
        return key in self.added or (key not in self.deleted and key in self.below)

    def __iter__(self) -> Iterator[Any]:
        return chain(filterfalse(self.deleted.__contains__, self.below), self.added)

    def __reversed__(self) -> Iterator[Any]:
        return chain(reversed(self.added), filterfalse(self.deleted.__contains__, reversed(self.below)))

    def __getitem__(self, key: Any) -> Any:
        if key in self.added:
            return self.added[key]
        if key in self.updated:
            return self.updated[key]
        if key in self.deleted:
            raise KeyError(key)
        return self.below[key]

    def find(self, key: Any) -> tuple[Any, bool]:
        """Return the value of a key, and whether it is a change. Another thread may drop the changes meanwhile."""
        for changes in self.added, self.updated:
            value = changes.get(key, _ABSENT)
            if value is not _ABSENT:
                return value, True
        if key in self.deleted:
            raise KeyError(key)
        return self.below[key], False

    def set_if_unchanged(self, key: Any, value: Any) -> Any:
        """Set an existing key unless the overlay has a value for it already. Return the key's resulting value."""
        if key in self.added:
            return self.added[key]
        return self.updated.setdefault(key, value)

    def __setitem__(self, key: Any, value: Any) -> None:
        if key not in self.deleted and key in self.below:
            self.updated[key] = value
        else:
            self.added[key] = value

    def __delitem__(self, key: Any) -> None:
        if key in self.added:
            del self.added[key]
        elif key in self:
            self.deleted.add(key)
            self.updated.pop(key, None)
        else:
            raise KeyError(key)

    def clear(self) -> None:
        self.below, self.cleared = {}, True
        self.deleted, self.updated, self.added = set(), {}, {}

    def has_changes(self) -> bool:
        return bool(self.updated or self.added or self.deleted or self.cleared)

    def flush(self) -> dict[Any, Any]:
        """Apply the changes to ``below``, which must be a dict, and return that. The overlay reads as before."""
        below = self.below
        assert isinstance(below, dict)
        for key in self.deleted:
            del below[key]
        below.update(self.updated)
        below.update(self.added)
        self.cleared, self.deleted, self.updated, self.added = False, set(), {}, {}
        return below
