"""Says which calls of a replicated object are rolled back if they raise."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping
from typing import Any, overload

from ._class_mark import ClassMark

_MARK = "_pyro_cluster_atomic"
_CLASS_MARKS = {True: ClassMark("atomic"), False: ClassMark("not_atomic")}


@overload
def atomic[T: Callable[..., Any]](target: bool) -> Callable[[T], T]: ...


@overload
def atomic[T: Callable[..., Any]](target: T) -> T: ...


def atomic(target: Any) -> Any:
    """Say whether a call of a replicated object is rolled back if it raises. Without a mark, it is.

    `@pc.atomic(False)` keeps the changes and the events of a method that raises, such as a count of failed logins.
    A bare `@pc.atomic` states that the code depends on the rollback, so a server without `replicated=True` refuses it.

    The method that a client calls decides. The methods that it calls in turn are part of its transaction, whether they
    are marked or not. A rollback undoes only the state of the object, and not what the method did to files, databases
    or other objects. `docs/guide/state.md` is the guide.

    A call is also rolled back if an interceptor raises after the method has returned, or if its result cannot be
    encoded. A rollback loads the object anew, so `__setstate__` runs, and a thread that has kept `self` is left with an
    old copy. Changes inside attributes that `__getstate__` omits are not undone.

    Args:
        target: `False`, a method, or a class. On a class the mark applies to all methods and setters of properties,
            including those that the class inherits and those of its subclasses. The mark of a method overrides that of
            its class, and the mark of a subclass that of its base.

    Returns:
        The same method or class, or for `False` a decorator.

    Raises:
        TypeError: `target` is neither a class nor a method. With a property, put `@pc.atomic` innermost.

    Example:
        ```python
        class Users:
            @pc.atomic(False)
            def log_in(self, name: str, password: str) -> None:
                if not self.users[name].has_password(password):
                    self.users[name].failed_logins += 1  # this stays
                    raise PermissionError("wrong password")
        ```
    """
    if isinstance(target, bool):
        return functools.partial(_mark, target)
    return _mark(True, target)


def _mark[T: Callable[..., Any]](is_atomic: bool, target: T) -> T:
    if isinstance(target, type):
        _CLASS_MARKS[is_atomic].put_on(target)
        return target
    function = getattr(target, "__func__", target)  # staticmethod, classmethod
    if not callable(function):
        raise TypeError(f"@atomic is for classes and methods, not for {target!r}: with a property, put it innermost")
    setattr(function, _MARK, is_atomic)
    return target


def atomic_marks(served: type, members: Mapping[str, Any]) -> dict[str, bool]:
    """Return what the marks say about each of the exposed ``members`` to which one applies.

    Raises TypeError for a mark that would have no effect.
    """
    for name in dir(served):
        if name not in members and _mark_of(inspect.getattr_static(served, name, None), None) is not None:
            raise TypeError(
                f"{served.__qualname__}.{name} is @atomic, but clients cannot call it, and an inner call is no "
                "transaction of its own: mark the methods that call it"
            )

    of_classes = (value for base in served.__mro__ for value, mark in _CLASS_MARKS.items() if mark.is_own(base))
    of_class = next(of_classes, None)
    return {name: mark for name, member in members.items() if (mark := _mark_of(member, of_class)) is not None}


def _mark_of(member: object, default: bool | None) -> bool | None:
    if isinstance(member, property):
        return _mark_of(member.fset, _mark_of(member.fget, default))
    mark = getattr(getattr(member, "__func__", member), _MARK, None) if inspect.isroutine(member) else None
    return mark if isinstance(mark, bool) else default
