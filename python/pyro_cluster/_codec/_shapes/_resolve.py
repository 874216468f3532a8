"""Builds the shape of a type hint. It raises TypeError for what it does not know."""

from __future__ import annotations

import collections
import typing
from collections import abc
from collections.abc import Callable, Sequence
from typing import Annotated, Any, Protocol, get_args, get_origin

import msgspec

from .._losses import check_array_hint
from . import _fields
from ._containers import Entries, Items, Limited, Row
from ._generics import alias_value, annotated, is_alias
from ._leaves import Array, Choice, Leaf, Text, is_duration
from ._plain import TEXTS, is_model_class, is_record_class, is_subclass
from ._records import Record
from ._shape import Instance, Shape, Wrapper
from ._unions import Union, check_alternatives

_SEQUENCES: dict[Any, Callable[[list[Any]], Any]] = {
    list: list,
    set: set,
    frozenset: frozenset,
    collections.deque: collections.deque,
    abc.Collection: list,
    abc.Sequence: list,
    abc.MutableSequence: list,
    abc.Set: set,
    abc.MutableSet: set,
}
_DICTS: dict[Any, Callable[[dict[Any, Any]], Any]] = {
    dict: dict,
    collections.Counter: collections.Counter,
    collections.OrderedDict: collections.OrderedDict,
    abc.Mapping: dict,
    abc.MutableMapping: dict,
}
_NUMPY_NUMBERS = {"bool_": "bool", "integer": "int", "floating": "float", "complexfloating": "complex"}
_CONSTRAINTS = ("gt", "ge", "lt", "le", "multiple_of", "pattern", "min_length", "max_length", "tz")


class ModelResolver(Protocol):
    """Builds the shapes of the hints that a library of models validates. It asks the resolver for their parts."""

    def shape_of_type(self, resolver: Resolver, hint: Any, within_pydantic: bool) -> Shape | None:
        """Return None unless only the library can make the type."""

    def shape_of_marked(
        self, resolver: Resolver, hint: Any, limits: Sequence[object], within_pydantic: bool
    ) -> Shape | None:
        """Return None unless an ``Annotated`` has marks of the library."""

    def shape_of_unknown(self, hint: Any) -> Shape:
        """Return the shape of a part of a model that the resolver does not know."""

    def shape_of_whole(self, resolver: Resolver, hint: Any, refusal: TypeError) -> Shape:
        """Take over a hint that the resolver has refused, or raise TypeError."""

    def with_constraints(self, shape: Shape, field: Any) -> Shape:
        """Apply the constraints of a ``Field`` that is a default."""


def shape_of(hint: Any, models: ModelResolver, for_http: bool = False) -> tuple[Shape, bool]:
    """Return the shape, and whether the hint is left to pydantic because no other shape takes it."""
    try:
        return Resolver(models, for_http).finished(hint, within_pydantic=False), False
    except TypeError as refusal:
        resolver = Resolver(models, for_http)
        shape = models.shape_of_whole(resolver, hint, refusal)
        if resolver.has_limits or any(map(_cannot_travel, shape.reachable)):
            raise
        return shape, True


def _cannot_travel(shape: Shape) -> bool:
    """Report whether a shape that pydantic accepts has no wire form, or would not be cut down to its hint."""
    if isinstance(shape, Entries):
        return shape.key.has_records
    if not isinstance(shape, Instance):
        return False
    return shape.cls in (abc.Callable, type, abc.Iterable, abc.Generator) or is_record_class(shape.cls)


