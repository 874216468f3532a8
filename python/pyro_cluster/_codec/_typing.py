"""The modes in which the type hints of a class apply."""

from __future__ import annotations

import enum

OPT_OUT = "mark the class with @pc.typed(False) to keep Pyro's rules"
"""The remedy for whatever a class without a decorator cannot do."""


class Typing(enum.IntEnum):
    OFF = 0
    """``@pc.typed(False)``, or a proxy without a class. Values travel by Pyro's rules. Only this member is false."""
    STRICT = 1
    """``@pc.typed``. Every value travels in its wire form, and is checked."""
    IMPLICIT = 2
    """No decorator. A value travels by Pyro's rules if it then arrives equal, and otherwise as its hint says."""
    BUILTIN = 3
    """Like IMPLICIT, for a result whose hint names only built-in types. It is decoded by Pyro's rules first."""
