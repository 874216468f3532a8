"""The state of a replicated object as bytes: a line of JSON, then a pickle.

The JSON says how the classes in the pickle were defined. Releases ignore the keys that they do not know. So a state
with a ``state_version`` has a format of its own, which the releases without that argument refuse.
"""

from __future__ import annotations

import contextlib
import functools
import json
import pickle
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeVar

from ._allowlist import Allowed, AllowList, is_record_class
from ._graph import attributes, reachable
from ._hooks import UnstableRecord, Upgrader
from ._initial import InitialObject
from ._pickling import Loaded, Name, Pickle, Reducers, describe, reducers
from ._settings import Settings
from ._table import AnyTable, Table, TableNumbers

T = TypeVar("T")

_FORMAT = 1
_VERSIONED_FORMAT = 3  # 2 is the header of a state with tables
PLAIN_FORMATS = _FORMAT, _VERSIONED_FORMAT

Opener = Callable[[int], AnyTable]
"""Returns the table that a pickle refers to by number."""

Resolver = Callable[[str, str], Any]
"""Returns the class or function that a pickle names, if it is allowed."""


class StateCodec:
    """Saves and loads objects of the class of ``initial``. Raises TypeError if ``initial`` does not survive that."""

    def __init__(
        self, initial: object, allow: Iterable[Allowed], version: int, new_upgrader: Callable[[StateCodec], Upgrader]
    ) -> None:
        self.served = type(initial)
        self.module = self.served.__module__
        self.version = version
        """The ``state_version`` of this server, with which it saves every state."""
        self.allowed = AllowList(self.served, allow)
        self.classes: list[type] = []
        """The classes of the records that were loaded so far."""
        self.has_arrays = False
        """Whether a pickle with an array of numpy was loaded so far."""
        self.is_taking_over = False
        """Whether the object is being saved as it was loaded, and not after a call."""
        self.is_after_call = False
        """Whether the object is being saved after a call, which fails for whatever a load would lose."""
        self._resolvers: dict[str, Resolver] = {}
        self._verified = b"", b""  # the latest pickle that is known to load, and the state with it
        self._verified_revision = 0  # the revision of the upgrader that the header of that state reflects
        self._headers: dict[tuple[object, ...], bytes] = {}
        self.upgrader = new_upgrader(self)

        with self._blaming(initial, None, local=()):
            pristine = self._unpickle_object(Pickle(initial).data, self.module, None)
        self.initial = InitialObject(initial, pristine.value, self._copy)
        self.initial.discard(pristine.value)
        self._settings = Settings(initial, self.initial.saved)
        with self._blaming(initial, None, self.initial.local):
            self.upgrader.check_initial(initial, pristine.found)

    def after_call(self, save: Callable[[], T]) -> T:
        """Save the changes of a call."""
        self.is_after_call = True
        try:
            return save()
        finally:
            self.is_after_call = False

    def dump(self, obj: object) -> bytes:
        """Return the state of ``obj``. Raises TypeError unless it loads again, and is then the same."""
        return self.dump_with(obj, None)[0]

    def dump_with(self, obj: object, tables: TableNumbers | None) -> tuple[bytes, Pickle]:
        """Like ``dump``, and also return the pickle in the state."""
        try:
            saved = pickle_with(obj, tables)
            if saved.data != self._verified[0] or self._verified_revision != self.upgrader.revision:
                self._verified = saved.data, self._verify(obj, saved, tables) + saved.data
                self._verified_revision = self.upgrader.revision
        except Exception as error:
            raise self._cannot_save(obj, tables, self.initial.local, error) from error
        self.initial.check_shared(obj)
        return self._verified[1], saved

    def _verify(self, obj: object, saved: Pickle, tables: TableNumbers | None) -> bytes:
        """Load a pickle as a trial, and return the header for it."""
        with contextlib.closing(Trials(self, tables)) as trials:
            copy = trials.load_bare(saved.data)
            recreated = self.upgrader.recreated(copy.value)
            self.upgrader.check_saved(obj, saved, copy, trials)
        return self._header(copy.found, recreated)

    def _header(self, found: Mapping[Name, Any], recreated: list[str]) -> bytes:
        names = self.upgrader.revision, *recreated, *found
        if names not in self._headers:
            listed = [name for name in self.initial.saved if name not in recreated]
            header = {"format": _FORMAT, "module": self.module, "attributes": listed}
            if self.version:
                header |= {"format": _VERSIONED_FORMAT, "state_version": self.version}
            if self._settings.digests is not None:
                header["settings"] = self._settings.digests
            header |= self.upgrader.describe(found)
            self._headers[names] = json.dumps(header).encode() + b"\n"
        return self._headers[names]

    def load(self, state: bytes, open_table: Opener | None = None, check: bool = True) -> Any:
        """Return a new object. Raises ValueError if this version of the class cannot load the state.

        ``check`` may be false for a state that this codec has loaded or saved before.
        """
        header, pickled = self._split(state)
        module = header["module"]
        tables: dict[int, AnyTable] = {}

        def open_and_note(number: int) -> AnyTable:
            tables[number] = open_table(number) if open_table else Table._numbered(number)
            return tables[number]

        try:
            obj = self.upgrader.load(
                header, pickled, lambda data: self._unpickle_object(data, module, open_and_note), check
            )
            if check:
                self.upgrader.check_loaded(obj, header, pickled, TableNumbers(tables) if open_table else None)
        except Exception as error:
            raise self.cannot_load(error) from error
        self._follow_settings(obj, header, check)
        return obj

    def _follow_settings(self, obj: object, header: Mapping[str, Any], check: bool) -> None:
        stored = header.get("settings")  # Stored data: a state that 0.10 has written lacks the key.
        is_new_version = header["state_version"] < self.version
        if check and not is_new_version:
            try:
                self._settings.check(obj, stored, self.version)
            except ValueError as error:
                self.initial.discard(obj)
                raise self._refusal(str(error)) from None
        if self._settings.follow(stored, is_new_version):
            self._verified, self._headers = (b"", b""), {}

    def version_of(self, state: bytes) -> int:
        """Return the ``state_version`` of a state. Raises ValueError if it is higher than this server's."""
        header, _ = self._split(state)
        version: int = header["state_version"]
        return version

    def _split(self, state: bytes) -> tuple[dict[str, Any], bytes]:
        """Return the header and the pickle. Raises ValueError if the header is invalid or too new for this server."""
        line, _, pickled = state.partition(b"\n")
        header = _parse_header(line)
        stored = header["state_version"]
        if stored > self.version:
            raise self._refusal(
                f"a program with state_version={stored} has written it, and this one has state_version={self.version}: "
                f"deploy a program that reads those records rightly, and that declares state_version={stored}"
            )
        return header, pickled

    def cannot_load(self, error: Exception) -> ValueError:
        return self._refusal(describe_failed_load(error))

    def _refusal(self, problem: str) -> ValueError:
        # The status of the nodes recognizes a failed deployment by the first words, which every release has used.
        return ValueError(f"cannot load the state as {self.served.__qualname__}: {problem}")

    def resolver(self, writer: str) -> Resolver:
        """Return the resolver for pickles that were written while the served class was in the module ``writer``."""
        if writer not in self._resolvers:
            self._resolvers[writer] = functools.cache(functools.partial(self._resolve, writer))
        return self._resolvers[writer]

    def _resolve(self, writer: str, module: str, qualname: str) -> Any:
        # The module has another name when a script has become part of a package, or is imported.
        moved = module == writer != self.module and hasattr(sys.modules[self.module], qualname.partition(".")[0])
        found = self.allowed.resolve(self.module if moved else module, qualname)
        if is_record_class(found):
            self.classes.append(found)
        if module.startswith("numpy") and qualname not in ("dtype", "scalar"):
            self.has_arrays = True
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
        if cls is not self.served:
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
        name = self.served.__qualname__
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


