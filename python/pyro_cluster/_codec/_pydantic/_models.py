"""The shapes of pydantic's models and dataclasses. They write values; ``_validated`` reads them."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import sys
from collections.abc import Collection, Iterator
from typing import Any, get_origin

from .._notes import Notes
from .._shapes._containers import collected
from .._shapes._plain import FOR_HTTP, SCALARS, is_model_class, is_record_class
from .._shapes._records import MISSING, Field, Record, is_dict, log, may_have_fields, row_as_dict
from .._shapes._shape import MAX_FAULTS, Convert, Fits, Mismatch, Part, Reading, Shape, Step, Wrapper, Writing
from ._cutting import copied, fields_as_dict, is_flat, unhinted_names, without_keys
from ._instances import is_root_model, load_expired_rows
from ._model_field import ModelField
from ._own_dumps import dumps_as_a_whole, is_pydantic_class, masked_names, overrides_dump
from ._serializing import DUMPER, serialize, serialized

_SERIALIZED = Writing(DUMPER, drops_unhinted_fields=True, is_serialized=True)


class Model(Record):
    is_model = True
    fields: list[ModelField]

    def __init__(self, cls: Any, hint: Any) -> None:
        super().__init__(cls)
        self._hint = hint
        self._has_type_arguments = get_origin(hint) is not None
        """Whether the hint may have serializers of which the class does not know."""
        self._config = config = config_of(cls)
        self.is_strict = bool(config.get("strict"))
        self.keeps_extra_fields = config.get("extra") == "allow"
        self.forbids_extra_fields = config.get("extra") == "forbid"
        self.validates_by_name = bool(config.get("validate_by_name") or config.get("populate_by_name"))
        self.has_own_form = bool(cls.__pydantic_decorators__.model_serializers)
        self.origin = getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls

    @property
    def takes_any(self) -> bool:
        return self.keeps_extra_fields

    @functools.cached_property
    def may_have_unset_fields_below(self) -> bool:
        return any(child.may_have_unset_fields for child in self.children)

    @functools.cached_property
    def sees_all_fields(self) -> bool:
        """Whether code of the model runs on the whole instance when that is made."""
        return _runs_code_on_instances(self.cls)

    @functools.cached_property
    def _can_dump_at_once(self) -> bool:
        """Whether one call of pydantic's serializer can dump the whole model.

        pydantic omits the columns that a row has not loaded, and does not filter what a custom serializer returns.
        """
        models = [each for each in self.reachable if isinstance(each, Model)]
        needs_care = (each._config.get("table") or any(f.may_pass_records_on for f in each.fields) for each in models)
        has_foreign_records = any(each.is_unknown_to_pydantic for each in self.reachable if isinstance(each, Record))
        return not overrides_dump(self.cls) and not any(needs_care) and not has_foreign_records

    @functools.cached_property
    def _serializer(self) -> Any:
        """The serializer for the hint. A generic dataclass's own serializer would treat its type arguments as Any."""
        if self._has_type_arguments:
            with contextlib.suppress(TypeError, RuntimeError):  # pydantic has no schema for an argument
                return sys.modules["pydantic"].TypeAdapter(self._hint).serializer
        return self.cls.__pydantic_serializer__

    @functools.cached_property
    def assigned_fields(self) -> list[ModelField]:
        """The fields of a dataclass with ``init=False``, which pydantic does not take from its input."""
        return [field for field in self.fields if not field.is_in_init]

    def _needs_conversion(self, value: Any) -> bool:
        """Report whether a result of another class must be converted to this model before it is dumped.

        Otherwise the fields are sent as they are, so that the model's validators run only once, at the receiver.
        """
        if self._config.get("table"):  # SQLModel runs none of that code for a table
            return False
        if self.has_own_form or any(field.has_serializer for field in self.fields):
            return True
        reads_whole = any(
            each.info.mode != "after" for each in self.cls.__pydantic_decorators__.model_validators.values()
        )
        reading_fields = [field for field in self.fields if field.reads_input]
        if not reads_whole and not reading_fields:
            return False  # Return before all fields are read, which would make a dataclass row load its relationships.
        given = fields_as_dict(value)
        if reads_whole:
            return given is None or not given.keys() <= self.by_key.keys()
        for field in reading_fields:
            names = (*field.aliases, field.name)
            items = [given.get(name) if given is not None else getattr(value, name, None) for name in names]
            if not all(map(is_flat, items)):
                return True
        return False

    def dump(self, value: Any, writing: Writing) -> Any:
        """Dump an instance, a dict, or a result of another class that has the model's fields.

        For ``class User(BaseModel): name: str``, each of these results gives ``{"name": "bo"}``::

            User(name="bo")                     # pydantic dumps it in one call
            Admin(name="bo", token="t")         # a subclass dumps itself, and loses its own fields
            {"name": "bo", "token": "t"}        # as an argument it would keep the token, for the receiver to judge
            UserRow(name="bo", token="t")       # its attributes are read
        """
        if type(value) is self.cls and (data := self._dump_at_once(self._serializer, value)):
            return data
        value = row_as_dict(value)
        if self.holds(value):
            self._warn_of_relationships(value)
            if self.has_own_form:
                return serialized(self.cls, value, self._serializer, may_mask=self._has_type_arguments)
            return self._dump_other_model(value, writing)
        if is_dict(value):
            if writing.drops_unhinted_fields and not writing.is_serialized and self._needs_conversion(value):
                return self._dump_converted(value, writing)
            return Shape.dump(self, value, writing) if self.has_own_form else self._dump_dict(value, writing)
        if not (writing.drops_unhinted_fields and may_have_fields(value)):
            return self._dump_other_type(value, writing)

        # It is an object of another class.
        if is_pydantic_class(type(value)) and (self.keeps_extra_fields or dumps_as_a_whole(type(value))):
            return self._dump_other_model(value, writing)
        if self._needs_conversion(value):
            dump = self._dump_converted if self._can_convert(value) else self._dump_other_model
            return dump(value, writing)
        if self.keeps_extra_fields and is_record_class(type(value)):
            return Shape.dump(self, value, writing)
        return self._dump_attributes(value, writing)

    def _warn_of_relationships(self, row: object) -> None:
        """Warn once of each loaded relationship of a row, which is not sent.

        Only columns are sent, since related rows refer back to the row, and may or may not be loaded.
        """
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
        item = self.cls if self._serializer is self.cls.__pydantic_serializer__ else self._hint
        return sys.modules["pydantic"].TypeAdapter(list[item]).serializer  # type: ignore[valid-type]

    def _dump_at_once(self, serializer: Any, value: object) -> Any:
        """Dump a value in one call, or return None if a part of it lacks its declared class and may need filtering."""
        if not self._can_dump_at_once:
            return None
        if self.has_any:
            try:
                load_expired_rows(value)
            except Exception:  # noqa: BLE001 - a detached row may be in a field that is cut off; the shapes find out
                return None
        try:
            return serialize(serializer.to_python, value, self._has_type_arguments, warnings="error")
        except Mismatch:
            return None

    def as_sent(self, result: Any) -> Any:
        """Return the model that is written in place of a result of another class, or else that result."""
        value = row_as_dict(result)
        is_record = is_dict(value) or may_have_fields(value)
        if self.holds(value) or not is_record or not (self._needs_conversion(value) and self._can_convert(value)):
            return result
        with contextlib.suppress(Exception):  # it has worked once, but a validator may have used up an iterator
            return self._converted(value)[0]
        return result

    def _converted(self, value: object) -> tuple[Any, Collection[str]]:
        """Let pydantic convert a result to the hinted model, since only the model knows which data it reads.

        Also return the names of the fields that the result has serialized itself.
        """
        has_crossed_aliases = any(alias in self.usual_keys for field in self.fields for alias in field.aliases)
        by_alias = not (has_crossed_aliases and is_dict(value))  # the dict may be a dump
        options: dict[str, object] = {"strict": False, "from_attributes": True, "by_name": True, "by_alias": by_alias}
        if self.forbids_extra_fields:
            options["extra"] = "ignore"  # the unhinted keys of a dict are to be dropped, not refused
        dumped: dict[str, Any] = {}
        given = fields_as_dict(value)
        if given is not None:  # a validator expects a dict, and may change it
            properties = () if is_dict(value) else self.by_key.keys() - given.keys()
            given |= {name: getattr(value, name) for name in properties if hasattr(value, name)}
            dumped, hidden = self._own_dump(value, DUMPER)
            value = copied({name: item for name, item in (given | dumped).items() if name not in hidden})
        try:
            return self.cls.__pydantic_validator__.validate_python(value, **options), dumped
        except ValueError as error:
            raise explained(error) from None

    def _dump_converted(self, source: Any, writing: Writing) -> Any:
        if writing.collected is not None and is_dict(source):  # Another alternative of a union may need the items too.
            lazy = {key: iter(collected(item, writing)) for key, item in source.items() if isinstance(item, Iterator)}
            source = {**source, **lazy}
        instance, dumped = self._converted(source)
        data = self.dump(instance, writing)

        # pydantic has read the attributes of nested models, and so has passed over their serializers.
        for field in self.nested_fields if isinstance(data, dict) else ():
            if is_dict(source):
                item = next((source[name] for name in (*field.aliases, field.name) if name in source), None)
            else:
                item = self.attribute(source, field)
            if field.key in data and field.name not in dumped and _has_masking_model(field.shape, item):
                data[field.key] = self._dump_field(field, item, writing)
        return data

    def _can_convert(self, value: Any) -> bool:
        """Report whether a conversion would keep what a model of another class masks, and not serialize it twice."""
        cls: Any = type(value)
        masked = masked_names(cls) if is_pydantic_class(cls) else frozenset()
        fields = [field for key, field in self.by_key.items() if key in masked]
        is_read_by_attributes = fields_as_dict(value) is None
        has_serializers = self.has_own_form or any(field.shape.has_serializers for field in fields)
        return not (fields and (is_read_by_attributes or has_serializers))

    def _dump_other_model(self, value: Any, writing: Writing) -> Any:
        """Let a model dump itself, since it may hide or mask a field, and keep the hinted part of that."""
        cls: Any = type(value)
        own_dump = serialized(
            cls,
            value,
            self._serializer if cls is self.cls else None,
            may_mask=self._has_type_arguments,
            **self._without_nested(cls),
        )
        if not isinstance(own_dump, dict):
            return own_dump
        dumps_itself = dumps_as_a_whole(cls)
        stored = cls.__pydantic_fields__.keys() & getattr(value, "__dict__", {}).keys()

        # A property, a relationship or an expired column is not in a dump, and an override may leave None out.
        attributes = {}
        for field in self.absent_fields(own_dump):
            item = getattr(value, field.name, MISSING)
            is_hidden = field.name in stored and item is not None and (dumps_itself or field.name in masked_names(cls))
            if item is not MISSING and not is_hidden:
                attributes[field.key] = self._dump_field(
                    field, item, dataclasses.replace(writing, drops_unhinted_fields=True)
                )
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
        if dumps_as_a_whole(cls):
            return {}
        nested = {field.name for field in self.fields if field.shape.has_records and not field.shape.is_opaque}
        if FOR_HTTP.get() and cls is not self.cls:  # the other class may lack a mask that the hint has
            nested |= {
                field.name for field in self.fields if any(each.masks_for_json for each in field.shape.reachable)
            }
        unhinted = () if self.keeps_extra_fields else cls.__pydantic_fields__.keys() - self.usual_keys
        return {"exclude": {*unhinted, *(nested - masked_names(cls))}}

    def attribute_names(self, value: object, field: Field) -> tuple[str, ...]:
        """Return the attribute names to try for a field. As in pydantic, aliases come first."""
        # A model stores its fields by name, and one field's name may be another field's alias.
        is_model = is_model_class(type(value))
        aliases = [alias for alias in field.aliases if not (is_model and alias in self.usual_keys)]
        return (*aliases, field.name)


