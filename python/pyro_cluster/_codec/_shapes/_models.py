"""The shapes of pydantic's models and dataclasses. They write values; ``_validated`` reads them."""

from __future__ import annotations

import dataclasses
import functools
import sys
from collections import abc
from collections.abc import Collection, Iterator
from typing import Any

from ._cutting import copied, fields_as_dict, is_flat, unhinted_names, without_keys
from ._plain import SCALARS, is_model_class, is_record_class, path_of_unsendable, plain_of_pydantic
from ._records import MISSING, Field, Record, is_dict, log, may_have_fields, row_as_dict
from ._shape import Convert, Mismatch, Part, Reading, Shape, Step, Wrapper, Writing

DUMP_OPTIONS: dict[str, Any] = {"by_alias": False, "round_trip": True}

_SERIALIZED = Writing(cuts=True, is_serialized=True)
_STABLE_FACTORIES = (list, dict, set, frozenset, tuple, str, bytes, int, float, bool)


@dataclasses.dataclass(eq=False)
class ModelField(Field):
    has_validators: bool = False
    has_serializer: bool = False
    """Whether a method of the model serializes it."""
    is_sent_whole: bool = False

    @functools.cached_property
    def may_pass_records_on(self) -> bool:
        """Whether a serializer of the application's gets records, of which pydantic then cuts none down."""
        return self.shape.is_opaque and self.shape.has_records and not self.is_sent_whole

    @functools.cached_property
    def _default_data(self) -> Any:
        default = self.factory() if self.factory in _STABLE_FACTORIES and self.factory else self.default
        try:
            return default if default is MISSING else self.shape.dump(default, Writing())
        except Mismatch:
            return MISSING

    def is_default(self, data: object) -> bool:
        """Report whether plain data is the default, so that pydantic would make the same value without it."""
        is_equal = type(data) is type(self._default_data) and bool(data == self._default_data)
        return is_equal and (type(data) in SCALARS or repr(data) == repr(self._default_data))  # [True] equals [1]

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
        self._config = config = getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", {})
        self.is_strict = bool(config.get("strict"))
        self.keeps_extra_fields = config.get("extra") == "allow"
        self.validates_by_name = bool(config.get("validate_by_name") or config.get("populate_by_name"))
        self.has_own_form = bool(cls.__pydantic_decorators__.model_serializers)
        self.origin = getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls

    @functools.cached_property
    def may_have_unset_fields_below(self) -> bool:
        return any(child.may_have_unset_fields for child in self.children)

    @functools.cached_property
    def sees_all_fields(self) -> bool:
        """Whether code of the model runs on the whole instance when that is made."""
        cls = self.cls
        has_hook = getattr(cls, "__pydantic_post_init__", None) or getattr(cls, "__pydantic_custom_init__", False)
        decorators = cls.__pydantic_decorators__
        return bool(
            has_hook or hasattr(cls, "__post_init__") or decorators.model_validators or decorators.root_validators
        )

    @functools.cached_property
    def _can_dump_at_once(self) -> bool:
        """pydantic leaves out the columns that a row has not loaded, and cuts nothing that a serializer returns."""
        models = [each for each in self.reachable if isinstance(each, Model)]
        needs_care = (each._config.get("table") or any(f.may_pass_records_on for f in each.fields) for each in models)
        return not overrides_dump(self.cls) and not any(needs_care)

    def _needs_conversion(self, value: Any) -> bool:
        """Report whether only the model's own code can make its fields of a result that has another class.

        Otherwise the fields are sent as they are, so that the model's validators run only once, at the receiver.
        """
        if self._config.get("table"):  # SQLModel runs none of that code for a table
            return False
        if self.has_own_form or any(field.has_serializer for field in self.fields):
            return True
        given = fields_as_dict(value)
        if any(each.info.mode != "after" for each in self.cls.__pydantic_decorators__.model_validators.values()):
            return given is None or not given.keys() <= self.by_key.keys()
        for field in (field for field in self.fields if field.reads_input):
            names = (*field.aliases, field.name)
            items = [given.get(name) if given is not None else getattr(value, name, None) for name in names]
            if not all(map(is_flat, items)):
                return True
        return False

    def dump(self, value: Any, writing: Writing) -> Any:
        if type(value) is self.cls and (data := self._dump_at_once(self.cls.__pydantic_serializer__, value)):
            return data
        value = row_as_dict(value)
        if self.holds(value):
            self._warn_of_relationships(value)
            return serialized(self.cls, value) if self.has_own_form else self._dump_other_model(value, writing)
        if is_dict(value):
            if writing.cuts and not writing.is_serialized and self._needs_conversion(value):
                return self._dump_converted(value, writing)
            return Shape.dump(self, value, writing) if self.has_own_form else self._dump_dict(value, writing)
        if not (writing.cuts and may_have_fields(value)):
            return self._dump_misfit(value, writing)

        # It is an object of another class.
        is_model = hasattr(type(value), "__pydantic_serializer__")
        if is_model and (self.keeps_extra_fields or self._hides_or_masks(value)):
            return self._dump_other_model(value, writing)
        if self._needs_conversion(value):
            return self._dump_converted(value, writing)
        if self.keeps_extra_fields and is_record_class(type(value)):
            return Shape.dump(self, value, writing)
        return self._dump_attributes(value, writing)

    def _warn_of_relationships(self, row: object) -> None:
        """A table travels as its columns. Related rows lead back to it, and are loaded or not by chance."""
        for name in getattr(self.cls, "__sqlmodel_relationships__", ()):
            if vars(row).get(name) and self._is_first_warning(name):  # getattr() would load it
                log.warning(
                    "a %s is sent without its relationship %r, since a table travels as its columns. To send the "
                    "related rows too, use a model with a field of that name as the hint. This is logged once",
                    self.cls.__qualname__,
                    name,
                )

    def dump_all(self, values: Collection[Any], writing: Writing) -> list[Any]:
        if {self.cls}.issuperset(map(type, values)) and (data := self._dump_at_once(self._of_lists, list(values))):
            return list(data)
        return super().dump_all(values, writing)

    @functools.cached_property
    def _of_lists(self) -> Any:
        return sys.modules["pydantic"].TypeAdapter(list[self.cls]).serializer  # type: ignore[name-defined]

    def _dump_at_once(self, serializer: Any, value: object) -> Any:
        """Return None unless all within the value has its declared class, so that nothing is left to cut."""
        if not self._can_dump_at_once:
            return None
        try:
            return plain_of_pydantic(serializer.to_python(value, warnings="error", **DUMP_OPTIONS))
        except (TypeError, ValueError):
            return None

    def _dump_converted(self, value: object, writing: Writing) -> Any:
        """Let pydantic make the hinted model of a result, since only the model knows what it takes from that."""
        has_crossed_aliases = any(alias in self.usual_keys for field in self.fields for alias in field.aliases)
        by_alias = not (has_crossed_aliases and is_dict(value))  # the dict may be a dump
        options: dict[str, object] = {"strict": False, "from_attributes": True, "by_name": True, "by_alias": by_alias}
        can_ignore_keys = not sys.modules["pydantic"].VERSION.startswith("2.11.")
        if self._config.get("extra") == "forbid" and can_ignore_keys:
            options["extra"] = "ignore"  # the unhinted keys of a dict are to be dropped, not refused
        given = fields_as_dict(value)
        if given is not None:  # a validator expects a dict, and may change it
            properties = () if is_dict(value) else self.by_key.keys() - given.keys()
            given |= {name: getattr(value, name) for name in properties if hasattr(value, name)}
            value = copied(given)
        try:
            instance = self.cls.__pydantic_validator__.validate_python(value, **options)
        except ValueError as error:
            raise explained(error) from None
        return self.dump(instance, writing)

    def _hides_or_masks(self, model: Any) -> bool:
        """Report whether a model of another class would dump a hinted field otherwise than its attribute has it."""
        cls = type(model)
        if cls.__pydantic_decorators__.model_serializers or overrides_dump(cls):
            return True
        return any(_has_own_dump(cls, field.name) for field in self.fields)

    def _dump_other_model(self, value: Any, writing: Writing) -> Any:
        """Let a model dump itself, since it may hide or mask a field, and keep the hinted part of that."""
        cls = type(value)
        own_dump = serialized(cls, value, **self._without_nested(cls))
        if not isinstance(own_dump, dict):
            return own_dump
        dumps_itself = overrides_dump(cls) or bool(cls.__pydantic_decorators__.model_serializers)
        stored = cls.__pydantic_fields__.keys() & getattr(value, "__dict__", {}).keys()

        # A property, a relationship or an expired column is not in a dump, and an override may leave None out.
        attributes = {}
        for field in self.absent_fields(own_dump):
            item = getattr(value, field.name, MISSING)
            is_hidden = field.name in stored and item is not None and (dumps_itself or _has_own_dump(cls, field.name))
            if item is not MISSING and not is_hidden:
                attributes[field.key] = self._dump_field(field, item, dataclasses.replace(writing, cuts=True))
        data = self._cut_dict(own_dump, _SERIALIZED) | attributes
        for field in self.fields:
            if field.may_pass_records_on and field.key in data:
                unhinted = unhinted_names(field.shape, getattr(value, field.name, None))
                data[field.key] = without_keys(data[field.key], unhinted) if unhinted else data[field.key]
        self._check_required(data, cls)
        in_order = [field.key for field in self.fields if field.key in data]
        return dict.fromkeys(in_order) | data

    def _without_nested(self, cls: Any) -> dict[str, Any]:
        """Return the option that leaves nested records out of a dump, so that their own hints read them."""
        if overrides_dump(cls) or cls.__pydantic_decorators__.model_serializers:
            return {}
        nested = {field.name for field in self.fields if field.shape.has_records and not field.shape.is_opaque}
        unhinted = () if self.keeps_extra_fields else cls.__pydantic_fields__.keys() - self.usual_keys
        return {"exclude": {*unhinted, *(name for name in nested if not _has_own_dump(cls, name))}}

    def attribute(self, value: object, field: Field) -> Any:
        """As in pydantic, an attribute with the name of the field's alias comes first."""
        is_model = is_model_class(type(value))  # it has its fields by name, which may be the alias of another
        aliases = [alias for alias in field.aliases if not (is_model and alias in self.usual_keys)]
        for name in (*aliases, field.name):
            if (item := getattr(value, name, MISSING)) is not MISSING:
                return item
        return MISSING


