"""The interfaces through which storing calls upgrading and checking, without importing them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pickle import PickleError
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from ._codec import Trials
    from ._pickling import Loaded, Name, Pickle
    from ._table import AnyTable, TableNumbers
    from ._table_entries import EntryCodec
    from ._table_store import Store
    from ._table_writeback import Writeback


class UnstableRecord(PickleError):
    """A record changes when it is saved and loaded."""

    def __init__(self, cls: type, message: str) -> None:
        super().__init__(message)
        self.cls = cls


class Upgrader(Protocol):
    """Knows the classes of the application. Its methods raise for a record that would not keep its values."""

    @property
    def revision(self) -> int:
        """Changes whenever ``describe`` would say something else about the same classes, or a check adds a note."""

    def describe(self, found: Mapping[Name, Any]) -> dict[str, Any]:
        """Return the keys of a state's header that say how the classes in its pickle are defined."""

    def recreated(self, copy: object) -> list[str]:
        """Name the attributes of a loaded object that were not stored, and that have their initial value again."""

    def check_initial(self, initial: object, found: Mapping[Name, Any]) -> None:
        """Check the object that was passed to ``serve``, whose pickle names ``found``."""

    def check_saved(self, obj: object, saved: Pickle, copy: Loaded, trials: Trials) -> None:
        """Check the copy that ``trials`` has loaded from a new pickle of ``obj``."""

    def load(self, header: Mapping[str, Any], pickled: bytes, unpickle: Callable[[bytes], Loaded], check: bool) -> Any:
        """Return the object of a state, with all that its version of the classes lacked.

        ``check`` is false for a state that this server has loaded or saved before.
        """

    def check_loaded(self, obj: object, header: Mapping[str, Any], pickled: bytes, tables: TableNumbers | None) -> None:
        """Check the result of ``load``, if another server may have written the state."""

    def tolerates(self, cls: type) -> bool:
        """Report whether the records of a class may change when they are loaded."""

    def random_defaults(self) -> list[str]:
        """Name the new fields to which the latest ``load`` has given values that another load would not."""

    def writer_loads(self, state: bytes) -> bool:
        """Report whether the version that wrote the input of the latest ``load`` would also load this result."""

    def for_entries(self, entries: EntryCodec, store: Store) -> EntryUpgrader:
        """Return the upgrader for the tables in a new store."""

    def notes(self) -> list[str]:
        """Return what the status should say about the records that were loaded so far."""


class EntryUpgrader(Protocol):
    """Does for the entries of one store what ``Upgrader`` does for the rest of the object."""

    def check_saved(self, saved: Pickle, copy: Loaded) -> None:
        """Check the copy that was loaded from the new pickle of an entry."""

    def keep_unknown_fields(self, stored: bytes, saved: Pickle) -> Pickle | None:
        """Return an entry's new pickle with the stored fields that this version does not know, if it lacks any."""

    def schema_for(self, found: Mapping[Name, Any]) -> bytes:
        """Return this version's schema for the classes and functions in a pickle."""

    def is_current(self, stored: bytes) -> bool:
        """Report whether an entry was written by today's version of its classes."""

    def decode(self, stored: bytes) -> Any:
        """Return the value of an entry."""

    def note_arrival(self, table: int, entries: Mapping[Any, bytes]) -> None:
        """Learn of entries that have come from the nodes."""

    def check_arrivals(self) -> None:
        """Raise unless this version can load the entries that have arrived. This may add to internal tables."""

    def adds_classes(self) -> bool:
        """Report whether an uncommitted schema names a class that the previous version may lack."""


class Checks(Protocol):
    """Watches the calls for changes that would never be saved. It fails such a call with a TypeError."""

    @property
    def may_have_caches(self) -> bool:
        """Whether reads may have filled a cached property whose value must not be saved."""

    def begin_call(self, obj: object, entries: EntryCodec, method: str, reads: bool) -> None:
        """Called before each call."""

    def check_write(self, obj: object, saved: Writeback) -> None:
        """Check the changes of a call, before they are stored."""

    def check_read(self, obj: object, tables: Mapping[int, AnyTable], entries: EntryCodec, method: str) -> None:
        """Check that the state is as it was saved."""

    def undo_call(self) -> None:
        """Undo those changes of a failed call that a load does not."""

    def retire(self, obj: object, tables: Mapping[int, AnyTable]) -> None:
        """Called when a load replaces the object."""

    def check_loaded(self, obj: object, saved: Writeback) -> None:
        """Give notes about an object on which no call has run."""

    def follow(self, obj: object, tables: Mapping[int, AnyTable], saved: Writeback | None) -> None:
        """Learn that the object has been saved, or else that it has been loaded."""