class Resolver:
    def __init__(self, models: ModelResolver, for_http: bool) -> None:
        self._models = models
        self.for_http = for_http
        """Whether the shape is only for writing the results that the gateway shows."""
        self.has_limits = False
        """Whether the hint has a msgspec constraint, which pydantic would not check."""
        self.checks: list[Callable[[], object]] = []
        """These run at the end, since the shapes of a recursive hint are incomplete until then."""
        self._begun: list[tuple[Any, bool, Shape]] = []  # a list, since not every hint can be hashed
        self.records_above = 0

    def finished(self, hint: Any, within_pydantic: bool) -> Shape:
        shape = self.resolve(hint, within_pydantic)
        for check in self.checks:
            check()
        return shape

    def resolve(self, hint: Any, within_pydantic: bool) -> Shape:
        """Return the shape of a hint. Inside a hint that pydantic validates, pydantic decides what is supported."""
        try:
            return self._resolve(hint, within_pydantic)
        except TypeError, NameError:  # pydantic also finds the names of the function that defines a class
            if not within_pydantic or is_model_class(hint):
                raise
        return self._models.shape_of_unknown(hint)

    def _resolve(self, hint: Any, within_pydantic: bool) -> Shape:
        origin, arguments = get_origin(hint) or hint, get_args(hint)
        if hint is Any or hint is object:
            return Shape()
        if origin is Annotated:
            return self._annotated(hint, within_pydantic)
        if origin is typing.Union:
            return self._union(arguments, within_pydantic)
        if origin is typing.Literal or getattr(origin, "_name", "") == "Literal":
            return Choice(arguments)
        if _fields.qualifier_of(hint):
            return self.resolve(arguments[0] if arguments else Any, within_pydantic)
        if isinstance(hint, typing.NewType):  # type: ignore[arg-type, unused-ignore]
            return self.resolve(hint.__supertype__, within_pydantic)
        if isinstance(hint, typing.TypeVar):
            return self.resolve(_upper_bound(hint), within_pydantic)
        for begun_hint, was_within_pydantic, shape in self._begun:
            if was_within_pydantic == within_pydantic and begun_hint == hint:
                return shape
        if of_pydantic := self._models.shape_of_type(self, hint, within_pydantic):
            return of_pydantic
        if is_alias(origin):
            return self._alias(hint, within_pydantic)
        if hint is None:
            return Leaf(type(None))
        if not isinstance(origin, type):
            raise TypeError(f"{hint!r} is not supported")
        return self._container(hint, within_pydantic) or self.of_class(hint, origin, within_pydantic)

    def begin(self, hint: Any, within_pydantic: bool, shape: Shape, complete: Callable[[], None]) -> Shape:
        """Make a shape known before its parts are resolved, since they may lead back to it."""
        known = len(self._begun)
        self._begun.append((hint, within_pydantic, shape))
        try:
            complete()
        except TypeError, NameError:
            del self._begun[known:]
            raise
        return shape

    def _alias(self, hint: Any, within_pydantic: bool) -> Shape:
        wrapper = Wrapper()

        def complete() -> None:
            wrapper.inner = self.resolve(alias_value(hint), within_pydantic)

        self.begin(hint, within_pydantic, wrapper, complete)
        return wrapper.inner

    def _container(self, hint: Any, within_pydantic: bool) -> Shape | None:
        origin, arguments = get_origin(hint) or hint, get_args(hint)

        def part(index: int, default: Any = Any) -> Shape:
            return self.resolve(arguments[index] if index < len(arguments) else default, within_pydantic)

        if origin in _SEQUENCES:
            return Items(origin, _SEQUENCES[origin], part(0))
        if origin is abc.Iterable and not within_pydantic:
            return Items(origin, list, part(0))
        if origin in _DICTS:
            entries = Entries(origin, _DICTS[origin], part(0), part(1, int if origin is collections.Counter else Any))
            if not within_pydantic:
                self.checks.append(lambda: _check_key(entries.key))
            return entries
        if origin is not tuple:
            return None
        is_bare = hint is tuple or hint is typing.Tuple  # noqa: UP006
        if is_bare or arguments[1:] == (...,):
            return Items(tuple, tuple, part(0))
        return Row([self.resolve(each, within_pydantic) for each in arguments if each != ()])

    def of_class(self, hint: Any, cls: Any, within_pydantic: bool) -> Shape:
        if record := _fields.empty_record(cls):
            return self._record(hint, record, within_pydantic)
        if is_subclass(cls, "numpy", "ndarray"):
            if not within_pydantic:  # There a validator may make the subclass.
                check_array_hint(cls)
            return Array(hint)
        if issubclass(cls, TEXTS):
            return Text(cls)
        if isinstance(msgspec.inspect.type_info(hint), msgspec.inspect.CustomType):
            _refuse_numpy_number(cls)
            raise TypeError(
                f"{hint!r} is no dataclass, attrs class, pydantic model or supported standard type: "
                "annotate it with pydantic's PlainSerializer and PlainValidator"
            )
        return Leaf(cls)

    def _record(self, hint: Any, record: Record, within_pydantic: bool) -> Shape:
        def complete() -> None:
            self.records_above += 1
            try:
                record.fields = _fields.of_record(
                    hint, record, lambda each: self.resolve(each, within_pydantic), self._models.with_constraints
                )
            finally:
                self.records_above -= 1

        return self.begin(hint, within_pydantic, record, complete)

    def _annotated(self, hint: Any, within_pydantic: bool) -> Shape:
        bare, *marks = get_args(hint)
        limits = [mark for mark in marks if _is_limit(mark)]
        self.has_limits |= bool(limits)
        of_pydantic = self._models.shape_of_marked(self, hint, limits, within_pydantic)
        return of_pydantic or _limited(self.resolve(bare, within_pydantic), limits)

    def _union(self, hints: Sequence[Any], within_pydantic: bool) -> Shape:
        is_optional = type(None) in hints
        alternatives: list[Shape] = []
        for hint in hints:
            if hint is not type(None) and hint is not msgspec.UnsetType:
                alternatives.append(self.resolve(hint, within_pydantic))

        if not within_pydantic:
            if any(type(each) is Shape for each in alternatives):
                return Shape()  # A union with Any is Any.
            self.checks.append(lambda: check_alternatives([each for each in alternatives if not each.has_validated]))
        return Union(
            alternatives, is_optional, is_lax=within_pydantic or any(each.is_validated for each in alternatives)
        )


