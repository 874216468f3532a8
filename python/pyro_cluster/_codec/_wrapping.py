"""Wraps the body of a function, while the function itself stays the same object with the same signature.

A wrapper *around* a method would not do. Its decorators, and tables of handlers in its class, hold the function itself,
often where nobody can replace it. And a wrapper outside a decorator cannot know which arguments that will supply.

So the body moves to a new function, and the old one gets code that calls it. For ``def pay(self, *, force=...)``::

    def pay(self, *, force):
        return wrapper(self, force=force)

The defaults, the hints and the attributes belong to the function and not to its code, so they stay as they are.
"""

from __future__ import annotations

import ast
import functools
import inspect
import sys
import textwrap
import types
from collections.abc import Callable
from inspect import Parameter
from typing import Any

# Code can hold the wrapper only as a constant, since the function's globals and closure are the application's.
_PLACEHOLDER = "the wrapper"

# New code must have a free variable for each cell of the function's closure.
_TEMPLATE = """
def outer({variables}):
    {keyword} function{signature}:
        {declaration}
        _pc_wrapper = {placeholder!r}
{statements}
"""

# The prefix keeps these variables apart from those of the closure.
_ASYNC_YIELD_FROM = """
_pc_items, _pc_step = {call}
while True:
    try:
        _pc_item = await _pc_step
    except StopAsyncIteration:
        return
    try:
        _pc_sent = yield _pc_item
    except GeneratorExit:
        await _pc_items.aclose()
        raise
    except BaseException as _pc_error:
        _pc_step = _pc_items.athrow(_pc_error)
    else:
        _pc_step = _pc_items.asend(_pc_sent)
"""


def wrap_body(function: types.FunctionType, wrap: Callable[[Any], Callable[..., Any]]) -> None:
    """Let the function call ``wrap(body)`` from now on. That gets all arguments, including the defaults."""
    code = function.__code__
    is_wrapped_already = "_pc_wrapper" in code.co_varnames
    if is_wrapped_already:
        return
    body = types.FunctionType(code, function.__globals__, function.__name__, closure=function.__closure__)
    body.__qualname__ = function.__qualname__
    wrapper = wrap(functools.partial(_start, body) if inspect.isasyncgenfunction(body) else body)

    calling = _compile(_source_for(body), code.co_filename, code.co_firstlineno)
    constants = tuple(wrapper if each == _PLACEHOLDER else each for each in calling.co_consts)
    # The checks of a replicated state read the code as it was written, and find it in the last constant.
    function.__code__ = calling.replace(co_consts=(*constants, code), co_name=code.co_name)


def _start(body: Any, /, *args: Any, **kwargs: Any) -> tuple[Any, Any]:
    """Return an async generator and its first step, without the event loop's hooks.

    A loop that ends would otherwise close it while the outer generator does so too, and log an error.
    """
    items = body(*args, **kwargs)
    hooks = sys.get_asyncgen_hooks()
    sys.set_asyncgen_hooks(firstiter=None, finalizer=lambda generator: None)
    try:
        return items, items.asend(None)
    finally:
        sys.set_asyncgen_hooks(*hooks)


def _source_for(body: types.FunctionType) -> str:
    """Return the source of a function of the same kind as the body, since frameworks ask whether it is async."""
    if inspect.isasyncgenfunction(body):
        keyword, statements = "async def", _ASYNC_YIELD_FROM
    elif inspect.iscoroutinefunction(body):
        keyword, statements = "async def", "return await {call}"
    elif inspect.isgeneratorfunction(body):
        keyword, statements = "def", "return (yield from {call})"
    else:
        keyword, statements = "def", "return {call}"

    signature = inspect.signature(body)  # The body has neither defaults nor hints, so this has only names.
    arguments = ", ".join(map(_as_argument, signature.parameters.values()))
    variables = ", ".join(body.__code__.co_freevars)
    return _TEMPLATE.format(
        variables=variables,
        keyword=keyword,
        signature=signature,
        declaration=f"nonlocal {variables}" if variables else "",
        placeholder=_PLACEHOLDER,
        statements=textwrap.indent(statements.format(call=f"_pc_wrapper({arguments})"), " " * 8),
    )


def _as_argument(parameter: Parameter) -> str:
    return f"{parameter.name}={parameter.name}" if parameter.kind is Parameter.KEYWORD_ONLY else str(parameter)


def _compile(source: str, filename: str, line: int) -> types.CodeType:
    """Return the code of the inner function. It is all on one line of a file, where inspect.getsource() then looks."""
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if hasattr(node, "lineno"):  # Nodes without a position, such as ast.Load, are shared by all trees.
            vars(node).update(lineno=line, end_lineno=line, col_offset=0, end_col_offset=0)
    return _code_within(_code_within(compile(tree, filename, "exec")))


def _code_within(code: types.CodeType) -> types.CodeType:
    return next(each for each in code.co_consts if isinstance(each, types.CodeType))
