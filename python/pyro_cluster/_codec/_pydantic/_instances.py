"""What the instances of pydantic's and SQLModel's classes say about themselves."""

from __future__ import annotations

import collections
import sys
from collections.abc import Container, Iterable, Iterator
from typing import Any

from .._shapes._plain import SCALARS, is_model_class

SECRET = "_secret_value"
"""The only key in the state of a SecretStr, as a sender without hints writes it."""


def validates_calls(function: object) -> bool:
    """Report whether a function is under ``validate_call``, which applies the defaults of its Fields itself."""
    return hasattr(function, "raw_function")


def config_of(cls: Any) -> Any:
    return getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", {})


def is_root_model(cls: Any) -> bool:
    return bool(getattr(cls, "__pydantic_root_model__", False))


def reads_whole_input(cls: Any) -> bool:
    """Report whether code of a model gets the data of the whole model before pydantic does."""
    decorators = cls.__pydantic_decorators__
    validators = [*decorators.model_validators.values(), *decorators.root_validators.values()]
    if is_root_model(cls):
        validators += decorators.field_validators.values()
    return any(each.info.mode != "after" for each in validators)


def has_own_hook(cls: Any) -> bool:
    """Report whether the application has overridden a method that runs when a model is made."""
    if not is_model_class(cls):
        return hasattr(cls, "__post_init__")
    names = ["model_post_init", "model_validate"]
    if not cls.model_config.get("table"):  # SQLAlchemy gives each table an __init__.
        names.append("__init__")
    modules = [str(getattr(getattr(cls, name), "__module__", "")) for name in names]
    return any(module.partition(".")[0] not in ("pydantic", "sqlmodel") for module in modules)


def fields_in_state(state: dict[Any, Any]) -> tuple[dict[Any, Any], set[str]] | None:
    """Return the fields and the unset names of a model that a sender without hints has written, or else None."""
    if "__pydantic_fields_set__" not in state:
        return None
    unset = state["__dict__"].keys() - set(state["__pydantic_fields_set__"])
    return state["__dict__"] | (state.get("__pydantic_extra__") or {}), unset


def load_expired_rows(value: Any, include: Container[str] | None = None, exclude: Container[str] = ()) -> None:
    """Load the rows of SQLModel within a value that a commit has expired, since pydantic would dump them as empty.

    ``include`` and ``exclude`` choose among the fields of the value itself.
    """
    if "sqlmodel" in sys.modules:
        collections.deque(records_within(value, include, exclude), maxlen=0)


def records_within(value: Any, include: Container[str] | None = None, exclude: Container[str] = ()) -> Iterator[Any]:
    """Yield the models and dataclasses that a dump of the value has. Reading their fields loads the expired ones."""
    seen: set[int] = set()
    pending = [value]
    while pending:
        item = pending.pop()
        if type(item) in SCALARS or id(item) in seen:
            continue
        seen.add(id(item))
        if isinstance(item, dict):
            pending += item.values()
        elif isinstance(item, list | tuple | set | frozenset | collections.deque):
            pending += item
        elif names := _dumped_names(type(item)):
            if item is value:
                included = [name for name in names if include is None or name in include]
                names = [name for name in included if name not in exclude]
            yield item
            pending += _loaded_fields(item, names)
        if extra := is_model_class(type(item)) and getattr(item, "__pydantic_extra__", None):
            pending.append(extra)


def _dumped_names(cls: type) -> list[str]:
    fields = getattr(cls, "__pydantic_fields__", None) or getattr(cls, "__dataclass_fields__", {})
    return [name for name, field in fields.items() if not getattr(field, "exclude", None)]


def _loaded_fields(record: Any, names: Iterable[str]) -> list[Any]:
    state = getattr(record, "__dict__", {}).get("_sa_instance_state")
    if state is not None:  # a column that a query has deferred stays unloaded
        names = [name for name in names if name in state.expired_attributes]
    return [getattr(record, name, None) for name in names]
