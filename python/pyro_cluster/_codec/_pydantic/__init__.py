"""Adds pydantic to the shapes. Other modules use only the names below, which make this module a ``ModelResolver``.

pydantic is imported only for a hint that needs it. These attributes are not part of its stable interface, so they are
the first to check when a new version breaks a test:

    of a class      __pydantic_complete__, __pydantic_computed_fields__, __pydantic_config__, __pydantic_core_schema__,
                    __pydantic_custom_init__, __pydantic_decorators__, __pydantic_fields__, __pydantic_generic_metadata__,
                    __pydantic_post_init__, __pydantic_root_model__, __pydantic_serializer__, __pydantic_validator__
    of a function   raw_function, under validate_call; decorator_info, under a decorator such as field_serializer
    of an instance  __pydantic_extra__, __pydantic_fields_set__, and in the state of a secret _secret_value
    of the core     the argument _use_prebuilt of SchemaValidator
    of SQLModel     __sqlmodel_relationships__, _sa_instance_state

Marks, such as ``PlainSerializer``, are known by the names of their classes. ``_shapes/_generics.py`` reads
``__pydantic_generic_metadata__`` too.
"""

from ._arrival import CHANGED, changed_paths, check_arrival, detached, may_arrive_as_another_class
from ._dataclasses import check_validators
from ._given_keys import takes_aliases, with_given_keys
from ._instances import SECRET, fields_in_state, validates_calls
from ._resolve import shape_of_marked, shape_of_type, shape_of_unknown, shape_of_whole, with_constraints
from ._result_validators import choose_result_validators
from ._serializing import DUMPER
from ._unset_annotation import mark_unset, note_unset, unset_fields
from ._validated import converted

__all__ = [
    "CHANGED",
    "DUMPER",
    "SECRET",
    "changed_paths",
    "check_arrival",
    "check_validators",
    "choose_result_validators",
    "converted",
    "detached",
    "fields_in_state",
    "mark_unset",
    "may_arrive_as_another_class",
    "note_unset",
    "shape_of_marked",
    "shape_of_type",
    "shape_of_unknown",
    "shape_of_whole",
    "takes_aliases",
    "unset_fields",
    "validates_calls",
    "with_constraints",
    "with_given_keys",
]
