"""What a class declares about its records, and which of its code runs when pickle loads one."""

from __future__ import annotations

import copy
import dataclasses
import dis
import enum
import functools
import inspect
import itertools
import sys
import types
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import timedelta
from decimal import Decimal
from typing import Any, NamedTuple

import msgspec

from .._storing._graph import attributes, dict_of, slot_values, slots
from .._storing._pickling import dumps
from . import _literal_defaults
from ._changed_hints import narrowed_hints
from ._hint_forms import Form, hint_forms
from ._own_code import MAX_HELPERS, Checksums, OwnCode, are_alike, is_library, written_code

Default = Callable[[Any], object]
"""Makes the value of a field for a record."""

_MIGRATING_HOOKS = ("__setstate__", "__reduce__", "__reduce_ex__")
_PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}" + (" -O" if sys.flags.optimize else "")
_IMMUTABLE_TYPE = 1 << 8  # Py_TPFLAGS_IMMUTABLETYPE, which only classes that are written in C have
_HEAP_TYPE = 1 << 9  # Py_TPFLAGS_HEAPTYPE, which every class made by a class statement has


class Definition(NamedTuple):
    """What a state records of a class.

    Stored data: release 0.4 recorded only the layout, and 0.3 nothing. The rest is None then.
    """

    layout: list[str] | None = None
    """The fields, the members of an enum, or the attributes that ``__init__`` assigns."""
    kind: str | None = None
    """The library that has made the class, or else its built-in base."""
    form: str | None = None
    """The options that decide where a record keeps its values."""
    code: int | None = None
    """A checksum of the code that runs when a record is loaded, or 0 if the application has none.

    An upgrade of Python, of a library or of this package may change it too, so ask ``has_other_code_than``.

    Stored data: releases up to 0.10 compare it with their own, so it is computed as they do.
    """
    arguments: list[str] | None = None
    """The parameters of the constructor, if a pickle calls it with the application's own arguments."""
    computed: list[str] | None = None
    """The properties, which hide a stored attribute of the same name."""
    assigned: list[str] | None = None
    """The attributes beyond the layout that the constructor assigns, as in ``__post_init__`` or in a helper."""
    unstable: bool | None = None
    """Whether records were stored although they change when they are loaded."""
    dropped: list[str] | None = None
    """The stored attributes that this version was seen to drop, and never to keep.

    Stored data: it is None in the states of releases up to 0.7.
    """
    python: str | None = None
    """The minor version of Python that has compiled the loading code, if there is such code.

    Stored data: releases up to 0.10 record neither this nor what follows.
    """
    own_code: Checksums | None = None
    """The checksums of the application's part of the loading code. They are comparable under the same ``python``."""
    hints: dict[str, Form] | None = None
    """The type hints of the attributes, as far as they say anything about the values."""
    defaults: dict[str, int] | None = None
    """A checksum of each literal default that the loading code may apply, as far as its source was at hand."""
    unfit: list[str] | None = None
    """The fields whose entries may not fit their hint, since a release that checks no hints has served them so."""

    @classmethod
    def from_json(cls, layout: list[str] | None, rest: Mapping[str, Any] | None) -> Definition:
        if rest is None:
            return cls(layout or None)
        return cls(layout or [], *(rest.get(name) for name in cls._fields[1:]))

    @property
    def private_attributes(self) -> list[str]:
        """The private attributes of a pydantic model, which ``form`` lists after the options."""
        return [word for word in (self.form or "").split() if word.startswith("_")]

    @property
    def options(self) -> list[str]:
        return [word for word in (self.form or "").split() if not word.startswith("_")]

    @property
    def has_own_setstate(self) -> bool:
        """Whether a ``__setstate__`` of the application has loaded the records. That of a library has no checksum."""
        return "setstate" in self.options and bool(self.code)

    def has_other_code_than(self, other: Definition) -> bool:
        """Report whether the application has certainly changed the code that loads the records.

        Code that has appeared or vanished counts under any Python. An edit counts only under the same minor version,
        which both definitions must record.
        """
        if self.code is None or other.code is None:
            return False
        if self.python is not None and self.python == other.python:
            return not are_alike(self.own_code, other.own_code)
        return bool(self.code) != bool(other.code)

    def has_same_code_as(self, other: Definition) -> bool:
        """Report whether the loading code is certainly unchanged. Across Pythons, neither method may be sure."""
        if self.python is not None and self.python == other.python:
            return are_alike(self.own_code, other.own_code)
        return self.code == other.code

    def has_other_defaults_than(self, other: Definition) -> bool:
        """Report whether a default that both versions apply has changed. One that is new or unknown does not count."""
        others = other.defaults or {}
        return any(others.get(name, value) != value for name, value in (self.defaults or {}).items())

    def completed_by(self, versions: Iterable[Definition]) -> Definition:
        """Take ``python`` and ``own_code`` from the first of a class's versions that has the same ``code``.

        Stored data: the schemas of releases up to 0.10 lack them for as long as their entries exist.
        """
        twins = (each for each in (self, *versions) if each.python is not None and each.code == self.code)
        twin = next(twins, self)
        return self._replace(python=twin.python, own_code=twin.own_code)

    def declares_same_as(self, other: Definition) -> bool:
        """Compare two definitions without their loading code, and without what servers have seen that do."""
        names = "layout", "kind", "form", "arguments", "computed", "assigned"
        return all(getattr(self, name) == getattr(other, name) for name in names)

    def rest_as_json(self) -> dict[str, Any]:
        """Return all but the layout, which states and schemas have in a place of its own."""
        return {name: value for name, value in self._asdict().items() if name != "layout" and value is not None}


