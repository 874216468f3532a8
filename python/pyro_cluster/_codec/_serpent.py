"""Serpent, with repairs for the values that it writes and cannot read."""

from __future__ import annotations

import ast
import base64
import contextlib
from typing import Any

import serpent

from . import _pydantic, _serpent_json
from ._notes import NAMELESS, Notes
from ._packed import EmptySet
from ._serpent_cost import DECODER, SMALL
from ._subclasses import CONTENT_OF, check_attributes, lost_content


class LiteralBytes(bytes):
    """Bytes that are written as a literal. Stock Pyro5 reads that as bytes, and serpent's usual form as a dict."""


class _Writer(serpent.Serializer):  # type: ignore[misc]
    def ser_builtins_float(self, value: float, out: list[str], level: int) -> None:
        # The repr of a subclass, such as numpy.float64, need not be a literal.
        super().ser_builtins_float(float.__float__(value), out, level)

    def ser_subclass(self, value: object, out: list[str], level: int) -> None:
        content = lost_content(value)
        if content is None:
            self.ser_default_class(value, out, level)
        else:
            self._serialize(content, out, level)

    def ser_instance(self, value: object, out: list[str], level: int) -> None:
        check_attributes(value)
        self.ser_default_class(value, out, level)

    def ser_empty_set(self, value: object, out: list[str], level: int) -> None:
        out.append("set()")

    def ser_literal_bytes(self, value: bytes, out: list[str], level: int) -> None:
        out.append(repr(bytes(value)))

    # Serpent looks here only after the converters that are registered with it.
    dispatch = (
        serpent.Serializer.dispatch
        | {float: ser_builtins_float, object: ser_instance, EmptySet: ser_empty_set, LiteralBytes: ser_literal_bytes}
        | dict.fromkeys(CONTENT_OF, ser_subclass)
    )


def dump(value: object, bytes_repr: bool) -> bytes:
    return bytes(_Writer(module_in_classname=True, bytes_repr=bytes_repr).serialize(value))


def parse(payload: bytes) -> Any:
    if (value := _serpent_json.parse(payload)) is not None:
        return value
    with contextlib.suppress(TypeError, ValueError):  # A handler would keep the first syntax tree beside the second.
        return serpent.loads(payload)
    return ast.literal_eval(_Repair().visit(ast.parse(str(payload, "utf-8"), mode="eval")))


def parse_request(payload: bytes) -> Any:
    """Like ``parse``, for a server, which may get many requests at once."""
    return parse(payload) if len(payload) <= SMALL else DECODER.run(parse, payload)


class _Repair(ast.NodeTransformer):
    """Reads ``np.float64(1.5)``, and keys that were written as dicts: bytes and nan."""

    def visit_Call(self, node: ast.Call) -> ast.AST:
        return node.args[0] if ast.unparse(node.func) == "np.float64" and len(node.args) == 1 else node

    def visit_Dict(self, node: ast.Dict) -> ast.AST:
        self.generic_visit(node)
        node.keys = [key and _hashable(key) for key in node.keys]
        return node

    def visit_Set(self, node: ast.Set) -> ast.AST:
        self.generic_visit(node)
        node.elts = [_hashable(item) for item in node.elts]
        return node


def _hashable(node: ast.expr) -> ast.expr:
    return ast.Constant(without_classes(ast.literal_eval(node)))


def restore_bytes(value: Any) -> Any:
    """Convert each ``{"data": base64, "encoding": "base64"}``, which serpent leaves to the receiver."""
    kind = type(value)
    if kind is list or kind is tuple:
        return kind(map(restore_bytes, value))
    if kind is not dict:
        return value
    if value.keys() == {"data", "encoding"} and value["encoding"] == "base64":
        with contextlib.suppress(TypeError, ValueError):
            return base64.b64decode(value["data"], validate=True)
    return {key: restore_bytes(item) for key, item in value.items()}


def without_classes(value: Any, notes: Notes | None = None) -> Any:
    """Return parsed data with its bytes, and with a dict of its fields for each instance.

    ``notes`` gets the names of the classes, and the unset fields of pydantic's models.
    """
    kind = type(value)
    if kind is list or kind is tuple:
        return kind(without_classes(item, notes) for item in value)
    if kind is not dict:
        return value
    if value.keys() == {"data", "encoding"}:
        return restore_bytes(value)
    name = value.get("__class__")
    if name == "float":
        return float(value["value"])
    if name == "collections.OrderedDict":
        return dict(without_classes(value["items"], notes))
    if _pydantic.SECRET in value and value.keys() <= {_pydantic.SECRET, "__class__"}:
        return without_classes(value[_pydantic.SECRET], notes)

    model = _pydantic.fields_in_state(value)
    fields, unset = model or (value, None)
    data = {key: without_classes(item, notes) for key, item in fields.items()}
    if notes is not None and (model or isinstance(name, str)):
        notes.add_class_name(data, _without_module(name) if isinstance(name, str) else NAMELESS)
    if notes is not None and unset is not None:
        notes.add_unset(data, unset)
    return data


def _without_module(class_name: str) -> str:
    name, bracket, arguments = class_name.partition("[")  # The type arguments of a generic model may have dots too.
    return name.rpartition(".")[2] + bracket + arguments
