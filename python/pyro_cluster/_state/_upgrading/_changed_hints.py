"""Finds the stored values that fitted the hint of their field, and that do not fit today's.

The earlier hint exists only as a form, and its classes may be gone. So values are matched by the names of their classes.

The items of containers and tables are checked too, but constraints are not. Any value fits a protocol, a type variable,
or a name that is imported only for type checkers. Hints are never enforced on what a call stores.
"""

from __future__ import annotations

import collections.abc
import functools
import itertools
import reprlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pickle import UnpicklingError
from typing import Any

from .._storing._table import Table
from ._hint_forms import UNKNOWN, Form, literal

_ANY = ["object"]


def narrowed_hints(old: Mapping[str, Form], new: Mapping[str, Form]) -> dict[str, tuple[Form, Form]]:
    """Return both forms for each field whose new hint may exclude a value of the old one."""
    return {name: (old[name], form) for name, form in new.items() if name in old and not _includes(form, old[name])}


def _includes(new: Form, old: Form) -> bool:
    def includes(wide: Any, narrow: Any) -> bool:
        if isinstance(wide, str):
            return wide in ("object", UNKNOWN, _name(narrow))
        is_alike = isinstance(narrow, list) and wide[0] == narrow[0] and len(wide) == len(narrow)
        return is_alike and all(_includes(*pair) for pair in zip(wide[1:], narrow[1:], strict=True))

    return all(each == UNKNOWN or any(includes(wide, each) for wide in new) for each in old)


def misfits(value: Any, old: Form, new: Form) -> Iterator[Any]:
    """Yield the value, or its items, if they fit only the old form. An item that never fitted hides no other."""
    before, after = _matching(value, old), _matching(value, new)
    if len(before) == len(after) == 1 and isinstance(after[0], list) and before != [UNKNOWN]:
        old_forms, new_forms = _forms_of_items(value, before[0]), _forms_of_items(value, after[0])
        if old_forms is not None and new_forms is not None:
            for item, old_form, new_form in zip(_items(value), old_forms, new_forms, strict=False):
                yield from misfits(item, old_form, new_form)
            return
    if not fits(value, new) and fits(value, old, unknown=False):
        yield value


def fits(value: Any, form: Form, unknown: bool = True, real: Callable[[Any], Any] = lambda value: value) -> bool:
    """``unknown`` is the answer for a hint that says nothing. ``real`` returns the object for a stand-in."""
    value = real(value)

    def fits_items(alternative: Any) -> bool:
        if isinstance(alternative, str):
            return unknown or alternative != UNKNOWN
        forms = _forms_of_items(value, alternative)
        return forms is not None and all(fits(*pair, unknown, real) for pair in zip(_items(value), forms, strict=False))

    return any(map(fits_items, _matching(value, form)))


def _matching(value: object, form: Form) -> Form:
    """Return the alternatives that a value fits, whatever its items are."""
    cls: type = type(value)
    names = _names_of(cls)
    return [each for each in form if _name(each) in names or (each[0] == "=" and each == literal(value))]


@functools.cache
def _names_of(cls: type) -> set[str]:
    """Return the names of a class and its bases. That misses an application's ABC with which it is only registered."""
    abstract = (getattr(collections.abc, name) for name in collections.abc.__all__ if name != "ByteString")
    bases = [*cls.__mro__, *(each for each in abstract if issubclass(cls, each))]
    names = {UNKNOWN, *(base.__qualname__ for base in bases)}
    return names | {"dict"} if cls is Table else names  # A table takes the place of a dict under the same hint.


def _name(alternative: Any) -> str:
    name: str = alternative if isinstance(alternative, str) else alternative[0]
    return name


def _items(value: Any) -> Iterable[Any]:
    """Return the items of a container, or the keys and values of a mapping in turn."""
    if isinstance(value, Mapping):
        return itertools.chain.from_iterable(value._scan(value, False) if type(value) is Table else value.items())
    return value if isinstance(value, collections.abc.Collection) else ()


def _forms_of_items(value: Any, alternative: Any) -> Iterable[Form] | None:
    """Return a form for each of ``_items``, or None if a tuple has another length."""
    forms: list[Form] = [] if isinstance(alternative, str) else alternative[1:]
    if isinstance(value, Mapping):
        return itertools.cycle([*forms, _ANY, _ANY][:2])
    if _name(alternative) == "tuple" and forms and forms[-1]:  # the form of an ellipsis is empty
        return forms if len(forms) == len(value) else None
    return itertools.repeat(forms[0] if forms else _ANY)


def changed_hint(field: str, value: object, old: Form, new: Form) -> UnpicklingError:
    return UnpicklingError(
        f"the hint of {field} has changed from {_text(old)} to {_text(new)}, which the stored {reprlib.repr(value)} "
        "does not fit: convert such values in __setstate__, or let the hint allow both types until a method has "
        "converted them"
    )


def _text(form: Sequence[Any]) -> str:
    def text(each: Any) -> str:
        if isinstance(each, list):
            return f"{each[0]}[{', '.join(map(_text, each[1:]))}]"
        return "None" if each == "NoneType" else each.removeprefix("=")

    return " | ".join(map(text, form)) or "..."
