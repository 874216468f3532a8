"""Finds the application's code that the loading hooks of a class use, and sums it up in checksums.

The checksums miss global constants, functions that are found in a dict or a list, methods of objects whose class the
code does not name, and the order of statements. A hook that calls a handwritten ``__init__`` changes with each edit of
that constructor.
"""

from __future__ import annotations

import dis
import functools
import inspect
import itertools
import sys
import types
import zlib
from collections.abc import Iterator, Mapping

from .._storing._allowlist import is_installed

MAX_HELPERS = 50
_LIBRARIES = sys.stdlib_module_names | {"attr", "msgspec", "pydantic"}
_OPERATORS = ("BINARY_", "INPLACE_", "UNARY_", "COMPARE_OP", "CONTAINS_OP", "IS_OP")
_ATTRIBUTE_LOADS = ("LOAD_ATTR", "LOAD_SUPER_ATTR")
_INLINE_CONSTANTS = ("LOAD_SMALL_INT", "LOAD_COMMON_CONSTANT")  # such as 1 and True, which co_consts lacks
_USE_ALL_DEFAULTS = ("__init__", "__class__", "__dataclass_fields__", "model_fields", "model_validate")
_OPPOSITES = {"TRUE": "FALSE", "FALSE": "TRUE", "NONE": "NOT_NONE", "NOT_NONE": "NONE"}

Checksums = dict[str, list[int]]
"""The checksums of functions, by name. Several functions may have the same name."""

_HOOKS = "hooks()"  # The hooks are always compared, under this key, even if they were renamed.


def are_alike(one: Checksums | None, other: Checksums | None) -> bool:
    """Compare the code that two versions share.

    Which helpers are found depends on the environment, so a helper that only one version has does not count.
    A call that was added or removed still shows in the checksum of its caller.
    """
    if one is None or other is None:
        return one is other
    pairs = ((set(one[name]), set(other[name])) for name in one.keys() & other.keys())
    return all(first <= second or second <= first for first, second in pairs)


class OwnCode:
    """The hooks of a class, and what they name. The code of other installed packages is left out."""

    def __init__(self, cls: type, hooks: list[types.FunctionType]) -> None:
        self._class, self._hooks = cls, hooks
        self.functions: list[types.FunctionType] = []
        self.classes: list[type] = []
        """The classes that the functions name or construct."""
        self.attributes: set[str] = set()
        """The attributes that they read of ``self``."""
        self._pending: list[tuple[types.FunctionType, type]] = []  # each with the class that its ``self`` has
        for hook in hooks:
            self._add(hook, cls)
        for function, owner in self._pending:  # the list grows meanwhile
            self._search(function, written_code(function), owner)

    def checksums(self) -> Checksums:
        """Return numbers that are the same in each process under one minor version of Python."""
        words = {each: _words(written_code(each), each.__doc__) for each in self.functions}
        undecorated = (list(_functions_in(hook))[-1] for hook in self._hooks)
        texts = [(_HOOKS, " ".join(words.get(hook, "") for hook in undecorated))]
        texts += ((written_code(each).co_name, words[each]) for each in words if not self._is_generated(each))
        found: Checksums = {}
        for name, text in sorted(set(texts)):
            found.setdefault(name, []).append(zlib.crc32(text.encode(errors="replace")))
        return found

    def _is_generated(self, function: types.FunctionType) -> bool:
        """Report whether a function is the constructor that a library has made of the fields, which may grow."""
        has_fields = hasattr(self._class, "__dataclass_fields__") or hasattr(self._class, "__attrs_attrs__")
        return has_fields and function.__name__ == "__init__" and function.__code__.co_filename.startswith("<")

    def is_own(self, module: str | None, file: str | None = None) -> bool:
        package = (module or "").partition(".")[0]
        if package == "pyro_cluster" or is_library(module):
            return False
        file = file or getattr(sys.modules.get(module or ""), "__file__", None)
        return package == self._class.__module__.partition(".")[0] or not (file and is_installed(file))

    def _add(self, found: object, owner: type) -> None:
        """Take note of what a name stands for. A dict is not searched, since it may be a cache."""
        if type(found) in (list, tuple):
            for function in filter(inspect.isfunction, found):  # type: ignore[call-overload]
                self._add(function, owner)
        elif isinstance(found, type):
            if found not in self.classes and self.is_own(found.__module__):
                self.classes.append(found)
        else:
            for function in _functions_in(found):
                # The wrapper of a decorator takes the ``__module__`` of its function, but keeps its own globals.
                module = function.__globals__.get("__name__", "")
                is_hook = function in self._hooks and module == function.__module__
                is_own = self.is_own(module, function.__code__.co_filename)
                is_own |= is_hook and module.partition(".")[0] != "pyro_cluster"
                if is_own and function not in self.functions and len(self.functions) < MAX_HELPERS:
                    self.functions.append(function)
                    self._pending.append((function, owner))

    def _search(self, function: types.FunctionType, code: types.CodeType, owner: type) -> None:
        """Follow globals, and the attributes of modules, classes, ``self``, ``super()`` and instances of named classes."""
        selves = {"self", "cls", *(written_code(function).co_varnames[:1] if function in self._hooks else ())}
        top: object = None  # the latest value, if it is known. A class also stands for its instances.
        builtin = None  # "super" or "type", until that is called
        for step in dis.get_instructions(code):
            if step.opname in ("EXTENDED_ARG", "NOP"):
                continue
            before, top = top, None
            if step.opname == "LOAD_GLOBAL":
                builtin = step.argval if step.argval in ("super", "type") else builtin
                top = function.__globals__.get(step.argval)
                self._add(top, owner)
            elif step.opname in _ATTRIBUTE_LOADS:
                if step.opname == "LOAD_SUPER_ATTR":
                    before, builtin = owner, None
                top = self._follow(before, step.argval, owner)
            elif variables := _loaded_variables(step):
                top = owner if variables[-1] in selves else None
            elif step.opname.startswith("CALL"):
                if builtin == "type" and before is owner:
                    self._add(owner, owner)
                    top = owner
                top, builtin = owner if builtin == "super" else top, None
        for constant in code.co_consts:
            if isinstance(constant, types.CodeType):
                self._search(function, constant, owner)

    def _follow(self, holder: object, name: str, owner: type) -> object:
        """Take note of an attribute, and return its value if that is known."""
        scopes: list[Mapping[str, object]]
        if isinstance(holder, type):
            scopes, owner = [vars(base) for base in holder.__mro__], holder
        elif isinstance(holder, types.ModuleType) and not is_library(holder.__name__):
            scopes = [vars(holder)]
        elif hasattr(dict, name):  # The holder is most likely the state, as in ``vars(self).update(state)``.
            return None
        else:
            # The holder may be an instance of a class that the code has named, as in ``Migration().run(state)``.
            for cls in [each for each in self.classes if each is not self._class]:
                self._follow(cls, name, owner)
            return None
        if holder is self._class:
            self.attributes.add(name)
        if name in _USE_ALL_DEFAULTS:
            self._add(holder, owner)
        values = [scope[name] for scope in scopes if name in scope]
        for value in values:
            self._add(value, owner)
        return holder if name == "__class__" else next(iter(values), None)


