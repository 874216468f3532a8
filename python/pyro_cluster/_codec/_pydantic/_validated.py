"""The shape of a hint that pydantic validates."""

from __future__ import annotations

import contextlib
import functools
import importlib
from collections.abc import Callable, Collection
from typing import Any

from ..._signatures import signature_of
from .._shapes._containers import Entries, Items
from .._shapes._generics import annotated
from .._shapes._leaves import Leaf, is_duration
from .._shapes._plain import FOR_HTTP, SCALARS, in_lists_and_seconds, is_model_class, mark_bytes
from .._shapes._shape import Fits, Instance, Mismatch, Reading, Renamed, Role, Shape, Wrapper, Writing
from .._shapes._unions import Union
from ._attempts import CONTROL, CONVERTING, FIRST, LAX, LOADED, WITHOUT_GENERATED, Attempt
from ._cutting import copied
from ._fields import check_version
from ._masks import has_json_serializer
from ._model_field import ModelField
from ._models import Model, details, explained, sees_all_parts
from ._preparation import Preparation
from ._renames import check_renames
from ._result_validators import validated_result
from ._serializing import DUMPER, serialize
from ._unset import NewValues, UnsetFields

# pydantic's names for the errors by which a strict field refuses plain data of another type.
_STRICT_REFUSALS = frozenset({"bool_type", "bytes_type", "float_type", "int_type", "string_type"})


