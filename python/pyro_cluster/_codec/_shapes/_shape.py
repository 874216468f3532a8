"""What all shapes have in common."""

from __future__ import annotations

import enum
import functools
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from .._notes import Notes
from ._plain import SCALARS, path_of_unsendable, plain, record_classes

type Step = Any
"""The name of a field, an index or a key. It is None where a shape only passes its value on, as a union does."""

type Part = tuple[Step, Shape, Any]
type Convert = Callable[[Step, Shape, Any], Any]

type Fits = dict[tuple[int, int], int | None]
"""The results of fit() so far, by the identities of a union and its data.

Without them, each alternative of a recursive union would look at all that is below it again, in exponential time.
"""

_WIRE_NAMES = {dict: "object", list: "array", tuple: "array", set: "array", type(None): "null"}


MAX_FAULTS = 1000


class Mismatch(Exception):
    """A value does not fit its shape. Each shape above the place prepends its step to the path.

    ``reason`` never quotes the value. ``message`` says the same, and may quote it.
    """

    def __init__(self, reason: str, path: str = "", message: str = "") -> None:
        super().__init__(message or reason)
        self.reason = reason
        self.path = path
        self.others: list[Mismatch] = []
        """The further faults of the same value."""

    def below(self, step: str) -> Mismatch:
        for each in self, *self.others:
            each.path = step + each.path
        return self


class Renamed(Mismatch):
    """A record has a field that its receiver does not know, and lacks one that it knows."""


def gather(first: Mismatch | None, fault: Mismatch) -> Mismatch:
    """Add a fault to those found so far, and raise them once there are enough."""
    if first is None:
        return fault
    first.others += [fault, *fault.others]
    if len(first.others) >= MAX_FAULTS:
        raise first
    return first


def unexpected(wanted: str, data: object) -> Mismatch:
    """Return the error for data of the wrong type, in the words that msgspec uses for the leaves."""
    return Mismatch(f"Expected `{wanted}`, got `{_WIRE_NAMES.get(type(data), type(data).__name__)}`")


class ModelDumper(Protocol):
    """Dumps the models within a value. Any shape may meet one, whatever its hint says."""

    def convert(self, value: Any) -> Any:
        """Convert a model, or another value that msgspec does not know."""

    def convert_for_json(self, value: Any) -> Any:
        """Like convert, but mark the bytes within a model."""

    def is_root_model(self, cls: Any) -> bool:
        """Report whether a class is a model that only wraps one value."""

    def root_of(self, model: Any, is_read_by_serializer: bool) -> tuple[Any, bool]:
        """Return the content of a root model, and whether that is dumped already."""

    def is_pydantic_class(self, cls: Any) -> bool:
        """Report whether own_dump takes the instances of a class."""

    def own_dump(self, model: Any, wanted: Mapping[str, Shape]) -> tuple[dict[str, Any], Collection[str]]:
        """Return the wanted fields that a model must dump itself, and the names of those that it hides."""


class Role(enum.Enum):
    """What a value is in its message."""

    ARGUMENT = enum.auto()
    """Only an argument says which fields of its models are unset."""
    RESULT = enum.auto()
    """A result loses its unhinted fields, is coerced as laxly as in FastAPI, and may have a newer version's fields."""
    EVENT = enum.auto()
    """Neither applies to an event, or to the attributes of an exception."""


@dataclass(frozen=True)
class Writing:
    """How values are dumped."""

    models: ModelDumper
    for_json: bool = False
    drops_unhinted_fields: bool = False
    """Whether a dict or an object of another class is cut down to the fields of the hinted record."""
    is_result: bool = False
    """Whether such a value is converted to its hinted model, and the excluded fields of plain records are left out."""
    is_serialized: bool = False
    """Whether pydantic has dumped the value already, so that its serializers must not run again."""
    converts_numbers: bool = False
    """Whether a Decimal becomes the float or the int that its hint names."""
    collected: dict[int, tuple[object, list[Any]]] | None = None
    """Each lazy result that has been used up, and its items, by its id(). A union or a comparison needs them again."""
    converted: dict[tuple[int, type], tuple[object, Any]] | None = None
    """Each result that has been converted, and the model that it has become, by its id() and the model's class."""


@dataclass
class Reading:
    """How data is loaded."""

    notes: Notes = field(default_factory=Notes)
    role: Role = Role.ARGUMENT
    coerce: Callable[[type, object], Any] | None = None
    """Converts a leaf of a result that msgspec has refused to the given class. It raises TypeError or ValueError."""
    is_trial: bool = False
    """Whether this is a trial load, by which the sender checks how its value would arrive."""
    is_lenient: bool = False
    """Whether the data is for a class without a decorator."""

    def lets_pass(self, data: object) -> bool:
        """Report whether data passes for any built-in scalar. A text does not, since it may stand for a Decimal."""
        return self.is_lenient and type(data) in SCALARS and type(data) is not str