def _refuse_numpy_number(cls: type) -> None:
    for name, builtin in _NUMPY_NUMBERS.items():
        if is_subclass(cls, "numpy", name) and not is_subclass(cls, "numpy", "timedelta64"):
            raise TypeError(f"numpy.{cls.__name__} cannot be a hint: use {builtin}, which accepts such a value too")


def _upper_bound(variable: Any) -> Any:
    if variable.__constraints__:
        raise TypeError(f"the type variable {variable} has constraints: use a bound or a union")
    return variable.__bound__ or Any


def _is_limit(mark: object) -> bool:
    return isinstance(mark, msgspec.Meta) and any(getattr(mark, name) is not None for name in _CONSTRAINTS)


def _limited(shape: Shape, limits: Sequence[msgspec.Meta]) -> Shape:
    if not limits:
        return shape
    if isinstance(shape, Items | Entries | Limited):
        return Limited(shape, limits)
    if type(shape) is not Leaf:
        raise TypeError(f"{limits[0]!r} can only constrain a number, a text, bytes, a time or a container")
    hint = annotated(shape.hint, limits)
    msgspec.inspect.type_info(hint)  # it raises TypeError for a constraint that the class cannot have
    return Leaf(shape.cls, hint)


def _check_key(key: Shape) -> None:
    for shape in key.reachable:
        is_tuple = isinstance(shape, Row) or (isinstance(shape, Items) and shape.cls is tuple)
        is_scalar = isinstance(shape, Leaf | Instance) and shape.wire not in ((type(None),), (dict, list))
        is_optional = isinstance(shape, Union) and shape.is_optional
        only_passes_on = type(shape) is Shape or isinstance(shape, Wrapper | Union)
        if is_optional or not (is_tuple or is_scalar or only_passes_on) or is_duration(shape):
            raise TypeError("the keys of a dict must be scalars other than None, or tuples of them")
