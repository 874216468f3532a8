"""Tells the classes of libraries from those of the application.

A *library* is the standard library outside ``builtins``, or an installed distribution other than this package's and the
served class's. A server exposes no method that its class inherits from a library, and keeps the attributes of a
library's exception to itself.
"""

from __future__ import annotations

import builtins
import contextlib
import functools
import json
import os
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple


class _Source(NamedTuple):
    """Where a module was imported from."""

    root: Path  # the directory on the import path
    package: str  # the outermost package that is no namespace, such as google.protobuf
    file: Path  # a file of that package, by which its distribution is found

    @property
    def is_in_site_packages(self) -> bool:
        return not {"site-packages", "dist-packages"}.isdisjoint(self.root.parts)


class Libraries:
    """Decides for one served class. ``own_packages`` names the packages that count as the application's in any case."""

    def __init__(self, served: type, own_packages: Iterable[str] = ()) -> None:
        self._served = served
        self._own_prefixes = tuple(f"{name}." for name in ("pyro_cluster", "__main__", *_checked(own_packages)))
        self._by_module: dict[str, bool] = {}

    def define(self, cls: type) -> bool:
        """Report whether a class is a library's."""
        if cls is self._served:
            return False
        module = str(cls.__module__)
        if module == "builtins":  # The class of an extension has this module too, unless it names another one.
            return vars(builtins).get(cls.__name__) is not cls
        if module not in self._by_module:
            self._by_module[module] = self._is_library(module)
        return self._by_module[module]

    def _is_library(self, module: str) -> bool:
        if f"{module}.".startswith(self._own_prefixes):
            return False
        source = _source_of(module)
        if _is_standard(module, source):
            return True
        if module == self._served.__module__:
            return False
        if source is None:  # A module without a file was made by the program. An extension may invent a module's name.
            return module not in sys.modules
        return _is_of_another_distribution(source, _source_of(self._served.__module__))


def _checked(own_packages: Iterable[str]) -> list[str]:
    problem = f"own_packages is {own_packages!r}: want a list of the names by which packages are imported"
    if isinstance(own_packages, str) or not isinstance(own_packages, Iterable):
        raise TypeError(problem)
    names = list(own_packages)
    if not all(isinstance(name, str) for name in names):
        raise TypeError(problem)
    if not all(part.isidentifier() for name in names for part in name.split(".")):
        raise ValueError(problem)
    return names


def _source_of(module: str) -> _Source | None:
    loaded = sys.modules.get(module)
    name = getattr(getattr(loaded, "__spec__", None), "name", module)  # These differ after python -m shop.server.
    parts = name.split(".")
    for depth in range(1, len(parts) + 1):
        package = ".".join(parts[:depth])
        found = loaded if package == name else sys.modules.get(package)
        if isinstance(file := getattr(found, "__file__", None), str):
            path = Path(os.path.abspath(file))
            levels = depth if hasattr(found, "__path__") else depth - 1
            return _Source(path.parents[min(levels, len(path.parents) - 1)], package, path)
    return None


def _is_standard(module: str, source: _Source | None) -> bool:
    """The name alone does not tell, since an application may have a ``calendar.py`` of its own."""
    if module.partition(".")[0] not in sys.stdlib_module_names:
        return False
    return source is None or source.root.is_relative_to(Path(os.__file__).parent) or source.root.name == "DLLs"


def _is_of_another_distribution(source: _Source, served: _Source | None) -> bool:
    """The cheap rules come first, so that most servers never read the metadata of a distribution."""
    if served is None:
        return source.is_in_site_packages or _distribution_of(source) is not None
    if source.package == served.package:
        return False
    if source.is_in_site_packages:
        own = _record_of(served) if served.root == source.root else None
        return own is None or not _lists(own, source)
    if source.root == served.root and _record_of(source) is None:
        return False
    return _distribution_of(source) not in (None, _distribution_of(served))


def _distribution_of(source: _Source) -> Path | None:
    """Return a path that stands for the distribution of a package, or None if it is not installed."""
    if record := _record_of(source):  # outside site-packages too, as after pip install --target
        return record
    projects = _editable_projects()
    return next((parent for parent in source.file.resolve().parents if parent in projects), None)


@functools.cache
def _record_of(source: _Source) -> Path | None:
    """Return the list of files of the distribution that has installed a package."""
    # A distribution is usually named after its package, so the first list is the only one that is read.
    likely = source.package.replace(".", "_").lower()
    records = sorted(source.root.glob("*.dist-info/RECORD"), key=lambda each: likely not in each.parent.name.lower())
    return next((record for record in records if _lists(record, source)), None)


def _lists(record: Path, source: _Source) -> bool:
    entry = source.file.relative_to(source.root).as_posix()
    try:
        return f"\n{entry}," in "\n" + record.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return False


@functools.cache
def _editable_projects() -> frozenset[Path]:
    """Return the directories of the projects that are installed with ``pip install --editable`` (PEP 610)."""
    from urllib.parse import urlsplit
    from urllib.request import url2pathname  # This import is slow, and few programs come here.

    projects = set()
    for directory in sys.path:
        for file in Path(directory).glob("*.dist-info/direct_url.json"):
            with contextlib.suppress(OSError, ValueError, LookupError, TypeError):
                origin = json.loads(file.read_bytes())
                if origin["dir_info"]["editable"]:
                    projects.add(Path(url2pathname(urlsplit(origin["url"]).path)).resolve())
    return frozenset(projects)