def _has_own_dump(cls: Any, name: str) -> bool:
    """Report whether a model excludes a field, or has a serializer for it."""
    field = cls.__pydantic_fields__.get(name)
    if field is None:
        return False
    decorated = {
        each for decorator in cls.__pydantic_decorators__.field_serializers.values() for each in decorator.info.fields
    }
    has_mark = any(type(mark).__name__.endswith("Serializer") for mark in field.metadata)
    return bool(field.exclude or getattr(field, "exclude_if", None) or has_mark or {name, "*"} & decorated)


def explained(error: Exception) -> Exception:
    """Return the first complaint of pydantic's as a Mismatch."""
    for first in details(error):
        path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in first["loc"])
        return Mismatch(first["msg"], path)
    return Mismatch(str(error)) if isinstance(error, TypeError | ValueError) else error


def details(error: Exception) -> list[Any]:
    is_refusal = isinstance(error, sys.modules["pydantic"].ValidationError)
    return error.errors(include_url=False) if is_refusal else []  # type: ignore[attr-defined]


class AnyModel(Shape):
    """``BaseModel`` itself, as the bound of a type variable. A model is sent whole, for a receiver that knows more."""

    def load(self, data: Any, reading: Reading) -> Any:
        raise Mismatch("the hint BaseModel does not say which model to make")


