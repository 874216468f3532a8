"""Builds the shapes of the hints that pydantic validates. The resolver of ``_shapes`` builds their parts.

pydantic gets a whole hint if any part of it has no shape, and then converts all parts by its lax rules.
"""

from __future__ import annotations

import collections
import dataclasses
import enum
import importlib
import sys
from collections.abc import Sequence
from decimal import Decimal
from typing import Any, get_args, get_origin

from .._shapes._containers import Entries
from .._shapes._fields import empty_record
from .._shapes._generics import annotated, is_alias
from .._shapes._markers import is_field
from .._shapes._plain import is_model_class
from .._shapes._records import log
from .._shapes._resolve import Resolver
from .._shapes._shape import Instance, Shape
from .._shapes._unions import Union
from . import _fields
from ._instances import is_root_model, reads_whole_input
from ._masks import has_json_serializer
from ._models import AnyModel, Model, Root
from ._own_dumps import KEEP_THE_FORM
from ._validated import Checked, Validated, checked_adapter, is_validator

_SERIALIZERS = frozenset({"PlainSerializer", "WrapSerializer", "EncodedBytes", "EncodedStr", "Json"})


def shape_of_type(resolver: Resolver, hint: Any, within_pydantic: bool) -> Shape | None:
    """Return None unless the hint is a model, or another type that only pydantic can make."""
    cls = get_origin(hint) or hint
    if is_alias(hint) and hint.__name__ == "JsonValue" and _is_of_pydantic(hint):
        inner = Shape()
    elif not isinstance(cls, type):
        return None
    elif cls is getattr(sys.modules.get("pydantic"), "BaseModel", None):
        return AnyModel()
    elif is_model_class(cls) or "__pydantic_validator__" in vars(cls):
        return _model(resolver, hint, cls, within_pydantic)
    elif resolver.for_http and _is_dataclass_with_masks(hint, cls):
        return _masked_dataclass(resolver, hint, cls) if within_pydantic else resolver.resolve(hint, True)
    elif cls is collections.defaultdict and within_pydantic:  # only pydantic can choose its factory
        key, item = (resolver.resolve(each, within_pydantic) for each in get_args(hint) or (Any, Any))
        return Validated(hint, Entries(cls, dict, key, item))
    elif hasattr(cls, "__get_pydantic_core_schema__") and not issubclass(cls, enum.Enum) and not empty_record(cls):
        inner = Instance(cls)
    else:
        return None
    if not within_pydantic:
        resolver.checks.append(lambda: checked_adapter(hint))
    shape = Validated(hint, inner, is_opaque=True, runs_code=_runs_code(cls))
    shape.has_validator = is_validator(cls)
    return shape


def shape_of_whole(resolver: Resolver, hint: Any, refusal: TypeError) -> Shape:
    """Leave a hint that the resolver has refused to pydantic. Raise TypeError if that does not take it either."""
    try:
        pydantic = importlib.import_module("pydantic")
    except ImportError:
        raise TypeError(f"{refusal}. With pydantic more hints work: install pyro-cluster[pydantic]") from None
    _fields.check_version(pydantic)
    try:
        pydantic.TypeAdapter(hint)  # Unlike the adapter of Validated, this refuses arbitrary classes.
    except Exception as error:  # Not only pydantic's own errors escape.
        raise TypeError(f"{refusal}. pydantic does not take the hint either") from error
    shape = resolver.finished(hint, within_pydantic=True)
    return shape if shape.is_validated else Validated(hint, shape)


def shape_of_unknown(hint: Any) -> Shape:
    """Return the shape of a part of a model that the resolver does not know."""
    return Validated(hint, Instance(get_origin(hint) or hint), is_opaque=True)


def _model(resolver: Resolver, hint: Any, cls: Any, within_pydantic: bool) -> Shape:
    _fields.check_model(cls)
    model = Root(cls) if is_root_model(cls) else Model(cls, hint)
    shape = Validated(hint, model, reads_input=reads_whole_input(cls), runs_code=_fields.has_code(cls))

    def complete() -> None:
        fields = _fields.of_model(hint, lambda each: resolver.resolve(each, within_pydantic=True))
        if isinstance(model, Root):
            model.inner = fields[0].shape
        else:
            model.fields = fields
            resolver.checks.append(lambda: _fields.check_aliases(model))

    return resolver.begin(hint, within_pydantic, shape, complete)


def _masked_dataclass(resolver: Resolver, hint: Any, cls: type) -> Shape:
    """Return a shape that dumps a dataclass through pydantic, whose JSON serializers may mask fields for HTTP."""
    shape = Validated(hint, Shape(), is_opaque=True)

    def complete() -> None:
        shape.inner = resolver.of_class(hint, cls, within_pydantic=True)

    return resolver.begin(hint, True, shape, complete)


