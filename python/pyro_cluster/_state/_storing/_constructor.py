"""Finds the arguments that a constructor keeps, unchanged, in attributes of the same name.

It reads the bytecode, since a constructor may have effects if it is run again, and its source may be missing. In doubt
an argument does not count, because a constructor may compute another value at each start: ``self.id = id or uuid4()``.
"""

from __future__ import annotations

import dataclasses
import dis
import inspect
from collections.abc import Iterator
from types import CodeType, FunctionType
from typing import Any

from ..._signatures import signature_of

_MULTIPLE_ASSIGNMENT = "BUILD_TUPLE", "UNPACK_SEQUENCE"
_DEPTH = 64  # more values than one statement is likely to assign


def kept_arguments(cls: type) -> frozenset[str]:
    """Return the names of the attributes that hold what the caller of ``cls`` has passed under the same name."""
    kept, computed = set(_plain_fields(cls)), set[str]()
    constructors = list(_definitions(cls, "__init__"))
    for constructor in constructors:
        code = constructor.__code__
        arguments = set(signature_of(constructor).parameters) - _reassigned(code)
        stores = list(_stores(code))
        own = {name for name, source in stores if name == source and name in arguments}
        computed |= {name for name, source in stores if name != source or name not in arguments}
        is_generated = code.co_filename.startswith("<") and bool(_fields(cls))
        kept = own | {name for name in kept if is_generated or _passes_on(constructor, name)}
    for code in _helpers(cls, constructors):
        computed |= {name for name, _ in _stores(code)} | _strings(code)  # a string may be for setattr
    return frozenset(kept - computed)


def _fields(cls: Any) -> dict[str, bool]:
    """Return the fields of a dataclass or of a class of attrs or pydantic, and whether each just takes an argument."""
    if dataclasses.is_dataclass(cls):
        return {f.name: f.init and f.default_factory is dataclasses.MISSING for f in dataclasses.fields(cls)}
    if hasattr(cls, "__pydantic_decorators__"):
        decorators = cls.__pydantic_decorators__
        has_validators = bool(decorators.field_validators or decorators.model_validators)
        return {
            name: f.default_factory is None and not has_validators and not any(hasattr(m, "func") for m in f.metadata)
            for name, f in cls.model_fields.items()
        }
    return {
        f.name: f.init and f.converter is None and not hasattr(f.default, "factory")
        for f in getattr(cls, "__attrs_attrs__", ())
    }


def _plain_fields(cls: type) -> list[str]:
    return [name for name, is_plain in _fields(cls).items() if is_plain]


def _definitions(cls: type, name: str) -> Iterator[FunctionType]:
    """Yield the methods or setters of a name, beginning with that of the most distant base."""
    for base in reversed(cls.__mro__):
        member = vars(base).get(name)
        member = member.fset if isinstance(member, property) else member
        if isinstance(member, FunctionType) and isinstance(function := inspect.unwrap(member), FunctionType):
            yield function


def _passes_on(constructor: FunctionType, name: str) -> bool:
    """Report whether a constructor leaves it to its own caller what the constructor of its base gets for ``name``."""
    parameters = signature_of(constructor).parameters
    if name not in parameters:
        has_keywords = any(each.kind is each.VAR_KEYWORD for each in parameters.values())
        return has_keywords and name not in _strings(constructor.__code__)
    default = parameters[name].default
    may_mean_absent = default is None or type(default) is object or (type(default) in (str, int, float) and not default)
    return not may_mean_absent and name not in _reassigned(constructor.__code__)


def _helpers(cls: type, constructors: list[FunctionType]) -> Iterator[CodeType]:
    """Yield the methods that the constructors may call, such as ``__post_init__``."""
    names = ["model_post_init", *(name for each in constructors for name in each.__code__.co_names)]
    seen = {"__init__", "__setattr__"}
    while names:
        if (name := names.pop()) not in seen:
            seen.add(name)
            for method in _definitions(cls, name):
                names += method.__code__.co_names
                yield method.__code__


def _strings(code: CodeType) -> set[str]:
    return {part for constant in code.co_consts for part in _as_tuple(constant) if isinstance(part, str)}


def _reassigned(code: CodeType) -> set[str]:
    stores = (each for each in dis.get_instructions(code) if each.opname.startswith(("STORE_FAST", "STORE_DEREF")))
    return {name for each in stores for name in _as_tuple(each.argval)}


def _as_tuple(value: Any) -> tuple[Any, ...]:
    return value if isinstance(value, tuple) else (value,)


def _stores(code: CodeType) -> Iterator[tuple[str, str | None]]:
    """Yield each attribute of ``self`` that a method assigns, with the variable that is assigned, or else None."""
    this = code.co_varnames[0] if code.co_argcount else None
    stack: list[str | None] = []  # for each value, the variable that it is
    instructions = list(dis.get_instructions(code))
    for before, instruction, after in zip([None, *instructions], instructions, instructions[1:], strict=False):
        operation, argument = instruction.opname, instruction.argval
        stack = [*[None] * _DEPTH, *([] if instruction.is_jump_target else stack[-_DEPTH:])]
        if operation in ("EXTENDED_ARG", "NOP"):
            continue
        if operation.startswith(("LOAD_FAST", "LOAD_DEREF")):
            stack += _as_tuple(argument)
        elif operation == "STORE_ATTR":
            owner, value = stack.pop(), stack.pop()
            if owner in (this, None):
                yield argument, value if owner else None
        elif operation == "SWAP" and argument < _DEPTH:
            stack[-1], stack[-argument] = stack[-argument], stack[-1]
        elif (operation, after.opname) == _MULTIPLE_ASSIGNMENT:
            stack[-argument:] = reversed(stack[-argument:])
        elif before is None or (before.opname, operation) != _MULTIPLE_ASSIGNMENT:
            growth = dis.stack_effect(instruction.opcode, instruction.arg, jump=False)
            stack = stack + [None] * growth if growth > 0 else stack[: growth - 1] + [None]
            if operation.startswith("LOAD_") and operation.endswith("ATTR"):
                stack[-1 - growth] = None
