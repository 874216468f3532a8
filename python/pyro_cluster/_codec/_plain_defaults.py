"""Lets ``force: bool = Field(False)`` mean False in the calls that do not come over the network.

Python passes the marker itself, which is true. The marker must stay the default, where decorators and frameworks such as
FastAPI look for it. So it is replaced by its value just before the body runs, anew in each call.
"""

from __future__ import annotations

import contextlib
import functools
import sys
import types
from collections.abc import Callable
from typing import Any

from ._shapes._markers import is_field
from ._wrapping import wrap_body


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
    defaults = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    markers = [default for default in defaults if _has_value(default)]
    if markers:
        wrap_body(function, functools.partial(_with_values, markers))


def _has_value(default: Any) -> bool:
    if not is_field(default) or default.is_required():
        return False
    return not getattr(default, "default_factory_takes_validated_data", False)


def _with_values(markers: list[Any], body: Callable[..., Any]) -> Callable[..., Any]:
    def value_of(argument: Any) -> Any:
        for marker in markers:
            if argument is marker:
                return marker.get_default(call_default_factory=True)  # pydantic copies a mutable default.
        return argument

    def call_with_values(*args: Any, **kwargs: Any) -> Any:
        return body(*map(value_of, args), **{name: value_of(argument) for name, argument in kwargs.items()})

    return call_with_values
