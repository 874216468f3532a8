"""Confirms by value that a record has changed, and names the attribute. It compares throwaway copies."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._storing._allowlist import is_record_class
from .._storing._pickling import Loaded, Pickle
from .._upgrading._classes import examine, held_values
from ._caches import differs

_MISSING = object()
_WHOLE = ""


def try_pickle(pickle: Callable[..., Pickle], *arguments: object) -> bytes | None:
    try:
        return pickle(*arguments).data
    except Exception:  # noqa: BLE001 - __reduce__ and __getstate__ may raise anything
        return None


def changed_attribute(
    value: object, load_saved: Callable[[], Any], pickle: Callable[[object], Pickle], load: Callable[[bytes], Loaded]
) -> str | None:
    """Return a dot and the name of an attribute that has changed, or "" if it is none of them, or else None.

    Two copies of the saved value, from before and after that of ``value``, show what differs each time, like a timestamp.
    """
    try:
        saved = load_saved()
        before = load(pickle(saved).data).value
    except Exception:  # noqa: BLE001 - the next write reports that
        return None
    try:
        now = load(pickle(value).data).value
    except Exception:  # noqa: BLE001 - the saved value has no such fault
        return _WHOLE

    def differing(one: object, other: object, names: list[str]) -> list[str]:
        ones, others = _parts(one), _parts(other)
        pairs = {name: (ones.get(name, _MISSING), others.get(name, _MISSING)) for name in names}
        return [
            name
            for name, (old, new) in pairs.items()
            if not _has_same_pickle(old, new, pickle) and differs(old, new, (one, other) if name else ())
        ]

    names = differing(before, now, list(_parts(before) | _parts(now)))
    if names := differing(saved, now, names):
        unstable = differing(before, load(pickle(load_saved()).data).value, names)
        names = [name for name in names if name not in unstable]
    return names[0] and f".{names[0]}" if names else None


def _has_same_pickle(one: object, other: object, pickle: Callable[[object], Pickle]) -> bool:
    pickled = try_pickle(pickle, one)  # This is many times as fast as a comparison by value.
    return pickled is not None and pickled == try_pickle(pickle, other)


def _parts(record: Any) -> dict[str, Any]:
    """Return the attributes, and then the record itself unless they are all that it holds."""
    cls: Any = type(record)
    if not is_record_class(type(record)):
        return {_WHOLE: record}
    held = held_values(record)
    has_only_attributes = examine(cls).kind in ("object", "dataclass", "attrs", "pydantic")
    return held if held and has_only_attributes and cls.__reduce__ is object.__reduce__ else held | {_WHOLE: record}