class RecordClass:
    """The result of :func:`examine`."""

    def __init__(self, cls: Any) -> None:
        self.cls: Any = cls
        self.name: str = cls.__qualname__
        self.kind = _kind(cls)
        self.fields = _fields(cls, self.kind)
        """The declared fields in order, each with its default if it has one."""
        self.layout = _layout(cls, self.kind, self.fields)
        chooses_arguments = any(_own_hook(cls, name) for name in ("__reduce__", "__reduce_ex__", "__getnewargs__"))
        self.is_positional = self.kind in ("named tuple", "Struct") and not chooses_arguments
        """Whether pickle passes the fields to the constructor, which then applies the defaults too."""
        self.has_dict = cls.__dictoffset__ != 0
        self.migrates = any(_own_hook(cls, name) for name in _MIGRATING_HOOKS)
        """Whether the application decides what a stored record becomes."""
        self.chooses_state = any(_own_hook(cls, name) for name in ("__getstate__", "__reduce__", "__reduce_ex__"))
        """Whether the application decides what is stored of a record."""
        self.hashes_by_value = inspect.isfunction(cls.__hash__) and self.kind != "enum"
        self.is_constructed = _is_constructed(cls)
        """Whether pickle makes a record from arguments, in place of filling an empty one."""

        load_code = _load_code(cls, self.is_constructed)
        own_code = OwnCode(cls, load_code)
        self.runs_code = bool(load_code)
        """Whether loading a record runs code of the application."""
        self.may_drop_attributes = self.has_dict and not self.chooses_state and _pickles_only_fields(cls, self.kind)
        self.computed = _computed(cls)
        self.assigned = sorted(_assigned_by_constructor(cls) - set(self.layout)) if self.has_dict else []
        self.defaults = _defaults_of(self)
        """The defaults of the fields, or for a plain class the values in its body."""
        self.private_defaults = _private_defaults(cls) if self.kind == "pydantic" else {}
        """The defaults of a pydantic model's private attributes, which are not in the layout."""
        self.definition = Definition(
            self.layout,
            self.kind,
            _form(cls, self.kind),
            _checksum(cls, load_code),
            _arguments(cls) if self.is_constructed and not self.is_positional else [],
            self.computed,
            self.assigned,
            False,
            python=_PYTHON if load_code else None,
            own_code=own_code.checksums() if load_code else None,
            hints=None if self.kind == "enum" else hint_forms(cls) or None,
            defaults=_used_defaults(cls, own_code) or None,
        )

    @functools.cached_property
    def known_names(self) -> set[str]:
        """The attributes that the class declares, and those that its methods use, apart from ``__setstate__``."""
        members = [each for base in self.cls.__mro__ for each in vars(base).items()]
        names = {*self.layout, *self.assigned, *self.definition.private_attributes, *(name for name, _ in members)}
        for name, member in members:
            method = member.fget if isinstance(member, property) else member
            if isinstance(method, types.FunctionType) and name != "__setstate__" and not is_library(method.__module__):
                names.update(step.argval for step in _uses_of_self(method))
        return names.union(self.definition.hints or ())

    @functools.cached_property
    def required_attributes(self) -> list[str]:
        """The part of ``assigned`` that every writer of the same class has recorded.

        Stored data: what releases up to 0.10 have recorded depends on their version of Python.
        """
        return sorted(_assigned_by_constructor(self.cls, everywhere=False).intersection(self.assigned))

    def is_unchanged_since(self, written: Definition) -> bool:
        """Report whether the records of a stored definition load as they are, without any check."""
        today = self.definition
        is_alike = today.declares_same_as(written) and today.has_same_code_as(written)
        return is_alike and not written.unstable and not self.narrowed_hints(written)

    def narrowed_hints(self, written: Definition) -> dict[str, tuple[Form, Form]]:
        return narrowed_hints(written.hints or {}, self.definition.hints or {})

    def may_have_other_code(self, written: Definition) -> bool:
        """Report whether the loading code may have changed. Without a stored checksum, the fields decide."""
        if written.code is None:
            return written.layout not in (None, self.layout)
        return written.kind != self.kind or not self.definition.has_same_code_as(written)

    def has_new_migration(self, written: Definition) -> bool:
        """Like ``may_have_other_code``, unless the same program under another Python or release may be the cause."""
        has_other_fields = written.layout not in (None, self.layout) or written.kind not in (None, self.kind)
        return self.definition.has_other_code_than(written) or (has_other_fields and self.may_have_other_code(written))

    def may_be(self, written: Definition) -> bool:
        """Report whether a stored definition may be that of this very class, under any Python or release."""
        has_same_form = written.layout in (None, self.layout) and written.form in (None, self.definition.form)
        return has_same_form and not self.has_new_migration(written)

    def new_defaults(self, old: list[str]) -> dict[str, Callable[[], object]]:
        """Return a factory for the default of each new field. It raises if the default depends on the record."""
        gained = {name: default for name, default in self.defaults.items() if name not in old}
        return {name: functools.partial(default, _NoRecord()) for name, default in gained.items()}

    def new_private_defaults(self, written: Definition) -> dict[str, Callable[[], object]]:
        """Like ``new_defaults``, for the private attributes that stored records may lack."""
        old = written.private_attributes
        gained = {name: default for name, default in self.private_defaults.items() if name not in old}
        return {name: functools.partial(default, _NoRecord()) for name, default in gained.items()}

    def may_always_have_changed(self, written: Definition) -> bool:
        """Report whether the records may have been unstable already in the version that wrote them."""
        if written.code is None:
            return written.layout in (None, self.layout)
        return bool(written.unstable) and not self.has_new_migration(self.respell(written))

    def respell(self, written: Definition) -> Definition:
        """Return a stored definition with the name that this Python has for its kind."""
        is_respelled = written.kind != self.kind and {written.kind, self.kind} <= _spellings_of_kind(self.cls)
        return written._replace(kind=self.kind) if is_respelled else written

    def requires(self, name: str) -> bool:
        """Report whether the constructor has always demanded a field, so that no record can be without it."""
        if self.kind == "dataclass":
            return bool(self.cls.__dataclass_fields__[name].init)
        if self.kind == "attrs":
            return bool(getattr(self.cls.__attrs_attrs__, name).init)
        return self.kind == "pydantic"

    def empty_record(self) -> Any:
        """Return a record without running code of the application."""
        return _builtin_base(self.cls).__new__(self.cls)


