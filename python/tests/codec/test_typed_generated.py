"""A generated value arrives equal and with its class, or somebody gets an error that names its path.

Every hint that pydantic takes is served, and none of these values is reported as changed. test_typed_oracles.py has the
values that pydantic converts.

PCLUSTER_TEST_HINTS sets the number of hints, and PCLUSTER_TEST_SEED their seed.
"""

import dataclasses
import functools
import random
import types
import uuid

import pydantic
import pyro_cluster as pc
import pytest
from generated_hints import VIOLATION
from generated_runs import SEED, Comparison, assert_none, fields_of, generate, spelling
from typed_service import TIMEOUT, service_class

SECRET = "not-in-the-hint"


def widened(value, choose):
    """Replace each record by an object of another class that has a secret too, as a row of a database would."""
    if type(value) in (list, tuple):
        return type(value)(widened(item, choose) for item in value)
    if type(value) is dict:
        return {key: widened(item, choose) for key, item in value.items()}
    fields = None if isinstance(value, tuple | pydantic.RootModel) else fields_of(value)
    if not fields:
        return value
    fields = {name: widened(item, choose) for name, item in fields.items()} | {"password": SECRET}
    return choose([as_object, as_dataclass, as_table])(fields, type(value))


def as_object(fields, hinted):
    """It has a field under its alias, and something else under its name."""
    aliases = {name: field.alias for name, field in getattr(hinted, "model_fields", {}).items() if field.alias}
    decoys = dict.fromkeys(aliases, SECRET)
    return types.SimpleNamespace(**{aliases.get(name, name): item for name, item in fields.items()}, **decoys)


def as_dataclass(fields, hinted):
    return dataclasses.make_dataclass("Row", fields)(**fields)


class Table(pydantic.BaseModel):
    password: str


def as_table(fields, hinted):
    """It holds values that are not its fields, as SQLModel does with the relationships that it has loaded."""
    row = Table(password=SECRET)
    vars(row).update(fields)
    return row


def supplying(method):
    def run(self, args):
        return method(self, "tenant", *args)

    @functools.wraps(method)
    def wrapper(self, *args):
        return run(self, args)

    return wrapper


class Checking:
    """A decorator that is a proxy of its function, as those of wrapt are. It notes that it has run."""

    def __init__(self, function, slot):
        vars(self).update(__wrapped__=function, slot=slot)

    __class__ = property(lambda self: self.__wrapped__.__class__)

    def __getattr__(self, name):
        return getattr(self.__wrapped__, name)

    def __get__(self, instance, owner):
        return Checking(self.__wrapped__.__get__(instance, owner), self.slot)

    def __call__(self, *args):
        self.__wrapped__(*args)
        self.slot[:] = [("checked", *self.slot)]


def decorated_methods(hint, slot):
    def supplied(self, tenant: str, value: hint, note: str = "") -> None:
        slot.append(value)

    def checked(self, value: hint, note: str = "") -> None:
        slot.append(value)

    return {"supplied": supplying(supplied), "checked": Checking(checked, slot)}


def is_known_to_pydantic(kind):
    try:
        pydantic.TypeAdapter(kind.hint)
    except pydantic.PydanticUserError:
        return False
    return "Meta(" not in kind.text  # it would ignore that constraint


class World:
    """One server with a pair of methods for each generated hint, and the faults that were seen."""

    def __init__(self):
        self.slot, self.refused_hints, self.cases = [], [], []
        methods = {}
        for number, (kind, values) in enumerate(generate()):
            try:
                one = service_class(kind.hint, self.slot)
            except TypeError as error:
                is_allowed = kind.has_union and "differ on the wire" in str(error) and not is_known_to_pydantic(kind)
                if not is_allowed:
                    self.refused_hints.append(f"{kind.text}: {error}")
                continue
            methods |= {f"take{number}": one.take, f"give{number}": one.give}
            methods |= {f"{name}{number}": each for name, each in decorated_methods(kind.hint, self.slot).items()}
            self.cases += [(number, kind, value) for value in values]
        self.cls = pc.typed(type("Generated", (), methods))
        self.name = f"generated-{uuid.uuid4()}"

    def check(self, send, path, with_unset=False, may_refuse=False):
        """Send each value, and assert one of the two allowed outcomes."""
        faults, delivered = [], 0
        for number, kind, value in self.cases:
            if may_refuse and kind.needs_class:
                continue
            self.slot.clear()
            violates = str(VIOLATION) in repr(value)
            try:
                got = send(number, kind, value)
            except (TypeError, pc.PyroError) as error:
                has_reason = violates or kind.has_union or may_refuse
                shows_the_value = str(VIOLATION) in str(getattr(error, "errors", ""))
                is_clear = path in str(error) and not shows_the_value
                fault = None if has_reason and is_clear and not self.slot else f"raised {error!r}"
            else:
                # A union may take an invalid value as another alternative, which pydantic converts it to.
                is_right = kind.has_union if violates else Comparison(with_unset, kind.has_union).same(value, got)
                fault = None if is_right else f"arrived as {got!r}"
                delivered += 1
            if fault:
                faults.append(f"{kind.text}: {value!r} {fault}")
        assert_none(faults)
        assert delivered > len(self.cases) // 4


