"""Pairs the arguments of a call with the hints of a method's parameters.

A decorator may supply some of them, as one for database sessions does, and nothing in a signature says which. So
the arguments are converted by the likeliest pairing, and a stand-in for the decorated function sees the true one.
"""

from __future__ import annotations

import dataclasses
import types
from collections import abc
from collections.abc import Callable, Mapping, Sequence
from inspect import Parameter
from typing import Any, NamedTuple

from .._errors import InvalidArgument
from .._signatures import signature_of
from ._hints import Hint
from ._implicit import Reader, implicit_hint
from ._places import NO_HINT
from ._shapes._plain import SCALARS
from ._source_hints import Unresolved
from ._typing import OPT_OUT, Typing

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
NAMED = (Parameter.KEYWORD_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_MAX_CACHED_CALLS = 64  # the combinations of argument types that pass_as_they_are() remembers for one method


@dataclasses.dataclass
class Method:
    """What the source says about a method. An override includes what its ``*args`` and ``**kwargs`` stand for."""

    parameters: Sequence[Parameter]
    hints: Mapping[str, Any]
    markers: Mapping[str, object] = dataclasses.field(default_factory=dict)
    """The defaults such as ``Field(gt=0)``, by the name of their parameter."""
    is_generator: bool = False
    is_decorated: bool = False
    """Whether a decorator may supply some of the arguments."""
    is_oneway: bool = False
    inherited: abc.Set[str] = frozenset()
    """The parameters that only the overridden method names."""


def make_hint(
    typing: Typing,
    hint: Any,
    name: str,
    marker: object = None,
    reader: Reader = Reader.PACKAGE,
    takes_none: bool = False,
    is_guessed: bool = False,
) -> Hint:
    if isinstance(hint, Unresolved):
        raise hint.error
    if typing is Typing.IMPLICIT:
        return implicit_hint(hint, name, marker, reader, takes_none, is_guessed)
    return Hint(Any if hint is NO_HINT else hint, name, marker, for_http=reader is Reader.HTTP)


class Pairing(NamedTuple):
    mismatches: int
    """The number of hinted parameters that lack a required argument, or get an argument that cannot be sent."""
    hints: list[Hint]
    """The hint of each argument."""


class Unsendable(Hint):
    """The unsupported hint of a parameter that a decorator may supply, or that is optional.

    It refuses an argument of the caller's.
    """

    def __init__(self, message: str, takes_none: bool = False) -> None:
        super().__init__(Any, "argument")
        self._message, self._takes_none = message, takes_none

    def describes(self, value: object) -> bool:
        return False

    def dump(self, value: object, *args: Any, **options: Any) -> Any:
        try:
            return super().dump(value, *args, **options)
        except InvalidArgument:
            raise InvalidArgument(self._message) from None

    def load(self, data: object, *args: Any, **options: Any) -> Any:
        if data is None and self._takes_none:
            return None
        raise InvalidArgument(self._message)


class Parameters:
    """The parameters of a method, each with its Hint."""

    def __init__(self, method: Method, typing: Typing) -> None:
        self._method, self._typing = method, typing
        self._parameters = parameters = method.parameters
        self.is_decorated = method.is_decorated
        self._hinted = method.hints.keys()
        self._unhinted = make_hint(typing, NO_HINT, "argument")
        self.by_name = {each.name: self._hint(each) for each in parameters}
        # An override may supply what it has inherited, so no default is filled in for that.
        self.marked = {
            name: hint for name, hint in self.by_name.items() if hint.marked and name not in method.inherited
        }
        self._positional = [each.name for each in parameters if each.kind in POSITIONAL]
        self._positional_hints = [self.by_name[name] for name in self._positional]
        self._named = {each.name: self.by_name[each.name] for each in parameters if each.kind in NAMED}
        by_kind = {each.kind: self.by_name[each.name] for each in parameters}
        self._more_positional = by_kind.get(Parameter.VAR_POSITIONAL, self._unhinted)
        self._more_named = by_kind.get(Parameter.VAR_KEYWORD, self._unhinted)
        self._takes_more_positional = Parameter.VAR_POSITIONAL in by_kind
        self._passing: dict[tuple[object, ...], bool] = {}

    def _hint(self, parameter: Parameter) -> Hint:
        method, name = self._method, parameter.name
        hint, marker = method.hints.get(name, NO_HINT), method.markers.get(name)
        takes_none, is_guessed = parameter.default is None, self.is_decorated or name in method.inherited
        try:
            return make_hint(self._typing, hint, name, marker, takes_none=takes_none, is_guessed=is_guessed)
        except (TypeError, NameError) as error:
            if name in method.inherited:  # The override makes this argument from one of the caller's.
                return self._unhinted
            is_strict = self._typing is Typing.STRICT
            if isinstance(error, NameError):  # Callers may be sending such a value, unless a decorator supplies it.
                may_stay_unused = not is_strict and self.is_decorated and parameter is method.parameters[0]
            else:
                may_stay_unused = self.is_decorated or (not is_strict and parameter.default is not Parameter.empty)
            if not may_stay_unused:
                raise
            reason = f"{name} has a hint that does not exist: {error}" if isinstance(error, NameError) else str(error)
            return Unsendable(reason) if is_strict else Unsendable(f"{reason}. Or {OPT_OUT}", takes_none)

    def pass_as_they_are(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> bool:
        """Report whether received arguments need neither a conversion nor a check."""
        kinds = tuple(map(type, args))
        key = (*kinds, *kwargs, *map(type, kwargs.values())) if kwargs else kinds
        answer = self._passing.get(key)
        if answer is None:
            answer = self._do_kinds_pass(kinds, kwargs)
            # With surplus arguments or unknown keywords, the caller would choose the size of the key.
            is_small = len(args) <= len(self._positional) and kwargs.keys() <= self._named.keys()
            if is_small and len(self._passing) < _MAX_CACHED_CALLS:
                self._passing[key] = answer
        return answer

    def _do_kinds_pass(self, kinds: Sequence[type], kwargs: Mapping[str, Any]) -> bool:
        pairings = self.pairings(len(kinds), kwargs)
        kinds = (*kinds, *map(type, kwargs.values()))
        pairs = [pair for pairing in pairings for pair in zip(kinds, pairing.hints, strict=True)]
        return not self.marked and all(kind in hint.passing for kind, hint in pairs)

    def with_empty_texts(self, count: int, kwargs: Mapping[str, Any], names: abc.Iterable[str]) -> Mapping[str, Any]:
        """Add an empty text for each of the named parameters that takes it, and has no argument yet."""
        given = {*self._positional[:count], *kwargs}
        empty = [name for name in names if name in self._named and name not in given]
        return {**kwargs, **{name: "" for name in empty if self._named[name].takes_empty_text()}}

    def hints(self, count: int, names: abc.Iterable[str], supplied: int = 0) -> list[Hint]:
        """Return the hints of ``count`` positional arguments, followed by those of the keyword arguments ``names``.

        ``supplied`` is the number of leading parameters that a decorator fills.
        """
        found = self._positional_hints[supplied : supplied + count]
        found += [self._more_positional] * (count - len(found))
        return found + [self._named.get(name, self._more_named) for name in names] if names else found

    def pairings(self, count: int, names: abc.Collection[str]) -> list[Pairing]:
        """Return the ways in which a call's arguments may reach the parameters, the likeliest first."""
        if not self.is_decorated or not count:
            return [Pairing(0, self.hints(count, names))]
        open_positions = len(self._positional) - (0 if self._takes_more_positional else count)
        found = []
        for supplied in range(max(open_positions, 0) + 1):
            if supplied and any(name in names for name in self._positional[: supplied + count]):
                break
            given = {*self._positional[supplied : supplied + count], *names}
            found.append(Pairing(self._mismatches(given), self.hints(count, names, supplied)))
        return sorted(found, key=lambda pairing: pairing.mismatches)

    def _mismatches(self, given: set[str]) -> int:
        found = 0
        for each in self._parameters:
            hint = self.by_name[each.name]
            may_be_supplied = isinstance(hint, Unsendable) or hint.is_left_to_pydantic
            is_required = each.default is Parameter.empty and each.kind in (*POSITIONAL, *NAMED)
            if each.name in given:
                found += isinstance(hint, Unsendable)
            else:
                found += is_required and not may_be_supplied and each.name in self._hinted
        return found

    def likely(self, pairings: list[Pairing], args: Sequence[Any]) -> list[Pairing]:
        """Return the pairings to try. With any other, a wrong argument would get as far as the decorator."""

        def gives_a_scalar_to_a_record(pairing: Pairing) -> bool:
            return any(
                hint.wants_a_record() and type(data) in SCALARS for hint, data in zip(pairing.hints, args, strict=False)
            )

        possible = [each for each in pairings if not gives_a_scalar_to_a_record(each)] or pairings
        return [each for each in possible if each.mismatches == possible[0].mismatches]

    def lacks(self, name: str, pairing: Pairing) -> bool:
        """Report whether a marked parameter gets no argument. Another library's marker may be for the decorator."""
        hint = self.marked[name]
        return hint not in pairing.hints and hint.marked is not None and not hint.marked.is_foreign

    def hints_of_values(self, args: Sequence[Any], names: abc.Collection[str]) -> list[Hint]:
        """Return the hints that best match the classes of the arguments, since a client cannot watch the decorator."""
        if not self.is_decorated:
            return self.hints(len(args), names)

        def matches(pairing: Pairing) -> int:
            return sum(hint.describes(value) for hint, value in zip(pairing.hints, args, strict=False))

        return max(self.pairings(len(args), names), key=matches).hints


def is_decorated(method: Any) -> bool:
    """Report whether a method's signature is that of a wrapped function, and not the one that callers see."""
    return hasattr(method, "__wrapped__") and not hasattr(method, "__signature__")


def parameters_of_wrapper(method: Any, parameters: Sequence[Parameter]) -> list[Parameter]:
    """Return the parameters that callers see, if the wrapper lists them under the names that the method has."""
    if type(method) is not types.FunctionType:
        return []
    wrapper = _copy_without_attributes(method, method.__closure__)  # The attributes describe the wrapped function.
    own = list(signature_of(wrapper).parameters.values())[1:]
    takes_any = any(each.kind in (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD) for each in own)
    are_the_methods = {each.name for each in own} < {each.name for each in parameters}
    return own if are_the_methods and not takes_any else []


def watching(method: Any, convert: Callable[[str, Any], Any], defaults: Mapping[str, Callable[[], Any]]) -> Any:
    """Return a copy of a decorated method whose innermost function passes each argument through ``convert``.

    ``defaults`` make the values of omitted arguments. The result is None if a decorator keeps its function
    elsewhere than in a closure, as a class does.
    """
    # The classes must be exact. A proxy, such as wrapt's, passes for its function, and a copy of that would skip it.
    if type(method) is types.MethodType:
        function = watching(method.__func__, convert, defaults)
        return function and types.MethodType(function, method.__self__)
    if type(method) is not types.FunctionType:
        return None
    wrapped = getattr(method, "__wrapped__", None)
    if wrapped is None:
        return lambda *args, **kwargs: _call_converted(method, convert, defaults, args, kwargs)
    inner = watching(wrapped, convert, defaults)
    return inner and _with_stand_in(method, wrapped, _StandIn(wrapped, inner), above=())


def _with_stand_in(function: Any, wrapped: object, stand_in: _StandIn, above: tuple[object, ...]) -> Any:
    """Copy a function, and replace ``wrapped`` by the stand-in in its closure and in those of its helpers.

    Return None if no closure refers to ``wrapped``.
    """
    if function is wrapped:
        return stand_in
    if type(function) is not types.FunctionType or function in above:
        return None
    cells = function.__closure__ or ()
    replaced = [_with_stand_in(_contents(cell), wrapped, stand_in, (*above, function)) for cell in cells]
    if all(each is None for each in replaced):
        return None
    closure = tuple(cell if new is None else types.CellType(new) for cell, new in zip(cells, replaced, strict=True))
    copy = _copy_without_attributes(function, closure)
    copy.__dict__ = function.__dict__
    return copy


def _copy_without_attributes(function: Any, closure: tuple[types.CellType, ...] | None) -> types.FunctionType:
    copy = types.FunctionType(
        function.__code__, function.__globals__, function.__name__, function.__defaults__, closure
    )
    copy.__kwdefaults__ = function.__kwdefaults__
    return copy


def _contents(cell: types.CellType) -> object:
    try:
        return cell.cell_contents
    except ValueError:  # the variable has no value yet
        return None


def names_own_arguments(method: Any) -> bool:
    """Report whether a wrapper takes arguments by name, which it may keep for itself, such as a token."""
    code = getattr(getattr(method, "__func__", method), "__code__", None)
    return code is not None and code.co_argcount > 1


def _call_converted(
    function: Any, convert: Callable[[str, Any], Any], defaults: Mapping[str, Callable[[], Any]], args: Any, kwargs: Any
) -> Any:
    signature = signature_of(function)
    try:
        bound = signature.bind(*args, **kwargs)
    except TypeError:
        return function(*args, **kwargs)  # Let Python raise its own TypeError.
    for name, value in bound.arguments.items():
        kind = signature.parameters[name].kind
        if kind is Parameter.VAR_POSITIONAL:
            bound.arguments[name] = tuple(convert(name, each) for each in value)
        elif kind is Parameter.VAR_KEYWORD:
            bound.arguments[name] = {key: convert(name, each) for key, each in value.items()}
        elif name in defaults and value is signature.parameters[name].default:  # A decorator has filled the marker in.
            bound.arguments[name] = defaults[name]()
        else:
            bound.arguments[name] = convert(name, value)
    for name in defaults.keys() & (signature.parameters.keys() - bound.arguments.keys()):
        bound.arguments[name] = defaults[name]()
    return function(*bound.args, **bound.kwargs)


class _StandIn:
    """Calls another function, but passes for the original, which a decorator may inspect or use as a key."""

    __slots__ = ("__weakref__", "__wrapped__", "_call")
    __wrapped__: Any
    _call: Callable[..., Any]

    def __init__(self, original: object, call: Callable[..., Any]) -> None:
        object.__setattr__(self, "__wrapped__", original)
        object.__setattr__(self, "_call", call)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self._call(*args, **kwargs)

    def __getattribute__(self, name: str) -> Any:
        if name in ("__call__", "__wrapped__", "_call"):
            return object.__getattribute__(self, name)
        return getattr(self.__wrapped__, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self.__wrapped__, name, value)

    def __eq__(self, other: object) -> bool:
        return bool(self.__wrapped__ == other)

    def __hash__(self) -> int:
        return hash(self.__wrapped__)

    def __repr__(self) -> str:
        return repr(self.__wrapped__)
