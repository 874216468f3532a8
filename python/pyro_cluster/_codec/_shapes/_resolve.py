"""Builds the shape of a type hint. It raises TypeError for what it does not know."""

from __future__ import annotations

import collections
import enum
import sys
import types
import typing
from collections import abc
from collections.abc import Callable, Sequence
from typing import Annotated, Any, get_args, get_origin

import msgspec

from . import _fields
from ._containers import Entries, Items, Limited, Row
from ._generics import alias_value, annotated, is_alias
from ._leaves import Array, Choice, Leaf, Text, is_duration
from ._models import AnyModel, Model, Root
from ._own_dumps import KEEP_THE_FORM
from ._plain import TEXTS, is_model_class, is_subclass
from ._records import Record, log
from ._shape import Instance, Shape, Wrapper
from ._unions import Union, check_alternatives
from ._validated import Checked, Validated, checked_adapter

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
_CONSTRAINTS = ("gt", "ge", "lt", "le", "multiple_of", "pattern", "min_length", "max_length", "tz")
_SERIALIZERS = frozenset({"PlainSerializer", "WrapSerializer", "EncodedBytes", "EncodedStr", "Json"})


def shape_of(hint: Any) -> Shape:
    resolver = _Resolver()
    shape = resolver.resolve(hint, within_pydantic=False)
    for check in resolver.checks:
        check()
    return shape