def shape_of_marked(resolver: Resolver, hint: Any, limits: Sequence[object], within_pydantic: bool) -> Shape | None:
    """Return None unless an ``Annotated`` has pydantic marks. ``limits`` are its msgspec constraints."""
    bare, *marks = get_args(hint)
    if resolver.for_http and _masks_for_json(marks):
        within_pydantic = True  # whatever else the hint has, the mask must not be left out
    if resolver.records_above and not within_pydantic:
        marks = _without_needless_serializers(resolver, bare, _without_exclude(marks))
        hint = annotated(bare, marks)
    marks = [mark for mark in marks if _is_mark_of_pydantic(mark)]
    if not marks:
        return None
    is_opaque = any(map(_changes_the_form, marks))
    if not within_pydantic:
        try:
            if limits:
                raise TypeError("pydantic would not check a msgspec.Meta: use the constraints of one library")
            checked_adapter(hint)
        except TypeError:
            if is_opaque and not resolver.records_above:  # its serializer would be ignored
                raise
            return _checked(resolver, annotated(bare, limits), marks)

    inner = resolver.resolve(bare, within_pydantic=True)
    if isinstance(inner, Union) and any(map(_is_discriminator, marks)):
        inner.is_discriminated = True
    reads_input = any(type(mark).__name__ in _fields.EARLY_VALIDATORS for mark in marks)
    shape = Validated(hint, inner, is_opaque, reads_input, runs_code=any(map(_runs_code, marks)))
    shape.has_validator = any(map(is_validator, marks))
    return shape


def _checked(resolver: Resolver, hint: Any, marks: list[Any]) -> Shape:
    """Load a hint that pydantic cannot, and let it apply only its marks."""
    inner = resolver.resolve(hint, within_pydantic=False)
    return _checked_if_possible(inner, marks) if resolver.records_above else Checked(inner, marks)


def with_constraints(shape: Shape, field: Any) -> Shape:
    """Apply the constraints of a ``Field`` that is a default. The shape loads the value, and is as strict as before."""
    marks = [mark for mark in field.metadata if type(mark).__name__ != "Strict"]
    return _checked_if_possible(shape, marks, (int, float, Decimal)) if marks else shape


def _checked_if_possible(shape: Shape, marks: list[Any], number_classes: Sequence[type] = ()) -> Shape:
    try:
        return Checked(shape, marks, number_classes)
    except TypeError as error:
        # Release 0.10 accepts such hints, so refusing them would break programs.
        log.warning("the marks %r of a field are not checked: %s", marks, error)
        return shape


def _without_exclude(marks: list[Any]) -> list[Any]:
    """Take ``exclude`` out of a ``Field``. The record applies it, and pydantic would warn that it has no effect."""
    kept = []
    for mark in marks:
        is_excluded = is_field(mark) and mark.exclude
        kept += (
            [sys.modules["pydantic"].Field(discriminator=mark.discriminator), *mark.metadata] if is_excluded else [mark]
        )
    return kept


def _without_needless_serializers(resolver: Resolver, bare: Any, marks: list[Any]) -> list[Any]:
    """Drop the serializers and early validators of a plain record's field, if its type needs no serializer.

    Stored data: events and logged calls have such a field in the form of its type.
    """
    has_serializer = any(type(mark).__name__ in _SERIALIZERS for mark in marks)
    if not has_serializer or _needs_serializer(resolver.resolve(bare, within_pydantic=True)):
        return marks
    return [mark for mark in marks if type(mark).__name__ not in _SERIALIZERS | _fields.EARLY_VALIDATORS]


def _needs_serializer(shape: Shape, above: tuple[Shape, ...] = ()) -> bool:
    """Report whether a shape has a class that only pydantic knows. Its tree may be incomplete yet."""
    below = [each for each in shape.children if each not in above]
    return isinstance(shape, Instance) or any(_needs_serializer(each, (*above, shape)) for each in below)


def _is_of_pydantic(thing: object) -> bool:
    return getattr(thing, "__module__", "").startswith(("pydantic", "annotated_types"))


def _is_mark_of_pydantic(mark: object) -> bool:
    is_of_a_subclass = any(map(_is_of_pydantic, type(mark).__mro__))
    return is_of_a_subclass or hasattr(mark, "__get_pydantic_core_schema__")


def _runs_code(mark: Any) -> bool:
    """Report whether a mark or a class brings a serializer or a validator that is not pydantic's own."""
    has_own_schema = hasattr(mark, "__get_pydantic_core_schema__") and not _is_of_pydantic(mark)
    return has_own_schema or hasattr(mark, "func") or any(map(_runs_code, _within(mark)))


def _masks_for_json(marks: list[Any]) -> bool:
    serializers = [mark for mark in marks if type(mark).__name__.endswith("Serializer")]
    return bool(serializers) and has_json_serializer(checked_adapter(annotated(Any, serializers)).core_schema)


def _is_dataclass_with_masks(hint: Any, cls: type) -> bool:
    """Report whether a dataclass of the standard library has a serializer for JSON among its methods."""
    members = [member for base in cls.__mro__ for member in vars(base).values()]
    # pydantic replaces the decorators by the plain methods when it first builds a schema of the class.
    has_decorators = hasattr(cls, "__pydantic_decorators__") or any(hasattr(each, "decorator_info") for each in members)
    return dataclasses.is_dataclass(cls) and has_decorators and has_json_serializer(checked_adapter(hint).core_schema)


def _within(mark: object) -> list[Any]:
    return list(getattr(mark, "metadata", ())) if is_field(mark) else []


def _is_discriminator(mark: object) -> bool:
    """Report whether a mark names the field that tells the alternatives apart. A function might choose wrongly."""
    discriminator = getattr(mark, "discriminator", None)
    return isinstance(getattr(discriminator, "discriminator", discriminator), str)


def _changes_the_form(mark: object) -> bool:
    if any(map(_changes_the_form, _within(mark))):
        return True
    return hasattr(mark, "__get_pydantic_core_schema__") and type(mark).__name__ not in KEEP_THE_FORM
