"""Lists the classes that the hints of parameters contain."""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Iterable, Mapping

from ._shapes._leaves import Choice, Leaf
from ._shapes._shape import Instance, Shape
from ._signature import Signature

# These classes of pydantic stand for others, of which the method gets an instance.
_STAND_INS: dict[str, list[type]] = {
    **{f"{kind}Date": [datetime.date] for kind in ("Past", "Future")},
    **{f"{kind}Datetime": [datetime.datetime] for kind in ("Past", "Future", "Aware", "Naive")},
    "IPvAnyAddress": [ipaddress.IPv4Address, ipaddress.IPv6Address],
    "IPvAnyInterface": [ipaddress.IPv4Interface, ipaddress.IPv6Interface],
    "IPvAnyNetwork": [ipaddress.IPv4Network, ipaddress.IPv6Network],
}


def parameter_classes(signatures: Mapping[tuple[str, str], Signature]) -> dict[type, str]:
    """Return the classes without parts, at any depth of a hint, each with words for the first parameter that has it."""
    found: dict[type, str] = {}
    for (method, member), signature in signatures.items():
        for name, hint in signature._parameters.by_name.items():
            where = f"the setter of {member}" if method == "__setattr__" else f"the parameter {name} of {member}()"
            for shape in hint._shape.reachable:
                for cls in _classes_of(shape):
                    found.setdefault(cls, where)
    return found


def _classes_of(shape: Shape) -> Iterable[type]:
    if isinstance(shape, Choice):
        return map(type, shape.values)
    if isinstance(shape, Instance) and getattr(shape.cls, "__module__", "").startswith("pydantic."):
        return _STAND_INS.get(getattr(shape.cls, "__name__", ""), ())
    return [shape.cls] if isinstance(shape, Leaf) else ()
