"""The mark that a decorator such as ``@pc.atomic`` puts on a class and its subclasses."""

from __future__ import annotations

import contextlib
import weakref


class ClassMark:
    """Marks a class by an attribute, since ``dataclass(slots=True)`` and attrs replace it by a copy that has those.

    The attribute's name has double underscores, so neither states nor the libraries of records take it for a field.
    """

    def __init__(self, name: str) -> None:
        self._attribute = f"__pyro_cluster_{name}__"
        self._classes = weakref.WeakSet[type]()  # This also has the classes that cannot get the attribute.

    def put_on(self, cls: type) -> None:
        self._classes.add(cls)
        is_protocol = vars(cls).get("_is_protocol", False)
        if is_protocol:  # The attribute would become a member that each implementation needs.
            return
        with contextlib.suppress(Exception):  # An extension's class is immutable, and a metaclass may raise anything.
            setattr(cls, self._attribute, True)

    def is_on(self, cls: type) -> bool:
        return any(map(self.is_own, cls.__mro__))

    def is_own(self, cls: type) -> bool:
        """Report whether the class itself is marked, and not only a base."""
        return self._attribute in vars(cls) or cls in self._classes
