"""The arguments of one typed call, with the annotations that say more about them."""

from __future__ import annotations

import functools
import json
import operator
from collections.abc import Mapping, Sequence
from typing import Any

from .._errors import InvalidArgument, refusal_of_arguments
from . import _annotations
from ._hints import Hint
from ._notes import Notes
from ._parameters import Unsendable
from ._shapes._shape import MAX_FAULTS


class Arguments:
    """The arguments of one call as they came, the positional ones first."""

    def __init__(self, method: str, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes) -> None:
        self._method, self._kwargs, self._notes = method, kwargs, notes
        self._data = [*args, *kwargs.values()]
        self._loaded: list[tuple[Hint, Any]] = []
        self._unset: dict[int, Any] = {}
        self._texts: set[int] = set()

        annotations = notes.annotations
        if unset := annotations.pop(_annotations.UNSET_FIELDS, None):
            self._unset = _decode_unset(unset, len(args), list(kwargs))
        if texts := annotations.pop(_annotations.TEXT_ARGUMENTS, None):
            names = json.loads(texts)
            self._texts = {place for place, name in enumerate(kwargs, len(args)) if name in names}
        if digits := annotations.pop(_annotations.DIGITS, None):
            _note_digits(digits, dict([*enumerate(args), *kwargs.items()]), notes)

    def load(self, hints: Sequence[Hint]) -> tuple[tuple[Any, ...], Mapping[str, Any]]:
        """Return the converted args and kwargs, or raise InvalidArgument with the errors of all arguments."""
        values, refusals = [], []
        for place, hint in enumerate(hints):
            try:
                values.append(self._load(place, hint))
            except InvalidArgument as error:
                refusals.append(error)
        if refusals:
            raise InvalidArgument(str(refusals[0]), [fault for each in refusals for fault in each.errors][:MAX_FAULTS])
        self._loaded = list(zip(hints, values, strict=True))
        return split(values, self._kwargs)

    def _load(self, place: int, hint: Hint) -> Any:
        data = self._data[place]
        if place in self._texts:
            data = hint.from_parameter(data, self._notes)
        return hint.load(data, self._notes, unset=self._unset.get(place))

    def refusal(self, error: InvalidArgument, advice: str = "") -> TypeError:
        return refusal_of_arguments(self._method, f"{error}{advice}", error.errors)

    def correct(self, hint: Hint | None, value: object) -> Any:
        """Convert an argument again if a decorator has passed it to a different parameter than expected."""
        places = [place for place, (_, loaded) in enumerate(self._loaded) if loaded is value]
        is_supplied = not places or (value is None and isinstance(hint, Unsendable))
        if hint is None or is_supplied or any(self._loaded[place][0] is hint for place in places):
            return value
        try:
            return self._load(places[0], hint)
        except InvalidArgument as error:
            raise self.refusal(error) from None

    def default(self, hint: Hint) -> Any:
        """Return the value of an omitted argument whose default is a marker."""
        try:
            return hint.default()
        except InvalidArgument as error:
            raise self.refusal(error) from None


def split(values: list[Any], names: Mapping[str, Any]) -> tuple[tuple[Any, ...], Mapping[str, Any]]:
    count = len(values) - len(names)
    return tuple(values[:count]), names and dict(zip(names, values[count:], strict=True))


def encode_unset(by_place: Mapping[int, Any], count: int, names: Sequence[str]) -> bytes:
    """Return the annotation, which has the form of Hint.unset_fields() for the pair of args and kwargs."""
    of_args = {str(place): unset for place, unset in by_place.items() if place < count}
    of_kwargs = {names[place - count]: unset for place, unset in by_place.items() if place >= count}
    below = {key: [[], found] for key, found in (("0", of_args), ("1", of_kwargs)) if found}
    return json.dumps([[], below], separators=(",", ":")).encode()


def _note_digits(annotation: bytes, arguments: Mapping[Any, Any], notes: Notes) -> None:
    """Record the exact digits of floats. Each entry of the annotation has the path to a float, and then its text."""
    for *path, text in json.loads(annotation):
        try:
            number: Any = functools.reduce(operator.getitem, path, arguments)
        except LookupError, TypeError:
            continue  # a dict that stands for a class or for bytes has been converted
        if type(number) is float and number == float(text):
            notes.add_digits(number, text)


def _decode_unset(annotation: bytes, count: int, names: Sequence[str]) -> dict[int, Any]:
    _, below = json.loads(annotation)
    (_, of_args), (_, of_kwargs) = below.get("0", ([], {})), below.get("1", ([], {}))
    by_place = {int(index): unset for index, unset in of_args.items()}
    return by_place | {place: of_kwargs[name] for place, name in enumerate(names, count) if name in of_kwargs}