def overrides_dump(cls: Any) -> bool:
    """Report whether the application has its own model_dump. That of SQLModel only passes the call on."""
    return is_model_class(cls) and cls.model_dump.__module__ not in (
        "pydantic.main",
        "pydantic.root_model",
        "sqlmodel.main",
    )


def serialized(cls: Any, value: Any, **options: Any) -> Any:
    """Return the plain data that a class makes of a value."""
    dumps_itself = type(value) is cls and overrides_dump(cls)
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
        advice = "To send a class of your own, end its hint with a pydantic.PlainSerializer without when_used"
        raise Mismatch(f"{error}. {advice}", path_of_unsendable(dumped, plain_of_pydantic)) from None


class Root(Wrapper):
    """A ``RootModel``, which travels as its one field."""

    is_root = True

    def __init__(self, cls: Any) -> None:
        self.cls = cls

    def holds(self, value: object) -> bool:
        return isinstance(value, self.cls.__pydantic_generic_metadata__["origin"] or self.cls)

    def dump(self, value: Any, writing: Writing) -> Any:
        if type(value) in SCALARS or not getattr(value, "__pydantic_root_model__", False):
            return self.inner.dump(value, writing)
        decorators = type(value).__pydantic_decorators__
        has_own_form = decorators.model_serializers or decorators.field_serializers
        try:
            data = serialized(type(value), value)
        except Mismatch:
            if has_own_form or type(value) is not self.cls or overrides_dump(self.cls):
                raise
            return self.inner.dump(value.root, writing)  # pydantic cannot dump a set of models, but the shapes can
        return data if has_own_form else self.inner.dump(data, _SERIALIZED)

    def parts(self, value: Any) -> Iterator[Part]:
        yield "root", self.inner, getattr(value, "root", value)

    def map(self, data: Any, convert: Convert) -> Any:
        return convert("root", self.inner, data)

    def spell(self, step: Step) -> str:
        return ""
