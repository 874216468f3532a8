"""The hints of a typed class's members, applied to calls at both ends."""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence
from inspect import Parameter
from typing import Any

from Pyro5.callcontext import current_context

from .._errors import InvalidArgument
from . import _annotations
from ._arguments import Arguments, encode_unset, split
from ._notes import Notes
from ._parameters import (
    Parameters,
    names_own_arguments,
    watching,
)
from ._results import Result
from ._shapes._plain import SCALARS
from ._shapes._shape import Role
from ._values import SERPENT, UNREADABLE_RESULT

_PASS_BY_KEYWORD = " (if a decorator supplies that parameter, pass the arguments by keyword)"


class Signature:
    """The parameters and the result of a method, or of reading or setting a property."""

    def __init__(
        self,
        name: str,
        parameters: Sequence[Parameter],
        hints: Mapping[str, Any],
        accessor: Any = None,
        is_decorated: bool = False,
        markers: Mapping[str, object] | None = None,
        is_generator: bool = False,
    ) -> None:
        self._name, self._accessor = name, accessor
        self._subject = f"{name}() argument "
        self._parameters = Parameters(parameters, hints, is_decorated, markers or {})
        self._sends_scalars_as_they_are = all(
            hint.sends_scalars_as_they_are for hint in self._parameters.by_name.values()
        )

        self._new_result = functools.partial(Result, name, hints.get("return", Any), is_generator)
        self._result = self._new_result()

    @functools.cached_property
    def _result_for_http(self) -> Result:
        return self._new_result(for_http=True)

    def dump_arguments(
        self,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        serializer_id: int,
        annotations: dict[str, bytes],
        may_pack: bool,
    ) -> tuple[tuple[Any, ...], Mapping[str, Any]]:
        """Return the arguments as plain data, or if ``may_pack`` perhaps as Packed, and add their annotations."""
        if not kwargs and self._sends_scalars_as_they_are and SCALARS.issuperset(map(type, args)):
            return tuple(args), kwargs
        hints = self._parameters.hints_of_values(args, kwargs)
        may_pack = may_pack and serializer_id == SERPENT

        dumped, unset = [], {}
        for place, (value, hint) in enumerate(zip((*args, *kwargs.values()), hints, strict=True)):
            packed = may_pack and hint.pack(value)
            dumped.append(packed or hint.dump(value, serializer_id, Role.ARGUMENT, subject=self._subject))
            if found := hint.unset_fields(value):
                unset[place] = found
        if unset:
            annotations[_annotations.UNSET_FIELDS] = encode_unset(unset, len(args), list(kwargs))
        return split(dumped, kwargs)

    def load_result(self, data: object) -> Any:
        hint = self._result.whole
        return data if type(data) is hint.scalar else hint.read(data, UNREADABLE_RESULT, Role.RESULT)

    def load_item(self, data: object) -> Any:
        return self._result.item.read(data, UNREADABLE_RESULT, Role.RESULT)

    def serve(self, obj: object, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes | None) -> Any:
        """Run the member with converted arguments. Return its result in the form of ``Result.dump``."""
        serializer_id = current_context.serializer_id
        member = functools.partial(self._accessor, obj) if self._accessor else getattr(obj, self._name)
        has_hinted_scalars = not kwargs and list(map(type, args)) == self._parameters.scalars
        needs_nothing = has_hinted_scalars and not self._parameters.marked
        result = member(*args) if needs_nothing else self._call(member, args, kwargs, notes or Notes())
        if type(result) in SCALARS and self._result.whole.sends_scalars_as_they_are:
            return result
        is_for_http = notes is not None and notes.annotations.get(_annotations.SHOWN_RESULT) == self._name.encode()
        return (self._result_for_http if is_for_http else self._result).dump(result, serializer_id)

    def _call(self, member: Any, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes) -> Any:
        arguments, parameters = Arguments(self._name, args, kwargs, notes), self._parameters
        pairings = parameters.pairings(len(args), kwargs)
        defaults = {name: functools.partial(arguments.default, hint) for name, hint in parameters.marked.items()}
        watched = None
        if defaults or (parameters.is_decorated and (len(pairings) > 1 or names_own_arguments(member))):
            watched = watching(
                member, lambda name, value: arguments.correct(parameters.by_name.get(name), value), defaults
            )

        # Another pairing than the first is tried only if the stand-in will see the true one, or if the first has a hint
        # that only pydantic knows. Programs of release 0.10 may rely on the decorator to supply such a parameter.
        may_try_others = watched or any(hint.is_left_to_pydantic for hint in pairings[0].hints)
        likely = parameters.likely(pairings, args) if may_try_others else pairings[:1]
        errors = []
        for pairing in likely:
            try:
                args, kwargs = arguments.load(pairing.hints)
                break
            except InvalidArgument as error:
                errors.append(error)
        else:
            is_certain = not parameters.is_decorated or (len(pairings) == 1 and not watched)
            raise arguments.refusal(errors[0], "" if is_certain else _PASS_BY_KEYWORD)
        if watched:
            return watched(*args, **kwargs)
        omitted = {name: default() for name, default in defaults.items() if parameters.lacks(name, pairing)}
        return member(*args, **kwargs, **omitted)