@functools.cache
def examine(cls: type) -> RecordClass:
    return RecordClass(cls)


def held_values(record: Any) -> dict[str, Any]:
    """Return the values of a record by name, wherever its kind of class keeps them."""
    cls: type = type(record)
    kind = examine(cls).kind
    if kind == "pydantic":
        extra = getattr(record, "__pydantic_extra__", None) or {}
        private = getattr(record, "__pydantic_private__", None) or {}
        return {**extra, **private, **vars(record)}
    if kind == "named tuple":
        return attributes(record) | dict(zip(record._fields, record, strict=True))
    # An empty slot hides the entry of the same name in the __dict__.
    in_dict = {name: value for name, value in dict_of(record).items() if name not in slots(cls)}
    return slot_values(record) | in_dict


class _NoRecord:
    def __getattribute__(self, name: str) -> Any:
        raise LookupError("the default depends on the record")


def _kind(cls: Any) -> str:
    if issubclass(cls, enum.Enum):
        return "enum"
    if dataclasses.is_dataclass(cls):
        return "dataclass"
    if hasattr(cls, "__attrs_attrs__"):
        return "attrs"
    if hasattr(cls, "__pydantic_validator__"):
        return "pydantic"
    if issubclass(cls, msgspec.Struct):
        return "Struct"
    if issubclass(cls, tuple) and hasattr(cls, "_fields"):
        return "named tuple"
    return "Exception" if issubclass(cls, BaseException) else _builtin_base(cls).__name__


