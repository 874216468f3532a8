"""The shapes of pydantic's models and dataclasses. They write values; ``_validated`` reads them."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import sys
import types
from collections.abc import Collection, Iterator
from typing import Any, get_origin

from .._notes import Notes
from .._shapes._plain import FOR_HTTP, is_model_class
from .._shapes._records import MISSING, Field, Record, is_dict, log, may_have_fields, row_as_dict
from .._shapes._shape import MAX_FAULTS, Convert, Fits, Mismatch, Part, Reading, Shape, Step, Wrapper, Writing
from ._cutting import copied, fields_as_dict, unhinted_names, without_keys
from ._instances import config_of, has_own_hook, is_root_model, load_expired_rows, reads_whole_input
from ._model_field import ModelField
from ._own_dumps import computed_fields, dumps_as_a_whole, is_pydantic_class, masked_names, overrides_dump
from ._result_input import input_of, input_of_record, stands_for_a_record, with_own_dump
from ._serializing import DUMPER, serialize, serialized

_SERIALIZED = Writing(DUMPER, drops_unhinted_fields=True, is_serialized=True)


class Model(Record):
    is_model = True
    fields: list[ModelField]

    def __init__(self, cls: Any, hint: Any) -> None:
        super().__init__(cls)
        self._hint = hint
        if is_model_class(cls):
            self.config_name = "model_config"
        self._has_type_arguments = get_origin(hint) is not None
        """Whether the hint may have serializers of which the class does not know."""
        self._config = config = config_of(cls)
        self.is_strict = bool(config.get("strict"))
        self.keeps_extra_fields = config.get("extra") == "allow"
        self.forbids_extra_fields = config.get("extra") == "forbid"
        self.validates_by_name = bool(config.get("validate_by_name") or config.get("populate_by_name"))
        self.has_own_form = bool(cls.__pydantic_decorators__.model_serializers)
        self.has_own_dump = dumps_as_a_whole(cls)
        self.has_hook = has_own_hook(cls)
        self.reads_whole_input = reads_whole_input(cls)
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

    def knows(self, key: object) -> bool:
        return super().knows(key) or key in computed_fields(self.cls)

    def _advice_for_rename(self, old: str, new: Field) -> str:
        return f"give `{new.name}` the option validation_alias=AliasChoices({new.name!r}, {old!r})"

    def dump(self, value: Any, writing: Writing) -> Any:
        """Dump an instance, a dict, or a result of another class that has the model's fields.

        For ``class User(BaseModel): name: str``, each of these results gives ``{"name": "bo"}``::

            User(name="bo")                     # pydantic dumps it in one call
            Admin(name="bo", token="t")         # a subclass dumps itself, and loses its own fields
            {"name": "bo", "token": "t"}        # as an argument it would keep the token, for the receiver to judge
            UserRow(name="bo", token="t")       # it is converted to a User, and so is the dict
        """
        if type(value) is self.cls and (data := self._dump_at_once(self._serializer, value)):
            return data
        # A generic model with other type arguments has not met the validators of these.
        if isinstance(value, self.cls if writing.is_result else self.origin):
            self._warn_of_relationships(value)
            if self.has_own_form:
                return serialized(self.cls, value, self._serializer, may_mask=self._has_type_arguments)
            return self._dump_other_model(value, writing)
        would_serialize_twice = (
            writing.is_serialized and is_dict(value) and (self.has_own_dump or self._serialized_keys)
        )
        if writing.is_result and stands_for_a_record(value) and not would_serialize_twice:
            return self._dump_converted(value, dataclasses.replace(writing, is_serialized=False))
        if is_dict(value := row_as_dict(value)):
            return Shape.dump(self, value, writing) if self.has_own_form else self._dump_dict(value, writing)
        if not (writing.drops_unhinted_fields and may_have_fields(value)):
            return self._dump_other_type(value, writing)
        if self._must_dump_itself(value):
            return self._dump_other_model(value, writing)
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
        if writing.is_result and not writing.is_serialized:
            values = self._all_converted(values, writing)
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

    # Converting a result of another class

    def converted(self, source: Any, writing: Writing) -> Any:
        """Return the instance that a result stands for. Each result is converted once, since defaults may vary."""
        made = {} if writing.converted is None else writing.converted
        place = id(source), self.cls
        if place not in made:
            made[place] = source, self._validated(self.input_of(source, writing))
        return made[place][1]

    def _all_converted(self, values: Collection[Any], writing: Writing) -> Collection[Any]:
        """Convert the items of a list, so that one call can dump them, unless a model among them needs care."""
        examples = dict(zip(map(type, values), values, strict=True))
        if any(is_pydantic_class(cls) or not stands_for_a_record(each) for cls, each in examples.items()):
            return values
        instances: list[Any] = []
        try:
            for value in values:
                instance = self.converted(value, writing)
                instances.append(value if self.nested_fields and self._masking_fields(value) else instance)
        except Mismatch as error:
            raise error.below(f"[{len(instances)}]") from None
        return instances

    def _dump_converted(self, source: Any, writing: Writing) -> Any:
        instance = self.converted(source, writing)
        data = self.dump(instance, writing)
        if self._must_dump_itself(source):  # What it has serialized must not be serialized again.
            own = self._dump_other_model(source, writing)
            if self.has_own_form:
                return own
            return data | {key: own[key] for key in own.keys() & data.keys() & self._serialized_keys}
        for field, item in self._masking_fields(source) if isinstance(data, dict) else ():
            if field.key in data:
                data[field.key] = self._dump_field(field, item, writing)
                object.__setattr__(instance, field.name, item)  # The data is compared with that.
        return data

    @functools.cached_property
    def _serialized_keys(self) -> set[str]:
        return {field.key for field in self.fields if field.shape.has_serializers or field.shape.has_custom_dumps}

    def _masking_fields(self, source: Any) -> list[tuple[Field, Any]]:
        """Return the fields with models whose serializers pydantic may pass over, since it reads their attributes."""
        cls: Any = type(source)
        masked = masked_names(cls) if is_pydantic_class(cls) else ()
        found = []
        for field in self.nested_fields:
            if is_dict(source):
                item = next((source[name] for name in (*field.aliases, field.name) if name in source), None)
            else:
                item = None if field.name in masked else self.attribute(source, field)
            if _has_masking_model(field.shape, item):
                found.append((field, item))
        return found

    def _must_dump_itself(self, value: Any) -> bool:
        """Report whether it is a model whose attributes would show what it masks, or would be serialized twice."""
        cls: Any = type(value)
        if not is_pydantic_class(cls):
            return False
        if self.keeps_extra_fields or dumps_as_a_whole(cls):
            return True
        fields = [field for key, field in self.by_key.items() if key in masked_names(cls)]
        is_read_by_attributes = self.reads_whole_input and fields_as_dict(value) is None
        has_serializers = self.has_own_form or any(field.shape.has_serializers for field in fields)
        return bool(fields) and (is_read_by_attributes or has_serializers)

    def input_of(self, source: Any, writing: Writing) -> Any:
        """Return what pydantic is to validate in place of a result."""
        if self._must_dump_itself(source):
            return self._dump_other_model(source, dataclasses.replace(writing, is_result=False))
        if self.reads_whole_input:  # Only the validator knows what it reads. It may change a dict.
            given = fields_as_dict(source := row_as_dict(source))
            if given is None:
                return source
            return copied(given if is_dict(source) else with_own_dump(self, source, given))
        given = input_of_record(self, source, writing)
        return types.SimpleNamespace(**given) if self._has_alias_paths and not is_dict(source) else given

    @functools.cached_property
    def _has_alias_paths(self) -> bool:
        """Whether an alias may lead into an object, which pydantic follows only from another object."""
        return is_model_class(self.cls) and any(field.has_alias_path for field in self.fields)

    @functools.cached_property
    def _options(self) -> dict[str, Any]:
        models = [each for each in self.reachable if isinstance(each, Model)]
        has_crossed_aliases = any(key in each.usual_keys for each in models for f in each.fields for key in f.aliases)
        options = {"strict": False, "from_attributes": True, "by_name": True, "by_alias": not has_crossed_aliases}
        # The unhinted keys that a validator has been shown are to be dropped, and not refused.
        return {**options, "extra": "ignore"} if self.forbids_extra_fields and self.reads_whole_input else options

    @functools.cached_property
    def _validator(self) -> Any:
        if self._has_type_arguments:
            with contextlib.suppress(TypeError, RuntimeError):  # pydantic has no schema for an argument
                return sys.modules["pydantic"].TypeAdapter(self._hint).validator
        return self.cls.__pydantic_validator__

    def _validated(self, given: Any) -> Any:
        has_assigned = self.assigned_fields and isinstance(given, dict)
        assigned = {f.name: given.pop(f.name) for f in self.assigned_fields if f.name in given} if has_assigned else {}
        try:
            if self._config.get("table"):  # SQLModel validates a table in no other way.
                return self.cls.model_validate(given)
            options = self._options if isinstance(given, dict) else self._options | {"by_alias": True}
            instance = self._validator.validate_python(given, **options)
        except (TypeError, ValueError) as error:
            raise explained(error) from None
        for name, item in assigned.items():
            object.__setattr__(instance, name, item)
        return instance

    # Dumping another model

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
        self.has_own_dump = dumps_as_a_whole(cls)
        self.has_hook = has_own_hook(cls)

    @functools.cached_property
    def sees_all_fields(self) -> bool:
        """Whether code of the model gets its content when an instance is made."""
        decorators = self.cls.__pydantic_decorators__
        return _runs_code_on_instances(self.cls) or bool(decorators.field_validators or decorators.validators)

    def holds(self, value: object) -> bool:
        return isinstance(value, self.cls.__pydantic_generic_metadata__["origin"] or self.cls)

    def dump(self, value: Any, writing: Writing) -> Any:
        if writing.is_result and not writing.is_serialized and not isinstance(value, self.cls):
            value = self.converted(value, writing)
        if not is_root_model(type(value)):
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

    def converted(self, source: Any, writing: Writing) -> Any:
        """Return the instance that a result stands for, as ``Model.converted`` does."""
        made = {} if writing.converted is None else writing.converted
        place = id(source), self.cls
        if place not in made:
            given = copied(source) if reads_whole_input(self.cls) else input_of(self.inner, source, writing)
            try:
                made[place] = source, self.cls.model_validate(given, strict=False, from_attributes=True, by_name=True)
            except (TypeError, ValueError) as error:
                raise explained(error) from None
        return made[place][1]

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
