"""The shapes of pydantic's models and dataclasses. They write values; ``_validated`` reads them."""

from __future__ import annotations

import dataclasses
import functools
import operator
import sys
from collections import abc
from collections.abc import Collection, Iterator
from typing import Any

from ._containers import Items
from ._plain import SCALARS, is_model_class, is_record_class, path_of_unsendable, plain_of_pydantic
from ._records import MISSING, Field, Record, is_dict, may_have_fields
from ._shape import Convert, Mismatch, Part, Reading, Shape, Step, Wrapper, Writing, unwrapped

DUMP_OPTIONS: dict[str, Any] = {"by_alias": False, "round_trip": True}

_SERIALIZED = Writing(cuts=True, is_serialized=True)
_STABLE_FACTORIES = (list, dict, set, frozenset, tuple, str, bytes, int, float, bool)


@dataclasses.dataclass
class ModelField(Field):
    has_validators: bool = False
    has_serializer: bool = False
    """Whether a method of the model serializes it."""

    @functools.cached_property
    def _default_data(self) -> Any:
        default = self.factory() if self.factory in _STABLE_FACTORIES and self.factory else self.default
        try:
            return default if default is MISSING else self.shape.dump(default, Writing())
        except Mismatch:
            return MISSING

    def is_default(self, data: object) -> bool:
        """Report whether plain data is the default, so that pydantic would make the same value without it."""
        return type(data) is type(self._default_data) and bool(data == self._default_data)

    def load_unvalidated(self, data: object, reading: Reading) -> Any:
        """Give plain data its class, without the validators and constraints of the field."""
        shape = self.shape
        while isinstance(shape, Wrapper) and not shape.is_opaque and not isinstance(shape.inner, Model | Root):
            shape = shape.inner
        return dataclasses.replace(self, shape=shape).load(data, reading)


class Model(Record):
    is_model = True
    fields: list[ModelField]

    def __init__(self, cls: Any) -> None:
        super().__init__(cls)
        config = getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", {})
        self.is_strict = bool(config.get("strict"))
        self.keeps_extra_fields = config.get("extra") == "allow"
        self.validates_by_name = bool(config.get("validate_by_name") or config.get("populate_by_name"))
        self.has_own_form = bool(cls.__pydantic_decorators__.model_serializers)
        self.origin = getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls

    @functools.cached_property
    def may_have_unset_fields_below(self) -> bool:
        return any(child.may_have_unset_fields for child in self.children)

    def dump(self, value: Any, writing: Writing) -> Any:
        if type(value) is not self.cls and is_dict(value):
            return Shape.dump(self, value, writing) if self.has_own_form else self._dump_dict(value, writing)
        if not (self.holds(value) or (writing.cuts and may_have_fields(value))):
            return self._dump_misfit(value, writing)
        if type(value) is self.cls and (data := self._dump_at_once(self.cls.__pydantic_serializer__, value)):
            return data
        if self.has_own_form:
            return serialized(self.cls, value if self.holds(value) else self._imitate(value))
        if hasattr(type(value), "__pydantic_serializer__"):
            return self._dump_other_model(value, writing)
        if self.keeps_extra_fields and is_record_class(type(value)):
            return Shape.dump(self, value, writing)
        return self._dump_attributes(value, writing)

    def dump_all(self, values: Collection[Any], writing: Writing) -> list[Any]:
        if {self.cls}.issuperset(map(type, values)) and (data := self._dump_at_once(self._of_lists, list(values))):
            return list(data)
        return super().dump_all(values, writing)

    @functools.cached_property
    def _of_lists(self) -> Any:
        return sys.modules["pydantic"].TypeAdapter(list[self.cls]).serializer  # type: ignore[name-defined]

    def _dump_at_once(self, serializer: Any, value: object) -> Any:
        """Return None unless all within the value has its declared class, so that nothing is left to cut."""
        if _overrides_dump(self.cls):
            return None
        try:
            return plain_of_pydantic(serializer.to_python(value, warnings="error", **DUMP_OPTIONS))
        except (TypeError, ValueError):
            return None

    def _dump_other_model(self, value: Any, writing: Writing) -> Any:
        """Let a model dump itself, since it may hide or mask a field, and keep the hinted part of that."""
        data = serialized(type(value), value)
        if not isinstance(data, dict):
            return data
        stored = set(getattr(value, "__dict__", ()))
        for field in self.absent_fields(data):
            # A property or an expired column is not in a dump, and an override of model_dump may leave None out.
            item = getattr(value, field.name, MISSING)
            is_not_hidden = item is None or field.name not in stored
            if item is not MISSING and is_not_hidden:
                data[field.key] = self._dump_field(field, item, writing)
        return self._dump_dict(data, _SERIALIZED, type(value))

    def _dump_attributes(self, value: object, writing: Writing) -> Any:
        data = super()._dump_attributes(value, writing)
        if names := {field.name for field in self.fields if field.has_serializer} & data.keys():
            data |= serialized(self.cls, self._imitate(value), include=names)
        return data

    def _imitate(self, value: object) -> object:
        """Return an instance with the attributes of another object, on which the model's serializers can run."""
        found = {field.name: getattr(value, field.name) for field in self.fields if hasattr(value, field.name)}
        self._check_required(found, type(value))
        if is_model_class(self.cls):
            return self.cls.model_construct(**found)
        instance = object.__new__(self.cls)
        for name, item in found.items():
            object.__setattr__(instance, name, item)
        return instance


