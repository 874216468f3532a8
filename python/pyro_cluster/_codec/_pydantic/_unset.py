"""Keeps the unset fields of models out of pydantic's input, and restores them in the validated value.

pydantic does not validate a default, and counts every field in its input as set. That a field is unset is only the
sender's word, though, and a list that was changed in place is unset too. So the value decides what is checked:

    the value is              it must pass                 what arrives
    the default               nothing                      the default, with its hinted type
    from a varying factory    what a new such value would  the sender's value
    anything else             all that a set field must    what the validators make of it

In each case, the field counts as unset afterwards. HTTP callers cannot mark a field that they send as unset.
"""

from __future__ import annotations

import collections
import contextlib
import copy
import dataclasses
from collections import abc
from typing import Annotated, Any, get_origin

from .._shapes._containers import Entries, Items
from .._shapes._leaves import Choice
from .._shapes._plain import in_lists_and_seconds
from .._shapes._records import Field, Record
from .._shapes._shape import Mismatch, Reading, Role, Shape, Step, Writing, unwrapped
from .._shapes._unions import Union, leaves_of_union, narrowed
from ._attempts import Attempt
from ._defaults import Origin, are_equal
from ._instances import reads_whole_input
from ._model_field import ModelField
from ._models import Model, Root, Serialized, explained, sees_all_parts
from ._serializing import DUMPER, serialized

Predicate = abc.Callable[[Shape], bool]

NewValues = dict[tuple[int, str], Any]
"""What the receiver's factories have made for omitted fields, by the id() of a model's data and the field's name."""


class NotRecreated(Exception):
    """pydantic has not made the sender's value for a field that was omitted in the hope that it would."""


@dataclasses.dataclass
class _Plan:
    """What happens to the unset fields of one model."""

    model: Model
    restored: list[tuple[ModelField, Origin]]
    """The fields that must have the sender's value afterwards."""
    omitted: list[ModelField]


