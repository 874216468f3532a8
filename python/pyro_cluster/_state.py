"""The state of a replicated object as bytes: a line of JSON, then a pickle."""

from __future__ import annotations

import copy
import io
import json
import pickle
import sys
import types
from collections.abc import Callable, Iterable
from typing import Any

from ._allowlist import Allowed, AllowList

_FORMAT = 1
_PROTOCOL = 5  # fixed, so that members with different versions of Python read each other's states


class StateCodec:
    """Saves and loads objects of the class of ``initial``, which it never modifies.

    Raises TypeError if ``initial`` itself does not survive that.
    """

    def __init__(self, initial: object, allow: Iterable[Allowed] = ()) -> None:
        self._initial = initial
        self._class = type(initial)
        self._allowed = AllowList(self._class, allow)
        self._verified = b""  # the latest pickle that is known to load
        self._saved = _attributes(initial).keys()
        self._saved = _attributes(self._unpickle(self._pickle(initial))).keys()  # without what __getstate__ omits
        header = {"format": _FORMAT, "module": self._class.__module__, "attributes": sorted(self._saved)}
        self._header = json.dumps(header).encode() + b"\n"

    def dump(self, obj: object) -> bytes:
        """Return the state of ``obj``. Raises TypeError unless it loads again."""
        return self._header + self._pickle(obj)

    def load(self, state: bytes) -> Any:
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
            obj = self._unpickle(pickled, module)
            self._complete(obj, known)
        except Exception as error:
            raise ValueError(f"cannot load the state as {self._class.__qualname__}: {_describe(error)}") from error
        return obj

    def _pickle(self, obj: object) -> bytes:
        try:
            pickled = pickle.dumps(obj, _PROTOCOL)
            if pickled != self._verified:
                self._unpickle(pickled)
        except Exception as error:
            name = self._class.__qualname__
            where = ", ".join(f"{name}.{attribute}" for attribute in self._unsavable(obj)) or name
            raise TypeError(
                f"cannot save {where}: {_describe(error)}. What is not state can be left out by __getstate__"
            ) from error
        self._verified = pickled
        return pickled

    def _unpickle(self, pickled: bytes, writer: str | None = None) -> Any:
        """Load a pickle. ``writer`` is the module that the served class had where the pickle was written."""
        here = self._class.__module__

        def resolve(module: str, name: str) -> Any:
            # The module has another name when a script has become part of a package, or is imported.
            if module == writer != here and hasattr(sys.modules[here], name.partition(".")[0]):
                module = here
            return self._allowed.resolve(module, name)

        obj = _Unpickler(pickled, resolve).load()
        if type(obj) is not self._class:
            raise pickle.UnpicklingError(f"it is an instance of {type(obj).__module__}.{type(obj).__qualname__}")
        return obj

    def _complete(self, obj: object, known: list[str]) -> None:
        """Give a loaded object the attributes that its state cannot have.

        ``known`` are those that the writer's initial state had. If one of them is missing, a method deleted it.
        """
        initial, present = _attributes(self._initial), _attributes(obj)
        missing = [name for name in initial if name not in present]
        if not missing:
            return
        # A new attribute that refers to the initial object or its containers must refer to the loaded ones.
        memo = {
            id(value): present[name]
            for name, value in initial.items()
            if name in present and isinstance(value, dict | list | set)
        }
        memo[id(self._initial)] = obj
        for name in missing:
            if name not in self._saved:  # local to the process, such as a lock or a connection
                object.__setattr__(obj, name, initial[name])
            elif name not in known:  # new in this version of the class
                object.__setattr__(obj, name, copy.deepcopy(initial[name], memo))

    def _unsavable(self, obj: object) -> list[str]:
        """Name the attributes that are to blame for a failed save."""
        local = _attributes(self._initial).keys() - self._saved
        culprits = []
        for name, value in _attributes(obj).items():
            try:
                if name not in local:
                    _Unpickler(pickle.dumps(value, _PROTOCOL), self._allowed.resolve).load()
            except Exception:  # noqa: BLE001 - __reduce__ and __setstate__ may raise anything
                culprits.append(name)
        return culprits


class _Unpickler(pickle.Unpickler):
    def __init__(self, pickled: bytes, resolve: Callable[[str, str], Any]) -> None:
        super().__init__(io.BytesIO(pickled))
        self._resolve = resolve

    def find_class(self, module: str, name: str) -> Any:
        return self._resolve(module, name)


def _attributes(obj: object) -> dict[str, Any]:
    """Return the instance attributes, from ``__dict__`` and from slots."""
    slots = (
        name
        for base in type(obj).__mro__
        if "__slots__" in vars(base)
        for name, member in vars(base).items()
        if isinstance(member, types.MemberDescriptorType)
    )
    return {name: getattr(obj, name) for name in slots if hasattr(obj, name)} | getattr(obj, "__dict__", {})


def _describe(error: Exception) -> str:
    return str(error) if isinstance(error, pickle.PickleError) else f"{type(error).__name__}: {error}"