class Validated(Wrapper):
    """``inner`` is the hint without pydantic's marks. ``is_opaque`` says that pydantic chooses the form on the wire."""

    is_validated = True

    def __init__(
        self, hint: Any, inner: Shape, is_opaque: bool = False, reads_input: bool = False, runs_code: bool = False
    ) -> None:
        self.hint, self.inner, self.is_opaque = hint, inner, is_opaque
        self.reads_input, self.runs_code = reads_input, runs_code
        self.is_table = is_model_class(hint) and bool(hint.model_config.get("table"))

    @property
    def wire(self) -> tuple[type, ...]:  # type: ignore[override]
        return (object,) if self.is_opaque else self.inner.wire

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        fit = self.inner.fit(data, known)
        return (fit or 0) if self.is_opaque else fit

    @functools.cached_property
    def adapter(self) -> Any:
        return _adapter(self.hint)

    @functools.cached_property
    def _list_adapter(self) -> Any:
        return _adapter(list[self.hint])  # type: ignore[name-defined]

    def dump(self, value: Any, writing: Writing) -> Any:
        if self.validates_results and writing.is_result and not self._is_made_already(value, writing):
            return validated_result(self, self._dump, value, writing, _reading_of_result())
        return self._dump(value, writing)

    def _is_made_already(self, value: object, writing: Writing) -> bool:
        """Report whether pydantic has dumped the value, or it is of a class such as a data frame.

        The validator of such a class only rebuilds it from what its serializer writes.
        """
        is_own_class = isinstance(self.inner, Instance) and self.inner.holds(value)
        return self.is_opaque and (writing.is_serialized or is_own_class)

    def _dump(self, value: Any, writing: Writing) -> Any:
        if not self.is_opaque:
            return self._in_wire_forms(self.inner.dump(value, writing), writing)
        is_raw = not self.inner.holds(value)
        may_mask = FOR_HTTP.get() and self.masks_for_json
        if is_raw and may_mask and value is not None and not writing.is_serialized:
            # Load the raw value first. A str or a row's column is masked only once it has its hinted secret type.
            data = self.inner.dump(value, Writing(DUMPER, drops_unhinted_fields=True))
            value = self.load(data, Reading(role=Role.RESULT, coerce=converted))
        elif writing.is_serialized or (is_raw and type(value) in (*SCALARS, dict, list)):
            return Shape.dump(self, value, writing)
        return self._in_wire_forms(serialize(self.adapter.dump_python, value, may_mask), writing)

    @functools.cached_property
    def masks_for_json(self) -> bool:  # type: ignore[override]
        has_secret = any(hasattr(getattr(each, "cls", None), "get_secret_value") for each in self.reachable)
        return has_secret or has_json_serializer(self.adapter.core_schema)

    def dump_all(self, values: Collection[Any], writing: Writing) -> list[Any]:
        if self.is_opaque or (self.validates_results and writing.is_result):
            return super().dump_all(values, writing)
        return list(self._in_wire_forms(self.inner.dump_all(values, writing), writing))

    def _in_wire_forms(self, data: Any, writing: Writing) -> Any:
        try:
            data = data if self._has_only_simple_forms else in_lists_and_seconds(data)
            return mark_bytes(data) if writing.for_json else data
        except ValueError as error:
            raise Mismatch(str(error)) from None

    @functools.cached_property
    def _has_only_simple_forms(self) -> bool:
        """Whether the data has neither tuples nor durations, which saves a walk through all of it."""

        def is_simple(shape: Shape) -> bool:
            if isinstance(shape, Items):
                return shape.cls in (list, set, frozenset)
            if isinstance(shape, Leaf):
                return not is_duration(shape)
            if isinstance(shape, Model):
                return not shape.has_own_form and not shape.keeps_extra_fields
            return isinstance(shape, Entries | Union | Wrapper) and not shape.is_opaque

        return all(map(is_simple, self.reachable))

    def load(self, data: Any, reading: Reading) -> Any:
        return self._validate(self._validator, self.inner, data, reading)

    def load_all(self, items: Collection[Any], reading: Reading) -> list[Any]:
        if self.validates_itself:
            return super().load_all(items, reading)
        validate = functools.partial(self._list_adapter.validate_python, **self._name_options)
        return list(self._validate(validate, Items(list, list, self.inner), list(items), reading))

    @functools.cached_property
    def validates_itself(self) -> bool:
        """Whether it is a model that overrides ``model_validate``. A table of SQLModel validates nothing otherwise."""
        if not is_model_class(self.hint):
            return False
        owner = next(base for base in self.hint.__mro__ if "model_validate" in vars(base))
        return owner is not importlib.import_module("pydantic").BaseModel

    @functools.cached_property
    def _validator(self) -> Callable[..., Any]:
        if not self.validates_itself:
            return functools.partial(self.adapter.validate_python, **self._name_options)
        if "by_name" in signature_of(self.hint.model_validate).parameters:
            return functools.partial(self.hint.model_validate, **self._name_options)
        has_aliases = any(field.aliases for field in self._model_fields)
        if has_aliases and not self.is_table:
            return functools.partial(self.adapter.validate_python, **self._name_options)
        return functools.partial(self.hint.model_validate)

    @property
    def _model_fields(self) -> list[ModelField]:
        return [field for shape in self.reachable if isinstance(shape, Model) for field in shape.fields]

    @functools.cached_property
    def _name_options(self) -> dict[str, bool]:
        """Fields travel by their names. Their aliases are taken too, unless one is the name of another field."""
        models = [shape for shape in self.reachable if isinstance(shape, Model)]
        has_ambiguous_alias = any(
            alias == other.name
            for model in models
            for field in model.fields
            for alias in field.aliases
            for other in model.fields
        )
        return {"by_name": True, "by_alias": not has_ambiguous_alias}

    @functools.cached_property
    def _runs_application_code(self) -> bool:
        """Whether application code runs in the validation, which may change its input, or sort or filter a list."""
        return self.has_code or self.validates_itself or any(map(sees_all_parts, self.reachable))

    def _validate(self, validate: Callable[..., Any], shape: Shape, data: Any, reading: Reading) -> Any:
        """Make the attempts that _attempts.py lists. If all fail, raise the error of the first."""
        new_values: NewValues = {}
        run = functools.partial(self._run, validate, shape, data, reading, new_values)
        try:
            return run(FIRST)
        except Mismatch:
            raise
        except Exception as error:  # noqa: BLE001 - validators raise all kinds
            first_error = error

        has_only_wrong_types, refused = False, set()
        if reading.notes.has_unset_fields:  # Otherwise this attempt is the same as the next.
            try:
                return run(CONVERTING)
            except Renamed:
                raise
            except Exception as error:  # noqa: BLE001
                has_only_wrong_types, refused = _refuses_only_types(error), _places(error)
        try:
            value = run(WITHOUT_GENERATED)
        except Renamed:
            raise
        except Exception as error:  # noqa: BLE001
            if self._is_too_strict(details(error)):
                with contextlib.suppress(Exception):
                    return run(LAX)
            raise explained(first_error) from None

        control = functools.partial(run, CONTROL, may_recreate=False)
        generated_may_be_set = reading.notes.has_unset_fields and _passes_somewhere(control, refused)
        if not generated_may_be_set:
            return value
        # A validator that has refused the wire form of a value might not recognize it as an object.
        if has_only_wrong_types:
            with contextlib.suppress(Exception):
                return run(LOADED)
        raise explained(first_error)

    def _is_too_strict(self, faults: list[Any]) -> bool:
        """Report whether strictness may have refused data that its sender could not have written otherwise.

        Strict mode may want an instance of a class that has no shape, or a validator may want text.
        """
        kinds = {each["type"] for each in faults}
        wants_instance = not kinds or any(kind.endswith("_type") or kind == "is_instance_of" for kind in kinds)
        # In a union such as ``Order | int``, the int refuses the dict of each Order, which is nobody's fault.
        of_scalars = [each for each in faults if not isinstance(each["input"], dict)]
        has_wrong_type = any(each["type"] in _STRICT_REFUSALS for each in of_scalars)
        has_wrong_number = any(isinstance(each["input"], int | float) for each in faults) and not self.has_serializers
        return wants_instance and not has_wrong_type and not has_wrong_number

    def _run(
        self,
        validate: Callable[..., Any],
        shape: Shape,
        data: Any,
        reading: Reading,
        new_values: NewValues,
        attempt: Attempt,
        may_recreate: bool = True,
    ) -> Any:
        unset = UnsetFields(self, reading, attempt, may_recreate, new_values)
        try:
            preparation = Preparation(shape, reading, attempt, unset)
            prepared = preparation.input_of(data)
            given = copied(prepared) if self._runs_application_code else prepared
            value = validate(given, strict=False) if attempt.is_lax else validate(given)
            if preparation.suspects and not attempt.is_control:
                schema = (self.adapter if shape is self.inner else self._list_adapter).core_schema
                check_renames(preparation.suspects, schema, copied(prepared), value, **self._name_options)
            if not attempt.is_control:
                unset.restore_unset_fields(shape, value, data, self._runs_application_code)
            return value
        except Exception:
            if not unset.unconfirmed:
                raise
        return self._run(validate, shape, data, reading, new_values, attempt, may_recreate=False)


