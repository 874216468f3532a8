"""Refuses a method whose hints a decorator or a partialmethod hides, if its values would arrive changed without them."""

from __future__ import annotations

import contextlib
import functools
import inspect
import types
from collections.abc import Iterator
from typing import Any

from ._forwarding import VARIABLE
from ._hints import Hint
from ._parameters import Method
from ._places import NO_HINT, builtin_shape
from ._results import Result
from ._source_hints import Unresolved, hints_of

_USE_WRAPS = "use functools.wraps in the decorator, or give its wrapper hints of its own"


def check_hidden_hints(cls: type, name: str, visible: Method) -> None:
    """Raise TypeError for a hidden hint such as Decimal, unless a visible hint takes its place."""
    member = inspect.getattr_static(cls, name, None)
    if isinstance(member, functools.partialmethod):
        hidden, supplied = getattr(member.func, "__func__", member.func), set(member.keywords)
        culprit, remedy = "partialmethod", "use def in place of partialmethod"
    else:
        hidden, supplied = _function_within(getattr(member, "__func__", member), name), set()
        culprit, remedy = "its decorator", _USE_WRAPS
    if not inspect.isfunction(hidden):
        return

    exposed = {"return", *(each.name for each in visible.parameters)}
    # What a wrapper passes on is unknown if it has *args, or calls a parameter by another name.
    hints = hints_of(cls, next(base for base in cls.__mro__ if name in vars(base)), hidden)
    unhinted = [each for each in visible.parameters if _is_vague(visible.hints.get(each.name, Any))]
    own_names = inspect.signature(hidden).parameters
    passes_on_any = not isinstance(member, functools.partialmethod) and any(
        each.kind in VARIABLE or each.name not in own_names for each in unhinted
    )
    for key, hint in hints.items():
        is_sent = key not in supplied and (key in exposed or passes_on_any)
        if is_sent and _is_vague(visible.hints.get(key, Any)) and _changes_values(key, hint):
            what = "its result" if key == "return" else key
            raise TypeError(f"{culprit} hides the hint of {what}, which would arrive as plain data: {remedy}")


def check_hidden_hint_of_property(cls: type, name: str, accessor: str, visible: object) -> None:
    """Like check_hidden_hints, for the ``accessor`` "fget" or "fset". ``visible`` is the hint that would apply."""
    hidden = _function_within(getattr(inspect.getattr_static(cls, name, None), accessor, None), name)
    if hidden is None or not (visible is NO_HINT or _is_vague(visible)):
        return
    hints = hints_of(cls, next(base for base in cls.__mro__ if name in vars(base)), hidden)
    if any(_changes_values(key, hint) for key, hint in hints.items() if (key == "return") == (accessor == "fget")):
        raise TypeError(f"its decorator hides the hint of its value, which would arrive as plain data: {_USE_WRAPS}")


def _is_vague(hint: object) -> bool:
    return hint is Any or hint is object


def _changes_values(key: str, hint: Any) -> bool:
    """Report whether a hint names a class that the receiver has to make."""
    if isinstance(hint, Unresolved):
        return False
    with contextlib.suppress(TypeError, NameError):  # A value that cannot be sent is one that the decorator supplies.
        if key == "return":
            return Result(key, hint, False, _hint_unless_builtin).item.makes_classes
        return _hint_unless_builtin(hint, key).makes_classes
    return False


def _hint_unless_builtin(hint: Any, name: str) -> Hint:
    return Hint(Any if builtin_shape(hint) else hint, name)


def _function_within(wrapper: Any, name: str) -> Any:
    """Return the function of this name that a wrapper holds, perhaps through further wrappers, or None."""
    if _is_named(inspect.unwrap(wrapper), name):
        return None
    seen, pending = set(), [wrapper]
    while pending:
        holder = pending.pop()
        if _is_named(holder, name):
            return holder
        if id(holder) not in seen:
            seen.add(id(holder))
            pending += [each for each in _held_by(holder) if callable(each) and not isinstance(each, type)]
    return None


def _is_named(function: object, name: str) -> bool:
    return type(function) is types.FunctionType and function.__code__.co_name == name


def _held_by(holder: object) -> Iterator[object]:
    yield from getattr(holder, "__dict__", {}).values()
    for cell in holder.__closure__ or () if type(holder) is types.FunctionType else ():
        with contextlib.suppress(ValueError):  # The variable has no value yet.
            yield cell.cell_contents
