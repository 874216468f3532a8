"""Prepares plain data for pydantic: it converts the forms of the wire, and steers the choice within unions."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from .._shapes._columns import have_exact_keys
from .._shapes._containers import ARRAYS, Entries, Items, Row
from .._shapes._leaves import Leaf, is_leaf_of, spells_a_float
from .._shapes._plain import SCALARS, serpent_form
from .._shapes._record_kinds import Dataclass, Struct
from .._shapes._records import Record, empty_for_nil
from .._shapes._shape import Instance, Mismatch, Reading, Role, Shape, Step, Wrapper
from .._shapes._unions import Union
from ._attempts import Attempt
from ._instances import reads_whole_input
from ._models import Model, Root
from ._renames import Suspect, Suspects
from ._unset import UnsetFields
from ._unset_annotation import AS_DEFAULT


class Preparation:
    """Makes pydantic's input for one attempt. ``unset`` chooses the fields to omit, and restores them later."""

    def __init__(self, root: Shape, reading: Reading, attempt: Attempt, unset: UnsetFields) -> None:
        self.suspects: Suspects = {}
        self._root = root
        self._reading = reading
        self._notes = reading.notes
        self._attempt = attempt
        self._unset = unset
        # These three describe the place that the walk through the data has reached.
        self._wants_conversions = attempt.converts_everything
        self._is_in_strict_model = False
        self._is_below_validator = False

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
        """Return what pydantic is to validate. It shares the unchanged parts with the data.

        For a strict model with ``day: date`` and an unset ``page: int = 1``, the data
        ``{"day": "2026-01-31", "page": 1}`` gives ``{"day": date(2026, 1, 31)}``.
        """
        if self._needs_no_change(self._root, data):
            return data
        try:
            return self.prepare(self._root, data)
        except RecursionError:
            # pydantic can recurse deeper than Python. So it gets the unprepared data, unless it might then choose the
            # wrong alternative of a union, or lose data.
            if self._root.needs_trial_validation or any(map(self._needs_instance, self._root.reachable)):
                raise
        self._unset.must_restore = self._notes.has_records or any(map(_is_assigned_to, self._root.reachable))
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
        if isinstance(shape, Items) and self._needs_no_change(shape, data):
            return data

        if isinstance(shape, Record) and isinstance(data, dict) and data.keys() != shape.usual_keys:
            self._compare_versions(shape, data)
        prepared = self._prepare_parts(shape, data)
        return self._converted(shape, prepared) if self._converts else prepared

    def _prepare_wrapper(self, shape: Wrapper, data: Any, union: Union | None) -> Any:
        if shape.reads_input:
            with self._below_validator(True):
                return self.prepare(shape.inner, data, union)
        if isinstance(shape, Root):
            data = shape.content_of(data, self._notes)
        is_class_of_pydantic = isinstance(shape.inner, Instance) and shape.inner.cls is getattr(shape, "hint", None)
        if is_class_of_pydantic and self._converts:
            return self._loaded_if_possible(shape, data)
        return self.prepare(shape.inner, data, union)

    def _needs_instance(self, shape: Shape) -> bool:
        """Report whether pydantic would refuse the plain data of a record, or lose a part of it."""
        if isinstance(shape, Wrapper):
            return shape.is_table
        if isinstance(shape, Items):
            # The models in a set could neither be found nor changed afterwards, to restore their unset fields.
            is_set_of_models = shape.make in (set, frozenset) and shape.has_models
            needs_restoring = is_set_of_models and (
                self._notes.has_records or any(map(_is_assigned_to, shape.reachable))
            )
            return needs_restoring and not self._is_read_by_validator
        if type(shape) is Dataclass:
            is_strict = self._is_in_strict_model and self._converts
            return is_strict or bool(shape.assigned_names) or shape.binds_a_generic_base
        return isinstance(shape, Dataclass | Struct)

    def _needs_no_change(self, shape: Shape, data: Any) -> bool:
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
                may_be_nil = item is None and self._attempt.converts_everything
                return self.prepare(part, empty_for_nil(part) if may_be_nil else item)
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
            self._unset.must_restore |= self._notes.has_records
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
            self._compare_versions(model, data)

        unwanted = {field.key for field in self._unset.omit(model, data, union, self._needs_instance)}
        if model.assigned_fields:
            unwanted.update(field.key for field in model.assigned_fields)
            self._unset.must_restore = True
        if model.forbids_extra_fields:
            unwanted.update(self._added_fields(model, data))
        if self._notes.class_name(data):
            unwanted.add("__class__")
        given = {key: item for key, item in data.items() if key not in unwanted} if unwanted else data

        if not (model.nested_fields or model.is_strict or self._attempt.converts_everything):
            return given

        before = self._wants_conversions, self._is_in_strict_model
        self._is_in_strict_model = model.is_strict and not self._attempt.is_lax
        self._wants_conversions = self._attempt.converts_everything or self._is_in_strict_model
        try:
            prepared = self._prepare_parts(model, given)
        finally:
            self._wants_conversions, self._is_in_strict_model = before
        if self._attempt.is_control or self._attempt.loads_generated:
            return prepared | self._unset.generated_values(model, data)
        return prepared

    def _compare_versions(self, record: Record, data: dict[Any, Any]) -> None:
        """Note what looks like a rename. An alias or a validator may still read the old name."""
        is_closed = record.extra == "forbid"
        dropped = self._added_fields(record, data) if is_closed and isinstance(record, Model) else set()
        refuses_unknown = is_closed and not all(record.knows(key) or key in dropped for key in data)
        if rename := record.compare_versions(data, self._reading, refuses_unknown):
            unknown, absent = rename
            suspect = self.suspects.setdefault(record.cls, Suspect(record))
            suspect.unknown.update(unknown)
            suspect.absent.update(absent)
            suspect.withheld.update(dropped.intersection(unknown))

    def _added_fields(self, model: Model, data: dict[str, Any]) -> set[str]:
        """Return the fields that only the sender's version of a model has, and that must not be refused as extra."""
        may_be_wanted = model.has_own_form or (self._is_read_by_validator and not self._attempt.omits_all_defaults)
        unknown = set() if may_be_wanted else data.keys() - model.by_key.keys()
        if self._reading.role is Role.RESULT:  # the server has cut it down to its hint, so no key is a mistake
            return unknown
        unset = self._notes.unset(data) or ()
        return {key for key in unknown if key in unset or f"{AS_DEFAULT}{key}" in unset}

    def _converted(self, shape: Shape, data: Any) -> Any:
        """Give data the class that its hint names, which strict validation wants."""
        if isinstance(shape, Leaf):
            is_scalar = shape.cls in SCALARS and not (shape.cls is float and spells_a_float(data))
            stays = is_scalar or (is_leaf_of(shape, bytes, bytearray) and isinstance(data, str))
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


def _is_assigned_to(shape: Shape) -> bool:
    return isinstance(shape, Model) and bool(shape.assigned_fields)
