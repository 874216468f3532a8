"""Decides which values a sender reads back, and warns of those that the application's own code has changed."""

from __future__ import annotations

import logging
import re
import warnings
from collections.abc import Iterable

from .._errors import ValueChangedWarning

log = logging.getLogger("pyro_cluster.typed")

_FIRST_VALUES = 10

_given_warnings: set[str] = set()


class ReadBack:
    """Chooses the values to read back, for one hint that has custom serializers or validators."""

    def __init__(self) -> None:
        self._count = 0

    def wants_next(self) -> bool:
        self._count += 1
        return self._count <= _FIRST_VALUES or _may_be_an_error()


def _may_be_an_error() -> bool:
    for action, message, category, module, line in warnings.filters:
        is_for_all = not (message or module or line)
        if issubclass(ValueChangedWarning, category) and (action == "error" or is_for_all):
            return action == "error"
    return False


def warn_once(message: str) -> None:
    """Warn once in a process, or each time if a filter may make the warning an error.

    Python itself forgets what it has shown whenever a library uses ``catch_warnings``, which pandas often does.
    """
    if message not in _given_warnings or _may_be_an_error():
        _given_warnings.add(message)
        warnings.warn(ValueChangedWarning(message), stacklevel=1)


def warn_of_changes(subject: str, paths: Iterable[str]) -> None:
    """Warn of each path by itself, so that a filter for an intended mask hides no other change."""
    first_by_field: dict[str, str] = {}
    try:
        for path in paths:
            first_by_field.setdefault(re.sub(r"\[.*?\]", "", path), path)
    except Exception as error:  # noqa: BLE001 - comparing runs the application's properties and its __eq__
        warn_of_failure(subject, error)
    for path in first_by_field.values():
        message = f"{subject}{path} arrives with another value, because a serializer or a validator changes it"
        warnings.warn(ValueChangedWarning(message), stacklevel=1)


def warn_of_failure(subject: str, error: Exception) -> None:
    """Warn that a value could not be read back.

    This never raises, because the receiver reports invalid values, and a validator may work only there.
    """
    path = getattr(error, "path", "")
    try:
        warnings.warn(ValueChangedWarning(f"{subject}{path} could not be read back by its sender"), stacklevel=1)
    except ValueChangedWarning as warning:
        log.warning("%s", warning)
