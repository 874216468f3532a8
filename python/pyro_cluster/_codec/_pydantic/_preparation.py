"""Prepares plain data for pydantic, and restores which fields are unset in the resulting models.

pydantic does not validate a default, and counts every field in its input as set. So an unset field is left out of the
input where that makes the same value. Where it does not, as for an id from a factory, the field is corrected later.
A default that lacks its hinted type is converted then too.
"""

from __future__ import annotations

import collections
import contextlib
from collections import abc
from collections.abc import Iterator
from typing import Any

from .._shapes._columns import have_exact_keys
from .._shapes._containers import ARRAYS, Entries, Items, Row
from .._shapes._leaves import Choice, Leaf, is_leaf_of
from .._shapes._plain import SCALARS, serpent_form
from .._shapes._record_kinds import Dataclass, Struct
from .._shapes._records import Field, Record, empty_for_nil
from .._shapes._shape import Instance, Mismatch, Reading, Role, Shape, Step, Wrapper, Writing, unwrapped
from .._shapes._unions import Union, leaves_of_union, narrowed
from ._fields import reads_whole_input
from ._models import Model, ModelField, Root
from ._serializing import DUMPER
from ._unset import AS_DEFAULT


class Preparation:
    """One attempt at validation. A thorough one converts all that it can, and leaves out every unset field."""

    def __init__(
        self, root: Shape, reading: Reading, is_thorough: bool = False, converts_strict_models: bool = True
    ) -> None:
        self._root, self._reading, self._notes = root, reading, reading.notes
        self._is_thorough = is_thorough
        self._converts_strict_models = converts_strict_models
        self._wants_conversions = is_thorough
        self._is_in_strict_model = False
        self._is_below_validator = False
        self._must_settle = False
        # Maps the id() of a model's data to the model, and to the fields whose values restore_unset_fields() must restore.
        self._restored: dict[int, tuple[Model, list[ModelField]]] = {}

    @property
    def _converts(self) -> bool:
        """Whether data is converted to its hinted class before validation.

        A validator that reads the input must get it unconverted: it may read 150 as cents, but Decimal(150) as euros.
        """
        return self._wants_conversions and not self._is_below_validator

    @property
    def _is_read_by_validator(self) -> bool:
        """Whether a custom validator reads the raw input. It expects dicts, not the instances that they stand for."""
        root_class = getattr(self._root, "cls", None)
        return self._is_below_validator or (self._root.is_model and reads_whole_input(root_class))

    @contextlib.contextmanager
    def _below_validator(self, is_below: bool) -> Iterator[None]:
        before = self._is_below_validator
        self._is_below_validator |= is_below
        try:
            yield
        finally:
            self._is_below_validator = before

    def input_of(self, data: Any) -> Any:
        """Return what pydantic is to validate."""
        if self._is_usual(self._root, data):
            return data
        try:
            return self.prepare(self._root, data)
        except RecursionError:
            # pydantic can recurse deeper than Python. So it gets the unprepared data, unless it might then choose the
            # wrong alternative of a union, or lose data.
            if self._root.needs_trial_validation or any(map(self._needs_instance, self._root.reachable)):
                raise
        self._must_settle = self._notes.has_records or any(map(_is_assigned_to, self._root.reachable))
        return data

    def prepare(self, shape: Shape, data: Any, union: Union | None = None) -> Any:
        """Return pydantic's input for one shape. ``union`` is set if the shape is one of several alternatives."""
        if not (self._converts or shape.needs_preparation):
            return data
        if isinstance(shape, Union):
            return self._prepare_union(shape, data)
        if isinstance(shape, Model):
            return self._prepare_model(shape, data, union)
        if self._needs_instance(shape):
            return shape.load(data, self._reading)
        if isinstance(shape, Wrapper):
            return self._prepare_wrapper(shape, data, union)
        if isinstance(shape, Items) and self._is_usual(shape, data):
            return data

        if isinstance(shape, Record) and isinstance(data, dict) and data.keys() != shape.usual_keys:
            shape.note_other_version(data, self._reading)
        prepared = self._prepare_parts(shape, data)
        return self._converted(shape, prepared) if self._converts else prepared

    def _prepare_wrapper(self, shape: Wrapper, data: Any, union: Union | None) -> Any:
        if shape.reads_input:
            with self._below_validator(True):
                return self.prepare(shape.inner, data, union)
        if isinstance(shape, Root):
            data = self._root_of(data)
        is_class_of_pydantic = isinstance(shape.inner, Instance) and shape.inner.cls is getattr(shape, "hint", None)
        if is_class_of_pydantic and self._converts:
            return self._loaded_if_possible(shape, data)
        return self.prepare(shape.inner, data, union)

    def _root_of(self, data: Any) -> Any:
        """Unwrap a RootModel that a sender without hints has written as an instance with one field."""
        return data["root"] if self._notes.class_name(data) and data.keys() == {"root"} else data

    def _needs_instance(self, shape: Shape) -> bool:
        """Report whether pydantic would refuse the plain data of a record, or lose a part of it."""
        if isinstance(shape, Wrapper):
            return shape.is_table
        if isinstance(
            shape, Items
        ):  # restore_unset_fields() could neither find the models in a set, nor change them there
            is_set_of_models = shape.make in (set, frozenset) and shape.has_models
            needs_settling = is_set_of_models and (
                self._notes.has_records or any(map(_is_assigned_to, shape.reachable))
            )
            return needs_settling and not self._is_read_by_validator
        if type(shape) is Dataclass:
            is_strict = self._is_in_strict_model and self._converts
            return is_strict or bool(shape.assigned_names) or shape.binds_a_generic_base
        return isinstance(shape, Dataclass | Struct)

    def _is_usual(self, shape: Shape, data: Any) -> bool:
        """Report whether data needs no preparation, without a step in Python for each item of a list."""

        def needs_care(part: Shape) -> bool:
            return self._needs_instance(part) or _is_assigned_to(part) or (isinstance(part, Model) and part.is_strict)

        return not self._converts and not self._notes.has_records and have_exact_keys(shape, (data,), needs_care)

    def _prepare_parts(self, shape: Shape, data: Any) -> Any:
        read_first = {field.name for field in shape.fields if field.reads_input} if isinstance(shape, Model) else ()

        def prepare(step: Step, part: Shape, item: Any) -> Any:
            try:
                if step in read_first:
                    with self._below_validator(True):
                        return self.prepare(part, item)
                return self.prepare(part, empty_for_nil(part) if item is None and self._is_thorough else item)
            except Mismatch as error:
                raise error.below(shape.spell(step)) from None

        return shape.map(data, prepare)

    def _prepare_union(self, union: Union, data: Any) -> Any:
        if data is None or type(data) in union.scalars:
            return data
        if len(union.alternatives) == 1:
            [only] = union.alternatives
            could_become_none = union.is_ambiguous and self._notes.class_name(data)
            return only.load(data, self._reading) if could_become_none else self.prepare(only, data)
        if union.is_ambiguous:
            self._must_settle |= self._notes.has_records
            if named := union.named(data, self._reading):
                return named.load(data, self._reading)
        candidates = union.candidates(data)
        if not candidates:
            return data

        # Left to itself, pydantic would take the text of a Decimal for a float, and a date for a datetime.
        wanted_before = self._wants_conversions
        self._wants_conversions |= not candidates[0].has_records
        try:
            with self._below_validator(any(each.reads_input for each in union.reachable if not each.has_records)):
                return self.prepare(candidates[0], data, union)
        finally:
            self._wants_conversions = wanted_before

    def _prepare_model(self, model: Model, data: Any, union: Union | None) -> Any:
        if isinstance(data, bytes) and "encoding" in model.by_key:
            return serpent_form(data)  # The record looked like serpent's form of bytes, and was decoded as bytes.
        if not isinstance(data, dict):
            return data
        if data.keys() != model.usual_keys and not model.has_own_form:
            model.note_other_version(data, self._reading)

        unwanted = {field.key for field in self._leave_out(model, data, union)}
        if model.assigned_fields:
            unwanted.update(field.key for field in model.assigned_fields)
            self._must_settle = True
        if model.forbids_extra_fields:
            unwanted.update(self._added_fields(model, data))
        if self._notes.class_name(data):
            unwanted.add("__class__")
        given = {key: item for key, item in data.items() if key not in unwanted} if unwanted else data

        if not (model.nested_fields or model.is_strict or self._is_thorough):
            return given

        before = self._wants_conversions, self._is_in_strict_model
        self._is_in_strict_model = model.is_strict and self._converts_strict_models
        self._wants_conversions = self._is_thorough or self._is_in_strict_model
        try:
            return self._prepare_parts(model, given)
        finally:
            self._wants_conversions, self._is_in_strict_model = before

    def _added_fields(self, model: Model, data: dict[str, Any]) -> set[str]:
        """Return the fields that only the sender's version of a model has, and that must not be refused as extra."""
        may_be_wanted = model.has_own_form or (self._is_read_by_validator and not self._is_thorough)
        unknown = set() if may_be_wanted else data.keys() - model.by_key.keys()
        if self._reading.role is Role.RESULT:  # the server has cut it down to its hint, so no key is a mistake
            return unknown
        unset = self._notes.unset(data) or ()
        return {key for key in unknown if key in unset or f"{AS_DEFAULT}{key}" in unset}

    def _leave_out(self, model: Model, data: dict[str, Any], union: Union | None) -> list[ModelField]:
        """Choose the fields that pydantic must not see, and note what restore_unset_fields() has to do about them."""
        unset = self._notes.unset(data)
        optional = [field for field in model.fields if not field.is_required and field.key in data]
        if unset is not None:
            wanted = [field for field in optional if field.name in unset and self._may_be_left_out(field, data)]
        elif self._is_thorough and self._reading.role is not Role.ARGUMENT:
            # A result does not say what was unset, but a default that fails validation must have been.
            wanted = [field for field in optional if field.is_default(data[field.key])]
        else:
            return []

        left_out = wanted if union is None else self._keeping_the_choice(wanted, data, union)
        # The validators of an unset field may convert its raw default, but must not change any other value.
        checked = [field for field in optional if field.has_validators and field.name in (unset or ())]
        protected = [field for field in checked if not (field.has_raw_default and field.is_default(data[field.key]))]
        differing = [field for field in protected if field not in left_out]
        differing += [field for field in left_out if field.has_raw_default or not field.is_default(data[field.key])]
        if differing or (left_out and union is not None):
            self._restored[id(data)] = model, differing
        some_count_as_set = unset is not None and len(left_out) < len(unset)
        self._must_settle |= some_count_as_set or bool(self._restored)
        return left_out

    def _may_be_left_out(self, field: ModelField, data: dict[str, Any]) -> bool:
        """Report whether an unset field can be omitted from pydantic's input.

        A value that pydantic would generate anew stays in the input if any code could derive another value from it.
        """
        if self._is_thorough:
            return True
        if field.is_default(data[field.key]):
            # To load a record here would fail the call for an invalid default, without a thorough attempt.
            return not field.default_needs_validation or any(map(self._needs_instance, field.shape.reachable))
        models = [each for each in self._root.reachable if isinstance(each, Model)] if field.has_validators else []
        others = (other for model in models for other in model.fields if other is not field)
        has_other_code = any(model.sees_all_fields for model in models) or any(other.has_validators for other in others)
        return field.has_validators and not has_other_code

    def _keeping_the_choice(self, wanted: list[ModelField], data: dict[str, Any], union: Union) -> list[ModelField]:
        """Return the ``wanted`` fields that pydantic does not need for choosing the union's alternative."""
        fields = [field for field in wanted if not isinstance(unwrapped(field.shape), Choice)]
        keys = {field.key for field in fields}
        rest = {key: item for key, item in data.items() if key not in keys}
        return fields if self._is_thorough or len(union.candidates(rest)) == 1 else []

    def _converted(self, shape: Shape, data: Any) -> Any:
        """Give data the class that its hint names, which strict validation wants."""
        if isinstance(shape, Leaf):
            stays = shape.cls in SCALARS or (is_leaf_of(shape, bytes, bytearray) and isinstance(data, str))
            return data if stays else self._loaded_if_possible(shape, data)
        if isinstance(shape, Items | Row) and isinstance(data, ARRAYS):
            with contextlib.suppress(TypeError):  # The items of a set may not be hashable yet.
                return shape.make(list(data)) if isinstance(shape, Items) else tuple(data)
        if isinstance(shape, Entries) and isinstance(data, bytes):
            return serpent_form(data)
        if isinstance(shape, Entries) and isinstance(data, dict):
            with contextlib.suppress(Mismatch):
                converted = {shape.load_key(key, self._reading): item for key, item in data.items()}
                return shape.make(converted) if len(converted) == len(data) else data
        return data

    def _loaded_if_possible(self, shape: Shape, data: Any) -> Any:
        with contextlib.suppress(Mismatch):  # pydantic will say what is wrong
            return shape.load(data, self._reading)
        return data

    def restore_unset_fields(self, shape: Shape, value: Any, data: Any, may_be_reordered: bool) -> None:
        """Give each model in a validated value the unset fields that it had at the sender."""
        if not self._must_settle or not shape.has_models or value is None or isinstance(value, abc.Set):
            return
        shape = narrowed(shape, Union.alternative_of, value)
        if isinstance(shape, Model) and shape.holds(value):
            self._settle_model(value, data)
            self._assign(shape, value, data)
            if not shape.may_have_unset_fields_below:
                return
        if isinstance(shape, Root):
            data = self._root_of(data)
        if isinstance(shape, Items) and may_be_reordered:
            data = _in_order_of(value, shape.item, data)
        sent = _data_by_step(shape, value, data)
        for step, part, item in shape.parts(value):
            try:
                if step in sent:
                    self.restore_unset_fields(part, item, sent[step], may_be_reordered)
            except Mismatch as error:
                raise error.below(shape.spell(step)) from None

    def _assign(self, model: Model, value: Any, data: Any) -> None:
        """Give the fields with ``init=False`` the sender's values, as in a plain dataclass."""
        for field in model.assigned_fields if isinstance(data, dict) else ():
            if field.key in data:
                object.__setattr__(value, field.name, field.load(data[field.key], self._reading))

    def _settle_model(self, value: Any, data: Any) -> None:
        model, differing = self._restored.get(id(data), (None, []))
        if model is not None and not model.holds(value):
            raise Mismatch(f"without its unset fields, a {model.cls.__name__} was taken for a {type(value).__name__}")
        for field in differing:
            item = data[field.key]
            is_raw = field.has_raw_default and field.is_default(item)
            sent = getattr(value, field.name) if is_raw else field.load_unvalidated(item, self._reading)
            object.__setattr__(value, field.name, field.convert(sent))
        if unset := self._notes.unset(data):
            value.__pydantic_fields_set__.difference_update(unset)


