"""Finds the members of a plain object, and marks a class as typed."""

from __future__ import annotations

import contextlib
import functools
import inspect
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeAlias, TypeVar

import Pyro5.errors
import Pyro5.server

from .._codec._members import signatures_of
from .._codec._notes import Notes
from .._codec._plain_defaults import use_plain_defaults, use_plain_defaults_in_subclasses
from .._codec._signature import Signature
from ._atomic import atomic_requests
from ._class_mark import ClassMark
from ._description import describe_methods

T = TypeVar("T", bound=type)

Operation: TypeAlias = Callable[[Any], Any]
"""A remote call with its arguments. It takes the object to run on, and returns the result."""

Surround: TypeAlias = Callable[[Callable[[], Any]], Any]
"""Wraps the run of a method in the other steps that may fail the call: interceptors and encoding the result."""

_CONTAINER_METHODS = frozenset({"__contains__", "__delitem__", "__getitem__", "__iter__", "__len__", "__setitem__"})

_TYPED = ClassMark("typed")


def typed(cls: T) -> T:
    """Declare that the arguments and results of a class arrive as their type hints say.

    Without this mark, only plain data arrives unchanged. With it, so do dataclasses, pydantic models, enums, `Decimal`,
    `datetime` and more. A wrong argument raises `InvalidArgument` in the caller, and the method does not run.

    Only remote calls are converted and checked. A default such as `Field(False)` means its value in local calls too.

    The client must pass a typed class to `Cluster.proxy` too, or it gets plain data. `docs/typed.md` is the guide.

    Args:
        cls: A class or a Protocol. Its subclasses are typed too.

    Returns:
        The same class.

    Raises:
        TypeError: `cls` is no class, has no public methods, or has an unsupported hint. If the hint is a forward
            reference, the error is raised later, when a server or a proxy is made.

    Example:
        ```python
        @dataclass
        class Item:
            name: str
            price: Decimal

        @pc.typed
        class Shop:
            def cheapest(self, items: list[Item]) -> Item:
                return min(items, key=lambda item: item.price)

        item = cluster.proxy("shop", Shop).cheapest([Item("tea", Decimal("2.50"))])  # an Item
        ```
    """
    if not isinstance(cls, type):
        raise TypeError(f"@typed is for classes, not for {cls!r}")
    _TYPED.put_on(cls)
    use_plain_defaults_in_subclasses(cls)
    with contextlib.suppress(NameError):
        Interface.of(cls)
    return cls


def is_typed(cls: type) -> bool:
    return _TYPED.is_on(cls)


@dataclass(frozen=True)
class Interface:
    """The members of a class that clients may use."""

    methods: dict[str, Any]
    properties: dict[str, Any]
    signatures: dict[tuple[str, str], Signature] = field(default_factory=dict)
    """The signatures of a typed class, keyed by the request's method and the member's name."""
    atomic: set[tuple[str, str]] = field(default_factory=set)
    """The requests that are transactions, as pairs like the keys of ``signatures``."""
    served: type = object

    @classmethod
    def of(cls, served: type) -> Interface:
        found = cls._members(served)
        methods, properties = found.methods, found.properties
        signatures = {}
        if is_typed(served):
            use_plain_defaults(served)
            signatures = signatures_of(served, methods, properties)
        return cls(methods, properties, signatures, atomic_requests(served, methods, properties), served)

    @classmethod
    def _members(cls, served: type) -> Interface:
        """Take the public methods and properties; of a class that uses Pyro's ``@expose``, only the exposed ones."""
        methods, properties = {}, {}
        for name in dir(served):
            member = getattr(served, name, None)
            if Pyro5.server.is_private_attribute(name) or _is_pydantic_class_method(served, name):
                continue
            if isinstance(member, property | functools.cached_property):
                properties[name] = member
            elif inspect.isroutine(member):
                methods[name] = member
        exposed = cls(
            {name: member for name, member in methods.items() if _is_exposed(member)},
            {name: member for name, member in properties.items() if _is_exposed(member)},
        )
        if exposed.methods or exposed.properties:
            return exposed
        public = cls(
            {name: member for name, member in methods.items() if name[0] != "_" or name in _CONTAINER_METHODS},
            properties,
        )
        if not public.methods and not public.properties:
            raise TypeError(f"{served.__qualname__} has no public methods")
        return public

    @property
    def oneway(self) -> set[str]:
        return {name for name, method in self.methods.items() if getattr(method, "_pyroOneway", False)}

    @functools.cached_property
    def description(self) -> dict[str, str]:
        """The signature of each method, as text for people."""
        return describe_methods(self.served, self.methods)

    def operation(self, method: str, args: Any, kwargs: Any, notes: Notes | None = None) -> tuple[str, Operation]:
        """Return the member that a request names, and what to do with it."""
        name = args[0] if method in ("__getattr__", "__setattr__") else method
        if self.signatures and (signature := self.signatures.get((method, name))):
            return name, lambda obj: signature.serve(obj, args, kwargs, notes)
        if method == "__getattr__" and name in self.properties:
            return name, lambda obj: getattr(obj, name)
        if method == "__setattr__" and name in self.properties:
            return name, lambda obj: setattr(obj, name, args[1])
        if method in self.methods:
            return name, lambda obj: getattr(obj, name)(*args, **kwargs)
        if Pyro5.server.is_private_attribute(name):
            raise AttributeError(f"attempt to access private attribute {name!r}")
        raise AttributeError(f"the object has no attribute {name!r}")


def _is_pydantic_class_method(served: type, name: str) -> bool:
    """Report whether pydantic defines this class method. If served, ``parse_file`` would let callers read files."""
    owner = next((base for base in served.__mro__ if name in vars(base)), object)
    package = owner.__module__.partition(".")[0]
    return package in ("pydantic", "pydantic_settings") and isinstance(vars(owner)[name], classmethod)


def _is_exposed(member: Any) -> bool:
    function = (member.fget or member.fset) if isinstance(member, property) else member
    return getattr(function, "_pyroExposed", False)
