"""Repairs for the records within a typed value, where msgspec's conversion alone would change their meaning."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence, ValuesView
from itertools import chain
from typing import Any, get_type_hints

import msgspec
from msgspec import inspect as shapes

from ._third_party import hinted_fields, is_model


def parts(shape: Any, seen: set[int]) -> Iterator[Any]:
    """Yield a shape and all below it."""
    if id(shape) not in seen:
        seen.add(id(shape))
        yield shape
        children = [getattr(shape, name, None) for name in ("type", "item_type", "key_type", "value_type")]
        children += [*getattr(shape, "types", ()), *getattr(shape, "item_types", ())]
        children += [field.type for field in getattr(shape, "fields", ())]
        for child in filter(None, children):
            yield from parts(child, seen)


def _record_class(shape: Any) -> Any:
    cls = getattr(shape, "cls", None)
    is_record = isinstance(shape, shapes.DataclassType | shapes.StructType) or is_model(cls)
    return getattr(cls, "__origin__", cls) if is_record else None


class Records:
    """The places where a hint has records. Each method handles all values of one place at a time."""

    def __init__(self, shape: Any) -> None:
        self._shape = shape
        self._classes = {id(part): cls for part in parts(shape, set()) if (cls := _record_class(part))}
        self._leading = {id(part) for part in parts(shape, set()) if any(map(_record_class, parts(part, set())))}
        self._assigned = {key: hints for key, cls in self._classes.items() if (hints := _assigned_fields(cls))}
        for part in parts(shape, set()):  # a set has lost the order by which its records find their data
            if isinstance(part, shapes.SetType | shapes.FrozenSetType) and self._assigned.keys() & map(
                id, parts(part, set())
            ):
                raise TypeError("a set cannot have records with init=False fields: use a list")
        self.has_models = any(map(is_model, self._classes.values()))

    def is_foreign(self, value: object) -> bool:
        """Report whether the value is a record, and of none of the hint's classes."""
        own = (_fits(type(value), None, cls) for cls in self._classes.values())
        return bool(self._classes and _field_names(type(value))) and not any(own)

    def fill_defaults(self, value: object) -> None:
        """msgspec leaves the default of a dataclass in its class, where it is neither sent on nor pickled."""
        for shape, records, _ in self._find(self._shape, [value], None):
            for field in shape.fields if isinstance(shape, shapes.DataclassType) else ():
                for record in records if field.default is not msgspec.NODEFAULT else ():
                    object.__setattr__(record, field.name, getattr(record, field.name))

    def restore_assigned(self, value: object, data: object, convert: Callable[[object, Any], object]) -> None:
        """Give fields with ``init=False`` the values that were sent, over those of ``__post_init__``."""
        for shape, records, dumps in self._find(self._shape, [value], [data]) if self._assigned else ():
            for name, hint in self._assigned.get(id(shape), {}).items():
                for record, dump in zip(records, dumps, strict=True):
                    if isinstance(dump, dict) and name in dump:
                        object.__setattr__(record, name, convert(dump[name], hint))

    def drop_unhinted(self, value: object, data: object) -> None:
        """Remove from the plain data of a value the fields that only a subclass has, such as a password's hash."""
        for shape, records, dumps in self._find(self._shape, [value], [data]):
            cls = self._classes[id(shape)]
            subclasses = set(map(type, records)) - {cls}
            for record, whole in zip(records, dumps, strict=True) if subclasses and is_model(cls) else ():
                if type(record) is not cls and isinstance(whole, dict | list):
                    _keep_common(whole, hinted_fields(record, cls))
            for subclass in subclasses:
                for name in _field_names(subclass) - _field_names(cls):
                    for dump in dumps:
                        if isinstance(dump, dict):
                            dump.pop(name, None)

    def _find(self, shape: Any, values: list[Any], dumps: Any) -> Iterator[tuple[Any, list[Any], Any]]:
        """Yield each shape of records with its instances, and their plain data if ``dumps`` has that of the values."""
        if not values or id(shape) not in self._leading:
            return
        if isinstance(shape, shapes.UnionType | shapes.Metadata):
            alternatives = shape.types if isinstance(shape, shapes.UnionType) else [shape.type]
            for each in alternatives:  # one may be a subclass of another
                others = {self._classes.get(id(other)) for other in alternatives if other is not each}
                yield from self._find(each, *_select(values, dumps, set(map(type, values)) - others))
            return
        cls = self._classes.get(id(shape))
        values, dumps = _select(values, dumps, {kind for kind in set(map(type, values)) if _fits(kind, shape, cls)})
        if cls:
            yield shape, values, dumps
        if isinstance(shape, shapes.CollectionType):
            yield from self._find(shape.item_type, [*chain(*values)], dumps and [*chain(*dumps)])
        elif isinstance(shape, shapes.DictType):
            by_key = [item for each in values for item in _in_order(each)]
            yield from self._find(shape.value_type, by_key, dumps and [*chain(*map(dict.values, dumps))])
        for i, item in enumerate(getattr(shape, "item_types", ())):
            yield from self._find(item, _column(values, i, ""), dumps and _column(dumps, i, ""))
        for i, field in enumerate(getattr(shape, "fields", ())):
            if id(field.type) in self._leading:
                position = i + (getattr(shape, "tag", None) is not None)
                below = dumps and _column(dumps, position, field.encode_name)
                yield from self._find(field.type, _column(values, i, field.name), below)


