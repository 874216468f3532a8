"""Serpent, with repairs for the values that it writes and cannot read."""

from __future__ import annotations

import ast
import base64
import contextlib
from typing import Any

import serpent


class _Writer(serpent.Serializer):  # type: ignore[misc]
    def ser_builtins_float(self, value: float, out: list[str], level: int) -> None:
        # The repr of a numpy.float64 is no literal.
        super().ser_builtins_float(float(value) if type(value).__module__ == "numpy" else value, out, level)

    dispatch = serpent.Serializer.dispatch | {float: ser_builtins_float}


def dump(value: object, bytes_repr: bool) -> bytes:
    return bytes(_Writer(module_in_classname=True, bytes_repr=bytes_repr).serialize(value))


def parse(payload: bytes) -> Any:
    try:
        return serpent.loads(payload)
    except (TypeError, ValueError):
        return ast.literal_eval(_Repair().visit(ast.parse(str(payload, "utf-8"), mode="eval")))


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


def without_classes(value: Any) -> Any:
    """Return parsed data with its bytes, and with a dict of its fields for each instance."""
    kind = type(value)
    if kind is list or kind is tuple:
        return kind(map(without_classes, value))
    if kind is not dict:
        return value
    if value.keys() == {"data", "encoding"}:
        return restore_bytes(value)
    if (name := value.get("__class__")) == "float":
        return float(value["value"])
    if name == "collections.OrderedDict":
        return dict(without_classes(value["items"]))
    if "__pydantic_fields_set__" in value:
        value = value["__dict__"]
    return {key: without_classes(item) for key, item in value.items()}