class _Resolver:
    def __init__(self) -> None:
        self.checks: list[Callable[[], object]] = []
        """These run at the end, since the shapes of a recursive hint are incomplete until then."""
        self._begun: list[tuple[Any, bool, Shape]] = []  # a list, since not every hint can be hashed
        self._records_above = 0

    def resolve(self, hint: Any, within_pydantic: bool) -> Shape:
        """Within what pydantic validates, it decides which hints are supported."""
        try:
            return self._resolve(hint, within_pydantic)
        except (TypeError, NameError):  # pydantic also finds the names of the function that defines a class
            if not within_pydantic or is_model_class(hint):
                raise
        return Validated(hint, Instance(get_origin(hint) or hint), is_opaque=True)

    def _resolve(self, hint: Any, within_pydantic: bool) -> Shape:
        origin, arguments = get_origin(hint) or hint, get_args(hint)
        if hint is Any or hint is object:
            return Shape()
        if origin is Annotated:
            return self._annotated(hint, within_pydantic)
        if origin in (typing.Union, types.UnionType):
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
        if is_alias(origin):
            return self._alias(hint, within_pydantic)
        if hint is None:
            return Leaf(type(None))
        if not isinstance(origin, type):
            raise TypeError(f"{hint!r} is not supported")
        return self._container(hint, within_pydantic) or self._class(hint, origin, within_pydantic)

    def _begin(self, hint: Any, within_pydantic: bool, shape: Shape, complete: Callable[[], None]) -> Shape:
        """Make a shape known before its parts are resolved, since they may lead back to it."""
        known = len(self._begun)
        self._begun.append((hint, within_pydantic, shape))
        try:
            complete()
        except (TypeError, NameError):
            del self._begun[known:]
            raise
        return shape

    def _alias(self, hint: Any, within_pydantic: bool) -> Shape:
        is_pydantics = get_origin(hint) is None and hint.__name__ == "JsonValue" and _is_of_pydantic(hint)
        if is_pydantics:
            return self._validated(hint, Shape(), within_pydantic, is_opaque=True)
        wrapper = Wrapper()

        def complete() -> None:
            wrapper.inner = self.resolve(alias_value(hint), within_pydantic)

        self._begin(hint, within_pydantic, wrapper, complete)
        return wrapper.inner

    def _container(self, hint: Any, within_pydantic: bool) -> Shape | None:
        origin, arguments = get_origin(hint) or hint, get_args(hint)

        def part(index: int, default: Any = Any) -> Shape:
            return self.resolve(arguments[index] if index < len(arguments) else default, within_pydantic)

        if origin in _SEQUENCES:
            return Items(origin, _SEQUENCES[origin], part(0))
        if origin in _DICTS:
            entries = Entries(origin, _DICTS[origin], part(0), part(1, int if origin is collections.Counter else Any))
            if not within_pydantic:
                self.checks.append(lambda: _check_key(entries.key))
            return entries
        if origin is collections.defaultdict and within_pydantic:  # only pydantic can choose its factory
            return Validated(hint, Entries(origin, dict, part(0), part(1)))
        if origin is not tuple:
            return None
        is_bare = hint is tuple or hint is typing.Tuple  # noqa: UP006
        if is_bare or arguments[1:] == (...,):
            return Items(tuple, tuple, part(0))
        return Row([self.resolve(each, within_pydantic) for each in arguments if each != ()])

    def _class(self, hint: Any, cls: Any, within_pydantic: bool) -> Shape:
        if cls is getattr(sys.modules.get("pydantic"), "BaseModel", None):
            return AnyModel()
        if is_model_class(cls) or "__pydantic_validator__" in vars(cls):
            return self._model(hint, cls, within_pydantic)
        if record := _fields.empty_record(cls):
            return self._record(hint, record, within_pydantic)
        if hasattr(cls, "__get_pydantic_core_schema__") and not issubclass(cls, enum.Enum):
            return self._validated(hint, Instance(cls), within_pydantic, is_opaque=True)
        if is_subclass(cls, "numpy", "ndarray"):
            return Array(hint)
        if issubclass(cls, TEXTS):
            return Text(cls)
        if isinstance(msgspec.inspect.type_info(hint), msgspec.inspect.CustomType):
            raise TypeError(
                f"{hint!r} is no dataclass, attrs class, pydantic model or supported standard type: "
                "annotate it with pydantic's PlainSerializer and PlainValidator"
            )
        return Leaf(cls)

    def _record(self, hint: Any, record: Record, within_pydantic: bool) -> Shape:
        def complete() -> None:
            self._records_above += 1
            try:
                record.fields = _fields.of_record(hint, record, lambda each: self.resolve(each, within_pydantic))
            finally:
                self._records_above -= 1

        return self._begin(hint, within_pydantic, record, complete)

    def _model(self, hint: Any, cls: Any, within_pydantic: bool) -> Shape:
        _fields.check_model(cls)
        model = Root(cls) if getattr(cls, "__pydantic_root_model__", False) else Model(cls, hint)
        shape = Validated(hint, model, reads_input=_fields.reads_whole_input(cls))

        def complete() -> None:
            fields = _fields.of_model(hint, lambda each: self.resolve(each, within_pydantic=True))
            if isinstance(model, Root):
                model.inner = fields[0].shape
            else:
                model.fields = fields
                self.checks.append(lambda: _fields.check_aliases(model))

        return self._begin(hint, within_pydantic, shape, complete)

    def _validated(self, hint: Any, inner: Shape, within_pydantic: bool, is_opaque: bool) -> Shape:
        reads_input = any(type(mark).__name__ in _fields.EARLY_VALIDATORS for mark in getattr(hint, "__metadata__", ()))
        shape = Validated(hint, inner, is_opaque, reads_input)
        if not within_pydantic and get_origin(hint) is not Annotated:  # _annotated() has checked those
            self.checks.append(lambda: checked_adapter(hint))
        return shape

    def _annotated(self, hint: Any, within_pydantic: bool) -> Shape:
        bare, *marks = get_args(hint)
        if self._records_above and not within_pydantic:
            marks = self._without_needless_serializers(bare, marks)
            hint = annotated(bare, marks)
        of_pydantic = [mark for mark in marks if _is_mark_of_pydantic(mark)]
        limits = [mark for mark in marks if _is_limit(mark)]
        if not of_pydantic:
            return _limited(self.resolve(bare, within_pydantic), limits)
        is_opaque = any(map(_changes_the_form, of_pydantic))
        if not within_pydantic:
            try:
                _check_for_pydantic(hint, limits)
            except TypeError:
                if is_opaque and not self._records_above:  # its serializer would be ignored
                    raise
                return self._checked(annotated(bare, limits), of_pydantic)

        inner = self.resolve(bare, within_pydantic=True)
        if isinstance(inner, Union) and any(map(_is_discriminator, of_pydantic)):
            inner.is_discriminated = True
        return self._validated(hint, inner, within_pydantic, is_opaque)

    def _checked(self, hint: Any, marks: list[Any]) -> Shape:
        """Load a hint that pydantic cannot, and let it apply only its marks."""
        inner = self.resolve(hint, within_pydantic=False)
        try:
            return Checked(inner, marks)
        except TypeError as error:
            if not self._records_above:
                raise
            # Release 0.4 serves every field of a plain record, so to refuse this one would break programs.
            log.warning("the marks %r of a field are not checked: %s", marks, error)
            return inner

    def _without_needless_serializers(self, bare: Any, marks: list[Any]) -> list[Any]:
        """Release 0.4 sends such a field of a plain record by its type, and stored events have that form too."""
        has_serializer = any(type(mark).__name__ in _SERIALIZERS for mark in marks)
        if not has_serializer or _needs_serializer(self.resolve(bare, within_pydantic=True)):
            return marks
        return [mark for mark in marks if type(mark).__name__ not in _SERIALIZERS | _fields.EARLY_VALIDATORS]

    def _union(self, hints: Sequence[Any], within_pydantic: bool) -> Shape:
        is_optional = type(None) in hints
        alternatives: list[Shape] = []
        for hint in hints:
            if hint is not type(None) and hint is not msgspec.UnsetType:
                alternatives.append(self.resolve(hint, within_pydantic))

        if not within_pydantic:
            if any(type(each) is Shape for each in alternatives):
                return Shape()  # Any takes in the others
            self.checks.append(lambda: check_alternatives([each for each in alternatives if not each.has_validated]))
        return Union(
            alternatives, is_optional, is_lax=within_pydantic or any(each.is_validated for each in alternatives)
        )


