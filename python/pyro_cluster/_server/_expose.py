"""Finds the members of a plain object, and marks how its hints count."""

from __future__ import annotations

import contextlib
import functools
import inspect
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from typing import Any, overload

import Pyro5.errors
import Pyro5.server

from .._codec import _annotations
from .._codec._members import scalar_parameters, signatures_of
from .._codec._notes import Notes
from .._codec._parameters import Parameters
from .._codec._plain_defaults import use_plain_defaults, use_plain_defaults_in_subclasses
from .._codec._shapes._plain import SCALARS
from .._codec._signature import Signature, convert_texts
from .._codec._typing import Typing
from .._codec._values import SERPENT
from .._libraries import Libraries
from ._atomic import atomic_marks
from ._class_mark import ClassMark
from ._description import describe_methods

type Operation = Callable[[Any], Any]
"""A remote call with its arguments. It takes the object to run on, and returns the result."""

type Surround = Callable[[Callable[[], Any]], Any]
"""Wraps the run of a method in the other steps that may fail the call: interceptors and encoding the result."""

_CONTAINER_METHODS = frozenset({"__contains__", "__delitem__", "__getitem__", "__iter__", "__len__", "__setitem__"})
_FROM_URL = frozenset({_annotations.TEXT_ARGUMENTS, _annotations.EMPTY_ARGUMENTS})

_TYPED = ClassMark("typed")
_UNTYPED = ClassMark("untyped")


@overload
def typed[T: type](cls: T) -> T: ...


@overload
def typed[T: type](cls: bool) -> Callable[[T], T]: ...


def typed(cls: type | bool) -> Any:
    """Check the type hints of a class strictly, or with `@pc.typed(False)` switch them off.

    Hints work without this decorator: dataclasses, pydantic models, enums, `Decimal`, `datetime` and more arrive as
    they were sent, if the client passes the class to `Cluster.proxy`. `docs/guide/types.md` is the guide.

    `@pc.typed` checks the hints when the class is defined. It also checks built-in values, so that `"5"` or `None` for
    an `int` raises `InvalidArgument` in the caller, and the method does not run. Only remote calls are checked.
    A default such as `Field(False)` means its value in local calls too. A value without a hint travels as plain data.
    If you add the decorator to a running service, callers without the hints get plain data from then on, such as a
    list for a set.

    Interceptors see the plain data, and the arguments of exceptions are not converted. The hint of `*args` or
    `**kwargs` applies to each argument, and `Unpack` of a `TypedDict` gives each keyword its own hint. On a field of a
    record that is not a pydantic model, a pydantic serializer is ignored if this package can convert the field's type
    itself. That field's before, plain and wrap validators are then ignored too.

    `@pc.typed(False)` is for a class that needs Pyro's converters or callbacks, or has hints that cannot be served.
    Its values travel by Pyro's rules, so that a `Decimal` arrives as a string.

    Args:
        cls: A class or a Protocol, or `False`. Subclasses inherit the nearest decorator.

    Returns:
        The same class, or for a `bool` a decorator.

    Raises:
        TypeError: `cls` is no class, has no public methods, or has an unsupported hint. If the hint is a forward
            reference, the error is raised later, when a server or a proxy is made.

    Example:
        ```python
        @pc.typed
        class Shop:
            def restock(self, name: str, count: int) -> None: ...

        cluster.proxy("shop", Shop).restock("tea", "5")  # raises InvalidArgument
        ```
    """
    if isinstance(cls, bool):
        return typed if cls else _untyped
    _mark(cls, _TYPED, unless=_UNTYPED)
    use_plain_defaults_in_subclasses(cls)
    with contextlib.suppress(NameError):
        Interface.for_callers(cls)
    return cls


def _untyped[T: type](cls: T) -> T:
    _mark(cls, _UNTYPED, unless=_TYPED)
    return cls


def _mark(cls: type, mark: ClassMark, unless: ClassMark) -> None:
    if not isinstance(cls, type):
        raise TypeError(f"@typed is for classes, not for {cls!r}")
    if unless.is_own(cls):
        raise TypeError(f"{cls.__qualname__} has both @typed and @typed(False)")
    mark.put_on(cls)