class AnyModel(Shape):
    """``BaseModel`` itself, as the bound of a type variable. A model is sent whole, for a receiver that knows more."""

    def load(self, data: Any, reading: Reading) -> Any:
        raise Mismatch("the hint BaseModel does not say which model to make")


def _overrides_dump(cls: Any) -> bool:
    return is_model_class(cls) and cls.model_dump is not sys.modules["pydantic"].BaseModel.model_dump


def serialized(cls: Any, value: Any, **options: Any) -> Any:
    """Return the plain data that a class makes of a value."""
    dumps_itself = type(value) is cls and _overrides_dump(cls)
    dump = cls.model_dump if dumps_itself else cls.__pydantic_serializer__.to_python
    return serialize(lambda: dump(value, warnings=False, **DUMP_OPTIONS, **options))


def serialize(dump: abc.Callable[[], object]) -> Any:
    """Run a serializer of pydantic in its mode for Python, which keeps bytes and secrets as they are."""
    try:
        dumped = dump()
    except (TypeError, ValueError) as error:
        raise Mismatch(str(error)) from None
    try:
        return plain_of_pydantic(dumped)
    except (TypeError, ValueError) as error:
        advice = "To send a class of your own, give its hint a pydantic.PlainSerializer without when_used"
        raise Mismatch(f"{error}. {advice}", path_of_unsendable(dumped, plain_of_pydantic)) from None


class Root(Wrapper):
    """A ``RootModel``, which travels as its one field."""

    def __init__(self, cls: Any) -> None:
        self.cls = cls

    def holds(self, value: object) -> bool:
        return isinstance(value, self.cls.__pydantic_generic_metadata__["origin"] or self.cls)

    def dump(self, value: Any, writing: Writing) -> Any:
        if type(value) in SCALARS or not getattr(value, "__pydantic_root_model__", False):
            return self.inner.dump(value, writing)
        data = serialized(type(value), value)
        decorators = type(value).__pydantic_decorators__
        has_own_form = decorators.model_serializers or decorators.field_serializers
        return data if has_own_form else self.inner.dump(data, _SERIALIZED)

    def parts(self, value: Any) -> Iterator[Part]:
        yield "root", self.inner, getattr(value, "root", value)

    def map(self, data: Any, convert: Convert) -> Any:
        return convert("root", self.inner, data)

    def spell(self, step: Step) -> str:
        return ""


def unset_fields(shape: Shape, value: Any) -> Any:
    """Return the unset fields of the models in a value: ``[names, {step: the same}]``, or None."""
    if not shape.may_have_unset_fields:
        return None
    if isinstance(shape, Items) and _have_all_fields_set(shape.item, value):
        return None
    names: list[str] = []
    if isinstance(shape, Model) and hasattr(value, "__pydantic_fields_set__"):
        names = sorted(type(value).__pydantic_fields__.keys() - value.__pydantic_fields_set__)
        if not shape.may_have_unset_fields_below:
            return [names, {}] if names else None
    below = {}
    for step, part, item in shape.parts(value):
        found = unset_fields(part, item)
        if step is None:
            return found
        if found:
            below[str(step)] = found
    return [names, below] if names or below else None


def _have_all_fields_set(shape: Shape, values: Any) -> bool:
    """Report at the speed of C that a long list has nothing to say."""
    model = unwrapped(shape)
    if not isinstance(model, Model) or not is_model_class(model.cls) or model.keeps_extra_fields:
        return False
    if type(values) is not list or not {model.cls}.issuperset(map(type, values)):
        return False
    sizes = map(len, map(operator.attrgetter("__pydantic_fields_set__"), values))
    if not {len(model.fields)}.issuperset(sizes):
        return False
    nested = [field for field in model.fields if field.shape.may_have_unset_fields]
    return all(_have_all_fields_set(each.shape, list(map(operator.attrgetter(each.name), values))) for each in nested)


def note_unset(shape: Shape, data: Any, unset: Any, add: abc.Callable[[object, list[str]], None]) -> None:
    """Find the dicts that a result of unset_fields() is about, and pass each to ``add`` with its names."""
    names, below = unset
    if shape.is_model and names:
        add(data, names)
    for step, part, item in shape.data_parts(data) if below or not shape.is_record else ():
        found = unset if step is None else below.get(shape.name_of(step))
        if found:
            note_unset(part, item, found, add)
