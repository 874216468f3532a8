"""Durations as the command line reads them."""

from __future__ import annotations

import re

_UNITS = {
    name: seconds
    for seconds, names in {
        1e-9: "ns",
        1e-6: "us \u00b5s \u03bcs",
        1e-3: "ms",
        1: "s sec secs second seconds",
        60: "m min mins minute minutes",
        3600: "h hr hrs hour hours",
        86400: "d day days",
        604800: "w week weeks",
    }.items()
    for name in names.split()
}
_PART = re.compile(r"((?:[0-9]+(?:_[0-9]+)*(?:\.[0-9]*)?|\.[0-9]+)(?:e[+-]?[0-9]{1,2})?)\s*([^\W\d_]+)\s*")


def parse_duration(text: str) -> float | None:
    """Return the seconds in a text such as ``1m30s`` or ``5 min``, or None. ``M`` could mean months, and is refused."""
    parts = _PART.findall(text)
    if not parts or _PART.sub("", text.removeprefix("+")):
        return None
    if any(unit == "M" or unit.lower() not in _UNITS for _, unit in parts):
        return None
    return sum(float(number) * _UNITS[unit.lower()] for number, unit in parts)