def _builtin_base(cls: type) -> Any:
    return next(base for base in cls.__mro__ if not base.__flags__ & _HEAP_TYPE)


def _spellings_of_kind(cls: type) -> set[str]:
    """Return the names that ``_builtin_base`` may give for one class under different Pythons.

    CPython keeps turning the types of its modules into heap types. So a subclass of deque has the kind "deque" up to
    3.11, and "object" from 3.12 on.

    Stored data: states have either name.
    """
    names = set()
    for base in cls.__mro__:
        if base.__flags__ & _IMMUTABLE_TYPE:
            names.add(base.__name__)
            if base.__module__ == "builtins":
                break
    return names


def _fields(cls: Any, kind: str) -> dict[str, Default | None]:
    match kind:
        case "dataclass":
            return {field.name: _dataclass_default(field) for field in dataclasses.fields(cls)}
        case "attrs":
            return {field.name: _attrs_default(field) for field in cls.__attrs_attrs__}
        case "pydantic":
            return {name: _model_default(cls, field) for name, field in cls.model_fields.items()}
        case "named tuple":
            defaults = getattr(cls, "_field_defaults", {})
            return {name: _constant(defaults[name]) if name in defaults else None for name in cls._fields}
        case "Struct":
            return _struct_fields(cls)
    pickles_slots = cls.__reduce__ is object.__reduce__ and not hasattr(cls, "__setstate__")
    return dict.fromkeys(slots(cls)) if pickles_slots and kind != "tuple" else {}


def _defaults_of(examined: RecordClass) -> dict[str, Default]:
    """Return the defaults by field. A value in the class body is copied, or all records would share one list."""
    if examined.fields or examined.kind == "enum":
        return {name: default for name, default in examined.fields.items() if default}
    in_body = {name: inspect.getattr_static(examined.cls, name, _NoRecord) for name in examined.layout}
    return {name: _copy_of(value) for name, value in in_body.items() if _is_data(value)}


