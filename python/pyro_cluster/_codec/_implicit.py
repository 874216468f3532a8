"""The hints of a class without a decorator.

They must agree with stock Pyro5 and with peers of release 0.10, which ignore them. So a value that arrives equal by
Pyro's rules travels by those rules, and only another value gets its wire form.

A result is refused for the lack of a hint only if the caller has this package. Other callers get Pyro's conversions.
The server cannot tell a string from a wire form, so a ``Decimal`` arrives as a string if the server's hint does not
name it, and the proxy has no class.

A hint that names a class is checked as under ``@pc.typed``, except that None, a number or a bool passes for any
built-in scalar in it.
"""

from __future__ import annotations

import contextlib
import enum
from collections.abc import Iterator
from typing import Any

from .._errors import InvalidArgument
from . import _packed, _serpent
from ._foreign import has_bytes, has_masks
from ._hints import Hint
from ._notes import Notes
from ._packed import SCALARS_AND_BYTES, Packed
from ._places import ANYTHING, NO_HINT, UNHINTED, Place, builtin_shape
from ._shapes._containers import ARRAYS
from ._shapes._plain import BYTES
from ._shapes._shape import Mismatch, Role, Shape
from ._typing import OPT_OUT
from ._unchanged import Sender, WouldChange, advice, has_converter, plain_kinds
from ._values import SERPENT

_NONE = frozenset[type]({type(None)})
_CONTAINERS = frozenset[type]({dict, *ARRAYS})


class Reader(enum.Enum):
    """Who gets a result."""

    PACKAGE = enum.auto()
    HTTP = enum.auto()
    OTHER = enum.auto()
    """Stock Pyro5, Go or the command line. It also stands for the result of a one-way call, which nobody reads."""


def implicit_hint(
    hint: Any,
    name: str,
    marker: object = None,
    reader: Reader = Reader.PACKAGE,
    takes_none: bool = False,
    is_guessed: bool = False,
) -> Hint:
    """Return the hint of a parameter or a result, or raise TypeError. ``hint`` may be NO_HINT.

    ``takes_none`` says that the parameter's default is None, which a caller may therefore pass too.
    ``is_guessed`` says that a decorator or an override may give the argument to another parameter.
    """
    shape = builtin_shape(hint) if marker is None else None
    if shape is not None:
        return BuiltinHint(shape, name, reader, is_guessed)
    return ClassHint(Any if hint is NO_HINT else hint, name, marker, reader, takes_none)


