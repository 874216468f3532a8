"""Writes a relative Windows path with slashes where the hint names a path, so that it keeps its parts on Linux.

pydantic dumps a whole model at once, and does not tell which hint a path has had. So there are two steps: the dump
notes the texts that it makes of such paths, and a walk along the shape then replaces those that have the hint.
"""

from __future__ import annotations

from typing import Any

from ._containers import Entries
from ._plain import WINDOWS_PATHS
from ._shape import Shape, Step, Writing
from ._unions import Union, narrowed


class WindowsPaths:
    """The relative Windows paths within one value."""

    def __init__(self) -> None:
        self._texts: dict[int, str] = {}

    def dump(self, shape: Shape, value: object, writing: Writing) -> Any:
        """Return the plain data of the value, in which the paths still have backslashes."""
        token = WINDOWS_PATHS.set(self._texts)
        try:
            return shape.dump(value, writing)
        finally:
            WINDOWS_PATHS.reset(token)

    def with_slashes(self, shape: Shape, data: Any) -> Any:
        """Return the data from dump() as it is to travel."""
        return self._replace(None, shape, data) if self._texts else data

    def _replace(self, step: Step, shape: Shape, data: Any) -> Any:
        if not shape.has_paths:
            return data
        shape = narrowed(shape, _alternative_with_paths, data)
        if shape.is_path:
            return data.replace("\\", "/") if id(data) in self._texts else data
        if isinstance(shape, Entries) and isinstance(data, dict):
            with_new_keys = {self._replace(None, shape.key, key): item for key, item in data.items()}
            keys_stay_distinct = len(with_new_keys) == len(data)
            if keys_stay_distinct:
                data = with_new_keys
        return shape.map(data, self._replace)


def dump_with_slashes(shape: Shape, value: object, writing: Writing) -> Any:
    """Dump a value, and write its relative Windows paths with slashes."""
    paths = WindowsPaths()
    return paths.with_slashes(shape, paths.dump(shape, value, writing))


def _alternative_with_paths(union: Union, data: Any) -> Shape | None:
    return next((each for each in union.candidates(data) if each.has_paths), None)