class UnsetFields:
    """The unset fields in one attempt at validation.

    A value may differ from its declared default because the model itself has changed it, as with ``validate_default``.
    If ``may_recreate``, such a field is omitted, and the attempt counts only if pydantic makes the same value again.
    """

    def __init__(
        self, hint: Shape, reading: Reading, attempt: Attempt, may_recreate: bool, new_values: NewValues
    ) -> None:
        self._hint = hint
        self._reading = reading
        self._notes = reading.notes
        self._attempt = attempt
        self._may_recreate = may_recreate
        self._new_values = new_values  # WITHOUT_GENERATED fills it, and CONTROL reads it.
        self._plans: dict[int, _Plan] = {}  # by the id() of a model's data
        self._seen_by_other_code: dict[ModelField, bool] = {}  # Each model in a list would ask again.
        self.must_restore = False
        self.unconfirmed = 0
        """The number of omitted values that pydantic was to recreate, and that have not been found equal yet."""

    def omit(
        self, model: Model, data: dict[str, Any], union: Union | None, is_preloaded: Predicate
    ) -> list[ModelField]:
        """Choose the fields that pydantic must not see.

        ``union`` is set if the model is one of its alternatives. ``is_preloaded`` reports whether a shape's data is
        loaded before pydantic runs.
        """
        unset = self._notes.unset(data)
        optional = [field for field in model.fields if not field.is_required and field.key in data]
        if unset is not None:
            fields = [field for field in optional if field.name in unset]
        elif self._attempt.omits_all_defaults and self._reading.role is not Role.ARGUMENT:
            # A result does not say what was unset, but a default that fails validation must have been.
            fields = [
                field
                for field in optional
                if field.is_default(data[field.key]) or field.is_mistyped_default(data[field.key], self._reading)
            ]
        else:
            return []

        origins, wanted = {}, []
        for field in fields:
            if field.is_default(data[field.key]):
                is_wanted = self._may_omit_default(field, is_preloaded)
            elif field.has_validators or self._attempt.omits_all_defaults:
                origins[field] = field.origin_of(data[field.key], self._reading)
                is_wanted = self._may_omit(model, field, origins[field])
            else:
                continue  # Nothing but its type is checked, so it can pass as if it were set.
            if is_wanted:
                wanted.append(field)
        omitted = wanted if union is None else self._keeping_the_choice(wanted, data, union)

        restored = [
            (field, origins.get(field, Origin.DEFAULT))
            for field in (omitted if unset is None else fields)
            if _needs_restoring(field, origins.get(field), field in omitted)
        ]
        if restored or (omitted and union is not None):
            self._plans[id(data)] = _Plan(model, restored, omitted)
            self.unconfirmed += sum(origin is Origin.OTHER for _, origin in restored)
        some_count_as_set = unset is not None and len(omitted) < len(unset)
        self.must_restore |= some_count_as_set or bool(self._plans)
        return omitted

    def generated_values(self, model: Model, data: dict[str, Any]) -> dict[str, Any]:
        """Return objects for the data from the sender's factories: the sender's own for LOADED, new ones for CONTROL.

        A field whose own code reads its input gets plain data, as it does from a sender.
        """
        unset = self._notes.unset(data) or ()
        values = {}
        for field in model.fields:
            is_generated = field.factory and field.name in unset and field.key in data
            if not is_generated or field.origin_of(data[field.key], self._reading) is not Origin.FACTORY:
                continue
            if not (field.runs_code and (field.reads_input or field.shape.is_opaque)):
                values[field.key] = self._generated_value(field, data)
            elif self._attempt.is_control:
                new_data = field.shape.dump(self._generated_value(field, data), Writing(DUMPER))
                values[field.key] = in_lists_and_seconds(new_data)
        return values

    def _generated_value(self, field: ModelField, data: dict[str, Any]) -> Any:
        if self._attempt.loads_generated:
            return field.load_unvalidated(data[field.key], self._reading)
        if (id(data), field.name) in self._new_values:  # Only pydantic can call a factory that takes the other fields.
            return self._new_values[id(data), field.name]
        assert field.factory
        return field.factory()

    def _may_omit_default(self, field: ModelField, is_preloaded: Predicate) -> bool:
        if self._attempt.omits_all_defaults or not field.default_needs_validation:
            return True
        # An invalid default that is loaded before pydantic runs would end the call without a further attempt.
        return any(map(is_preloaded, field.shape.reachable))

    def _may_omit(self, model: Model, field: ModelField, origin: Origin) -> bool:
        if origin is Origin.OTHER:
            model_may_fill_it = field.validates_default or model.sees_all_fields
            return self._may_recreate and (model_may_fill_it or self._attempt.omits_generated)
        if self._attempt.omits_generated or (origin is Origin.DEFAULT and self._attempt.omits_all_defaults):
            return True
        if origin is Origin.FACTORY and (field.runs_code or _may_be_encoded(model, field)):
            return False
        if field not in self._seen_by_other_code:
            self._seen_by_other_code[field] = self._is_seen_by_other_code(field)
        return field.has_validators and not self._seen_by_other_code[field]

    def _is_seen_by_other_code(self, field: ModelField) -> bool:
        """Report whether code other than a field's own validators could check its value, or derive one from it."""
        models = [each for each in self._hint.reachable if isinstance(each, Model)]
        marked = (each for each in self._hint.reachable if get_origin(getattr(each, "hint", None)) is Annotated)
        if any(each.runs_code and each.has_models and each is not field.shape for each in marked):
            return True
        others = (other for model in models for other in model.fields if other is not field)
        holders = (each for each in self._hint.reachable if each.has_models)
        return any(map(sees_all_parts, holders)) or any(other.has_validators for other in others)

    def _keeping_the_choice(self, wanted: list[ModelField], data: dict[str, Any], union: Union) -> list[ModelField]:
        """Return the ``wanted`` fields that pydantic does not need for choosing the union's alternative."""
        fields = [field for field in wanted if not isinstance(unwrapped(field.shape), Choice)]
        keys = {field.key for field in fields}
        rest = {key: item for key, item in data.items() if key not in keys}
        return fields if self._attempt.omits_all_defaults or len(union.candidates(rest)) == 1 else []

    def restore_unset_fields(self, shape: Shape, value: Any, data: Any, may_be_reordered: bool) -> None:
        """Give each model in a validated value the unset fields that it had at the sender."""
        if self.must_restore:
            self._restore(shape, value, data, may_be_reordered)
        if self.unconfirmed:
            raise NotRecreated

    def _restore(self, shape: Shape, value: Any, data: Any, may_be_reordered: bool) -> None:
        if not shape.has_models or value is None or isinstance(value, abc.Set):
            return
        shape = narrowed(shape, Union.alternative_of, value)
        if isinstance(shape, Model) and shape.holds(value):
            self._restore_model(value, data)
            self._assign(shape, value, data)
            if not shape.may_have_unset_fields_below:
                return
        if isinstance(shape, Root):
            data = shape.content_of(data, self._notes)
        if isinstance(shape, Items) and may_be_reordered:
            data = _in_order_of(value, shape.item, data)
        sent = _data_by_step(shape, value, data)
        for step, part, item in shape.parts(value):
            try:
                if step in sent:
                    self._restore(part, item, sent[step], may_be_reordered)
            except Mismatch as error:
                raise error.below(shape.spell(step)) from None

    def _assign(self, model: Model, value: Any, data: Any) -> None:
        """Give the fields with ``init=False`` the sender's values, as in a plain dataclass."""
        for field in model.assigned_fields if isinstance(data, dict) else ():
            if field.key in data:
                object.__setattr__(value, field.name, field.load(data[field.key], self._reading))

    def _restore_model(self, value: Any, data: Any) -> None:
        if unset := self._notes.unset(data):
            value.__pydantic_fields_set__.difference_update(unset)
        plan = self._plans.get(id(data))
        if plan is None:
            return
        if not plan.model.holds(value):
            name = plan.model.cls.__name__
            raise Mismatch(f"without its unset fields, a {name} was taken for a {type(value).__name__}")
        for field, origin in plan.restored:
            if self._attempt.omits_generated and field in plan.omitted:
                self._new_values[id(data), field.name] = getattr(value, field.name)
            if origin is Origin.FACTORY and _may_be_encoded(plan.model, field):
                self._restore_encoded(value, field, plan, data)
            else:
                self._restore_field(value, field, origin, data[field.key])

    def _restore_encoded(self, value: Any, field: ModelField, plan: _Plan, data: dict[str, Any]) -> None:
        """Restore a generated value, unless only validators can read it, as with a fee that travels in cents."""
        is_serialized = not self._notes.class_name(data)  # A sender without hints writes the model's attributes.
        is_omitted = field in plan.omitted
        item = data[field.key]
        if is_serialized and not is_omitted and self._needs_decoding(plan.model, field, value, item):
            return
        self._restore_field(value, field, Origin.FACTORY, item)
        if is_serialized and is_omitted and self._needs_decoding(plan.model, field, value, item):
            raise Mismatch("the value cannot be read without its validators", f".{field.name}")

    def _needs_decoding(self, model: Model, field: ModelField, value: Any, item: Any) -> bool:
        """Report whether a field's type alone cannot read its data, or would misread what the serializer writes."""
        try:
            sent = field.load_unvalidated(item, self._reading)
        except Mismatch:
            return True

        # Nested models would lose their unset fields in the trial below, and a value of another type always changes.
        current = getattr(value, field.name)
        if field.shape.has_models or not field.convert.keeps(current):
            return False
        include = None if model.has_own_form else {field.name}

        def write(content: object) -> Any:
            trial = copy.copy(value)
            object.__setattr__(trial, field.name, content)
            return in_lists_and_seconds(serialized(model.cls, trial, include=include)[field.key])

        with contextlib.suppress(Exception):
            if are_equal(write(field.convert(sent)), item):
                return False  # The serializer only rounds or formats, so there is nothing to decode.
        try:
            written = write(current)
            loaded, again = (field.convert(field.load_unvalidated(written, self._reading)) for _ in range(2))
        except Exception:  # noqa: BLE001 - a serializer may need something that only the sender has
            return False
        is_comparable = are_equal(loaded, again)  # An array, or an object without __eq__, would always seem changed.
        return is_comparable and not are_equal(loaded, current)

    def _restore_field(self, value: Any, field: ModelField, origin: Origin, item: Any) -> None:
        made = getattr(value, field.name)
        if origin is Origin.OTHER:
            if not field.is_data_of(made, item, self._reading):
                raise NotRecreated
            self.unconfirmed -= 1

        is_raw = field.has_raw_default and field.is_default(item)
        try:
            sent = field.convert(made if is_raw else field.load_unvalidated(item, self._reading))
        except Mismatch:
            # A value of another type than its hint is trusted only if the receiver has made the same.
            if not field.is_data_of(made, item, self._reading):
                raise
            sent = field.convert(made)
        shape = field.shape.inner if isinstance(field.shape, Serialized) else field.shape
        is_validated_by_loading = shape.is_opaque
        if origin is Origin.FACTORY and not is_validated_by_loading and not are_equal(made, sent):
            try:
                field.convert.check_constraints(sent)
            except ValueError as error:
                raise Mismatch(explained(error).args[0], f".{field.name}") from None
        object.__setattr__(value, field.name, sent)


def _may_be_encoded(model: Model, field: ModelField) -> bool:
    """Report whether a serializer writes a field, and a validator may be there to undo that."""
    has_serializer = model.has_own_form or field.shape.has_serializers
    return has_serializer and (field.runs_code or reads_whole_input(model.cls))


def _needs_restoring(field: ModelField, origin: Origin | None, is_omitted: bool) -> bool:
    """Report whether pydantic may give an unset field another value than it is to have.

    ``origin`` is None if the data is just that of the default, or if the field has nothing that could change it.
    """
    if origin is Origin.OTHER:
        return is_omitted
    if origin is not None:
        return is_omitted or field.has_validators
    # The validators of a field may convert its raw default, but must not change any other.
    return is_omitted if field.has_raw_default else field.has_validators and not is_omitted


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
    generated = [field for field in flat if field.factory]
    not_generated = [field for field in flat if not field.factory]
    required = [field for field in flat if field.is_required]
    for fields in filter(None, (flat, not_generated, required, generated)):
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