def _is_data(value: object) -> bool:
    if value is _NoRecord or hasattr(type(value), "__get__"):
        return False
    try:
        return bool(dumps(value))
    except Exception:  # noqa: BLE001 - such as a lock, which records can only share
        return False


def _copy_of(value: object) -> Default:
    return lambda _: copy.deepcopy(value)


def _constant(value: object) -> Default:
    return lambda _: value


def _dataclass_default(field: Any) -> Default | None:
    if field.default_factory is not dataclasses.MISSING:
        return lambda _: field.default_factory()
    if hasattr(field.default, "is_required"):  # pydantic's Field() in its dataclasses
        return _pydantic_default(field.default)
    return None if field.default is dataclasses.MISSING else _constant(field.default)


def _attrs_default(field: Any) -> Default | None:
    attr, default = sys.modules["attr"], field.default
    convert = field.converter if callable(field.converter) else lambda value: value
    if isinstance(default, attr.Factory):
        return lambda record: convert(default.factory(record) if default.takes_self else default.factory())
    return None if default is attr.NOTHING else lambda _: convert(default)


def _pydantic_default(field: Any) -> Default | None:
    if getattr(field, "default_factory_takes_validated_data", False):
        return lambda record: field.default_factory(attributes(record))
    return None if field.is_required() else lambda _: field.get_default(call_default_factory=True)


def _model_default(cls: Any, field: Any) -> Default | None:
    default = _pydantic_default(field)
    validates = cls.model_config.get("validate_default") if field.validate_default is None else field.validate_default
    if default is None or not validates:
        return default
    adapter = functools.cache(lambda: sys.modules["pydantic"].TypeAdapter(field.rebuild_annotation()))
    return lambda record: adapter().validate_python(default(record))


def _private_defaults(cls: Any) -> dict[str, Default]:
    defaults = {name: _private_default(attribute) for name, attribute in cls.__private_attributes__.items()}
    return {name: default for name, default in defaults.items() if default}


def _private_default(attribute: Any) -> Default | None:
    if getattr(attribute, "default_factory_takes_validated_data", False):
        return lambda record: attribute.default_factory(held_values(record))
    if attribute.default_factory is not None:
        return lambda _: attribute.default_factory()
    is_required = type(attribute.default).__name__ == "PydanticUndefinedType"
    return None if is_required else lambda _: attribute.get_default()


def _struct_fields(cls: Any) -> dict[str, Default | None]:
    """Return a Struct's fields. ``msgspec.structs.fields`` would evaluate hints that may not exist at run time."""
    fields: dict[str, Default | None] = dict.fromkeys(cls.__struct_fields__)
    for name, default in zip(reversed(fields), reversed(cls.__struct_defaults__), strict=False):
        if default is not msgspec.NODEFAULT:
            fields[name] = _struct_default(default)
    return fields


def _struct_default(default: Any) -> Default:
    is_factory = type(default).__module__.startswith("msgspec") and hasattr(default, "factory")
    return (lambda _: default.factory()) if is_factory else _constant(default)


def _layout(cls: Any, kind: str, fields: Mapping[str, object]) -> list[str]:
    if kind == "enum":
        return [f"{name}={_stable_repr(member.value)}" for name, member in cls.__members__.items()]
    if fields or cls.__reduce__ is not object.__reduce__:
        return list(fields)
    constructors: list[Any] = [vars(base).get("__init__") for base in cls.__mro__]
    codes = (written_code(each) for each in constructors if getattr(each, "__code__", None))
    steps = (step for code in codes for step in dis.get_instructions(code))
    return sorted({step.argval for step in steps if step.opname == "STORE_ATTR"})


