"""Marks the methods of a replicated object whose calls are transactions."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from ._class_mark import ClassMark

T = TypeVar("T", bound=Callable[..., Any])

_MARK = "_pyro_cluster_atomic"
_CLASS_MARK = ClassMark("atomic")


def atomic(target: T) -> T:
    """Make the calls of a replicated object transactions: one that raises changes nothing, and publishes nothing.

    Without this mark, a method that raises keeps the changes that it has made. A rollback undoes only the state of the
    object, and not what the method did to files, databases or other objects.

    The method that a client calls decides. The methods that it calls in turn are part of its transaction, whether they
    are marked or not. A server without `replicated=True` refuses an atomic object. `docs/state.md` is the guide.

    Args:
        target: A method, or a class. On a class the mark applies to all methods and setters of properties, including
            those that the class inherits and those of its subclasses.

    Returns:
        The same method or class.

    Raises:
        TypeError: `target` is neither a class nor a method. With a property, put `@pc.atomic` innermost.

    Example:
        ```python
        @pc.atomic
        class Bank:
            def transfer(self, source: str, target: str, amount: int) -> None:
                self.accounts[source].balance -= amount
                self.accounts[target].balance += amount  # a KeyError here undoes the line above
        ```
    """
    if isinstance(target, type):
        _CLASS_MARK.put_on(target)
        return target
    function = getattr(target, "__func__", target)  # staticmethod, classmethod
    if not callable(function):
        raise TypeError(f"@atomic is for classes and methods, not for {target!r}: with a property, put it innermost")
    setattr(function, _MARK, True)
    return target


def atomic_requests(served: type, methods: Mapping[str, Any], properties: Mapping[str, Any]) -> set[tuple[str, str]]:
    """Return the requests that are transactions, as pairs of the request's method and the member's name.

    Raises TypeError for a mark that would have no effect.
    """
    for name in dir(served):
        is_exposed = name in methods or name in properties
        if not is_exposed and _is_marked(inspect.getattr_static(served, name, None)):
            raise TypeError(
                f"{served.__qualname__}.{name} is @atomic, but clients cannot call it, and an inner call is no "
                "transaction of its own: mark the methods that call it"
            )

    whole_class = _CLASS_MARK.is_on(served)
    calls = {(name, name) for name, method in methods.items() if whole_class or _is_marked(method)}
    assignments = {("__setattr__", name) for name, member in properties.items() if whole_class or _is_marked(member)}
    return calls | assignments


def _is_marked(member: object) -> bool:
    if isinstance(member, property):
        return _is_marked(member.fget) or _is_marked(member.fset)
    if not inspect.isroutine(member):
        return False
    return getattr(getattr(member, "__func__", member), _MARK, None) is True
