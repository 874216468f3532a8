"""A field of a pydantic model or dataclass, and what it knows about its default."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import functools
from typing import Any

from .._shapes._containers import ARRAYS
from .._shapes._paths import dump_with_slashes
from .._shapes._plain import SCALARS, in_lists_and_seconds
from .._shapes._records import MISSING, Field
from .._shapes._shape import Mismatch, Reading, Shape, Wrapper, Writing
from ._defaults import Conversion, Origin, are_equal
from ._serializing import DUMPER

_CONTAINERS = (dict, *ARRAYS)
_STABLE_FACTORIES = (list, dict, set, frozenset, tuple, str, bytes, int, float, bool)


@dataclasses.dataclass(eq=False)
class ModelField(Field):
    has_validators: bool = False
    has_alias_path: bool = False
    is_sent_whole: bool = False
    may_be_excluded: bool = False
    runs_code: bool = False
    """Whether one of its validators is a function, and no mere constraint."""
    validates_default: bool = False
    convert: Conversion = dataclasses.field(kw_only=True)

    @functools.cached_property
    def may_pass_records_on(self) -> bool:
        """Whether a custom serializer gets records, in which case pydantic does not filter out undeclared fields."""
        return self.shape.is_opaque and self.shape.has_records and not self.is_sent_whole

    @property
    def _stable_default(self) -> Any:
        return self.factory() if self.factory in _STABLE_FACTORIES and self.factory else self.default

    @functools.cached_property
    def has_raw_default(self) -> bool:
        """Whether validation would convert or refuse the default, as for ``discount: Decimal = 0``."""
        return self._stable_default is not MISSING and not self.convert.keeps(self._stable_default)

    @functools.cached_property
    def default_needs_validation(self) -> bool:
        """Whether only pydantic can finish its default, by the field's validators or within a nested model."""
        if self.has_raw_default:
            default = self._stable_default
            is_convertible = self.convert(default) is not default
            return self.reads_input or self.shape.is_opaque or (is_convertible and self.runs_code)
        models: list[Any] = [each for each in self.shape.reachable if each.is_model] if self._default_data else []
        return any(field.has_raw_default for model in models for field in model.fields)

    @functools.cached_property
    def _default_data(self) -> Any:
        default = self._stable_default
        try:
            return default if default is MISSING else self.shape.dump(default, Writing(DUMPER))
        except Mismatch:
            return MISSING

    @functools.cached_property
    def _default_forms(self) -> list[Any]:
        """The data that stands for the default.

        Stored data: events and logged calls of releases up to 0.6 have a Windows path with its backslashes.
        """
        if self._default_data is MISSING or not self.shape.has_paths:
            return [self._default_data]
        return [self._default_data, dump_with_slashes(self.shape, self._stable_default, Writing(DUMPER))]

    def has_default_in(self, model: object) -> bool:
        return are_equal(getattr(model, self.name, None), self._stable_default)

    def is_default(self, data: object) -> bool:
        """Report whether plain data is the default, so that pydantic would make the same value without it."""
        for default in self._default_forms:
            is_equal = type(data) is type(default) and bool(data == default)
            if is_equal and (type(data) in SCALARS or repr(data) == repr(default)):  # [True] equals [1]
                return True
        return False

    def is_mistyped_default(self, data: object, reading: Reading) -> bool:
        """Report whether data lacks the hinted type, but is what the factory always returns, as None for a str."""
        if not self.factory or self.shape.fit(data) is not None:
            return False
        default = self._fixed_result_of_factory
        return default is not MISSING and self.is_data_of(default, data, reading)

    def origin_of(self, data: object, reading: Reading) -> Origin:
        """Return where the data of an unset field comes from. Unlike is_default(), it knows a default in any form."""
        default = self._stable_default
        if default is MISSING:
            # Only a value with parts can have been changed in place. For any other, two equal results of the factory
            # would prove nothing, since it may read a clock or the name of its host.
            has_parts = isinstance(data, _CONTAINERS)
            default = self._fixed_result_of_factory if has_parts else MISSING
        if default is MISSING:
            return Origin.DEFAULT if self.is_mistyped_default(data, reading) else Origin.FACTORY
        return Origin.DEFAULT if self.is_data_of(default, data, reading) else Origin.OTHER

    def is_data_of(self, value: object, data: object, reading: Reading) -> bool:
        """Report whether data stands for a value of the field, in any form that a sender may have given it."""
        with contextlib.suppress(Mismatch, ValueError):
            if repr(in_lists_and_seconds(self.shape.dump(value, Writing(DUMPER)))) == repr(in_lists_and_seconds(data)):
                return True
        # To load the data would validate each level of a tree twice as often as the last.
        if self._is_recursive or self._differs_in_length(value, data):
            return False
        try:
            sent = self.load_unvalidated(data, reading)
        except Mismatch:
            return False
        return are_equal(sent, value) or are_equal(self.convert(sent), self.convert(value))

    def _differs_in_length(self, value: object, data: object) -> bool:
        if self.shape.is_opaque or not isinstance(data, _CONTAINERS):
            return False
        converted = self.convert(value)  # A default such as {} may stand for a model, whose data has more keys.
        return isinstance(converted, _CONTAINERS) and len(converted) != len(data)

    @functools.cached_property
    def _is_recursive(self) -> bool:
        return any(self in getattr(each, "fields", ()) for each in self.shape.reachable)

    @functools.cached_property
    def _fixed_result_of_factory(self) -> Any:
        """The default of a factory such as ``lambda: ["user"]``, or MISSING if its results vary."""
        assert self.factory
        try:
            first, second = self.factory(), self.factory()
        except Exception:  # noqa: BLE001 - a factory may need the other fields, or something that only the sender has
            return MISSING
        return first if are_equal(first, second) else MISSING

    def load_unvalidated(self, data: object, reading: Reading) -> Any:
        """Give plain data its class, without the validators and constraints of the field."""
        shape = self.shape
        while isinstance(shape, Wrapper) and not shape.is_opaque and not _is_made_by_pydantic(shape.inner):
            shape = shape.inner
        return dataclasses.replace(self, shape=shape).load(data, reading)


def _is_made_by_pydantic(shape: Shape) -> bool:
    return shape.is_model or shape.is_root or getattr(shape, "cls", None) is collections.defaultdict
