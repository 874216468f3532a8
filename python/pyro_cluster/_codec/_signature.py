"""The hints of a typed class's members, applied to calls at both ends."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from Pyro5.callcontext import current_context

from .._errors import InvalidArgument
from . import _annotations
from ._arguments import Arguments, encode_unset, split
from ._implicit import Reader
from ._notes import Notes
from ._packed import BUILTIN, Kinds, are_scalars, kinds_in
from ._parameters import Method, Parameters, make_hint, names_own_arguments, watching
from ._places import NO_HINT
from ._pyro_classes import check_no_instances
from ._results import Result
from ._shapes._plain import SCALARS
from ._shapes._shape import Role
from ._typing import Typing
from ._values import JSON, SERPENT, UNREADABLE_RESULT

_PASS_BY_KEYWORD = " (if a decorator supplies that parameter, pass the arguments by keyword)"


class Signature:
    """The parameters and the result of a method, or of reading or setting a property."""

    def __init__(self, name: str, method: Method, typing: Typing, accessor: Any = None) -> None:
        self._name, self._method, self._typing, self._accessor = name, method, typing, accessor
        self._subject = f"{name}() argument "
        self._parameters = Parameters(method, typing)
        # The server could not report a wrong argument of a one-way call.
        self._checks_at_sender = typing is Typing.IMPLICIT and method.is_oneway and not method.is_decorated
        self._sends_scalars_as_they_are = not self._checks_at_sender and all(
            hint.sends_scalars_as_they_are for hint in self._parameters.by_name.values()
        )
        self._has_only_builtin_hints = all(hint.travels_by_pyros_rules for hint in self._parameters.by_name.values())
        self._results: dict[Reader, Result] = {}
        self._result = self._result_for(Reader.PACKAGE)
        self._returns_scalars_as_they_are = self._result.whole.returns_scalars_as_they_are

        self.typing_of_result = Typing.BUILTIN if self._result.whole.travels_by_pyros_rules else typing
        """How a client decodes the reply."""

    @property
    def takes_all_plain_data(self) -> bool:
        """Whether a server may skip serve() for a packed call. It must still dump each result that is not a scalar."""
        takes_all = all(hint.passing == BUILTIN for hint in self._parameters.by_name.values())
        is_plain = self._typing is Typing.IMPLICIT and not self._method.is_oneway
        return takes_all and is_plain and self._returns_scalars_as_they_are

    @property
    def dump_result(self) -> Callable[[object, int, bool], Any]:
        return self._result.dump

    def leaves_scalar_calls_alone(self, serializer_id: int) -> bool:
        """Report whether a client may make a call that has only built-in scalars as if there were no hints."""
        reads_all = all(each.reads_all_as_it_is for each in (self._result.whole, self._result.item))
        return reads_all and serializer_id != JSON and self._has_only_builtin_hints

    def kinds_if_unchanged(self, args: Sequence[Any], kwargs: Mapping[str, Any], serializer_id: int) -> Kinds | None:
        """Return the types within the arguments if one quick look shows that they need no dump_arguments()."""
        if not self._has_only_builtin_hints or serializer_id != SERPENT:
            return None
        kinds = kinds_in((*args, kwargs) if kwargs else args)
        return kinds if kinds and kinds <= BUILTIN else None

    def _result_for(self, reader: Reader) -> Result:
        if reader not in self._results:
            make = functools.partial(make_hint, self._typing, reader=reader)
            hint = self._method.hints.get("return", NO_HINT)
            self._results[reader] = Result(self._name, hint, self._method.is_generator, make)
        return self._results[reader]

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
            if self._checks_at_sender and not hint.reads_back:
                hint.load(dumped[-1])
            if found := hint.unset_fields(value):
                unset[place] = found
        if unset:
            annotations[_annotations.UNSET_FIELDS] = encode_unset(unset, len(args), list(kwargs))
        return split(dumped, kwargs)

    def load_result(self, data: object) -> Any:
        hint = self._result.whole
        return data if type(data) in hint.passing else hint.read(data, UNREADABLE_RESULT, Role.RESULT)

    def load_item(self, data: object) -> Any:
        return self._result.item.read(data, UNREADABLE_RESULT, Role.RESULT)

    def check_instances(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
        """Raise SerializeError if a caller has sent an instance for a parameter whose hint names no class."""
        pairings = self._parameters.pairings(len(args), kwargs)
        for place, data in enumerate((*args, *kwargs.values())):
            if all(each.hints[place].travels_by_pyros_rules for each in pairings):
                check_no_instances(data)

    def serve(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes | None, is_intercepted: bool, obj: object
    ) -> Any:
        """Run the member with converted arguments. Return its result in the form of ``Result.dump``."""
        member = functools.partial(self._accessor, obj) if self._accessor else getattr(obj, self._name)
        if notes is None and self._parameters.pass_as_they_are(args, kwargs):
            serializer_id, result = SERPENT, member(*args, **kwargs)  # Only a packed call comes without notes.
        else:
            serializer_id = current_context.serializer_id
            result = self._call_with_notes(member, args, kwargs, notes or Notes())
        if type(result) in SCALARS and self._returns_scalars_as_they_are:
            return result
        return self._result_for(self._reader(notes)).dump(result, serializer_id, is_intercepted)

    def _reader(self, notes: Notes | None) -> Reader:
        if notes is not None and notes.is_from_gateway_for(self._name):
            return Reader.HTTP
        is_for_package = not self._method.is_oneway and (notes is None or notes.is_from_package)
        return Reader.PACKAGE if is_for_package or self._typing is Typing.STRICT else Reader.OTHER

    def _call_with_notes(self, member: Any, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes) -> Any:
        if names := notes.empty_arguments(self._name):
            kwargs = self._parameters.with_empty_texts(len(args), kwargs, names)
        is_final = not notes.annotations and not kwargs and (not notes.has_texts or str not in map(type, args))
        if is_final and are_scalars(map(type, args)) and self._parameters.pass_as_they_are(args, kwargs):
            return member(*args)
        return self._call(member, args, kwargs, notes)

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


class Unservable(Signature):
    """The signature of a member whose hints cannot be served. The server refuses each use of it."""

    takes_all_plain_data = False

    def __init__(self, name: str, message: str) -> None:
        super().__init__(name, Method([], {}), Typing.IMPLICIT)
        self._message = message

    def serve(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes | None, is_intercepted: bool, obj: object
    ) -> Any:
        raise TypeError(self._message)


def convert_texts(name: str, parameters: Parameters, count: int, kwargs: Mapping[str, Any], notes: Notes) -> Any:
    """Return the keyword arguments of an untyped method, with only the gateway's strings converted by their hints."""
    texts = json.loads(notes.annotations.get(_annotations.TEXT_ARGUMENTS, b"[]"))
    given = {key: kwargs[key] for key in texts if key in kwargs}
    arguments = Arguments(name, (), given, notes)
    try:
        _, converted = arguments.load(parameters.hints(0, given))
    except InvalidArgument as error:
        raise arguments.refusal(error) from None
    return parameters.with_empty_texts(count, {**kwargs, **converted}, notes.empty_arguments(name))
