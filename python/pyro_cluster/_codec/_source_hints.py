"""Evaluates the annotations of a method one by one, so that a fault in one does not hide the others."""

from __future__ import annotations

import ast
import builtins
import dataclasses
import inspect
import types
import typing
from annotationlib import Format, call_annotate_function, get_annotations
from typing import Any

from ._shapes._generics import bindings_by_base, substitute, type_parameters


@dataclasses.dataclass(frozen=True)
class Unresolved:
    """Stands for a hint that cannot be evaluated, such as a name that is imported only for type checking."""

    error: NameError | TypeError

    @classmethod
    def of(cls, name: str, error: Exception) -> Unresolved:
        """Record why the hint of ``name`` failed. A NameError keeps its class, since it is excused less often."""
        if isinstance(error, NameError):
            return cls(error)
        return cls(TypeError(f"{name} has an unsupported type hint: {error}"))


def hints_of(cls: type, owner: type, function: Any) -> dict[str, Any]:
    """Return the hints of a function of a base, with the type arguments that the class has given that base."""
    if getattr(function, "__no_type_check__", False):
        return {}
    inner = inspect.unwrap(function)
    nested = {name: each for base in cls.__mro__[::-1] for name, each in vars(base).items() if isinstance(each, type)}
    module = getattr(inner, "__globals__", {})
    # A string annotation has lost its scope, which includes the body of the class.
    scope = {owner.__name__: owner, **vars(owner)}
    names = {name: each for name, each in scope.items() if name not in module and not hasattr(builtins, name)}
    names |= nested | type_parameters(owner, inner)
    values = {name for name, each in names.items() if each is None or _is_member(each)}
    bound = bindings_by_base(cls).get(owner, {})

    hints = {}
    for name, annotation in _annotations_of(function).items():
        holder = types.SimpleNamespace(__annotations__={name: annotation})
        try:
            # A method or None may be an argument or a mark, as in AfterValidator(check), but it is never a type.
            text = annotation if isinstance(annotation, str) else repr(annotation)
            hidden = values - _names_of_values(ast.Constant(text))
            visible = {key: each for key, each in names.items() if key not in hidden}
            hint = typing.get_type_hints(holder, module, visible, include_extras=True)[name]
            hints[name] = substitute(hint, bound)
        except Exception as error:  # noqa: BLE001 - an annotation may be any expression, or prose
            hints[name] = Unresolved.of(name, error)
    return hints


def _names_of_values(node: ast.AST) -> set[str]:
    """Return the names within calls and within the marks of Annotated, also where they are quoted."""
    match node:
        case ast.Constant(value=str(quoted)):
            try:
                return _names_of_values(ast.parse(quoted.strip()))
            except SyntaxError:  # Not every repr() is an expression.
                return set()
        case ast.Call() if ast.unparse(node.func) != "ForwardRef":
            return _names_in(node)
        case ast.Subscript(slice=ast.Tuple(elts=[first, *marks])) if ast.unparse(node.value).endswith("Annotated"):
            return _names_of_values(first).union(*map(_names_in, marks))
        case ast.Subscript() if ast.unparse(node.value).endswith("Literal"):
            return set()
    return set[str]().union(*map(_names_of_values, ast.iter_child_nodes(node)))


def _names_in(node: ast.AST) -> set[str]:
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}


def _annotations_of(function: Any) -> dict[str, Any]:
    """Evaluate annotations without the members of their class, as in ``def list(self) -> list[str]``.

    Python defers an annotation until it is needed. By then the class's body has the method, which hides the type.
    So does an attribute such as ``date = None``.
    """
    annotate: Any = getattr(function, "__annotate__", None)
    variables = annotate.__code__.co_freevars if type(annotate) is types.FunctionType else ()
    if "__classdict__" not in variables:
        return get_annotations(function, format=Format.FORWARDREF)
    cells = dict(zip(variables, annotate.__closure__, strict=True))
    body = cells["__classdict__"].cell_contents
    outer = {*annotate.__globals__, *annotate.__builtins__, *variables}
    hiding = {key for key in (*annotate.__code__.co_names, *variables) if key in outer and _is_member(body.get(key))}
    hiding |= {key for key, each in body.items() if each is None and isinstance(annotate.__globals__.get(key), type)}
    if not hiding:
        return get_annotations(function, format=Format.FORWARDREF)
    cells["__classdict__"] = types.CellType({key: each for key, each in body.items() if key not in hiding})
    copy = types.FunctionType(annotate.__code__, annotate.__globals__, closure=tuple(cells.values()))
    return dict(call_annotate_function(copy, Format.FORWARDREF, owner=function))


def _is_member(value: object) -> bool:
    return hasattr(type(value), "__get__") and not isinstance(value, type)
