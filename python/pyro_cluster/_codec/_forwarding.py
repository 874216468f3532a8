"""Applies the hints of a method to an override that takes ``*args`` and ``**kwargs`` in place of its parameters."""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from inspect import Parameter
from typing import Any

from .._errors import InvalidArgument
from ._arguments import Arguments
from ._hints import Hint
from ._notes import Notes
from ._parameters import ANY
from ._shapes._records import log
from ._signature import Signature

_PASS_BY_KEYWORD = " (if the override supplies or removes an argument, pass the arguments by keyword)"

_warned: set[tuple[str, str, str]] = set()


def warn_once(cls: type, name: str, message: str) -> None:
    """Log a message whose ``%s`` is a method, unless a proxy, a server or a subclass has already warned of that."""
    owner = next((base for base in cls.__mro__ if name in vars(base)), cls)
    method = owner.__module__, owner.__qualname__, name
    if method not in _warned:
        _warned.add(method)
        log.warning(message, f"{cls.__qualname__}.{name}")


@dataclasses.dataclass
class Method:
    """The parameters of a method. For an override, they include those that its ``*args`` and ``**kwargs`` stand for."""

    parameters: list[Parameter]
    hints: dict[str, Any]
    markers: dict[str, object]
    is_generator: bool
    has_decorated_base: bool
    """Whether a method that gets the forwarded arguments has a decorator."""
    named_count: int = 0
    """The number of leading parameters whose positions are certain, since an override names them."""
    unsendable: AbstractSet[str] = frozenset()
    """The parameters whose hints were dropped, since no caller can send such a value."""
    inherited: AbstractSet[str] = frozenset()
    """The parameters that the override does not name."""
    distant: AbstractSet[str] = frozenset()
    """The inherited parameters that the overridden method does not name either, since it is such an override too."""


class ForwardingSignature(Signature):
    """Like a decorator, the override may take further arguments and supply missing ones. So no default is filled in."""

    def __init__(self, name: str, method: Method) -> None:
        parameters = method.parameters
        super().__init__(
            name, parameters, method.hints, is_decorated=True, markers=method.markers, is_generator=method.is_generator
        )
        self._has_decorated_base = method.has_decorated_base
        self._named_count = method.named_count
        positional = [each.name for each in parameters if each.kind is not Parameter.KEYWORD_ONLY]
        leading_unsendable = itertools.takewhile(method.unsendable.__contains__, positional[method.named_count :])
        self._unsendable_count = len(list(leading_unsendable))
        self._distant_hints = [self._parameters.by_name[each] for each in method.distant]
        self._required_hints = [
            self._parameters.by_name[each.name]
            for each in parameters
            if each.default is Parameter.empty and each.kind <= Parameter.POSITIONAL_OR_KEYWORD
        ]
        self._needs_first_argument = parameters[0].default is Parameter.empty
        self._has_warned = False

    def serve(self, obj: object, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes | None) -> Any:
        if not self._has_warned:
            self._has_warned = True
            warn_once(
                type(obj),
                self._name,
                "%s takes *args or **kwargs, so the hints of the method that it overrides apply. It gets "
                "converted values, not plain data. Name its parameters to silence this",
            )
        return super().serve(obj, args, kwargs, notes)

    def _call(self, member: Any, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes) -> Any:
        arguments = Arguments(self._name, args, kwargs, notes)
        named = self._parameters.hints(min(len(args), self._named_count), ())
        loaded, errors = [], []
        for forwarded in self._pairings(args, kwargs, len(named)):
            try:
                loaded.append(arguments.load(named + forwarded))
            except InvalidArgument as error:
                errors.append(error)
            if loaded and not self._has_decorated_base:
                break
        if not loaded and self._distant_hints:
            with contextlib.suppress(InvalidArgument):
                loaded.append(arguments.load(self._lenient_hints(args, kwargs)))
        if not loaded:
            raise arguments.refusal(errors[0], _PASS_BY_KEYWORD if args else "")

        # Nobody can see what the base's decorator supplies. A wrong guess would change an argument that was right.
        if len(loaded) > 1:
            plain = [ANY] * (len(args) - len(named))
            args, kwargs = arguments.load(named + plain + self._parameters.hints(0, kwargs))
        else:
            args, kwargs = loaded[0]
        return member(*args, **kwargs)

    def _pairings(self, args: Sequence[Any], kwargs: Mapping[str, Any], start: int) -> list[list[Hint]]:
        """Return the hints of the arguments from ``start`` on, for each way to the base, the likeliest first."""
        pairings = self._parameters.pairings(len(args), kwargs)
        first = pairings[0]
        surplus = first.hints[: len(args)].count(ANY)
        if surplus:  # Arguments that the base does not take may also stand in front, as a token does.
            of_base = self._parameters.hints(len(args) - surplus, kwargs)
            return [first.hints[start:], [ANY] * surplus + of_base[start:]]

        # If nothing can have been supplied, another pairing would only let a wrong argument pass.
        may_be_supplied = bool(first.mismatches) or (self._has_decorated_base and self._needs_first_argument)
        likely = self._parameters.likely(pairings, args) if may_be_supplied else [first]
        may_move_only_distant = not self._unsendable_count and self._lacks_only_distant(first.hints)
        if self._distant_hints and may_move_only_distant:
            return [self._with_distant_from(each.hints, first.hints)[start:] for each in likely]

        # The override may also make its unsendable arguments from the caller's. So only a wrong type, and no broken
        # constraint, shows that it supplies them.
        if self._unsendable_count and not _have_hinted_types(args, first.hints):
            shifted = self._parameters.hints(len(args), kwargs, supplied=self._unsendable_count)
            likely += [each for each in pairings if each.hints == shifted and each not in likely]
        return [each.hints[start:] for each in likely]

    def _lacks_only_distant(self, given: list[Hint]) -> bool:
        """Report whether a lower override gets all that it requires, so that only what it passes on can move."""
        return all(hint in given or hint in self._distant_hints for hint in self._required_hints)

    def _with_distant_from(self, shifted: list[Hint], hints: list[Hint]) -> list[Hint]:
        return [other if hint in self._distant_hints else hint for hint, other in zip(hints, shifted, strict=True)]

    def _lenient_hints(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> list[Hint]:
        """Return the hints for stacked overrides that may supply or remove an argument, or drop a None.

        Such calls work on plain data. Release 0.10 serves them, so they must not be refused.
        """
        hints = self._parameters.hints(len(args), kwargs)
        if not self._lacks_only_distant(hints):  # The upper override supplies an argument.
            named = min(len(args), self._named_count)
            hints[named:] = self._pairings(args, kwargs, named)[0]
        may_be_shifted = not _have_hinted_types(args, hints)
        stays_plain = [may_be_shifted] * len(args) + [data is None for data in kwargs.values()]
        return [
            ANY if is_plain and hint in self._distant_hints else hint
            for hint, is_plain in zip(hints, stays_plain, strict=True)
        ]


def _have_hinted_types(args: Sequence[Any], hints: Sequence[Hint]) -> bool:
    return all(hint.fits(data) for hint, data in zip(hints, args, strict=False))