class Shape:
    """The base class is the shape of ``Any``: its values are converted by the sender, and stay plain data."""

    wire: tuple[type, ...] = (object,)
    """The types of the plain data that it writes."""
    is_record = False
    is_model = False
    is_validated = False
    """Whether pydantic loads it."""
    is_table = False
    """Whether it is a table of SQLModel, which is not validated as a part of another value."""
    is_root = False
    """Whether it is a RootModel."""
    is_path = False
    """Whether it is a path that a receiver may split only at slashes."""
    reads_input = False
    """Whether a custom validator gets its data before pydantic does."""
    is_opaque = False
    """Whether a pydantic serializer or a custom one chooses its form on the wire."""
    runs_code = False
    """Whether it has a custom serializer or validator."""
    has_validator = False
    """Whether its marks, or a class that is no record, bring a custom validator."""
    validates_results = False
    """Whether it runs validators when it dumps a result, because they are outside a model."""
    has_hook = False
    """Whether it is a class whose own code, such as ``__post_init__``, runs again when a receiver makes an instance."""
    has_own_dump = False
    """Whether it is a model that a custom serializer writes as a whole."""
    masks_for_json = False
    """Whether it has a secret, or a custom serializer that is meant for JSON."""
    is_ambiguous = False
    """Whether it is a union in which one alternative may take the data of another."""

    @property
    def children(self) -> Sequence[Shape]:
        return ()

    def dump(self, value: Any, writing: Writing) -> Any:
        """Return the plain data of a value. Whether that is valid is for the receiver to say."""
        if type(value) in SCALARS:
            return value
        models = writing.models
        try:
            return plain(value, models.convert_for_json if writing.for_json else models.convert)
        except (TypeError, ValueError) as error:
            path = path_of_unsendable(value, functools.partial(plain, convert=models.convert))
            raise Mismatch(str(error), path) from None

    def load(self, data: Any, reading: Reading) -> Any:
        return data

    def dump_all(self, values: Collection[Any], writing: Writing) -> list[Any]:
        """Dump the items of a sequence. A shape overrides this and load_all if it is faster with many at once."""
        dumped: list[Any] = []
        try:
            for value in values:
                dumped.append(self.dump(value, writing))
        except Mismatch as error:
            raise error.below(f"[{len(dumped)}]") from None
        return dumped

    def load_all(self, items: Collection[Any], reading: Reading) -> list[Any]:
        loaded, faults = [], None
        for index, item in enumerate(items):
            try:
                loaded.append(self.load(item, reading))
            except Mismatch as error:
                faults = gather(faults, error.below(f"[{index}]"))
        if faults:
            raise faults
        return loaded

    def holds(self, value: object) -> bool:
        """Report whether a value is of this shape. A union chooses its alternative by that."""
        return True

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        """Return how well the data matches, more being better, or None if it cannot be of this shape."""
        return 0

    def parts(self, value: Any) -> Iterator[Part]:
        """Yield the direct children of a value, or nothing if the value does not have this shape's form."""
        return iter(())

    def map(self, data: Any, convert: Convert) -> Any:
        """Convert the direct children of plain data. If nothing changes, the result is the same object."""
        return data

    def spell(self, step: Step) -> str:
        """Format a step for the path in an error message."""
        return "" if step is None else f"[{step!r}]"

    def key_of(self, step: Step) -> Step:
        """Return the key of a step in the annotation of unset fields."""
        return step

    def data_parts(self, data: Any) -> list[Part]:
        found: list[Part] = []

        def collect(step: Step, shape: Shape, item: Any) -> Any:
            found.append((step, shape, item))
            return item

        self.map(data, collect)
        return found

    def _fit_of_parts(self, data: Any, known: Fits | None) -> int | None:
        total = 1
        for _, shape, item in self.data_parts(data):
            fit = shape.fit(item, known)
            if fit is None:
                return None
            total += fit
        return total

    def _dump_other_type(self, value: object, writing: Writing) -> Any:
        """Dump a value that does not match its hint.

        Raise Mismatch if it is a result whose undeclared fields cannot be filtered out.
        """
        if writing.models.is_root_model(type(value)):
            root, is_dumped = writing.models.root_of(value, self.has_serializers)
            return self.dump(root, replace(writing, is_serialized=True) if is_dumped else writing)
        if writing.drops_unhinted_fields and (
            record_classes(value) or (self.has_records and type(value) not in SCALARS)
        ):
            raise Mismatch(f"a {type(value).__qualname__} does not have the form of its hint")
        return Shape.dump(self, value, writing)

    @functools.cached_property
    def reachable(self) -> list[Shape]:
        """This shape and all below it. Like the properties that follow, it needs the finished tree."""
        return self.reachable_until(lambda _: False)

    def reachable_until(self, is_end: Callable[[Shape], bool]) -> list[Shape]:
        """Like ``reachable``, but without the children of the shapes for which ``is_end`` holds."""
        found: dict[int, Shape] = {}
        pending = [self]
        while pending:
            shape = pending.pop()
            if id(shape) not in found:
                found[id(shape)] = shape
                pending += () if is_end(shape) else shape.children
        return list(found.values())

    @functools.cached_property
    def has_records(self) -> bool:
        return any(shape.is_record for shape in self.reachable)

    @functools.cached_property
    def has_paths(self) -> bool:
        return any(shape.is_path for shape in self.reachable)

    @functools.cached_property
    def has_any(self) -> bool:
        """Whether this shape or a nested shape accepts values of any type."""
        return any(shape.takes_any for shape in self.reachable)

    @property
    def takes_any(self) -> bool:
        return type(self) is Shape

    @functools.cached_property
    def has_models(self) -> bool:
        return any(shape.is_model for shape in self.reachable)

    @functools.cached_property
    def keeps_scalars(self) -> bool:
        """Whether a scalar is its own plain data, since neither a serializer nor a RootModel gets it."""
        return not any(shape.is_opaque or shape.is_root for shape in self.reachable)

    @functools.cached_property
    def may_have_unset_fields(self) -> bool:
        models = [shape for shape in self.reachable if shape.is_model]
        return any(not field.is_required for model in models for field in getattr(model, "fields", ()))

    @functools.cached_property
    def has_validated(self) -> bool:
        return any(shape.is_validated for shape in self.reachable)

    @functools.cached_property
    def has_serializers(self) -> bool:
        return any(shape.is_opaque for shape in self.reachable)

    @functools.cached_property
    def has_code(self) -> bool:
        return any(shape.runs_code for shape in self.reachable)

    @functools.cached_property
    def has_result_validators(self) -> bool:
        return any(shape.validates_results for shape in self.reachable)

    @functools.cached_property
    def has_hooks(self) -> bool:
        return any(shape.has_hook for shape in self.reachable)

    @functools.cached_property
    def may_change(self) -> bool:
        """Whether application code may change a value on its way, so that its sender has to read it back."""
        return self.has_code or self.has_hooks

    @functools.cached_property
    def has_custom_dumps(self) -> bool:
        """Whether application code may write two different values as the same data."""
        return any(shape.has_own_dump or (shape.is_opaque and shape.has_code) for shape in self.reachable)

    @functools.cached_property
    def needs_trial_validation(self) -> bool:
        return any(shape.is_ambiguous for shape in self.reachable)

    @functools.cached_property
    def needs_preparation(self) -> bool:
        """Whether the received data may need changes before pydantic validates it."""
        return any(shape.is_record or shape.is_root or shape.is_ambiguous for shape in self.reachable)


