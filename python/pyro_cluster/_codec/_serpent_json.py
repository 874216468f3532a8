"""Reads the serpent text of lists and dicts with the JSON parser, which is many times faster than Python's own.

Go servers, stock servers and events send serpent. Data that JSON has too differs from it only in its quotes and words.
"""

from __future__ import annotations

import ast
import json
import re
from typing import Any

_HEADER = b"# serpent utf-8 python3.2\n"
# The closing quote is optional. Otherwise each quote in an open string would begin another search to the end.
_STRING = re.compile(r"""('(?:[^'\\]++|\\.)*+'?|"(?:[^"\\]++|\\.)*+"?)""", re.DOTALL)
# With only this between its strings, a text that is valid JSON means the same in Python.
_SYNTAX = re.compile(r"(?:[-+.0-9e,:\[\]{}' ]++|True|False|None)*+")


def parse(payload: bytes) -> list[Any] | dict[str, Any] | None:
    """Return what ``serpent.loads`` would. Return None for damaged text, many escapes, and data that JSON lacks."""
    if payload[: len(_HEADER) + 1] not in (_HEADER + b"[", _HEADER + b"{"):
        return None
    try:
        text = str(payload[len(_HEADER) :], "utf-8")
        if 2 * (text.count("\\") + text.count('"')) > text.count(","):
            return None  # Converting so many escapes would take longer than Python's parser does.
        parts = _STRING.split(text)
        syntax = "'".join(parts[::2])
        if not _SYNTAX.fullmatch(syntax):
            return None
        parts[::2] = syntax.replace("True", "true").replace("False", "false").replace("None", "null").split("'")
        parts[1::2] = [
            json.dumps(ast.literal_eval(each), ensure_ascii=False)
            if "\\" in each or '"' in each
            else each.replace("'", '"')
            for each in parts[1::2]
        ]
        value: list[Any] | dict[str, Any] = json.loads("".join(parts))
    except ValueError, SyntaxError, RecursionError:
        return None
    return value