def _keep_common(data: Any, hinted: Any) -> None:
    """Remove the keys that another dump of the same value lacks, at any depth."""
    if isinstance(data, dict) and isinstance(hinted, dict):
        for key in list(data):
            if key in hinted:
                _keep_common(data[key], hinted[key])
            else:
                del data[key]
    elif isinstance(data, list) and isinstance(hinted, list):
        for pair in zip(data, hinted, strict=False):
            _keep_common(*pair)


def _fits(kind: type, shape: Any, cls: Any) -> bool:
    if is_model(cls):
        cls = cls.__pydantic_generic_metadata__["origin"] or cls  # Page(...) for a Page[User]
    if cls or isinstance(shape, shapes.DictType | shapes.TypedDictType):
        return issubclass(kind, cls or Mapping)
    return issubclass(kind, Collection) and not issubclass(kind, str | bytes | Mapping)


def _select(values: list[Any], dumps: Any, kinds: set[Any]) -> tuple[list[Any], Any]:
    if kinds.issuperset(map(type, values)) and not (dumps and None in dumps):
        return values, dumps
    kept = [i for i, value in enumerate(values) if type(value) in kinds and (dumps is None or dumps[i] is not None)]
    return [values[i] for i in kept], dumps and [dumps[i] for i in kept]


def _in_order(mapping: Any) -> Any:
    return dict.values(mapping) if isinstance(mapping, dict) else mapping.values()  # as msgspec reads an OrderedDict


def _column(rows: list[Any], index: int, name: str) -> list[Any]:
    def cell(row: Any) -> Any:
        if isinstance(row, list | tuple):
            return row[index] if index < len(row) else None
        return row.get(name) if isinstance(row, dict) else getattr(row, name, None)

    return list(map(cell, rows))


def _assigned_fields(cls: Any) -> dict[str, Any]:
    fields = dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else getattr(cls, "__attrs_attrs__", ())
    return {field.name: get_type_hints(cls).get(field.name, Any) for field in fields if not field.init}


def _field_names(cls: Any) -> set[str]:
    if is_model(cls):
        return set(cls.model_fields)
    attributes = (each.name for each in getattr(cls, "__attrs_attrs__", ()))
    return {*getattr(cls, "__dataclass_fields__", ()), *getattr(cls, "__struct_encode_fields__", ()), *attributes}


def unset_fields(value: Any) -> Any:
    """Return the unset fields of the pydantic models in a value: ``[names, {child: the same}]``, or None."""
    names = sorted(type(value).model_fields.keys() - value.model_fields_set) if is_model(type(value)) else []
    below = {key: found for key, child in _children(value) if (found := unset_fields(child))}
    return [names, below] if names or below else None


def mark_unset(value: Any, unset: Any) -> None:
    """Apply a result of unset_fields(), so that ``model_dump(exclude_unset=True)`` is what it was at the sender."""
    names, below = unset
    if is_model(type(value)):
        value.model_fields_set.difference_update(names)
    for key, child in _children(value) if below else ():
        if key in below:
            mark_unset(child, below[key])


def _children(value: Any) -> Iterator[tuple[str, Any]]:
    items: Any
    if isinstance(value, Mapping):
        items = value.items()
    elif isinstance(value, Sequence | ValuesView):
        items = enumerate(value)
    else:
        names = getattr(value, "__struct_fields__", None) or _field_names(type(value))
        items = ((name, getattr(value, name, None)) for name in names)
    return (
        (str(key), item)
        for key, item in items
        if not isinstance(item, str | bytes | bytearray | memoryview | int | float | None)
    )
