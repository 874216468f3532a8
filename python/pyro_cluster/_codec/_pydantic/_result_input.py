"""Makes pydantic's input from a result of another class, such as a row, so that it becomes its hinted model."""

from __future__ import annotations

import collections
import dataclasses
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, cast

from .._shapes._containers import Entries, Items, Row, collected, is_sequence
from .._shapes._leaves import Leaf
from .._shapes._plain import SCALARS
from .._shapes._record_kinds import Dataclass
from .._shapes._records import MISSING, Field, Record, is_dict, may_have_fields, row_as_dict
from .._shapes._shape import Mismatch, Part, Reading, Role, Shape, Wrapper, Writing
from .._shapes._unions import Union
from ._cutting import copied, fields_as_dict
from ._instances import config_of, is_root_model
from ._own_dumps import is_pydantic_class
from ._serializing import DUMPER

if TYPE_CHECKING:
    from ._models import Model


def stands_for_a_record(value: object) -> bool:
    is_record = is_dict(row_as_dict(value)) or may_have_fields(value)
    return is_record and not is_root_model(type(value))


def input_of(shape: Shape, value: Any, writing: Writing) -> Any:
    """Return pydantic's input for a part of a result, so that it takes all that the shapes would.

    By itself, it makes no dataclass of a row, and no ``str`` of a UUID. A validator that reads the input gets it as it is.
    """
    if type(value) in SCALARS:
        return value
    if isinstance(shape, Leaf):
        if type(value) is memoryview:  # Some drivers of databases return that for bytes.
            return bytes(value)
        return value if shape.holds(value) else shape.dump(value, writing)
    if isinstance(shape, Wrapper) and (shape.inner.is_model or not shape.reads_input):
        is_other_root = is_root_model(type(value)) and not shape.holds(value)
        if is_other_root:
            value, _ = DUMPER.root_of(value, shape.has_serializers)
        return value if shape.is_root and shape.holds(value) else input_of(shape.inner, value, writing)
    if is_root_model(type(value)) and isinstance(shape, Items | Row | Entries | Record):
        return input_of(shape, DUMPER.root_of(value, shape.has_serializers)[0], writing)
    if isinstance(shape, Union):
        value = collected(value, writing) if list in shape.wire and not shape.holds(value) else value
        possible = [own] if (own := shape.alternative_of(value)) else shape.with_tags_of(value)
        if len(possible) == 1:
            return input_of(possible[0], value, writing)
        return copied(value) if shape.has_models or shape.has_code else shape.dump(value, writing)
    if isinstance(shape, Record) and (is_dict(value) or not shape.holds(value)) and stands_for_a_record(value):
        if shape.is_model:
            model = cast("Model", shape)
            is_made_by_pydantic = not model.assigned_fields and not config_of(shape.cls).get("table")
            return model.input_of(value, writing) if is_made_by_pydantic else model.converted(value, writing)
        if shape.is_unknown_to_pydantic or (isinstance(shape, Dataclass) and shape.assigned_names):
            return shape.load(shape.dump(value, writing), Reading(role=Role.RESULT))
        return input_of_record(shape, value, writing)
    if isinstance(shape, Items | Row) and is_sequence(value := collected(value, writing)):
        items = [_input_of_part(shape, part, writing) for part in shape.parts(value)]
        return items if len(items) == len(value) else copied(value)
    if isinstance(shape, Entries) and not shape.is_opaque and type(value) is not collections.defaultdict:
        if not isinstance(value, Mapping):
            return shape.dump(value, dataclasses.replace(writing, is_result=False))
        return {
            input_of(shape.key, part[0], writing): _input_of_part(shape, part, writing) for part in shape.parts(value)
        }
    return copied(value)


def _input_of_part(whole: Shape, part: Part, writing: Writing) -> Any:
    step, shape, item = part
    try:
        return input_of(shape, item, writing)
    except Mismatch as error:
        raise error.below(whole.spell(step)) from None


def input_of_record(record: Record, source: Any, writing: Writing) -> dict[Any, Any]:
    """Return the hinted fields of a dict or an object. No other attribute is read, since that may load a relationship."""
    has_keys = type(source) is dict or is_dict(source := row_as_dict(source))
    given = source if has_keys else _attributes(record, source)
    found = {}
    for key, item in given.items():
        field = record.by_key.get(key)
        if field is None:
            if record.keeps_extra_fields:
                found[key] = copied(item)
        elif field.is_encoded and not has_keys:  # Only a dict has the form that pydantic decodes.
            found[key] = field.shape.dump(item, writing)
        elif field.reads_input:
            found[key] = copied(list(collected(item, writing)) if _is_lazy_list(field, item) else item)
        elif type(item) not in SCALARS:
            found[key] = _input_of_part(record, (field.name, field.shape, item), writing)
        elif item is not None or field.default is not None or field.shape.holds(None):  # as for `age: int = None`
            found[key] = item
    return found


def _is_lazy_list(field: Field, item: object) -> bool:
    return isinstance(item, Iterator) and list in field.shape.wire


def _attributes(record: Record, source: Any) -> dict[str, Any]:
    if is_pydantic_class(type(source)):
        return with_own_dump(record, source, {})
    given = (fields_as_dict(source) or {}) if record.keeps_extra_fields else {}
    for field in record.fields:
        for name in record.attribute_names(source, field) if field.aliases else (field.name,):
            if (item := getattr(source, name, MISSING)) is not MISSING:
                given[name if field.reads_input else field.name] = item
                break
    return given


def with_own_dump(record: Record, source: Any, given: dict[str, Any]) -> dict[str, Any]:
    """Add the hinted attributes of an object to a dict. A model masks and hides its own."""
    dumped, hidden = record.own_dump(source, DUMPER)
    for name in record.by_key.keys() - given.keys() - dumped.keys():
        if (item := getattr(source, name, MISSING)) is not MISSING:
            given[name] = item
    return {name: item for name, item in (given | dumped).items() if name not in hidden}