@pytest.fixture(scope="module")
def world(shared_cluster):
    world = World()
    with (
        pc.connect(shared_cluster.address, timeout=TIMEOUT) as world.cluster,
        pc.Server(world.name, world.cls(), cluster=world.cluster) as server,
    ):
        assert server.ready.wait(TIMEOUT)
        yield world


def hints_are_accepted(world):
    assert_none(world.refused_hints)


def arguments(world, serializer):
    proxy = world.cluster.proxy(world.name, world.cls, serializer=serializer)

    def send(number, kind, value):
        getattr(proxy, f"take{number}")(value)
        return world.slot.pop()

    world.check(send, "value", with_unset=True)


def arguments_under_decorators(world):
    proxy = world.cluster.proxy(world.name, world.cls)

    def send_past_a_supplied_one(number, kind, value):
        getattr(proxy, f"supplied{number}")(value)
        return world.slot.pop()

    def send_past_a_check(number, kind, value):
        getattr(proxy, f"checked{number}")(value)
        mark, got = world.slot.pop()
        assert mark == "checked"
        return got

    world.check(send_past_a_supplied_one, "", with_unset=True)
    world.check(send_past_a_check, "value", with_unset=True)


def results(world, serializer):
    proxy = world.cluster.proxy(world.name, world.cls, serializer=serializer)

    def send(number, kind, value):
        world.slot.append(value)
        return getattr(proxy, f"give{number}")()

    world.check(send, "result")


def arguments_without_a_class(world):
    proxy = world.cluster.proxy(world.name)

    def send(number, kind, value):
        getattr(proxy, f"take{number}")(value)
        return world.slot.pop()

    # Such a proxy has no hints to convert by, so it cannot send everything.
    world.check(send, "argument", with_unset=True, may_refuse=True)


def plain_results_sent_back(world):
    proxy = world.cluster.proxy(world.name)

    def send(number, kind, value):
        world.slot.append(value)
        getattr(proxy, f"take{number}")(getattr(proxy, f"give{number}")())
        return world.slot.pop()

    world.check(send, "")


def results_of_other_classes(world):
    proxy, faults, choose = world.cluster.proxy(world.name), [], random.Random(SEED).choice
    for number, kind, value in world.cases:
        if kind.has_union or kind.needs_class:
            continue
        world.slot[:] = [widened(value, choose), value]
        want = getattr(proxy, f"give{number}")()
        try:
            got = getattr(proxy, f"give{number}")()
        except pc.PyroError as error:
            got = error
        has_own_order = "set[" in kind.text or "by set" in kind.text  # a copy of a set may have another
        if spelling(got) != spelling(want) if has_own_order else got != want:
            faults.append(f"{kind.text}: {value!r} gave {got!r}")
    assert_none(faults)


def events(world):
    def send(number, kind, value):
        with world.cluster.subscribe(topic := f"{world.name}.{uuid.uuid4()}", type=kind.hint) as subscription:
            world.cluster.broadcast(topic, value, type=kind.hint)
            return subscription.get(TIMEOUT).data

    world.check(send, "data")


@pytest.mark.long
def test_generated_values(world):
    """This is one test, so that the workers of pytest do not each generate the hints."""
    checks = [(hints_are_accepted,), (arguments_without_a_class,), (plain_results_sent_back,)]
    checks += [(arguments_under_decorators,), (results_of_other_classes,), (events,)]
    for serializer in "serpent", "json", "msgpack", "marshal":
        checks += [(arguments, serializer), (results, serializer)]

    failures = []
    for check, *options in checks:
        try:
            check(world, *options)
        except Exception as error:  # noqa: BLE001 - the other checks still run
            failures.append(f"{check.__name__}{options or ''}: {type(error).__name__}: {error}")
    if failures:
        pytest.fail("\n\n".join(failures), pytrace=False)
