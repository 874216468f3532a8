"""Tells rounding from a change. Repeatable code, such as normalizing a vector, may move a float a little."""

from __future__ import annotations

import math
import sys
from typing import Any

_UNITS_IN_THE_LAST_PLACE = 4


def differs_only_by_rounding(sent: Any, arrived: Any) -> bool:
    """Report whether two floats, or two arrays, series or data frames with floats, are nearly equal."""
    kind = type(sent)
    if kind is type(arrived) is float:
        return abs(sent - arrived) <= _UNITS_IN_THE_LAST_PLACE * math.ulp(sent) < math.inf
    numpy, pandas = sys.modules.get("numpy"), sys.modules.get("pandas")
    if numpy is None:
        return False
    if isinstance(sent, numpy.inexact):  # It arrives as a built-in number.
        return isinstance(arrived, float | complex | numpy.inexact) and _are_close(sent, arrived)
    if kind is not type(arrived):
        return False
    if kind is numpy.ndarray:
        return bool((sent.dtype, sent.shape) == (arrived.dtype, arrived.shape)) and _are_close(sent, arrived)
    if pandas and isinstance(sent, pandas.Series):
        has_same_form = sent.dtype == arrived.dtype and sent.index.equals(arrived.index)
        return bool(has_same_form and (sent.equals(arrived) or _are_close(sent.to_numpy(), arrived.to_numpy())))
    if pandas and isinstance(sent, pandas.DataFrame) and sent.columns.equals(arrived.columns):
        columns = zip(sent.items(), arrived.items(), strict=True)
        return not sent.empty and all(differs_only_by_rounding(first, second) for (_, first), (_, second) in columns)
    return False


def _are_close(sent: Any, arrived: Any) -> bool:
    """Compare each number in the units of the sent dtype."""
    numpy = sys.modules["numpy"]
    if not numpy.issubdtype(sent.dtype, numpy.inexact):
        return False
    with numpy.errstate(all="ignore"):
        limit = _UNITS_IN_THE_LAST_PLACE * numpy.spacing(abs(sent))
        is_near = (abs(sent - arrived) <= limit) & numpy.isfinite(limit)
        return bool(numpy.all(is_near | (sent == arrived) | (numpy.isnan(sent) & numpy.isnan(arrived))))
