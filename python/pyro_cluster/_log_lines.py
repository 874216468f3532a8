"""Keeps the text of peers, such as a job's id or an argument in an error, from forging lines in this package's logs."""

from __future__ import annotations

import logging
import re
import traceback

_LOGGERS = "pyro_cluster", "pyro_cluster.serve", "pyro_cluster.typed", "pyro_cluster.work"
# Control characters except the tab, and those that begin a line or change the direction of text.
_UNSAFE = re.compile(r"[\x00-\x08\n-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")


def install() -> None:
    for name in _LOGGERS:  # A logger's filter does not apply to its children.
        logging.getLogger(name).addFilter(_make_safe)


def _make_safe(record: logging.LogRecord) -> bool:
    """Change a record only if it is unsafe, so that handlers can still group the others by their templates."""
    try:
        message = record.getMessage()
    except Exception:  # noqa: BLE001 - an argument's __str__ has raised, which the handler will report
        return True
    if _UNSAFE.search(message):
        record.msg, record.args = _escaped(message), ()

    if record.exc_info and record.exc_info[1] is not None:
        parts = traceback.format_exception(*record.exc_info)
        if (safe := list(map(_safe_part, parts))) != parts:
            record.exc_text = "".join(safe).removesuffix("\n")  # A formatter takes this in place of exc_info.
    return True


def _safe_part(part: str) -> str:
    """Escape a part of a traceback. The further lines of an exception's message are indented, and so stay readable."""
    is_message = not part.startswith((" ", "\n"))  # Frames begin with a space, and the links of a chain with a break.
    lines = part.removesuffix("\n").split("\n")
    return ("\n    " if is_message else "\n").join(map(_escaped, lines)) + "\n"


def _escaped(text: str) -> str:
    return _UNSAFE.sub(lambda found: ascii(found[0])[1:-1], text)
