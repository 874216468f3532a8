"""Turns the type hints of a class into JSON that depends neither on their spelling nor on the version of Python.

A *form* is the sorted list of the alternatives in a hint. An alternative is the name of a class, a literal value after
an equals sign, or a list of a container's name and the forms of its arguments. So ``dict[str, int | None]`` is
``[["dict", ["str"], ["NoneType", "int"]]]``. Names lack their module, which Python and applications may change.
"""

from __future__ import annotations

import annotationlib
import ast
import builtins
import collections.abc
import contextlib
import enum
import inspect
import json
import sys
import types
import typing
from collections.abc import Iterable, Iterator
from typing import Any, get_args, get_origin

from ..._codec._shapes._generics import alias_value, is_alias
from ..._signatures import signature_of
from .._storing._allowlist import is_standard
from .._storing._table import Table

Form = list[Any]

UNKNOWN = "?"
"""The alternative for a hint that cannot be evaluated, or whose values need not be instances of it."""

_NOT_OF_APPLICATION = sys.stdlib_module_names | {"pydantic", "pyro_cluster"}
_WRAPPERS = typing.Annotated, typing.Final
_PROMOTED = {float: ["int"], complex: ["float", "int"], bytes: ["bytearray"]}
_CONTAINER_MODULES = "builtins", "collections", "collections.abc"


def hint_forms(cls: type) -> dict[str, Form]:
    """Return the forms for the attributes that a class annotates, in its body or in its constructor."""
    forms = {}
    for base in reversed(cls.__mro__):
        if base.__module__.partition(".")[0] not in _NOT_OF_APPLICATION:
            for name, hint in _annotations(base).items():
                forms[name] = _Reader(cls).evaluate(hint, base)
    forms = {name: form for name, form in sorted(forms.items()) if form != [UNKNOWN]}
    for name in forms.keys() & _none_by_default(cls):  # Correcting ``x: int = None`` must not prevent a rollback.
        forms[name] = _in_order([*forms[name], "NoneType"])
    return forms


def literal(value: object) -> str:
    return f"={type(value).__qualname__}.{value.name}" if isinstance(value, enum.Enum) else f"={value!r}"


def _in_order(alternatives: Iterable[Any]) -> Form:
    by_text = {json.dumps(each): each for each in alternatives}
    return [by_text[text] for text in sorted(by_text)]


def _none_by_default(cls: type) -> set[str]:
    try:
        return {name for name, each in signature_of(cls).parameters.items() if each.default is None}
    except Exception:  # noqa: BLE001 - not every class has a signature, and its hints may not evaluate
        return set()


def _annotations(cls: type) -> dict[str, Any]:
    found: dict[str, Any] = {}
    with contextlib.suppress(Exception):  # The source is not always available.
        found.update(_annotations_in_constructor(vars(cls)["__init__"]))
    with contextlib.suppress(Exception):  # This evaluates the hints, which may raise anything.
        found.update(annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF))
    return found


def _annotations_in_constructor(constructor: Any) -> Iterator[tuple[str, str]]:
    """Yield the hints in ``self.x: int = 0``, which only the source has, and those of parameters that are kept."""
    source = inspect.getsource(constructor)
    tree = ast.parse("if True:\n" + source if source[0].isspace() else source)
    function = next(node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef))
    own, *parameters = *function.args.posonlyargs, *function.args.args, *function.args.kwonlyargs
    nodes = list(ast.walk(function))
    rebound = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
    kept = {each.arg: each.annotation for each in parameters if each.annotation and each.arg not in rebound}
    for node in nodes:
        match node:
            case ast.AnnAssign(target=ast.Attribute(ast.Name(owner), name), annotation=hint) if owner == own.arg:
                yield name, ast.unparse(hint)
            case ast.Assign([ast.Attribute(ast.Name(owner), name)], ast.Name(value)) if owner == own.arg:
                if value in kept:
                    yield name, ast.unparse(kept[value])


class _Reader:
    """Reads one hint of a class."""

    def __init__(self, cls: type) -> None:
        config = getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", None)
        self._keeps_enums = not (isinstance(config, dict) and config.get("use_enum_values"))
        self._aliases: list[object] = []  # those that are being read, since an alias may contain itself

    def evaluate(self, hint: object, owner: type) -> Form:
        holder = type("holder", (), {"__annotations__": {"value": hint}})
        try:
            # The class's own names count last, so that a field "date" or a method "list" does not hide that type.
            names = {owner.__name__: owner, **vars(owner), **vars(builtins), **vars(sys.modules[owner.__module__])}
            return self._form(typing.get_type_hints(holder, names, {})["value"])
        except Exception:  # noqa: BLE001 - a name may be imported only for type checkers
            return [UNKNOWN]

    def _form(self, hint: Any) -> Form:
        return _in_order(self._alternatives(hint))

    def _alternatives(self, hint: Any) -> list[Any]:
        origin, arguments = get_origin(hint) or hint, get_args(hint)
        if origin in _WRAPPERS and arguments:
            return self._form(arguments[0])
        if origin in (typing.Union, types.UnionType):
            return [each for argument in arguments for each in self._form(argument)]
        if origin is typing.Literal:
            return ["NoneType" if value is None else literal(value) for value in arguments]
        if isinstance(hint, typing.NewType):
            return self._form(hint.__supertype__)
        if is_alias(origin) and origin not in self._aliases:
            self._aliases.append(origin)
            form = self._form(alias_value(hint))
            self._aliases.pop()
            return form
        if hint is Any:
            return ["object"]
        if hint is None:
            return ["NoneType"]
        if not isinstance(origin, type) or not self._describes_instances(origin):
            return [UNKNOWN]
        if issubclass(origin, dict) and hasattr(origin, "__total__"):  # a TypedDict
            return ["dict"]

        if origin is Table:  # A method converts between the two only after the new hint has been deployed.
            origin = dict
        if origin.__module__ in _CONTAINER_MODULES and arguments and issubclass(origin, collections.abc.Iterable):
            return [[origin.__qualname__, *([] if each is ... else self._form(each) for each in arguments)]]
        generic = getattr(origin, "__pydantic_generic_metadata__", {}).get("origin")
        return [(generic or origin).__qualname__, *_PROMOTED.get(origin, ())]

    def _describes_instances(self, cls: type) -> bool:
        """Report whether the values of a hint are just those that have its class among their bases."""
        if cls.__module__ in _CONTAINER_MODULES or is_standard((cls.__module__, cls.__qualname__)):
            return True
        if issubclass(cls, enum.Enum):
            return self._keeps_enums
        is_marker = hasattr(cls, "__get_pydantic_core_schema__") and not hasattr(cls, "__pydantic_validator__")
        is_protocol = getattr(cls, "_is_protocol", False) or cls.__module__ in ("numbers", "os", "typing")
        return not (is_marker or is_protocol or hasattr(cls, "__get__"))
