"""The classes and functions that the pickled state of a replicated object may refer to."""

from __future__ import annotations

import builtins
import enum
import functools
import importlib
import importlib.util
import pickle
import site
import sys
import sysconfig
import zoneinfo
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, TypeGuard

type Allowed = Callable[..., object] | str
"""A class, a function, or the name of a package."""

_EXCEPTIONS = [
    name for name, value in vars(builtins).items() if isinstance(value, type) and issubclass(value, Exception)
]
_PATHS = "Path PosixPath WindowsPath PurePath PurePosixPath PureWindowsPath"

# By module, as pickles name them. Stored data: Python 3.13 and numpy 2 moved some, so those are here twice.
_STANDARD = {
    "builtins": "bool bytearray bytes complex dict float frozendict frozenset int list range set slice str tuple "
    + " ".join(_EXCEPTIONS),
    "array": "array _array_reconstructor",
    "collections": "ChainMap Counter OrderedDict UserDict UserList UserString defaultdict deque",
    "datetime": "date datetime time timedelta timezone",
    "decimal": "Decimal",
    "fractions": "Fraction",
    "functools": "partial",
    "ipaddress": "IPv4Address IPv4Interface IPv4Network IPv6Address IPv6Interface IPv6Network",
    "itertools": "count",
    "logging": "getLogger",
    "pathlib": _PATHS,
    "pathlib._local": _PATHS,
    "random": "Random",
    "re": "_compile",
    "time": "struct_time",
    "types": "SimpleNamespace",
    "uuid": "UUID SafeUUID",
    "zoneinfo": "ZoneInfo",
    "msgspec._utils": "rebuild",  # for a Struct with keyword-only fields
    "numpy": "dtype ndarray",
    "numpy.core.multiarray": "_reconstruct scalar",
    "numpy._core.multiarray": "_reconstruct scalar",
    "numpy.core.numeric": "_frombuffer",
    "numpy._core.numeric": "_frombuffer",
    "pydantic.networks": "AnyHttpUrl AnyUrl HttpUrl NameEmail",
    "pydantic.types": "ByteSize SecretBytes SecretStr",
    "pydantic_core._pydantic_core": "MultiHostUrl TzInfo Url",
    "Pyro5.core": "URI",
    "pyro_cluster": "Table Table._numbered",
}
_STANDARD_NAMES = frozenset((module, name) for module, names in _STANDARD.items() for name in names.split())

# Stored data: pickles of release 0.3 name these modules for Change, Holder and Event.
_MOVED = {f"pyro_cluster.{name}": f"pyro_cluster._services.{name}" for name in ("_names", "_lock", "_subscribe")}
# Stored data: those of 0.4 and 0.5 name this module for the views of a table, such as the result of keys().
_MOVED["pyro_cluster._state._table"] = "pyro_cluster._state._storing._table"
sys.modules.update({old: importlib.import_module(new) for old, new in _MOVED.items()})  # for users' own pickles

# Stored data: pickles up to release 0.4 name these by their private module.
_RENAMED_ERRORS = ("NotExecuted", "OutcomeUnknown", "RemoteError")


class AllowList:
    """Resolves standard data types, the classes of the application, and what ``allow`` adds.

    The application is the package of the served class, and every module that is neither part of
    Python nor installed in site-packages.
    """

    def __init__(self, served: type, allow: Iterable[Allowed] = ()) -> None:
        self._package = served.__module__.partition(".")[0]
        self._packages: list[str] = []
        self._named: list[object] = []
        self._owned: dict[type, bool] = {}
        self._resolved: dict[tuple[str, str], Any] = {("builtins", "getattr"): _restricted_getattr}
        if isinstance(allow, str) or not isinstance(allow, Iterable):
            raise TypeError(f"allow is {allow!r}: want a list of classes, functions and names of packages")
        for item in allow:
            if isinstance(item, str):
                self._packages.append(item + ".")
            elif hasattr(item, "__qualname__"):
                self._resolved[item.__module__, item.__qualname__] = item
                self._named.append(item)
            else:
                raise TypeError(f"allow has {item!r}: want a class, a function or the name of a package")

    def resolve(self, module: str, name: str) -> Any:
        """Return what a pickle calls ``module.name``, or raise UnpicklingError."""
        module = _MOVED.get(module, module)
        if module == "pyro_cluster._errors" and name in _RENAMED_ERRORS:
            module = "pyro_cluster"
        if (module, name) not in self._resolved:
            self._resolved[module, name] = self._find(module, name)
        return self._resolved[module, name]

    def _find(self, module: str, name: str) -> Any:
        if (module, name) in _STANDARD_NAMES:
            return _import("pathlib" if module == "pathlib._local" else module, name)
        # Whether the module qualifies is decided before it is imported, since an import runs code.
        # The check of __module__ keeps out what a module has only imported.
        if self._is_listed(module):
            found = _import(module, name)
            if self._is_listed(getattr(found, "__module__", None) or ""):
                return found
        elif self._is_application(module):
            found = _import(module, name)
            if isinstance(found, type) and self._is_application(found.__module__):
                return found
        raise pickle.UnpicklingError(
            f"{module}.{name} is not on the allow-list: pass it in allow=[...] if you trust it"
        )

    def _is_listed(self, module: str) -> bool:
        return (module + ".").startswith(tuple(self._packages))

    def names(self, cls: type) -> bool:
        """Report whether ``allow`` has the class itself, and not only its package."""
        return cls in self._named

    def owns(self, cls: type) -> bool:
        """Report whether a class belongs to the application."""
        if cls not in self._owned:
            self._owned[cls] = self._is_application(cls.__module__)
        return self._owned[cls]

    def _is_application(self, module: str) -> bool:
        package = module.partition(".")[0]
        if package in ("__main__", self._package):
            return True
        spec = importlib.util.find_spec(package)
        if spec is None:
            raise ModuleNotFoundError(f"No module named {package!r}")
        places = [spec.origin] if spec.origin and spec.has_location else list(spec.submodule_search_locations or ())
        return bool(places) and not any(map(is_installed, places))


def is_standard(name: tuple[str, str]) -> bool:
    """Report whether every program may load a class or function."""
    return name in _STANDARD_NAMES or name == ("builtins", "getattr")


def is_record_class(found: object) -> TypeGuard[type]:
    """Report whether a pickle names a class whose definition may change, and not a standard type or a function."""
    return isinstance(found, type) and (found.__module__, found.__qualname__) not in _STANDARD_NAMES


def is_installed(path: str) -> bool:
    libraries = [
        sysconfig.get_path("stdlib"),
        sysconfig.get_path("platstdlib"),
        site.getusersitepackages(),
        *site.getsitepackages(),
    ]
    parents = Path(path).resolve().parents
    return any(Path(library).resolve() in parents for library in libraries) or any(
        parent.name in ("site-packages", "dist-packages", "DLLs") for parent in parents
    )


def _import(module: str, name: str) -> Any:
    return functools.reduce(getattr, name.split("."), importlib.import_module(module))


def _restricted_getattr(owner: object, name: str) -> Any:
    """Stand in for ``getattr``, by which pickles refer to members of enums and to time zones."""
    if isinstance(owner, enum.EnumMeta):
        return owner[name]
    if owner is zoneinfo.ZoneInfo and name == "_unpickle":
        return getattr(owner, name)
    raise pickle.UnpicklingError(f"the method {name} is not data: store its name")