def _runs_code_on_instances(cls: Any) -> bool:
    """Report whether code of a pydantic class runs on the whole instance when that is made."""
    has_hook = getattr(cls, "__pydantic_post_init__", None) or getattr(cls, "__pydantic_custom_init__", False)
    decorators = cls.__pydantic_decorators__
    return bool(has_hook or hasattr(cls, "__post_init__") or decorators.model_validators or decorators.root_validators)


def sees_all_parts(shape: Shape) -> bool:
    """Report whether a shape is that of a class whose own code gets all its parts during validation."""
    if isinstance(shape, Model | Root):
        return shape.sees_all_fields
    return isinstance(shape, Record) and hasattr(shape.cls, "__post_init__")


def config_of(cls: Any) -> Any:
    return getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", {})


def _has_masking_model(shape: Shape, value: object) -> bool:
    """Report whether a value has a model of another class than its hint, which may hide or mask a hinted field."""
    cls: Any = type(value)
    if isinstance(shape, Record) and is_pydantic_class(cls) and not shape.holds(value):
        may_mask = dumps_as_a_whole(cls) or not masked_names(cls).isdisjoint(shape.by_key)
        if may_mask:
            return True
    if alternatives := getattr(shape, "alternatives", None):
        return not shape.holds(value) and any(_has_masking_model(each, value) for each in alternatives)
    return any(_has_masking_model(part, item) for _, part, item in shape.parts(value) if part.has_records)