class Trials:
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
        """Load a copy, and add the local attributes, since ``__getstate__`` may expect them."""
        loaded = self.load_bare(pickled)
        self._codec.initial.complete(loaded.value, self._codec.initial.saved)
        return loaded

    @property
    def reducers(self) -> Reducers:
        """What a pickle needs for the tables of the object, and of its copies."""
        return {Table: self._tables.reduce} if self._tables else {}

    @property
    def tables(self) -> list[tuple[AnyTable, AnyTable]]:
        """The tables of the object, each with a copy of it."""
        return self._tables.copies if self._tables else []

    def close(self) -> None:
        for copy in self._copies:
            self._codec.initial.discard(copy)


def describe_failed_load(error: Exception) -> str:
    problem = describe(error)
    if isinstance(error, AttributeError | ImportError):
        problem += ": keep what stored objects have, give a renamed class an alias, or migrate in __setstate__"
    return problem


def _parse_header(line: bytes) -> dict[str, Any]:
    """Return the header of a state, with the ``state_version`` 0 if it has none."""
    foreign = ValueError("the state was not written by pyro_cluster.serve")
    try:
        header = json.loads(line)
    except ValueError:
        raise foreign from None
    if not isinstance(header, dict) or not {"format", "module", "attributes"} <= header.keys():
        raise foreign
    if header["format"] == _FORMAT:
        return header | {"state_version": 0}
    if header["format"] != _VERSIONED_FORMAT:
        raise ValueError(f"the state has format {header['format']}: upgrade pyro_cluster on this server")
    if type(header.get("state_version")) is not int:
        raise foreign
    return header


def pickle_with(value: object, tables: TableNumbers | None) -> Pickle:
    if tables is None:
        return Pickle(value)
    return Pickle(value, reducers({Table: tables.reduce}))