class BuiltinHint(Hint):
    """A hint that names only built-in types, or the lack of a hint."""

    travels_by_pyros_rules = True

    def __init__(self, shape: Shape, name: str, reader: Reader, is_guessed: bool) -> None:
        super().__init__(Any, name, for_http=reader is Reader.HTTP)
        self._shape, self._reader = shape, reader
        self._place = place = Place([shape])
        are_containers = [each in (*place.sequences, *place.dicts) for each in place.shapes]
        is_container = bool(are_containers) and all(are_containers) and not _holds_texts(place)
        self._needs_container = is_container and not is_guessed
        self.reads_all_as_it_is = not (place.makes_containers or place.makes_tuples)
        self.passing = _NONE if self._needs_container else SCALARS_AND_BYTES
        if not place.makes_containers:
            self.passing |= _CONTAINERS

    def pack(self, value: object, is_result: bool = False) -> Packed | None:
        """Pack an argument at once, so that the encoder need not look through it again. dump() packs a result."""
        return None if is_result else self._pack(value)

    def _pack(self, value: object) -> Packed | None:
        kinds = plain_kinds(value, self._place, SERPENT) if type(value) in _CONTAINERS else None
        return None if kinds is None else _packed.pack_part(value, kinds)

    def dump(self, value: object, serializer_id: int, role: Role = Role.EVENT, subject: str = "") -> Any:
        if role is Role.RESULT and isinstance(value, Iterator):
            return value
        if self._reader is not Reader.PACKAGE:
            return self._for_other_reader(value, serializer_id)
        if type(value) in SCALARS_AND_BYTES:
            return value
        may_pack = role is Role.RESULT and serializer_id == SERPENT
        if may_pack and (packed := self._pack(value)):
            return packed

        sender = Sender(serializer_id, role)
        try:
            data = sender.prepare(value, self._place)
            if not sender.has_base64_dict:
                return data
            if packed := _packed.pack_part(data):  # Only serpent's readers take such a dict for bytes.
                return packed
            raise WouldChange(value, "a dict with the keys 'data' and 'encoding' would arrive as bytes", True)
        except WouldChange as error:
            example = f"{self._name}: {{}}" if role is Role.ARGUMENT else "-> {}"
            remedy = OPT_OUT if error.needs_pyro else f"{advice(error, value, example)}, or {OPT_OUT}"
            raise self._explain(Mismatch(f"{error}: {remedy}", error.path)) from None

    def _for_other_reader(self, value: Any, serializer_id: int) -> Any:
        """Leave a result to Pyro's conversions, unless the package's clients would get it converted by its hint."""
        is_for_http = self._reader is Reader.HTTP
        kinds = plain_kinds(value, ANYTHING, serializer_id)
        if kinds is not None and (not is_for_http or kinds.isdisjoint(BYTES)):
            return value
        # Pyro's JSON fails for bytes, and would write what is masked or excluded.
        if is_for_http and (has_bytes(value) or has_masks(value)):
            return Hint(Any, self._name, for_http=True).dump(value, serializer_id, Role.RESULT)
        if self._place.shapes and not self._place.has_only_any:
            with contextlib.suppress(WouldChange):
                return Sender(serializer_id, Role.RESULT, keeps_empty_sets=False).prepare(value, self._place)
        return value

    def load(self, data: object, notes: Notes | None = None, role: Role = Role.ARGUMENT, unset: Any = None) -> Any:
        data = _packed.expand(data)
        try:
            if role is Role.ARGUMENT and self._needs_container and type(data) in SCALARS_AND_BYTES - _NONE:
                return super().load(data)  # This raises. A method would take a string for a list of its characters.
            return self._place.restore(data, notes or Notes())
        except RecursionError:
            raise self._explain(Mismatch("the value is nested too deeply")) from None

    def from_parameter(self, given: object, notes: Notes) -> Any:
        """Also check the value, so that a parameter that is hinted as a number never gets a string."""
        return super().load(super().from_parameter(given, notes), notes)

    def wants_a_record(self) -> bool:
        return False

    def is_for(self, *classes: type) -> bool:
        return False  # An iterator is streamed whatever the hint says, as its callers of release 0.10 expect.

    def unset_fields(self, value: object) -> Any:
        return None


def _holds_texts(place: Place) -> bool:
    """Report whether a str or bytes is an instance of a hinted container, as it is of a ``Sequence``."""
    return any(issubclass(str, getattr(each, "cls", tuple)) for each in place.sequences)


class ClassHint(Hint):
    """A hint that names a class or a constraint. It works as under ``@pc.typed``, but lets more values pass."""

    def __init__(self, hint: Any, name: str, marker: object, reader: Reader, takes_none: bool) -> None:
        super().__init__(hint, name, marker, for_http=reader is Reader.HTTP, is_lenient=True)
        self._reader, self._takes_none = reader, takes_none
        for each in self._shape.reachable:
            if isinstance(cls := getattr(each, "cls", None), type) and has_converter(cls):
                raise TypeError(f"{name} has the hint {cls.__qualname__}, whose registered converter would be ignored")
        shape = self._shape
        has_fields = any(each.is_record and each.wire == (dict,) for each in shape.reachable)
        has_own_form = shape.may_change or shape.has_serializers or shape.has_paths or shape.needs_trial_validation
        self._may_travel_as_it_is = not (has_fields or has_own_form)

    def dump(self, value: object, serializer_id: int, role: Role = Role.EVENT, subject: str = "") -> Any:
        if self._may_travel_as_it_is and (not self._shape.has_records or self._shape.holds(value)):
            if self._reader is not Reader.PACKAGE and _packed.is_plain((value,)) and serializer_id == SERPENT:
                return value
            if not _packed.is_converted(type(value)) or serializer_id != SERPENT:
                with contextlib.suppress(WouldChange):
                    return Sender(serializer_id, role, self._reader is Reader.PACKAGE).prepare(value, UNHINTED)
        try:
            return super().dump(value, serializer_id, role, subject)
        except InvalidArgument as error:
            if role is Role.RESULT and not self._shape.holds(value):  # A decorator may have changed it, for example.
                error.args = (f"{error}. Correct the hint, or {OPT_OUT}",)
            raise

    def load(self, data: object, notes: Notes | None = None, role: Role = Role.ARGUMENT, unset: Any = None) -> Any:
        if data is None and (self._takes_none or role is Role.RESULT):
            return None
        if notes and notes.is_as_parsed:
            data = _serpent.without_classes(data, notes)
        return super().load(data, notes, role, unset)
