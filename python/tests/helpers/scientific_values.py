"""Values of numpy and pandas that are hard to send, and the hints for frames. Importing this takes a second."""

import datetime
import decimal
import io
import re
from pathlib import Path
from typing import Annotated

import numpy as np
import pandas as pd
from pydantic import PlainSerializer, PlainValidator


def _recipe_of_the_manual():
    page = (Path(__file__).parents[3] / "docs" / "reference" / "values.md").read_text(encoding="utf-8")
    [source] = [block for block in re.findall(r"```python\n(.*?)```", page, re.DOTALL) if "Frame = " in block]
    names = {"__name__": __name__}
    exec(source, names)  # noqa: S102
    return names["Frame"]


def _from_json(value):
    return value if isinstance(value, pd.DataFrame) else pd.read_json(io.StringIO(value), orient="table")


Frame = _recipe_of_the_manual()
# The manual of 0.7 has this recipe.
JsonFrame = Annotated[
    pd.DataFrame,
    PlainValidator(_from_json),
    PlainSerializer(lambda frame: frame.to_json(orient="table", double_precision=15)),
]

SALES = pd.DataFrame({"shop": ["a", "a"], "year": [2025, 2026], "sum": [1.5, 2.5]})
CHANGED_BY_JSON = {
    "numbered columns": pd.DataFrame(np.eye(2)),
    "pivot": SALES.pivot(index="shop", columns="year", values="sum"),
    "infinity": pd.DataFrame({"limit": [np.inf, -np.inf, np.nan]}),
    "microseconds": pd.DataFrame({"at": pd.to_datetime(["2026-01-01 10:00:00.000900"])}),
    "large id": pd.DataFrame({"id": pd.array([2**60 + 1, None], "Int64")}),
    "small number": pd.DataFrame({"share": [1 / 3e10]}),
}
KEPT_BY_ARROW = CHANGED_BY_JSON | {
    "plain": SALES,
    "no rows": SALES[:0],
    "repeated index": pd.concat([SALES, SALES]),
    "two indexes": SALES.set_index(["shop", "year"]),
    "two levels of columns": SALES.groupby("shop").agg({"sum": ["min", "max"]}),
    "durations": pd.DataFrame({"took": pd.to_timedelta([1, None])}),
    "time series": pd.DataFrame({"rain": [1, 2]}, pd.date_range("2026", periods=2, tz="UTC")),
    "categories": pd.DataFrame({"size": pd.Categorical(["s", None], ["s", "m"], ordered=True)}),
    "objects": pd.DataFrame({"price": [decimal.Decimal("1.10")], "day": [datetime.date(2026, 1, 1)], "raw": [b"\xff"]}),
}
REFUSED_BY_ARROW = {
    "mixed column": pd.DataFrame({"code": [1, "a"]}),
    "integers as objects": pd.DataFrame({"id": [2**60 + 1, None]}, dtype=object),
    "repeated column": pd.DataFrame([[1, 2]], columns=["a", "a"]),
    "lists": pd.DataFrame({"items": [[1, 2]]}),
    "dicts": pd.DataFrame({"extra": [{"a": 1}, {"b": 2}]}),
    "complex": pd.DataFrame({"z": [1j]}),
}


class Metres(np.ndarray):
    pass


MATRIX = np.array([[1, 2], [3, 4]]).view(np.matrix)
_NANOSECOND = "2026-01-01T10:00:00.000000001"

# Each value has the hint that a user would give it.
WHOLE_WITH_HINTS = {
    "array": (np.ndarray, np.arange(6.0).reshape(2, 3).T),
    "array of times": (np.ndarray, np.array([_NANOSECOND], "M8[ns]")),
    "int64": (int, np.int64(2**60 + 1)),
    "float32": (float, np.float32(0.1)),
    "float64": (float, np.float64(0.1)),
    "bool": (bool, np.True_),
    "str": (str, np.str_("tea")),
    "datetime64": (datetime.datetime, np.datetime64("2026-01-01T10:00:00.000001", "ns")),
    "Timestamp": (datetime.datetime, pd.Timestamp("2026-01-01T10:00:00.000001")),
    "Timedelta": (datetime.timedelta, pd.Timedelta(days=1, seconds=1)),
    "frame": (Frame, CHANGED_BY_JSON["pivot"]),
}
VALUES = WHOLE_WITH_HINTS | {
    "matrix": (np.matrix, MATRIX),
    "subclass": (np.ndarray, np.ones(2).view(Metres)),
    "masked": (np.ndarray, np.ma.array([1, 2], mask=[False, True])),
    "records": (np.ndarray, np.rec.array([(1, 2.5)])),
    "array of objects": (np.ndarray, np.array([1, "a"], object)),
    "fine datetime64": (datetime.datetime, np.datetime64(_NANOSECOND)),
    "fine timedelta64": (datetime.timedelta, np.timedelta64(1001, "ns")),
    "fine Timestamp": (datetime.datetime, pd.Timestamp(_NANOSECOND)),
    "fine Timedelta": (datetime.timedelta, pd.Timedelta(1001)),
    "NaT": (datetime.datetime, pd.NaT),
    "NA": (object, pd.NA),
    "frame as JSON": (JsonFrame, CHANGED_BY_JSON["pivot"]),
    "frame as anything": (object, SALES),
    "Series": (object, SALES["sum"]),
    "Index": (object, pd.Index([1, 2])),
    "DatetimeIndex": (object, pd.date_range("2026", periods=2)),
    "Categorical": (object, pd.Categorical(["a"])),
    "nullable array": (object, pd.array([1, None])),
    "Period": (object, pd.Period("2026-01")),
    "Interval": (object, pd.Interval(1, 2)),
}


def is_alike(sent, got):
    """Report whether a value is equal and behaves alike. Without hints, a time is text and a duration is seconds."""
    if isinstance(sent, np.ndarray):
        return type(got) is type(sent) and got.dtype == sent.dtype and np.array_equal(got, sent) and got.flags.writeable
    if hasattr(sent, "equals"):
        return sent.equals(got)
    if isinstance(got, bytes | dict):
        return False
    if isinstance(sent, np.datetime64 | datetime.datetime):
        return pd.Timestamp(got).isoformat() == pd.Timestamp(sent).isoformat()
    if isinstance(sent, pd.Timedelta) and isinstance(got, float):
        return got == sent.total_seconds()
    return bool(got == sent)