def explained(error: Exception) -> Exception:
    """Return pydantic's validation errors as a Mismatch."""
    faults = []
    for each in details(error)[:MAX_FAULTS]:
        path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in each["loc"])
        names_the_value = each["type"] == "union_tag_invalid"
        reason = f"The tag should be one of {each['ctx']['expected_tags']}" if names_the_value else each["msg"]
        faults.append(Mismatch(reason, path, each["msg"]))
    if not faults:
        return Mismatch(str(error)) if isinstance(error, TypeError | ValueError) else error
    faults[0].others = faults[1:]
    return faults[0]


def details(error: Exception) -> list[Any]:
    is_refusal = isinstance(error, sys.modules["pydantic"].ValidationError)
    return error.errors(include_url=False) if is_refusal else []  # type: ignore[attr-defined]


class AnyModel(Shape):
    """``BaseModel`` itself, as the bound of a type variable. A model is sent whole, for a receiver that knows more."""

    @property
    def takes_any(self) -> bool:
        return True

    def load(self, data: Any, reading: Reading) -> Any:
        raise Mismatch("the hint BaseModel does not say which model to make")


class Root(Wrapper):
    """A ``RootModel``, which travels as its one field."""

    is_root = True

    def __init__(self, cls: Any) -> None:
        self.cls = cls

    @functools.cached_property
    def sees_all_fields(self) -> bool:
        """Whether code of the model gets its content when an instance is made."""
        decorators = self.cls.__pydantic_decorators__
        return _runs_code_on_instances(self.cls) or bool(decorators.field_validators or decorators.validators)

    def holds(self, value: object) -> bool:
        return isinstance(value, self.cls.__pydantic_generic_metadata__["origin"] or self.cls)

    def dump(self, value: Any, writing: Writing) -> Any:
        if type(value) in SCALARS or not is_root_model(type(value)):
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

    def content_of(self, data: Any, notes: Notes) -> Any:
        """Unwrap the data if a sender without hints has written the model as an instance with one field."""
        return data["root"] if notes.class_name(data) and data.keys() == {"root"} else data

    def parts(self, value: Any) -> Iterator[Part]:
        yield "root", self.inner, getattr(value, "root", value)

    def map(self, data: Any, convert: Convert) -> Any:
        return convert("root", self.inner, data)

    def spell(self, step: Step) -> str:
        return ""


class Serialized(Wrapper):
    """A field that a method of its model serializes. Only the model can dump it."""

    is_opaque = runs_code = True

    def __init__(self, inner: Shape) -> None:
        self.inner = inner

    def dump(self, value: Any, writing: Writing) -> Any:
        return Shape.dump(self, value, writing) if writing.is_serialized else self.inner.dump(value, writing)

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        return self.inner.fit(data, known) or 0
