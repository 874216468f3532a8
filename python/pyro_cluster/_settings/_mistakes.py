"""Refuses the variable that was probably meant to switch TLS on."""

from __future__ import annotations

import difflib
import os

from .._io._runtime import log
from ._credentials import trim

TLS_CA = "PCLUSTER_TLS_CA"

# This allows a letter or two to differ. It keeps the nodes' PCLUSTER_TLS apart from PCLUSTER_TLS_CA.
_MIN_SIMILARITY = 0.9


def _resembles(name: str, variable: str) -> bool:
    """Report whether a name is the variable with a typo, or with a suffix such as _FILE."""
    name = name.upper()
    if name.startswith(variable):
        return True
    if name[:1] != variable[0]:  # CLUSTER_TLS_CA is as likely to be another program's.
        return False
    matcher = difflib.SequenceMatcher(None, name, variable)
    return matcher.quick_ratio() >= _MIN_SIMILARITY and matcher.ratio() >= _MIN_SIMILARITY


def check_lack_of_tls(effect: str) -> None:
    """Raise ValueError if TLS is off because the variable of the CA is misspelt, and warn if that is empty.

    An empty value is how one overrides the variable.
    """
    if TLS_CA in os.environ:
        if not trim(os.environ[TLS_CA]):
            log.warning("%s: %s is empty", effect, TLS_CA)
        return
    for name, value in sorted(os.environ.items()):
        if value and _resembles(name, TLS_CA):
            raise ValueError(f"{name} sets nothing: did you mean {TLS_CA}? Unset it if you intend that {effect}")
