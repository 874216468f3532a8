"""Versions of a record class, and a shop that keeps such records. This module also runs with released packages."""

import contextlib
import itertools
import sys
import types
from typing import NamedTuple

import pyro_cluster as pc

MODULE = "versioned_shop"

# How each kind of class begins. The base class, if any, replaces BASE.
_HEADS = {
    "plain": "class NAME(BASE):",
    "plain slots": "class NAME(BASE):",
    "dataclass": "@dataclass\nclass NAME(BASE):",
    "frozen": "@dataclass(frozen=True)\nclass NAME(BASE):",
    "slots": "@dataclass(slots=True)\nclass NAME(BASE):",
    "frozen slots": "@dataclass(frozen=True, slots=True)\nclass NAME(BASE):",
    "attrs": "@attrs.define\nclass NAME(BASE):",
    "attrs with dict": "@attrs.define(slots=False)\nclass NAME(BASE):",
    "named tuple": "class NAME(typing.NamedTuple):",
    "pydantic": "class NAME(BASE):",
    "struct": "class NAME(BASE):",
}
_ROOTS = {"pydantic": "pydantic.BaseModel", "struct": "msgspec.Struct"}
KINDS = list(_HEADS)

DEFAULTS = {"number": -1, "balance": -2, "tags": None, "limit": -4, "cents": -5, "serial": -6, "_held": -7}
RENAMES = {"cents": "balance", "serial": "number"}


class Version(NamedTuple):
    """All fields have defaults, since that is where a wrong load raises no error."""

    kind: str
    inherited: tuple = ("number",)
    own: tuple = ("balance", "tags")

    @property
    def fields(self):
        return self.inherited + self.own

    def source(self):
        if self.kind == "named tuple":  # it cannot inherit fields
            return self._class("Account", "", self.fields)
        base = self._class("Base", _ROOTS.get(self.kind, "object"), self.inherited)
        return base + self._class("Account", "Base", self.own)

    def _class(self, name, base, fields):
        head = _HEADS[self.kind].replace("NAME", name).replace("BASE", base)
        if not self.kind.startswith("plain"):
            return "\n    ".join([head, "pass", *(f"{field}: object = {DEFAULTS[field]}" for field in fields)]) + "\n"
        if self.kind == "plain":
            body = [f"{field} = {DEFAULTS[field]}" for field in fields]
        else:
            body = [f"__slots__ = {fields}"]
        parameters = "".join(f"{field}={DEFAULTS[field]}, " for field in fields)
        body += [f"def __init__(self, {parameters}**inherited):", "    super().__init__(**inherited)"]
        body += [f"    self.{field} = {field}" for field in fields]
        return "\n    ".join([head, *body]) + "\n"


CHANGES = {
    "none": {},
    "added": {"own": ("balance", "tags", "limit")},
    "inserted": {"own": ("limit", "balance", "tags")},
    "removed": {"own": ("tags",)},
    "last removed": {"own": ("balance",)},
    "renamed": {"own": ("cents", "tags")},
    "swapped": {"own": ("tags", "balance")},
    "added to the base": {"inherited": ("number", "limit")},
    "removed from the base": {"inherited": ()},
    "renamed in the base": {"inherited": ("serial",)},
    "private attribute": {"own": ("balance", "tags", "_held")},
}


def upgrades(kind):
    """Return the versions that may follow the first one of a kind, each with the name of its change."""
    return [
        (change, Version(new_kind, **fields))
        for new_kind, (change, fields) in itertools.product(KINDS, CHANGES.items())
        if (new_kind, change) != ("named tuple", "private attribute")  # Python forbids it
    ]


_SHOP = """
class Shop:
    def __init__(self, mapping):
        self.accounts = mapping()
"""

_modules = {}


def define(source):
    """Run source as the module of the application, in place of its earlier version."""
    if source not in _modules:
        module = sys.modules[MODULE] = types.ModuleType(MODULE)
        imports = "import attrs, msgspec, pydantic, typing, pyro_cluster as pc\nfrom dataclasses import *\n"
        exec(imports + _SHOP + source, vars(module))  # noqa: S102
        _modules[source] = module
    sys.modules[MODULE] = _modules[source]
    return _modules[source]


def values(key):
    """Return the fields of the record with a key, no two of them equal."""
    return {name: 100 * key + position for position, name in enumerate(DEFAULTS)} | {"tags": [key]}


def new_record(*args, **fields):
    """Return a record of the version that was defined last."""
    return sys.modules[MODULE].Account(*args, **fields)


def add_record(shop, version, key):
    """Store a new record, and return its values."""
    given = {name: value for name, value in values(key).items() if name in version.fields and name != "_held"}
    shop.accounts[key] = new_record(**given)
    return given


def mapping_named(name):
    return dict if name == "dict" else pc.Table


class Server:
    """The state of a server that runs one version, with today's package or a released one."""

    def __init__(self, source, mapping):
        self._source = source
        self._shop = define(source).Shop(mapping_named(mapping))
        with contextlib.suppress(ImportError):
            from pyro_cluster._state._replica_state import ReplicaState

            self.state = ReplicaState("shop", self._shop)
            return
        from pyro_cluster._state import StateCodec  # release 0.3

        self.state, self._codec = None, StateCodec(self._shop)

    def load(self, saved):
        define(self._source)
        if self.state:
            self.state.load(saved)
        else:
            self._shop = self._codec.load(saved)
        return self

    def call(self, function):
        define(self._source)
        return self.state.call(function, False) if self.state else function(self._shop)

    def dump(self):
        define(self._source)
        return self.state.dump() if self.state else self._codec.dump(self._shop)


def first_state(kind, mapping):
    """Return a state of the first version of a kind, with the records 1 and 2."""
    version = Version(kind)
    server = Server(version.source(), mapping)
    server.call(lambda shop: [add_record(shop, version, key) for key in (1, 2)])
    return server.dump()
