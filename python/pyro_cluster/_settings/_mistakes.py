"""Finds the variable that was probably meant to switch a guard on."""

from __future__ import annotations

import difflib
import os

from ._credentials import trim

TLS_CA = "PCLUSTER_TLS_CA"

# This allows a letter or two to differ. It keeps the nodes' PCLUSTER_TLS apart from PCLUSTER_TLS_CA.
_MIN_SIMILARITY = 0.9


def _resembles(name: str, variable: str) -> bool:
    """Report whether a name is the variable with a typo, or with a suffix such as _FILE."""
    name = name.upper()
    if name.startswith(variable):
        return True
    matcher = difflib.SequenceMatcher(None, name, variable)
    return matcher.quick_ratio() >= _MIN_SIMILARITY and matcher.ratio() >= _MIN_SIMILARITY


def mistake_in(variable: str) -> str | None:
    """Say what is wrong if a variable is empty, or is set only under a similar name."""
    if variable in os.environ:
        return None if trim(os.environ[variable]) else f"{variable} is empty"
    for name in sorted(os.environ):
        if _resembles(name, variable):
            return f"{name} sets nothing: did you mean {variable}?"
    return None