class Checked(Wrapper):
    """A hint with pydantic marks, whose type pydantic does not know. It checks the value that ``inner`` loads.

    A value of one of the ``number_classes`` is checked as that class. As ``Any``, pydantic would compare it with
    Python's operators, for which ``Decimal("0.01")`` is less than 0.01, and an infinite amount is fine.
    """

    def __init__(self, inner: Shape, marks: list[Any], number_classes: Collection[type] = ()) -> None:
        self.inner = inner
        # Of a Field, only the constraints apply to a finished value. A discriminator would need the type.
        checks = [check for mark in marks for check in getattr(mark, "metadata", [mark])]
        self._adapter = checked_adapter(annotated(Any, checks))
        self.has_validator = any(map(is_validator, checks))
        self._adapter_by_class = {}
        for cls in number_classes:
            with contextlib.suppress(Exception):  # pydantic refuses a fraction as the bound of an int, in several ways
                self._adapter_by_class[cls] = _adapter(annotated(cls, checks))

    def dump(self, value: Any, writing: Writing) -> Any:
        if self.validates_results and writing.is_result:
            return validated_result(self, self.inner.dump, value, writing, _reading_of_result())
        return self.inner.dump(value, writing)

    def load(self, data: Any, reading: Reading) -> Any:
        value = self.inner.load(data, reading)
        adapter = self._adapter_by_class.get(type(value), self._adapter)
        try:
            return None if value is None else adapter.validate_python(value)
        except (TypeError, ValueError) as error:
            raise explained(error) from None


def is_validator(mark: object) -> bool:
    """Report whether a mark or a class brings a validator of the application's."""
    is_of_pydantic = getattr(mark, "__module__", "").startswith("pydantic")
    has_own_schema = hasattr(mark, "__get_pydantic_core_schema__") and not is_of_pydantic
    return has_own_schema or (is_of_pydantic and type(mark).__name__.endswith("Validator"))


def _reading_of_result() -> Reading:
    return Reading(role=Role.RESULT, coerce=converted, is_trial=True)


def _refuses_only_types(error: Exception) -> bool:
    if isinstance(error, TypeError | AttributeError):  # A validator has expected an object, and got its wire form.
        return True
    of_other_alternatives = {"missing", "literal_error"}  # A union reports these beside the wrong type.
    kinds = {fault["type"] for fault in details(error)} - of_other_alternatives
    return bool(kinds) and all(kind.endswith("_type") or kind == "is_instance_of" for kind in kinds)


def _places(error: Exception) -> set[tuple[Any, ...]]:
    """Return where a validator has refused a value."""
    return {fault["loc"] for fault in details(error) if not fault["type"].endswith("_type")}


def _passes_somewhere(run: Callable[[], object], refused: set[tuple[Any, ...]]) -> bool:
    """Report whether an attempt succeeds, or at least passes one of the places where another was refused."""
    try:
        run()
    except Exception as error:  # noqa: BLE001 - validators raise all kinds
        faults = details(error)
        return bool(faults and refused - {fault["loc"] for fault in faults})
    return True


def converted(cls: type, data: object) -> Any:
    """Convert data to a class with pydantic. Raise TypeError without pydantic, and ValueError if it refuses."""
    return _adapter_of_class(cls).validate_python(data)


def checked_adapter(hint: Any) -> Any:
    """Return a TypeAdapter. Raise TypeError if pydantic is missing, is too old, or cannot validate the hint."""
    try:
        check_version(importlib.import_module("pydantic"))
        return _adapter(hint)
    except ImportError:
        raise TypeError(f"{hint!r} would not be checked without pydantic: install it") from None
    except RuntimeError as error:  # the base class of pydantic's own errors
        raise TypeError(str(error)) from None


_adapter_of_class = functools.lru_cache(maxsize=256)(checked_adapter)


def _adapter(hint: Any) -> Any:
    pydantic = importlib.import_module("pydantic")
    try:
        return pydantic.TypeAdapter(hint, config={"arbitrary_types_allowed": True})
    except pydantic.PydanticUserError as error:
        if error.code != "type-adapter-config-unused":
            raise
    return pydantic.TypeAdapter(hint)  # a class of records has a configuration of its own