def typing_of(cls: type) -> Typing:
    for base in cls.__mro__:
        if _TYPED.is_own(base):
            return Typing.STRICT
        if _UNTYPED.is_own(base):
            return Typing.OFF
    return Typing.IMPLICIT


class _NoMembers(TypeError):
    pass


def signatures_for_callers(cls: type) -> dict[tuple[str, str], Signature]:
    """Return the signatures for a proxy, whose class may be an empty placeholder."""
    with contextlib.suppress(_NoMembers):
        return Interface.for_callers(cls).signatures if typing_of(cls) else {}
    return {}


@dataclass(frozen=True)
class Interface:
    """The members of a class that clients may use."""

    methods: dict[str, Any]
    properties: dict[str, Any]
    signatures: dict[tuple[str, str], Signature] = field(default_factory=dict)
    """The signatures of a typed class, keyed by the request's method and the member's name."""
    atomic: dict[str, bool] = field(default_factory=dict)
    """What ``@atomic`` says about the members to which it applies."""
    served: type = object
    libraries: Libraries = field(default_factory=lambda: Libraries(object))
    inherited: dict[str, type] = field(default_factory=dict)
    """The public members that a server withholds, each with the library's class that defines it."""

    @classmethod
    def of(cls, served: type, own_packages: Iterable[str] = ()) -> Interface:
        """Return what a server exposes."""
        own = cls._members(served, Libraries(served, own_packages))._without_inherited()
        if not own.methods and not own.properties:
            name = min(own.inherited, key=lambda name: (name[0] == "_", name))
            raise TypeError(f"{served.__qualname__} has no public methods of its own: {own.advice(name)}")
        return own

    @classmethod
    def for_callers(cls, served: type) -> Interface:
        """Return what any server of a class may expose. That includes inherited members, because of ``own_packages``."""
        found = cls._members(served, Libraries(served))
        signatures = found._without_inherited().signatures
        for name in found.inherited if found.typing else ():
            with contextlib.suppress(NameError, TypeError):  # No server can expose a member with such hints.
                methods, properties = _only(found.methods, name), _only(found.properties, name)
                signatures |= signatures_of(served, methods, properties, found.typing)
        return replace(found, signatures=signatures)

    @classmethod
    def _members(cls, served: type, libraries: Libraries) -> Interface:
        """Take the public methods and properties; of a class that uses Pyro's ``@expose``, only the exposed ones."""
        methods, properties = {}, {}
        for name in dir(served):
            member = getattr(served, name, None)
            if Pyro5.server.is_private_attribute(name):
                continue
            if isinstance(member, property | functools.cached_property):
                properties[name] = member
            elif inspect.isroutine(member):
                methods[name] = member
        exposed_methods = {name: member for name, member in methods.items() if _is_exposed(member)}
        exposed_properties = {name: member for name, member in properties.items() if _is_exposed(member)}
        if exposed_methods or exposed_properties:
            return cls(exposed_methods, exposed_properties, served=served, libraries=libraries)
        methods = {name: member for name, member in methods.items() if name[0] != "_" or name in _CONTAINER_METHODS}
        if not methods and not properties:
            raise _NoMembers(f"{served.__qualname__} has no public methods")
        owners = {name: _owner(served, name) for name in (*methods, *properties)}
        inherited = {name: owner for name, owner in owners.items() if libraries.define(owner)}
        return cls(methods, properties, served=served, libraries=libraries, inherited=inherited)

    def _without_inherited(self) -> Interface:
        """Drop the inherited members, and read the hints and marks of the others."""
        methods = {name: member for name, member in self.methods.items() if name not in self.inherited}
        properties = {name: member for name, member in self.properties.items() if name not in self.inherited}
        signatures = {}
        if self.typing:
            use_plain_defaults(self.served)
            signatures = signatures_of(self.served, methods, properties, self.typing)
        if "__getitem__" in methods or "__iter__" in methods:
            # A proxy would imitate these with the other methods, and get wrong answers. So they are offered, and raise.
            methods |= {name: self.methods[name] for name in ("__contains__", "__iter__") if name in self.inherited}
        atomic = atomic_marks(self.served, self.methods | self.properties)
        return replace(self, methods=methods, properties=properties, signatures=signatures, atomic=atomic)

    def advice(self, name: str) -> str:
        """Say why an inherited member is not exposed, and how to expose it."""
        owner = self.inherited[name]
        return (
            f"{name!r} is inherited from the library class {owner.__module__}.{owner.__qualname__}: to expose it, "
            f"override it in {self.served.__qualname__}, or name its package in own_packages"
        )

    @functools.cached_property
    def typing(self) -> Typing:
        return typing_of(self.served)

    @functools.cached_property
    def _unchecked(self) -> dict[str, Callable[[object, int, bool], Any]]:
        """The methods that take any packed arguments as they are, each with the function that dumps its result.

        Even checking the types of its arguments would slow a small call by about 5 %.
        """
        signatures = {name: self.signatures.get((name, name)) for name in self.methods}
        return {name: each.dump_result for name, each in signatures.items() if each and each.takes_all_plain_data}

    @functools.cached_property
    def _scalar_parameters(self) -> Callable[[str], Parameters]:
        return functools.cache(functools.partial(scalar_parameters, self.served))

    @property
    def oneway(self) -> set[str]:
        return {name for name, method in self.methods.items() if getattr(method, "_pyroOneway", False)}

    @functools.cached_property
    def description(self) -> dict[str, str]:
        """The signature of each method, as text for people."""
        return describe_methods(self.served, self.methods)

    def operation(
        self, method: str, args: Any, kwargs: Any, notes: Notes | None = None, is_intercepted: bool = False
    ) -> tuple[str, Operation]:
        """Return the member that a request names, and what to do with it.

        ``notes`` is None only for a packed call that has nothing but plain data.
        """
        if notes is None and (dump := self._unchecked.get(method)):

            def run(obj: object) -> Any:
                result = getattr(obj, method)(*args, **kwargs)
                return result if type(result) in SCALARS else dump(result, SERPENT, is_intercepted)

            return method, run

        name = args[0] if method in ("__getattr__", "__setattr__") else method
        if self.signatures and (signature := self.signatures.get((method, name))):
            if notes and notes.may_have_instances:
                signature.check_instances(args, kwargs or {})
            return name, functools.partial(signature.serve, args, kwargs, notes, is_intercepted)
        if method == "__getattr__" and name in self.properties:
            return name, lambda obj: getattr(obj, name)
        if method == "__setattr__" and name in self.properties:
            return name, lambda obj: setattr(obj, name, args[1])
        if method in self.methods:
            if method in self.inherited:
                return name, functools.partial(self._refuse, name)
            if notes and not _FROM_URL.isdisjoint(notes.annotations):
                return name, functools.partial(self._call_with_texts, name, args, kwargs, notes)
            return name, lambda obj: getattr(obj, name)(*args, **kwargs)
        if Pyro5.server.is_private_attribute(name):
            raise AttributeError(f"attempt to access private attribute {name!r}")
        if name in self.inherited:
            raise AttributeError(self.advice(name))
        raise AttributeError(f"the object has no attribute {name!r}")

    def _call_with_texts(self, name: str, args: Any, kwargs: Any, notes: Notes, obj: object) -> Any:
        return getattr(obj, name)(*args, **convert_texts(name, self._scalar_parameters(name), len(args), kwargs, notes))

    def _refuse(self, name: str, _: object) -> None:
        raise TypeError(self.advice(name))  # After an AttributeError, a stock proxy would imitate the method.


def check_instance_mode(served: type) -> None:
    """Refuse a class that expects an instance for each client or call, since all callers would share its data."""
    instancing = getattr(served, "_pyroInstancing", ("single", None))
    # A stock daemon puts this constant on each class that it registers, unless the class has declared a mode.
    is_declared = not any(instancing is each for each in Pyro5.server.Daemon.register.__code__.co_consts)
    if is_declared and instancing[0] != "single":
        raise TypeError(
            f"{served.__qualname__} declares the instance mode {instancing[0]!r}, but all callers would share the one "
            "instance of this server: remove the declaration if they may, or else keep the class on a stock Pyro5 daemon"
        )


def _owner(served: type, name: str) -> type:
    return next((base for base in served.__mro__ if name in vars(base)), served)


def _only(members: dict[str, Any], name: str) -> dict[str, Any]:
    return {name: members[name]} if name in members else {}


def _is_exposed(member: Any) -> bool:
    function = (member.fget or member.fset) if isinstance(member, property) else member
    return getattr(function, "_pyroExposed", False)