def _is_assigned_to(shape: Shape) -> bool:
    return isinstance(shape, Model) and bool(shape.assigned_fields)


def _data_by_step(shape: Shape, value: Any, data: Any) -> dict[Step, Any]:
    """Return the data from which each part of a validated value has come."""
    if not (isinstance(shape, Entries) and isinstance(value, abc.Mapping) and isinstance(data, dict)):
        return {step: item for step, _, item in shape.data_parts(data)}

    # Validation may have changed keys, as it does with the case of an address. Their models are found as in a list.
    unclaimed = {shape.name_of(key): item for key, item in data.items()}
    if len(unclaimed) < len(data):
        unclaimed = {str(key): item for key, item in data.items()}
    found = {key: unclaimed.pop(str(key)) for key in value if str(key) in unclaimed}
    changed = [key for key in value if key not in found]
    if not changed or not unclaimed:
        return found
    items = _in_order_of([value[key] for key in changed], shape.item, list(unclaimed.values()))
    if len(items) != len(changed):
        raise Mismatch("validation has changed both keys and models, so it is unknown which fields were unset")
    return found | dict(zip(changed, items, strict=True))


def _in_order_of(values: Any, item: Shape, data: Any) -> Any:
    """Return the data of a list of records in the order of their values, which a validator may have sorted or filtered.

    Records are matched by the values of their fields. Equal records are assumed to have kept their order.
    """
    if not isinstance(data, list) or not isinstance(values, abc.Sequence):
        return data
    records = [each for each in leaves_of_union(item) if isinstance(each, Record)]
    flat = [field for record in records for field in record.fields if field.travels and not field.shape.has_records]
    flat = [field for field in flat if field.is_in_init]
    for fields in ([each for each in flat if not each.factory], [each for each in flat if each.is_required]):
        by_fields = collections.defaultdict(list)
        for each in reversed(data):
            given = each if isinstance(each, dict) else {}
            by_fields[tuple(_likeness(field, given.get(field.key)) for field in fields)].append(each)
        with contextlib.suppress(IndexError, Mismatch):  # a validator has changed those fields
            keys = (tuple(_likeness(field, _dump_of(field, each)) for field in fields) for each in values)
            return [by_fields[key].pop() for key in keys]
    return data


def _likeness(field: Field, data: object) -> str:
    """Return a text by which to pair the data of a field. A Windows path may have come with either separator."""
    return repr(data).replace(r"\\", "/") if field.shape.has_paths else repr(data)


def _dump_of(field: Field, record: object) -> Any:
    value = getattr(record, field.name, None)
    return None if value is None else field.shape.dump(value, Writing(DUMPER))
