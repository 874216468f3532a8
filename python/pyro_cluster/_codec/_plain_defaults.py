"""Lets ``force: bool = Field(False)`` mean False in the calls that do not come over the network.

Python would pass the marker itself, which is true. So the function gets the plain value as its default. The marker
stays in the function's ``__signature__``, where remote calls and frameworks such as FastAPI look for it.
"""

from __future__ import annotations

import contextlib
import inspect
import sys
import types
from typing import Any

from ._shapes._markers import is_field


class SignatureWithMarkers(inspect.Signature):
    """The signature of a function as it was written. Its class tells it from one that a decorator has declared."""

    __slots__ = ()


def use_plain_defaults(cls: type) -> None:
    """Replace the markers in all methods of a class, including the private and the overridden ones."""
    for base in cls.__mro__:
        for member in list(vars(base).values()):
            if hasattr(type(member), "__get__"):
                _replace_markers(_unwrap(member))


def use_plain_defaults_in_subclasses(cls: Any) -> None:
    """Replace the markers in each subclass as soon as it is defined.

    Subclasses are typed without a decorator, and a unit test calls them before any server has seen them.
    """
    own_hook = vars(cls).get("__init_subclass__")

    def has_hook(base: type) -> bool:
        return vars(base).get("__init_subclass__") is hook

    def init_subclass(subclass: Any, /, **options: Any) -> None:
        if own_hook is not None:
            own_hook.__get__(None, subclass)(**options)
        else:
            # The owner need not be cls, since dataclass(slots=True) replaces a class by a copy.
            owner = next(base for base in subclass.__mro__ if base is cls or has_hook(base))
            super(owner, subclass).__init_subclass__(**options)
        use_plain_defaults(subclass)

    hook = classmethod(init_subclass)
    with contextlib.suppress(TypeError, AttributeError):  # the class is immutable, as that of an extension is
        cls.__init_subclass__ = hook


def _unwrap(member: Any) -> Any:
    """Like ``inspect.unwrap``, but never triggers the ``__getattr__`` of a lazy object in the class body."""
    for _ in range(sys.getrecursionlimit()):
        try:
            member = object.__getattribute__(member, "__wrapped__")
        except Exception:  # noqa: BLE001 - the proxies of some libraries raise their own errors outside a request
            break
    return member


def _replace_markers(function: Any) -> None:
    if type(function) is not types.FunctionType:
        return
    by_position = function.__defaults__ or ()
    by_keyword = function.__kwdefaults__ or {}
    if not any(map(_has_plain_default, [*by_position, *by_keyword.values()])):
        return

    vars(function).setdefault("__signature__", _signature_of(function))
    function.__defaults__ = tuple(map(_plain, by_position)) or None
    function.__kwdefaults__ = {name: _plain(default) for name, default in by_keyword.items()} or None


def _signature_of(function: types.FunctionType) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        import annotationlib

        # A hint may name a class that does not exist yet, such as the one that is being defined.
        return SignatureWithMarkers.from_callable(function, annotation_format=annotationlib.Format.FORWARDREF)
    return SignatureWithMarkers.from_callable(function)


def _has_plain_default(default: Any) -> bool:
    return is_field(default) and not default.is_required() and default.default_factory is None


def _plain(default: Any) -> Any:
    """Return a marker's value. pydantic copies it if mutable, so local calls cannot change remote calls' default."""
    return default.get_default() if _has_plain_default(default) else default
