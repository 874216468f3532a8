"""The signatures of a served class as text, for ``pyro-cluster describe`` and the web UI.

Whoever may list the methods can read them. So they have no value of a default and no ``Annotated`` metadata, either of
which may be a secret. A part of a hint that is not recognized is shown as ``...``, and never by its ``repr``.
"""

from __future__ import annotations

import ast
import contextlib
import enum
import inspect
import re
import types
import typing
from collections.abc import Mapping
from inspect import Parameter
from typing import Any

from .._codec._shapes._markers import is_field
from .._signatures import signature_of

# A name without commas, quotes and calls has no room for metadata.
_ONLY_NAMES = re.compile(r"[\w.\[\]| ]+")


class _Text(str):
    """Text that ``inspect`` prints without quotes."""

    __repr__ = str.__str__


def describe_methods(cls: type, methods: Mapping[str, Any]) -> dict[str, str]:
    """Return the signatures by name, such as ``(seat: int, minutes: float = ...) -> Hold``."""
    signatures = {}
    for name, method in methods.items():
        with contextlib.suppress(Exception):  # For example, the method of an extension may have no signature.
            is_static = isinstance(inspect.getattr_static(cls, name), staticmethod)
            takes_self = not is_static and not hasattr(method, "__self__")
            signatures[name] = _describe(types.MethodType(method, cls) if takes_self else method)
    return signatures


def _describe(method: Any) -> str:
    signature = signature_of(method)
    namespace = getattr(inspect.unwrap(method), "__globals__", {})
    parameters = [
        each.replace(annotation=_shown_hint(each.annotation, namespace), default=_shown_default(each.default))
        for each in signature.parameters.values()
    ]
    result = _shown_hint(signature.return_annotation, namespace)
    # The validation would refuse a required Field that follows an optional parameter.
    return str(inspect.Signature(parameters, return_annotation=result, __validate_parameters__=False))


def _shown_default(default: Any) -> object:
    is_required = default is Parameter.empty or (is_field(default) and default.is_required())
    return Parameter.empty if is_required else _Text("...")


def _shown_hint(hint: Any, namespace: Mapping[str, Any]) -> object:
    return hint if hint is Parameter.empty else _Text(_Hints(namespace).text_of(hint))


class _Hints:
    """Writes the hints of a module.

    A hint in a string is parsed, and never evaluated. It may name a class that is imported only for type checking, and
    ``typing`` would cache the result for all modules that have the same forward reference.
    """

    def __init__(self, namespace: Mapping[str, Any]) -> None:
        self._namespace = namespace

    def text_of(self, hint: Any) -> str:
        origin, args = typing.get_origin(hint), typing.get_args(hint)
        if hint is None or hint is types.NoneType:
            return "None"
        if isinstance(hint, typing.ForwardRef):
            return self._text_of_source(hint.__forward_arg__)
        if isinstance(hint, str):
            return self._text_of_source(hint)
        if origin is typing.Annotated:
            return self.text_of(args[0])
        if origin is typing.Literal:
            return f"Literal[{', '.join(map(_text_of_literal, args))}]"
        if origin is typing.Union:
            return " | ".join(map(self.text_of, args))
        if args:
            return f"{self.text_of(origin)}[{', '.join(map(self.text_of, args))}]"

        name = getattr(hint, "__name__", "...")
        # Pydantic writes the arguments of a generic model into its name, with their metadata.
        return name if _ONLY_NAMES.fullmatch(name) else f"{name.partition('[')[0]}[...]"

    def _text_of_source(self, source: str) -> str:
        try:
            return self._text_of_node(ast.parse(source, mode="eval").body)
        except SyntaxError:  # An untyped class may have any annotation, such as prose.
            return "..."

    def _text_of_node(self, node: ast.expr) -> str:
        match node:
            case ast.Name(name) | ast.Attribute(attr=name):
                return name
            case ast.Constant(value):
                return self.text_of(value)
            case ast.BinOp(left, ast.BitOr(), right):
                return f"{self._text_of_node(left)} | {self._text_of_node(right)}"
            case ast.Subscript(origin, ast.Tuple(args)):
                return self._text_of_subscript(self._text_of_node(origin), args)
            case ast.Subscript(origin, arg):
                return self._text_of_subscript(self._text_of_node(origin), [arg])
        return "..."

    def _text_of_subscript(self, origin: str, args: list[ast.expr]) -> str:
        if origin == "Annotated" or self._namespace.get(origin) is typing.Annotated:
            return self._text_of_node(args[0])
        if origin == "Literal":
            return f"Literal[{', '.join(map(ast.unparse, args))}]"

        texts = []
        for place, arg in enumerate(args):
            # The origin may be an alias of Annotated that the module does not have at run time.
            may_be_metadata = place > 0 and isinstance(arg, ast.Constant) and isinstance(arg.value, str)
            texts.append("..." if may_be_metadata else self._text_of_node(arg))
        return f"{origin}[{', '.join(texts) or '()'}]"


def _text_of_literal(value: object) -> str:
    return f"{type(value).__name__}.{value.name}" if isinstance(value, enum.Enum) else repr(value)