def is_library(module: str | None) -> bool:
    return (module or "").partition(".")[0] in _LIBRARIES


def written_code(function: types.FunctionType) -> types.CodeType:
    """Return the code of a function as its author wrote it, also if _codec/_wrapping.py has wrapped its body."""
    code = function.__code__
    return code.co_consts[-1] if "_pc_wrapper" in code.co_varnames else code


def _functions_in(found: object) -> Iterator[types.FunctionType]:
    """Yield a function, and those that it wraps, as ``functools.cache`` does."""
    for _ in range(MAX_HELPERS):
        if found is None:
            return
        if type(found) is types.FunctionType:
            yield found
        if isinstance(found, staticmethod | classmethod):
            found = found.__func__
        elif type(found) is functools.partial:
            found = found.func
        else:
            found = inspect.getattr_static(found, "__wrapped__", None)


def _loaded_variables(step: dis.Instruction) -> tuple[str, ...]:
    """Return the local variables that an instruction loads. One instruction may stand for two steps."""
    if "LOAD_FAST" not in step.opname and step.opname != "LOAD_DEREF" or step.opname == "LOAD_FAST_AND_CLEAR":
        return ()
    names = step.argval if isinstance(step.argval, tuple) else (step.argval,)
    return names[1:] if step.opname.startswith("STORE") else names


def _words(constant: object, docstring: str | None = None) -> str:
    """Describe code, or a constant in it."""
    match constant:
        case types.CodeType():
            constants = [_words(each) for each in constant.co_consts if each not in (None, docstring)]
            return " ".join([*constant.co_names, *constants, *sorted(set(_operations(constant)))])
        case tuple():
            return " ".join(map(_words, constant))
        case frozenset():
            return " ".join(sorted(map(_words, constant)))
    return ascii(constant)


def _operations(code: types.CodeType) -> Iterator[str]:
    """Describe each operator and each condition, with the last two values that its block has loaded before it.

    A patch release of Python may reorder or copy blocks, so neither the order nor the number of the results counts.
    """
    variables = [*code.co_varnames, *code.co_cellvars, *code.co_freevars]
    loaded: list[str] = []
    steps = [step for step in dis.get_instructions(code) if step.opname not in ("NOT_TAKEN", "EXTENDED_ARG", "NOP")]
    for step, after in itertools.pairwise(steps):
        if step.opname in _INLINE_CONSTANTS:
            yield f"{step.opname}{step.arg}"
        if step.opname in ("LOAD_CONST", "LOAD_GLOBAL", "LOAD_ATTR", *_INLINE_CONSTANTS):
            loaded.append(_words(step.argval))
        elif step.opname.startswith(_OPERATORS):
            yield f"{loaded[-2:]}{step.opname}{step.arg}"
        elif (condition := step.opname.partition("_IF_")[2]) in _OPPOSITES:
            # A conditional jump back is the opposite condition followed by a plain jump.
            yield f"{loaded[-1:]}{_OPPOSITES[condition] if after.opname == 'JUMP_BACKWARD' else condition}"
        else:
            loaded += (f"#{variables.index(name)}" for name in _loaded_variables(step))
        if "JUMP" in step.opname or step.opname.startswith(("RETURN", "RAISE", "RERAISE", "STORE_", "POP_")):
            loaded = loaded[-1:] if step.opname == "STORE_FAST_LOAD_FAST" else []