def _assigned_by_constructor(cls: type, everywhere: bool = True) -> set[str]:
    """Return the attributes of ``self`` that the steps of the constructor, and the methods that they name, assign."""
    steps = (_own_hook(cls, name) for name in ("__init__", "__post_init__", "__attrs_post_init__"))
    methods = [step for step in steps if step]
    assigned = set()
    for method in methods:  # the list grows meanwhile
        skipped = () if everywhere else _offsets_that_releases_miss(written_code(method))
        for step in _uses_of_self(method):
            if step.offset in skipped:
                continue
            if step.opname == "STORE_ATTR":
                assigned.add(step.argval)
            elif (helper := _own_hook(cls, step.argval)) and helper not in methods:
                methods.append(helper)
    return assigned


def _offsets_that_releases_miss(code: types.CodeType) -> set[int]:
    """Return the offsets of the instructions that releases up to 0.10 overlook under some versions of Python.

    They are those in a comprehension, and each one that follows a STORE_FAST_LOAD_FAST.
    """
    offsets, has_begun = set[int](), False
    for step in dis.get_instructions(code):
        if step.opname == "STORE_FAST_LOAD_FAST":
            offsets.add(step.end_offset)
        has_begun |= step.opname == "LOAD_FAST_AND_CLEAR"
        if has_begun and step.opname == "FOR_ITER":
            offsets.update(range(step.offset, step.argval))
            has_begun = False
    return offsets


def _uses_of_self(method: types.FunctionType) -> Iterator[dis.Instruction]:
    """Yield the instructions by which a method reads or assigns an attribute of ``self``."""
    code = written_code(method)
    for before, step in itertools.pairwise(dis.get_instructions(code)):
        owner = before.argval[-1] if isinstance(before.argval, tuple) and before.argval else before.argval
        is_of_self = "LOAD_" in before.opname and (owner,) == code.co_varnames[:1]
        if is_of_self and step.opname in ("STORE_ATTR", "LOAD_ATTR"):
            yield step


def _stable_repr(value: object) -> str:
    """Return the repr of a value, or "" if it may differ between processes."""
    if type(value) is tuple:
        return f"({', '.join(map(_stable_repr, value))})"
    return repr(value) if isinstance(value, int | str | bytes | float | Decimal | timedelta | None) else ""


def _form(cls: Any, kind: str) -> str:
    options = {
        "dict": cls.__dictoffset__ != 0,
        "slots": bool(slots(cls)),
        "getstate": _own_hook(cls, "__getstate__") is not None,
        "setstate": hasattr(cls, "__setstate__"),
    }
    words = [name for name, is_set in options.items() if is_set]
    if kind == "pydantic":
        words.append(f"extra={cls.model_config.get('extra')}")
        words += sorted(cls.__private_attributes__)
    return " ".join(words)


def _own_hook(cls: type, name: str) -> types.FunctionType | None:
    """Return a method of a class, unless it comes from Python or from a library of records."""
    owner = next((base for base in cls.__mro__ if name in vars(base)), object)
    member = vars(owner).get(name)
    function = getattr(member, "__func__", member)
    if not isinstance(function, types.FunctionType) or "_fields" in vars(owner):  # namedtuple generates __new__
        return None
    return None if is_library(function.__module__) else function


def _is_constructed(cls: Any) -> bool:
    reduces = cls.__reduce__ is not object.__reduce__ or cls.__reduce_ex__ is not object.__reduce_ex__
    return reduces or hasattr(cls, "__getnewargs__") or hasattr(cls, "__getnewargs_ex__")


def _load_code(cls: Any, is_constructed: bool) -> list[types.FunctionType]:
    names = [*_MIGRATING_HOOKS, "__new__"]
    if is_constructed:
        names += "__init__", "__post_init__"
    if issubclass(cls, dict | list):  # pickle adds the items one by one
        names += "__setitem__", "append", "extend"
    # Pickle fills slots through __setattr__, but writes to a __dict__ directly.
    if slots(cls) and not hasattr(cls, "__setstate__"):
        names.append("__setattr__")
    hooks = (_own_hook(cls, name) for name in names)
    return [] if issubclass(cls, enum.Enum) else [hook for hook in hooks if hook]


