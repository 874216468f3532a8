"""Finds the defaults that the source of a function or a class spells out, such as ``limit: int = 0``.

A value alone does not tell whether it comes from the environment or from a clock, and so differs between the processes
of one program. The source alone does not do either, since its file may have been replaced after the import.
"""

from __future__ import annotations

import ast
import contextlib
import enum
import inspect
import types
import zlib
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

from ._own_code import written_code


def of_function(function: types.FunctionType) -> dict[str, int]:
    """Return a checksum of each literal default, by the qualified name of its parameter."""
    if not function.__defaults__ and not function.__kwdefaults__:
        return {}
    code = written_code(function)
    values = dict(
        zip(reversed(code.co_varnames[: code.co_argcount]), reversed(function.__defaults__ or ()), strict=False)
    )
    values |= function.__kwdefaults__ or {}
    node = _parse(code)
    if not isinstance(node, ast.FunctionDef):
        return {}
    positional = zip(reversed([*node.args.posonlyargs, *node.args.args]), reversed(node.args.defaults), strict=False)
    pairs = [*positional, *zip(node.args.kwonlyargs, node.args.kw_defaults, strict=True)]
    return dict(_checksums(function, {parameter.arg: default for parameter, default in pairs}, values.__getitem__))


def of_class(cls: type, value_of: Callable[[str], object]) -> dict[str, int]:
    """Like ``of_function``, for the assignments in the body of a class."""
    defaults = {}
    for statement in getattr(_parse(cls), "body", ()):
        match statement:
            case ast.AnnAssign(target=ast.Name(name)) | ast.Assign(targets=[ast.Name(name)]):
                defaults[name] = statement.value
    return dict(_checksums(cls, defaults, value_of))


def _parse(defined: type | types.CodeType) -> ast.stmt | None:
    with contextlib.suppress(Exception):  # The source may be missing.
        source = inspect.getsource(defined)
        if not source[0].isspace():
            return ast.parse(source).body[0]
        block: Any = ast.parse(f"if True:\n{source}").body[0]
        return block.body[0]  # type: ignore[no-any-return]
    return None


def _checksums(
    owner: type | types.FunctionType, defaults: dict[str, ast.expr | None], value_of: Callable[[str], object]
) -> Iterator[tuple[str, int]]:
    for name, node in defaults.items():
        with contextlib.suppress(Exception):  # It is no literal.
            value = _literal(node)
            actual = value_of(name)
            is_member = isinstance(actual, enum.Enum) and value == (..., actual.name)
            if is_member or actual == value:
                yield f"{owner.__qualname__}.{name}", zlib.crc32(ascii(value).encode())


def _literal(node: Any) -> object:
    """Return the value of a literal, or ``(..., name)`` for what may be a member of an enum. Raise for all else."""
    match node:
        case ast.Call(func=ast.Name(called) | ast.Attribute(attr=called)) if called in ("field", "Field", "ib"):
            return _literal([*(each.value for each in node.keywords if each.arg == "default"), *node.args][0])
        case ast.Call(func=ast.Name("Decimal") | ast.Attribute(attr="Decimal"), args=[argument]):
            return Decimal(ast.literal_eval(argument))
        case ast.Attribute(attr=name):
            return ..., name
    if any(isinstance(each, ast.Set) for each in ast.walk(node)):
        raise ValueError("the order of a set differs between processes")
    return ast.literal_eval(node)
