"""The state of a replicated object as bytes: a line of JSON, then a pickle."""

from __future__ import annotations

import contextlib
import copy
import io
import json
import pickle
import sys
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from ._allowlist import Allowed, AllowList
from ._graph import attributes, is_mutable, reachable, rebind
from ._pickling import Pickle, dumps, reducers
from ._table import Table
from ._upgrade import check_rename, layout, upgrade

_FORMAT = 1

Name = tuple[str, str]
"""The module and the qualified name of a class or function."""

Opener = Callable[[int], Table[Any, Any]]
"""Returns the table that a pickle refers to by number."""


class References(NamedTuple):
    """Lets a pickle refer to tables by number, in place of containing their entries."""

    number: Callable[[Table[Any, Any]], int]
    open: Opener


class StateCodec:
    """Saves and loads objects of the class of ``initial``, which it never modifies.

    Attributes that ``__getstate__`` omits are *local*: a loaded object gets those of ``initial``.
    Raises TypeError if ``initial`` itself does not survive that.
    """

    def __init__(self, initial: object, allow: Iterable[Allowed] = ()) -> None:
        self._initial = initial
        self._class = type(initial)
        self.module = self._class.__module__
        self.allowed = AllowList(self._class, allow)
        self._verified = b""  # the latest pickle that is known to load
        self._fields: dict[str, list[str]] = {}  # the layouts of the classes in it
        self._local: set[str] = set()
        pristine, _ = self._unpickle_object(self._pickle(initial, None).data)
        self._pristine = attributes(pristine)
        self._local = attributes(initial).keys() - self._pristine.keys()
        self._linked: set[str] = set()  # local attributes that refer to the state, and are rebound at each load
        self._shared: dict[str, str] = {}  # saved attributes, each with a local one that refers to it even then
        if self._local:
            self._find_links(pristine)
        self.discard(pristine)

    def dump(self, obj: object) -> bytes:
        """Return the state of ``obj``. Raises TypeError unless it loads again."""
        return self.dump_with(obj, None)[0]

    def dump_with(self, obj: object, tables: References | None) -> tuple[bytes, Pickle]:
        """Like ``dump``, and also return the pickle in the state."""
        pickled = self._pickle(obj, tables)
        self._check_shared(obj)
        self._check_shared(self._initial)
        header = {"format": _FORMAT, "module": self.module, "attributes": sorted(self._pristine)}
        if self._fields:
            header["fields"] = self._fields
        return json.dumps(header).encode() + b"\n" + pickled.data, pickled

    def load(self, state: bytes, open_table: Opener | None = None) -> Any:
        """Return a new object. Raises ValueError if this version of the class cannot load the state."""
        line, _, pickled = state.partition(b"\n")
        try:
            header = json.loads(line)
            version, module, known = header["format"], header["module"], header["attributes"]
        except (ValueError, TypeError, KeyError):
            raise ValueError("the state was not written by pyro_cluster.serve") from None
        if version != _FORMAT:
            raise ValueError(f"the state has format {version}: upgrade pyro_cluster on this server")
        try:
            obj, classes = self._unpickle_object(pickled, module, open_table)
            upgrade(obj, {cls: header.get("fields", {}).get(name) for name, cls in classes.items()})
            self._check_shared(obj)
            self._complete(obj, known)
        except Exception as error:
            raise self.cannot_load(error) from error
        return obj

    def cannot_load(self, error: Exception) -> ValueError:
        problem = describe(error)
        if isinstance(error, AttributeError | ImportError):
            problem += ": keep what stored objects have, give a renamed class an alias, or migrate in __setstate__"
        return ValueError(f"cannot load the state as {self._class.__qualname__}: {problem}")

    def discard(self, obj: object) -> None:
        """Give a copy stand-ins for the local attributes, so that its ``__del__`` neither closes nor misses them."""
        if hasattr(self._class, "__del__"):
            present = attributes(obj)
            for name, value in attributes(self._initial).items():
                if name not in present or (name in self._local and present[name] is value):
                    object.__setattr__(obj, name, _Withdrawn())

    def _pickle(self, obj: object, tables: References | None) -> Pickle:
        try:
            pickled = _pickle_with(obj, tables)
            if pickled.data != self._verified:
                trial, classes = self._unpickle_object(pickled.data, None, tables.open if tables else None)
                self.discard(trial)
                self._fields = {name: layout(cls) for name, cls in classes.items() if layout(cls)}
        except Exception as error:
            name = self._class.__qualname__
            where = ", ".join(f"{name}.{attribute}" for attribute in self._unsavable(obj, tables)) or name
            raise TypeError(
                f"cannot save {where}: {describe(error)}. What is not state can be left out by __getstate__"
            ) from error
        self._verified = pickled.data
        return pickled

    def unpickle(
        self, pickled: bytes, writer: str | None = None, open_table: Opener | None = None
    ) -> tuple[Any, dict[Name, Any]]:
        """Return the value in a pickle, and the classes and functions by their names there.

        ``writer`` is the module that the served class had where the pickle was written.
        """
        named = {}

        def resolve(module: str, name: str) -> Any:
            found = self.resolve((module, name), writer)
            if found is Table._numbered and open_table:
                return open_table
            if found is Table:  # it has no layout to record
                return found
            named[module, name] = found
            return found

        return _Unpickler(pickled, resolve).load(), named

    def resolve(self, name: Name, writer: str | None) -> Any:
        module, qualname = name
        # The module has another name when a script has become part of a package, or is imported.
        moved = module == writer != self.module and hasattr(sys.modules[self.module], qualname.partition(".")[0])
        return self.allowed.resolve(self.module if moved else module, qualname)

    def _unpickle_object(
        self, pickled: bytes, writer: str | None = None, open_table: Opener | None = None
    ) -> tuple[Any, dict[str, type]]:
        obj, named = self.unpickle(pickled, writer, open_table)
        if type(obj) is not self._class:
            raise pickle.UnpicklingError(f"it is an instance of {type(obj).__module__}.{type(obj).__qualname__}")
        return obj, {".".join(name): found for name, found in named.items() if isinstance(found, type)}

    def _complete(self, obj: object, known: list[str]) -> None:
        """Give a loaded object the attributes that its state cannot have.

        ``known`` are those that the writer's initial state had. If one of them is missing, a method deleted it.
        """
        initial, present = attributes(self._initial), attributes(obj)
        new = [name for name in initial if name in self._pristine and name not in present and name not in known]
        declared = initial.keys() | self._pristine.keys()
        check_rename(self._class, [name for name in known if name in present and name not in declared], new)
        memo = self._counterparts(obj)
        for name in new:
            object.__setattr__(obj, name, copy.deepcopy(initial[name], memo))
        counterparts = self._counterparts(obj)
        for name, value in initial.items():
            if name not in self._pristine and name not in present:
                object.__setattr__(obj, name, rebind(value, counterparts) if name in self._linked else value)

    def _counterparts(self, obj: object) -> dict[int, Any]:
        """Return a loaded object and its attributes, by the ids of the initial object and of its attributes."""
        present = attributes(obj)
        return {id(self._initial): obj} | {
            id(value): present[name]
            for name, value in attributes(self._initial).items()
            # A value that a copy shares, such as None or a class, stands for no attribute.
            if name in present and is_mutable(value) and value is not self._pristine.get(name, value)
        }

    def _find_links(self, pristine: object) -> None:
        """Find the local attributes that would read or change the initial object, in place of the loaded one."""
        initial, counterparts = attributes(self._initial), self._counterparts(pristine)
        singletons = reachable(pristine)
        owners = {
            key: name
            for name in initial.keys() - self._local
            for key, part in reachable(initial[name], stop=self._initial).items()
            if is_mutable(part) and key not in singletons
        }
        for name in sorted(self._local):
            rebound = rebind(initial[name], counterparts)
            if rebound is not initial[name]:
                self._linked.add(name)
            reached = reachable(rebound)
            if id(self._initial) in reached:
                raise TypeError(
                    f"{self._class.__qualname__}.{name} is left out of the state, but refers to the initial object, "
                    "whose changes are never saved: create it again in __setstate__"
                )
            self._shared |= {owners[key]: name for key in reached.keys() & owners.keys()}

    def _check_shared(self, obj: object) -> None:
        """A local attribute may keep a part of the initial state, such as settings, for as long as that is constant."""
        for name, local in self._shared.items():
            pristine = self._pristine[name]
            if not self._equal(getattr(obj, name, pristine), pristine):
                cls = self._class.__qualname__
                raise TypeError(
                    f"{cls}.{name} has changed, but {cls}.{local}, which is left out of the state, refers to the "
                    f"initial object's: create {local} again in __setstate__, or give it a copy"
                )

    def _equal(self, one: object, other: object) -> bool:
        with contextlib.suppress(ValueError, RecursionError):  # arrays have no truth value
            if one == other:
                return True
        return dumps(self._copy(one)) == dumps(self._copy(other))

    def _copy(self, value: object, tables: References | None = None) -> Any:
        return self.unpickle(_pickle_with(value, tables).data, None, tables.open if tables else None)[0]

    def _unsavable(self, obj: object, tables: References | None) -> list[str]:
        """Name the attributes that are to blame for a failed save."""
        culprits = []
        for name, value in attributes(obj).items():
            try:
                if name not in self._local:
                    self._copy(value, tables)
            except Exception:  # noqa: BLE001 - __reduce__ and __setstate__ may raise anything
                culprits.append(name)
        return culprits


class _Withdrawn:
    """Takes the place of a file or connection in a discarded object, for its ``__del__`` to close."""

    def __bool__(self) -> bool:
        return False

    def close(self) -> None:
        pass


class _Unpickler(pickle.Unpickler):
    def __init__(self, pickled: bytes, resolve: Callable[[str, str], Any]) -> None:
        super().__init__(io.BytesIO(pickled))
        self._resolve = resolve

    def find_class(self, module: str, name: str) -> Any:
        return self._resolve(module, name)


def _pickle_with(value: object, tables: References | None) -> Pickle:
    if tables is None:
        return Pickle(value)
    return Pickle(value, reducers({Table: lambda table: (Table._numbered, (tables.number(table),))}))


def describe(error: Exception) -> str:
    return str(error) if isinstance(error, pickle.PickleError) else f"{type(error).__name__}: {error}"
