"""Counts errors by their classes, for the cluster's status. The nodes check the same limits in internal/base/protocol/outcomes."""

from __future__ import annotations

import re

_MAX_CLASSES = 8
_OTHER = "Exception"
_PLAIN_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")


def class_name(error: BaseException) -> str:
    """Return an error's class name for the status. Its message is left out, since it may hold user data."""
    name = type(error).__name__
    return name if _PLAIN_NAME.fullmatch(name) else _OTHER


class Tally:
    """Counts errors by class name. Threads share it without a lock, and may lose a count."""

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}

    def add(self, name: str) -> None:
        counts = self._counts
        if name not in counts and len(counts) >= _MAX_CLASSES - 1:
            name = _OTHER
        counts[name] = counts.get(name, 0) + 1

    def take(self) -> dict[str, int]:
        """Return the counts, and begin again."""
        counts, self._counts = self._counts, {}
        return dict([*counts.copy().items()][:_MAX_CLASSES])  # threads may have added classes at the same time
