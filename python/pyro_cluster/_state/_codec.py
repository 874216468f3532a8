"""The state of a replicated object as bytes: a line of JSON, then a pickle.

The JSON says how the classes in the pickle were defined. Releases ignore the keys that they do not know.
"""

from __future__ import annotations

import contextlib
import functools
import json
import pickle
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from ._allowlist import Allowed, AllowList, is_record_class
from ._classes import Definition, examine
from ._comparison import declared_difference
from ._graph import attributes, reachable
from ._initial import InitialObject
from ._pickling import Loaded, Name, Pickle, describe, reducers
from ._round_trip import RoundTrip, UnstableRecord
from ._stored import stored_names
from ._table import AnyTable, Table, TableNumbers
from ._upgrade import Change, Upgrade

_FORMAT = 1

Opener = Callable[[int], AnyTable]
"""Returns the table that a pickle refers to by number."""

Resolver = Callable[[str, str], Any]
"""Returns the class or function that a pickle names, if it is allowed."""


class StateCodec:
    """Saves and loads objects of the class of ``initial``. Raises TypeError if ``initial`` does not survive that."""

    def __init__(self, initial: object, allow: Iterable[Allowed] = ()) -> None:
        self._class = type(initial)
        self.module = self._class.__module__
        self.allowed = AllowList(self._class, allow)
        self.round_trip = RoundTrip(self.allowed)
        self.undeclared: set[str] = set()
        """The fields that loaded records had, and that their class does not declare."""
        self.classes: list[type] = []
        """The classes of the records that were loaded so far."""
        self._resolvers: dict[str, Resolver] = {}
        self._verified = b"", b""  # the latest pickle that is known to load, and the state with it
        self._headers: dict[tuple[object, ...], bytes] = {}

        with self._blaming(initial, None, local=()):
            pristine = self._unpickle_object(Pickle(initial).data, self.module, None)
        self.initial = InitialObject(initial, pristine.value, self._copy)
        self.initial.discard(pristine.value)
        with self._blaming(initial, None, self.initial.local):
            self._adopt(initial, pristine.found, None, excused=list(pristine.found.values()))

    def dump(self, obj: object) -> bytes:
        """Return the state of ``obj``. Raises TypeError unless it loads again, and is then the same."""
        return self.dump_with(obj, None)[0]

    def dump_with(self, obj: object, tables: TableNumbers | None) -> tuple[bytes, Pickle]:
        """Like ``dump``, and also return the pickle in the state."""
        try:
            saved = pickle_with(obj, tables)
            if saved.data != self._verified[0]:
                self._verified = saved.data, self._verify(saved, tables) + saved.data
        except Exception as error:
            raise self._cannot_save(obj, tables, self.initial.local, error) from error
        self.initial.check_shared(obj)
        return self._verified[1], saved

    def _verify(self, saved: Pickle, tables: TableNumbers | None) -> bytes:
        """Load a pickle as a trial, and return the header for it."""
        with contextlib.closing(_Trials(self, tables)) as trials:
            copy = trials.load_bare(saved.data)
            # The __setstate__ of the served object is checked when a server loads a state.
            suspects = [cls for cls in self.round_trip.suspects(copy.found.values()) if cls is not self._class]
            if suspects:
                self.initial.complete(copy.value, self.initial.saved)
                self.round_trip.check(saved, copy, suspects, trials)
        return self._header(copy.found)

    def _header(self, found: Mapping[Name, Any]) -> bytes:
        names = len(self.round_trip.tolerated), *found
        if names not in self._headers:
            layouts = {".".join(name): layout_of(each) for name, each in found.items() if layout_of(each)}
            header = {
                "format": _FORMAT,
                "module": self.module,
                "attributes": self.initial.saved,
                "fields": layouts,
                "classes": self.definitions_of(found),
            }
            self._headers[names] = json.dumps(header).encode() + b"\n"
        return self._headers[names]

    def load(self, state: bytes, open_table: Opener | None = None, check: bool = True) -> Any:
        """Return a new object. Raises ValueError if this version of the class cannot load the state.

        ``check`` may be false for a state that this codec has loaded or saved before.
        """
        line, _, pickled = state.partition(b"\n")
        try:
            header = json.loads(line)
            version, module, known = header["format"], header["module"], header["attributes"]
        except (ValueError, TypeError, KeyError):
            raise ValueError("the state was not written by pyro_cluster.serve") from None
        if version != _FORMAT:
            raise ValueError(f"the state has format {version}: upgrade pyro_cluster on this server")

        tables: dict[int, AnyTable] = {}

        def open_and_note(number: int) -> AnyTable:
            tables[number] = open_table(number) if open_table else Table._numbered(number)
            return tables[number]

        try:
            written = _written_classes(header, pickled, self.resolver(module))
            upgrade = Upgrade(written)
            obj = upgrade.load(pickled, lambda data: self._unpickle_object(data, module, open_and_note), self._class)
            self.initial.check_shared(obj)
            self.initial.complete(obj, known)
            if check:
                classes = {name: cls for name, (cls, _) in written.items()}
                self._adopt(obj, classes, TableNumbers(tables) if open_table else None, self._excused(written))
        except Exception as error:
            raise self.cannot_load(error) from error
        self.undeclared |= upgrade.undeclared
        return obj

    def _excused(self, written: Mapping[Name, tuple[type, Definition]]) -> list[type]:
        """Return the classes whose records may always have changed at a load. To refuse them would lock a state out."""
        excused = []
        for name, (cls, definition) in written.items():
            now = examine(cls)
            if cls is self._class:  # no save has checked it
                is_excused = not Change(name, now, definition).has_other_code
            else:
                is_excused = now.may_always_have_changed(definition)
            if is_excused:
                excused.append(cls)
        return excused

    def _adopt(self, obj: object, found: Mapping[Name, Any], tables: TableNumbers | None, excused: list[type]) -> None:
        if suspects := self.round_trip.suspects(found.values()):
            with contextlib.closing(_Trials(self, tables)) as trials:
                self.round_trip.adopt(obj, suspects, excused, trials)
                if example := trials.change_of_tables():
                    self.round_trip.judge(self._class, example, excused)

    def definitions_of(self, found: Mapping[Name, Any]) -> list[Any]:
        """Return the value of the key "classes", for the classes and functions in a pickle."""
        classes = {name: cls for name, cls in found.items() if is_record_class(cls)}
        return [[*name, self.definition_of(cls).rest_as_json()] for name, cls in classes.items()]

    def definition_of(self, cls: type) -> Definition:
        return examine(cls).definition._replace(unstable=cls in self.round_trip.tolerated)

    def cannot_load(self, error: Exception) -> ValueError:
        problem = describe(error)
        if isinstance(error, AttributeError | ImportError):
            problem += ": keep what stored objects have, give a renamed class an alias, or migrate in __setstate__"
        # The status of the nodes recognizes a failed deployment by the first words, which every release has used.
        return ValueError(f"cannot load the state as {self._class.__qualname__}: {problem}")

    def resolver(self, writer: str) -> Resolver:
        """``writer`` is the module that the served class had where the pickle was written."""
        if writer not in self._resolvers:
            self._resolvers[writer] = functools.cache(functools.partial(self._resolve, writer))
        return self._resolvers[writer]

    def _resolve(self, writer: str, module: str, qualname: str) -> Any:
        # The module has another name when a script has become part of a package, or is imported.
        moved = module == writer != self.module and hasattr(sys.modules[self.module], qualname.partition(".")[0])
        found = self.allowed.resolve(self.module if moved else module, qualname)
        if is_record_class(found):
            self.classes.append(found)
        return found

    def unpickle(self, pickled: bytes) -> Loaded:
        """Load a pickle of this version that has no numbered tables."""
        return Loaded(pickled, self.resolver(self.module))

    def _unpickle_with(self, pickled: bytes, writer: str, open_table: Opener | None) -> Loaded:
        resolve = self.resolver(writer)

        def resolve_tables(module: str, name: str) -> Any:
            found = resolve(module, name)
            return open_table if found is Table._numbered and open_table else found

        return Loaded(pickled, resolve_tables)

    def _unpickle_object(self, pickled: bytes, writer: str, open_table: Opener | None) -> Loaded:
        loaded = self._unpickle_with(pickled, writer, open_table)
        cls = type(loaded.value)
        if cls is not self._class:
            raise pickle.UnpicklingError(f"it is an instance of {cls.__module__}.{cls.__qualname__}")
        return loaded

    def _copy(self, value: object, tables: TableNumbers | None = None) -> Any:
        pickled = pickle_with(value, tables).data
        return self._unpickle_with(pickled, self.module, tables.open_copy if tables else None).value

    @contextlib.contextmanager
    def _blaming(self, obj: object, tables: TableNumbers | None, local: Iterable[str]) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            raise self._cannot_save(obj, tables, local, error) from error

    def _cannot_save(
        self, obj: object, tables: TableNumbers | None, local: Iterable[str], error: Exception
    ) -> TypeError:
        name = self._class.__qualname__
        saved = {f"{name}.{key}": value for key, value in attributes(obj).items() if key not in local}
        if isinstance(error, UnstableRecord):
            culprits = [key for key, value in saved.items() if error.cls in map(type, reachable(value, obj).values())]
            remedy = ""
        else:
            culprits = [key for key, value in saved.items() if not self._can_copy(value, tables)]
            remedy = ". What is not state can be left out by __getstate__"
        return TypeError(f"cannot save {', '.join(culprits) or name}: {describe(error)}{remedy}")

    def _can_copy(self, value: object, tables: TableNumbers | None) -> bool:
        try:
            self._copy(value, tables)
        except Exception:  # noqa: BLE001 - __reduce__ and __setstate__ may raise anything
            return False
        return True


