"""Applies what a model does only for JSON, such as masking a number, to a dump in pydantic's mode for Python.

A dump in the mode for JSON would also change durations, bytes and keys. So it is laid over the usual dump, and replaces
only what the application has changed.

The call fails if pydantic cannot dump such a model as JSON. Bytes that are not valid text need ``ser_json_bytes``.
"""

from __future__ import annotations

import collections
import contextlib
import functools
import sys
from collections.abc import Callable, Mapping
from typing import Any

from ._instances import records_within


def has_json_serializer(schema: Any) -> bool:
    """Report whether a core schema has a custom serializer that may treat JSON differently."""
    if isinstance(schema, list | tuple):
        return any(map(has_json_serializer, schema))
    if not isinstance(schema, Mapping):  # the schema of a class that is not built yet is no dict
        return False
    function = schema.get("function")
    is_applications = callable(function) and not str(getattr(function, "__module__", "")).startswith("pydantic")
    if is_applications and (schema.get("info_arg") or schema.get("when_used", "").startswith("json")):
        return True
    return any(map(has_json_serializer, schema.values()))


@functools.lru_cache(maxsize=1024)
def _class_has_json_serializer(cls: Any) -> bool:
    return has_json_serializer(getattr(cls, "__pydantic_core_schema__", None))


def has_masking_model(value: object) -> bool:
    return any(map(_class_has_json_serializer, set(map(type, records_within(value)))))


def is_unmasked(usual: object, in_json: object) -> bool:
    # Bytes that are not UTF-8 raise ValueError. The application must then have written their JSON form.
    with contextlib.suppress(ValueError):
        return bool(_jsonable(usual) == in_json)
    return False


def overlaid(usual: Any, in_json: Any, stays: Callable[[Any, Any], bool]) -> Any:
    """Return the JSON dump, but with the Python dump's keys, and with its values wherever ``stays`` returns true."""
    if isinstance(usual, dict) and isinstance(in_json, dict):
        keys = {next(iter(_jsonable({key: None}))) if type(key) is not str else key: key for key in usual}
        return {
            keys.get(text, text): overlaid(usual[keys[text]], item, stays) if text in keys else item
            for text, item in in_json.items()
        }
    is_sequence = isinstance(usual, list | tuple | collections.deque) and isinstance(in_json, list)
    if is_sequence and len(usual) == len(in_json):
        return [overlaid(*pair, stays) for pair in zip(usual, in_json, strict=True)]
    return usual if stays(usual, in_json) else in_json


def _jsonable(value: object) -> Any:
    return sys.modules["pydantic_core"].to_jsonable_python(value, fallback=repr)
