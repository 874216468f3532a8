"""Decides whether a check that has failed refuses the state, or only gives a note."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable
from pickle import UnpicklingError

from .._storing._allowlist import AllowList
from .._storing._pickling import Name
from ._classes import examine
from ._comparison import declared_difference

_PLATFORM = sys.stdlib_module_names | {"pyro_cluster"}
_NOTES_PER_CLASS = 4  # Some problems quote a value, and so differ for each record.


class ApparentRename(UnpicklingError):
    """An attribute has vanished and another has appeared. That is refused in the class of a library too."""


class Refusals:
    """The refusals of one server. ``declared`` is the argument ``tolerate`` of ``serve``."""

    def __init__(self, allowed: AllowList, declared: Iterable[type]) -> None:
        self._allowed = allowed
        self.declared = _classes_in(declared)
        self._problems: dict[type, set[str]] = {}
        self.notes: list[str] = []
        """What would have been refused. These notes last as long as the server runs."""
        self.scanned_tables: set[tuple[str, str]] = set()
        """The attributes whose table fits their changed hint, each with the old hint."""
        self.writer_has_hints = True
        """Whether the latest writer of the state has recorded hints. Stored data: releases up to 0.10 do not."""
        self.unfit: dict[type, set[str]] = {}
        """The fields whose changed hint was excused for that reason."""

    def is_internal(self, cls: type) -> bool:
        """Report whether only a library answers for the attributes of a class, so that its users cannot mend them."""
        examined = examine(cls)
        declares_fields = bool(examined.fields) or examined.kind == "enum"
        return not (declares_fields or self._allowed.names(cls) or self._allowed.owns(cls))

    def refuse(self, cls: type, error: Exception, has_served: bool = False) -> None:
        """Raise the error of a check, unless the class only gets a note.

        An unchanged program must load its state. So the class of a library is excused if it ``has_served`` as it is
        today, or if it comes with Python or with this package.
        """
        if cls not in self.declared:
            if not self.is_internal(cls) or isinstance(error, ApparentRename):
                raise error
            if not has_served and cls.__module__.partition(".")[0] not in _PLATFORM:
                raise UnpicklingError(
                    f"{error}. If {cls.__module__}.{cls.__qualname__} is the class of a library that reads the "
                    "pickles of its other versions, name it in the argument tolerate of serve"
                ) from error
        self._note(cls, str(error))

    def refuse_hint(self, cls: type, field: str, error: Exception, has_served: bool) -> None:
        """Raise the error of a changed hint, unless this very program may have written the state without hints."""
        if field in self.unfit.get(cls, ()):
            return
        if self.writer_has_hints or not has_served:
            self.refuse(cls, error)
        else:
            self.unfit.setdefault(cls, set()).add(field)
            self.warn(str(error))

    def refuse_together(self, classes: Collection[type], error: Exception) -> None:
        """Raise an error that any of several classes may have caused, unless one of them is declared."""
        declared = [cls for cls in classes if cls in self.declared]
        if not declared:
            raise error
        self._note(declared[0], str(error))

    def last_resort(self, classes: Iterable[type]) -> str:
        """Return the end of a refusal that may be wrong, and that ``tolerate`` overrides for one of some classes."""
        checked = [cls for cls in classes if cls not in self.declared]
        if not checked:
            return ""
        names = " or ".join(cls.__qualname__ for cls in checked)
        return (
            f". As a last resort, name {names} in the argument tolerate of serve, "
            "at the risk that the next write stores missing or wrong values"
        )

    def warn(self, note: str) -> None:
        """Give a note about something that a correct program may do too."""
        if note not in self.notes:
            self.notes.append(note)

    def checking(self, cls: type, has_served: bool = False) -> _Checking:
        """Return a context that passes the UnpicklingError of a check to ``refuse``."""
        return _Checking(self, cls, has_served)

    def difference(
        self, one: object, other: object, libraries: Iterable[Name], excused: Collection[type] = ()
    ) -> str | None:
        """Describe a difference between two loads that is to be refused, and give a note for any other.

        The internals of a library may differ if ``libraries`` has a name from it. Pass the names in the stored pickle,
        since an object of any other library was made by the application's migration.
        """
        difference = declared_difference(one, other)
        if difference is None:
            return None
        packages = {module.partition(".")[0] for module, _ in libraries}
        unchecked: list[type] = []

        def is_exempt(cls: type) -> bool:
            is_stored_library = cls.__module__.partition(".")[0] in packages and self.is_internal(cls)
            if cls in self.declared or is_stored_library:
                unchecked.append(cls)
                return True
            return cls in excused

        remaining = declared_difference(one, other, is_exempt)
        if remaining is None and unchecked and not excused:
            self._note(unchecked[0], f"a stored entry does not always read the same ({difference})")
        return remaining

    def _note(self, cls: type, problem: str) -> None:
        known = self._problems.setdefault(cls, set())
        if problem in known or len(known) >= _NOTES_PER_CLASS:
            return
        known.add(problem)
        if cls in self.declared:
            self.notes.append(f"{cls.__qualname__} is accepted only because tolerate names it: {problem}")
        elif len(known) == 1:
            self.notes.append(
                f"{cls.__module__}.{cls.__qualname__} has changed since it was stored, and is loaded unchecked: "
                "make sure that its library reads the pickles of its other versions"
            )


class _Checking:
    """This surrounds several checks of each record, so it is cheaper than a ``contextlib.contextmanager``."""

    def __init__(self, refusals: Refusals, cls: type, has_served: bool) -> None:
        self._refusals, self._class, self._has_served = refusals, cls, has_served

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        if not isinstance(error, UnpicklingError):
            return False
        self._refusals.refuse(self._class, error, self._has_served)
        return True


def _classes_in(declared: Iterable[type]) -> frozenset[type]:
    if isinstance(declared, str | type) or not isinstance(declared, Iterable):
        raise TypeError(f"tolerate is {declared!r}: want a list of classes")
    classes = list(declared)
    for item in classes:
        if not isinstance(item, type):
            raise TypeError(f"tolerate has {item!r}: want a class")
    return frozenset(classes)
