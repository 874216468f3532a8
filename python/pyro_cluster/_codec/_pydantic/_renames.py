"""Refuses a renamed field of a record that pydantic makes, unless an alias or a validator reads the old name.

Only pydantic knows what reaches the fields of a record. So data that looks renamed is validated once more, with a copy
of the hint's schema that looks at the input of those fields.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import sys
from collections.abc import Callable, Collection
from typing import Any

from .._shapes._records import Field, Record
from .._shapes._shape import Mismatch, Renamed
from ._arrival import classes_within
from ._models import explained


@dataclasses.dataclass
class Suspect:
    """A class of records, of which some have arrived with unknown keys and without known fields."""

    record: Record
    unknown: set[Any] = dataclasses.field(default_factory=set)
    absent: set[Field] = dataclasses.field(default_factory=set)
    withheld: set[Any] = dataclasses.field(default_factory=set)
    """The unknown keys that pydantic does not get, since the model forbids extra fields."""
    refusal: Renamed | None = None

    def check(self, keys: Collection[Any], given: Collection[str]) -> None:
        """Raise ValueError if one of the keys that no field reads is unknown, and an absent field is not given."""
        unknown = sorted(self.unknown.intersection(keys) | self.withheld, key=str)
        absent = [field for field in self.record.fields if field in self.absent and field.name not in given]
        if unknown and absent:
            self.refusal = self.refusal or self.record.refusal_of_rename(unknown, absent)
            raise ValueError(str(self.refusal))

    def watch_fields(self, schema: Any, data: Any) -> Any:
        if isinstance(data, dict):
            fields = schema["fields"]
            by_name = fields if isinstance(fields, dict) else {field["name"]: field for field in fields}
            keys = {name: {name, *_first_steps(field.get("validation_alias"))} for name, field in by_name.items()}
            self.check(set(data).difference(*keys.values()), [name for name in keys if keys[name] & data.keys()])
        return data

    def watch_init(self, data: Any, make: Callable[[Any], Any]) -> Any:
        """What an ``__init__`` passes on cannot be seen. It has read the old name if it sets an absent field."""
        model = make(data)
        if isinstance(data, dict) and not any(
            field.name in model.model_fields_set - data.keys() for field in self.absent
        ):
            self.check(data, model.model_fields_set)
        return model


type Suspects = dict[type, Suspect]


def check_renames(suspects: Suspects, schema: Any, given: Any, value: Any, **options: Any) -> None:
    """Raise Renamed if a record in ``value``, which pydantic has made of ``given``, has lost a renamed field."""
    made = set(classes_within(value))  # A union may have chosen another alternative.
    suspects = {cls: suspect for cls, suspect in suspects.items() if cls in made or suspect.record.origin in made}
    if not suspects:
        return
    validator = sys.modules["pydantic_core"].SchemaValidator(_watched(schema, suspects), _use_prebuilt=False)
    faults: list[Mismatch] = []
    with contextlib.suppress(Exception):  # validators raise all kinds
        try:
            validator.validate_python(given, strict=False, **options)
        except ValueError as error:
            first = explained(error)
            faults = [first, *first.others] if isinstance(first, Mismatch) else []
    for suspect in suspects.values():
        if refusal := suspect.refusal:
            raise refusal.below(next((fault.path for fault in faults if refusal.reason in fault.reason), ""))


def _watched(schema: Any, suspects: Suspects, owner: Suspect | None = None) -> Any:
    if type(schema) in (list, tuple):
        return type(schema)(_watched(each, suspects, owner) for each in schema)
    if type(schema) is not dict:
        return schema
    kind, build = schema.get("type"), sys.modules["pydantic_core"].core_schema
    if kind in ("model", "dataclass") and "cls" in schema:
        owner = suspects.get(schema["cls"])
    copy = {key: _watched(item, suspects, owner) for key, item in schema.items()}
    if owner and kind == "model" and schema.get("custom_init"):
        return build.no_info_wrap_validator_function(owner.watch_init, copy, ref=copy.pop("ref", None))
    if owner and kind in ("model-fields", "dataclass-args"):
        return build.no_info_before_validator_function(functools.partial(owner.watch_fields, schema), copy)
    return copy


def _first_steps(alias: Any) -> list[Any]:
    """Return the keys at which an alias of a schema begins. It is a text, a path, or a list of paths."""
    if not isinstance(alias, list):
        return [alias] if alias else []
    return [path[0] for path in alias] if isinstance(alias[0], list) else alias[:1]