def _needs_serializer(shape: Shape, above: tuple[Shape, ...] = ()) -> bool:
    """Report whether a shape has a class that only pydantic knows. Its tree may be incomplete yet."""
    below = [each for each in shape.children if each not in above]
    return isinstance(shape, Instance) or any(_needs_serializer(each, (*above, shape)) for each in below)


def _upper_bound(variable: Any) -> Any:
    if variable.__constraints__:
        raise TypeError(f"the type variable {variable} has constraints: use a bound or a union")
    return variable.__bound__ or Any


def _is_of_pydantic(thing: object) -> bool:
    return getattr(thing, "__module__", "").startswith(("pydantic", "annotated_types"))


def _is_mark_of_pydantic(mark: object) -> bool:
    is_of_a_subclass = any(map(_is_of_pydantic, type(mark).__mro__))
    return is_of_a_subclass or hasattr(mark, "__get_pydantic_core_schema__")


def _is_discriminator(mark: object) -> bool:
    """Report whether a mark names the field that tells the alternatives apart. A function might choose wrongly."""
    discriminator = getattr(mark, "discriminator", None)
    return isinstance(getattr(discriminator, "discriminator", discriminator), str)


def _changes_the_form(mark: object) -> bool:
    if any(map(_changes_the_form, getattr(mark, "metadata", ()))):  # those within a Field()
        return True
    return hasattr(mark, "__get_pydantic_core_schema__") and type(mark).__name__ not in KEEP_THE_FORM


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


def _check_for_pydantic(hint: Any, limits: Sequence[msgspec.Meta]) -> None:
    if limits:
        raise TypeError("pydantic would not check a msgspec.Meta: use the constraints of one library")
    checked_adapter(hint)