def _checksum(cls: type, hooks: list[types.FunctionType]) -> int:
    """Return a checksum of the hooks, and of the application's methods and functions that they name.

    The names and constants in code outlast a new version of Python better than its bytecode does.
    """
    words: list[str] = []
    for function in _with_helpers(cls, hooks):
        code = written_code(function)
        words += code.co_name, *code.co_names
        words += (repr(constant) for constant in code.co_consts if isinstance(constant, int | float | str))
    return zlib.crc32(" ".join(words).encode(errors="replace"))


def _used_defaults(cls: type, code: OwnCode) -> dict[str, int]:
    """Return the checksums of the literal defaults that loading code may apply."""
    constructors = (_own_hook(each, "__init__") for each in code.classes)
    found: dict[str, int] = {}
    for function in [*code.functions, *filter(None, constructors)]:
        if code.is_own(function.__module__):
            found |= _literal_defaults.of_function(function)
    for each in code.classes:
        found |= _class_defaults(each, code)
    if code.attributes:
        read = _class_defaults(cls, code).items()
        found |= {name: value for name, value in read if name.rpartition(".")[2] in code.attributes}
    return found


def _class_defaults(cls: type, code: OwnCode) -> dict[str, int]:
    def value_of(name: str) -> object:
        default = _fields(cls, _kind(cls)).get(name)
        return default(_NoRecord()) if default else inspect.getattr_static(cls, name)

    bases = (base for base in cls.__mro__ if code.is_own(base.__module__))
    return {name: value for base in bases for name, value in _literal_defaults.of_class(base, value_of).items()}


def _with_helpers(cls: type, hooks: list[types.FunctionType]) -> list[types.FunctionType]:
    functions = list(hooks)
    for function in functions:  # the list grows meanwhile
        if len(functions) < MAX_HELPERS:
            functions += (callee for callee in _callees(cls, function) if callee not in functions)
    return functions


def _callees(cls: type, function: types.FunctionType) -> Iterator[types.FunctionType]:
    """Yield the application's functions that a function names.

    The search covers its class, its globals, and the modules and classes that it names in those.
    """
    names = written_code(function).co_names
    scopes: list[Mapping[str, Any]] = [function.__globals__, *map(vars, cls.__mro__)]
    searched = set()
    for scope in scopes:  # the list grows meanwhile
        for found in (scope[name] for name in names if name in scope):
            found = getattr(found, "__func__", found) if isinstance(found, staticmethod | classmethod) else found
            if isinstance(found, types.FunctionType) and not is_library(found.__module__):
                yield found
            elif isinstance(found, types.ModuleType | type) and id(found) not in searched:
                searched.add(id(found))
                if not is_library(found.__module__ if isinstance(found, type) else found.__name__):
                    scopes.append(vars(found))


def _pickles_only_fields(cls: Any, kind: str) -> bool:
    """Report whether a library decides what is pickled, and may leave out what the ``__dict__`` holds."""
    if kind == "pydantic":
        return bool(cls.__pydantic_root_model__ and cls.__private_attributes__)
    has_getstate = getattr(cls, "__getstate__", None) is not getattr(object, "__getstate__", None)
    return kind != "enum" and (has_getstate or cls.__reduce__ is not object.__reduce__)


def _arguments(cls: type) -> list[str]:
    constructor = _own_hook(cls, "__init__") or _own_hook(cls, "__new__")
    if constructor is None or issubclass(cls, enum.Enum):
        return []
    return list(constructor.__code__.co_varnames[1 : constructor.__code__.co_argcount])


def _computed(cls: type) -> list[str]:
    names = {name for base in cls.__mro__ for name in vars(base) if not name.startswith("__")}
    return sorted(name for name in names if _is_own_property(inspect.getattr_static(cls, name)))


def _is_own_property(member: object) -> bool:
    if not isinstance(member, property):
        return False
    return not is_library(getattr(member.fget, "__module__", None))