class _Trials:
    """Makes throwaway copies of the served object."""

    def __init__(self, codec: StateCodec, tables: TableNumbers | None) -> None:
        self._codec = codec
        self._tables = tables.for_trial() if tables else None
        self._copies: list[object] = []

    def pickle(self, value: object) -> Pickle:
        return pickle_with(value, self._tables)

    def load_bare(self, pickled: bytes) -> Loaded:
        open_table = self._tables.open_copy if self._tables else None
        loaded = self._codec._unpickle_object(pickled, self._codec.module, open_table)
        self._copies.append(loaded.value)
        return loaded

    def load(self, pickled: bytes) -> Loaded:
        """Add the local attributes too, since ``__getstate__`` may expect them."""
        loaded = self.load_bare(pickled)
        self._codec.initial.complete(loaded.value, self._codec.initial.saved)
        return loaded

    def change_of_tables(self) -> str | None:
        """Describe what the ``__setstate__`` of a copy has changed in the entries of the object's tables."""
        for table, copy in self._tables.copies if self._tables else ():
            if len(copy) != len(table):
                return f"a table of {len(table):,} entries gets {len(copy):,}"
            for key, value in (copy._entries.updated | copy._entries.added).items():
                if difference := declared_difference(table.get(key), value):
                    return difference
        return None

    def close(self) -> None:
        for copy in self._copies:
            self._codec.initial.discard(copy)


def pickle_with(value: object, tables: TableNumbers | None) -> Pickle:
    if tables is None:
        return Pickle(value)
    return Pickle(value, reducers({Table: tables.reduce}))


def layout_of(found: object) -> list[str]:
    return examine(found).layout if isinstance(found, type) else []


def _written_classes(header: Any, pickled: bytes, resolve: Resolver) -> dict[Name, tuple[type, Definition]]:
    """Return today's classes for those in a state, each with the definition that it had."""
    if "classes" in header:
        recorded = {(module, name): rest for module, name, rest in header["classes"]}
    else:
        recorded = dict.fromkeys(stored_names(pickled))
    layouts = header.get("fields", {})
    return {
        name: (resolve(*name), Definition.from_json(layouts.get(".".join(name)), rest))
        for name, rest in recorded.items()
        if is_record_class(resolve(*name))
    }