class Wrapper(Shape):
    """Delegates to another shape. A bare Wrapper is the placeholder for a recursive alias that is being resolved."""

    inner: Shape = Shape()

    @property
    def wire(self) -> tuple[type, ...]:  # type: ignore[override]
        return self.inner.wire

    @property
    def children(self) -> Sequence[Shape]:
        return (self.inner,)

    def dump(self, value: Any, writing: Writing) -> Any:
        return self.inner.dump(value, writing)

    def load(self, data: Any, reading: Reading) -> Any:
        return self.inner.load(data, reading)

    def holds(self, value: object) -> bool:
        return self.inner.holds(value)

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        return self.inner.fit(data, known)

    def parts(self, value: Any) -> Iterator[Part]:
        yield None, self.inner, value

    def map(self, data: Any, convert: Convert) -> Any:
        return convert(None, self.inner, data)


class Instance(Shape):
    """A class whose structure only pydantic knows."""

    def __init__(self, cls: Any) -> None:
        self.cls = cls

    def holds(self, value: object) -> bool:
        try:
            return isinstance(value, self.cls)
        except TypeError:  # cls is a Protocol, or is not a class.
            return False


def unwrapped(shape: Shape) -> Shape:
    while isinstance(shape, Wrapper):
        shape = shape.inner
    return shape
