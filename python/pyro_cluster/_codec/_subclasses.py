"""Values whose content Pyro5's serializers would lose: subclasses of plain types, and paths.

They write an unknown class as its name and its attributes. The text of a rendered template, which is a subclass of
``str``, is not an attribute. Such a value travels as the plain type instead.
"""

from __future__ import annotations

import collections
import os
from collections.abc import Callable
from pathlib import PurePath
from typing import Any

import msgpack
import serpent
from Pyro5 import serializers

from . import _losses

# These do not call methods of the subclass, which may return the value itself or a text for people.
CONTENT_OF: dict[type, Callable[[Any], object]] = {
    str: str.__str__,
    int: int.__int__,
    bytes: lambda value: bytes(memoryview(value)),
    bytearray: lambda value: bytearray(memoryview(value)),
    collections.deque: list,
    PurePath: os.fspath,
}


def lost_content(value: object) -> object | None:
    """Return the plain value to send in place of one that would lose its content, and None for any other."""
    cls = type(value)
    plain_type = next((base for base in cls.__mro__ if base in CONTENT_OF), None)
    if plain_type is None or is_registered(cls):
        return None
    content = CONTENT_OF[plain_type](value)

    # A receiver may rebuild these with a converter that the sender does not have.
    has_own_state = getattr(cls, "__getstate__", None) is not getattr(object, "__getstate__", None)
    attributes = getattr(value, "__dict__", {}).values()
    is_in_an_attribute = any(type(each) is type(content) and each == content for each in attributes)
    return None if has_own_state or is_in_an_attribute else content


def is_registered(cls: type) -> bool:
    """Report whether the application has told Pyro or serpent how to write a class, or how to load it."""
    registries = vars(serializers.SerializerBase)
    written = (
        *getattr(serpent, "_special_classes_registry", ()),
        *registries.get("_SerializerBase__custom_class_to_dict_registry", ()),
    )
    # serpent has registered some containers itself, whose items may be foreign.
    own = [each for each in written if each.__module__ not in ("builtins", "collections", "collections.abc")]
    loaded = registries.get("_SerializerBase__custom_dict_to_class_registry", ())
    return issubclass(cls, tuple(own)) or f"{cls.__module__}.{cls.__name__}" in loaded


def check_attributes(value: object) -> None:
    """Refuse a value whose content is not among the attributes that are about to be written."""
    if _losses.has_content_outside_attributes(type(value)) and not is_registered(type(value)):
        raise _losses.refusal(value)


def _keeping_content(stock: Any, **methods: object) -> Any:
    """Return a serializer like one of Pyro5's, all of which pass the values that they do not know to class_to_dict."""

    def class_to_dict(value: object) -> object:
        content = lost_content(value)
        if content is not None:
            return content
        check_attributes(value)
        return stock.class_to_dict(value)

    return type(stock.__name__, (stock,), {"class_to_dict": staticmethod(class_to_dict), **methods})()


def _for_marshal(writer: Any, value: object) -> object:
    converted = serializers.MarshalSerializer.convert_obj_into_marshallable(writer, value)
    _losses.check_marshalled(converted)
    return converted


def _for_msgpack(writer: Any, value: object) -> object:
    converted = serializers.MsgpackSerializer.default(writer, value)
    if isinstance(converted, msgpack.ExtType):
        _losses.check_msgpack(value)
    return converted


_WRITERS = {
    serializers.JsonSerializer: _keeping_content(serializers.JsonSerializer),
    serializers.MarshalSerializer: _keeping_content(
        serializers.MarshalSerializer, convert_obj_into_marshallable=_for_marshal
    ),
    serializers.MsgpackSerializer: _keeping_content(serializers.MsgpackSerializer, default=_for_msgpack),
}


def writer_for(serializer: Any) -> Any:
    """Return a stock serializer's variant that keeps such content. serpent and custom serializers are unchanged."""
    return _WRITERS.get(type(serializer), serializer)
