"""The first rule of typed calls: what a release has served or delivered rightly stays so."""

import contextlib
import dataclasses
import functools
import importlib.util
import itertools
import sys
import uuid
from collections import OrderedDict
from datetime import datetime
from decimal import Decimal

import generated_fields
import generated_oracles as oracles
import msgspec
import pydantic
import pyro_cluster
import pytest
from generated_hints import VIOLATION
from generated_runs import Comparison, assert_none, generate
from pyro_cluster._codec._hints import Hint
from released import COMMITS, RECORDED, python_path
from typed_service import TIMEOUT, service_class

pytestmark = pytest.mark.releases

each_release = pytest.mark.parametrize("release", RECORDED)


@functools.cache
def package_of(release):
    """Import a release under another name, so that it gets the very same classes and values as today's package."""
    name = f"pyro_cluster_{COMMITS[release]}"
    spec = importlib.util.spec_from_file_location(name, python_path(release) / "pyro_cluster/__init__.py")
    package = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(package)
    return package


class End:
    """A package's server and client, with a pair of methods for each hint that it serves."""

    def __init__(self, package, address, cases, stack):
        self.refusals, self.slot = {}, []
        methods = {}
        for number, (kind, _) in enumerate(cases):
            try:
                one = service_class(kind.hint, self.slot, package)
            except (TypeError, NotImplementedError) as error:
                self.refusals[number] = error
            else:
                methods |= {f"take{number}": one.take, f"give{number}": one.give}
        cls, self.name = package.typed(type("Generated", (), methods)), f"generated-{uuid.uuid4()}"
        cluster = stack.enter_context(package.connect(address, timeout=TIMEOUT))
        server = stack.enter_context(package.Server(self.name, cls(), cluster=cluster, drain_timeout=0))
        assert server.ready.wait(TIMEOUT)
        self._proxy_for = functools.cache(lambda name: cluster.proxy(name, cls))

    def send(self, server, number, value, is_argument):
        """Call the server of an end. Return what arrives, or the error."""
        if number in self.refusals:
            return self.refusals[number]
        proxy = self._proxy_for(server.name)
        server.slot[:] = [value]
        try:
            if not is_argument:
                return getattr(proxy, f"give{number}")()
            getattr(proxy, f"take{number}")(value)
            return server.slot.pop()
        except (TypeError, pyro_cluster.PyroError) as error:
            return error


def compare(cluster, release, cases, judge):
    """Send each value through both packages. ``judge`` says whether today's outcome is as good as the release's."""
    faults, delivered = [], 0
    with contextlib.ExitStack() as stack:
        today = End(pyro_cluster, cluster.address, cases, stack)
        earlier = End(package_of(release), cluster.address, cases, stack)
        for number in today.refusals.keys() - earlier.refusals.keys():
            faults.append(f"{release} serves {cases[number][0].text}: {today.refusals[number]}")
        pairs = {"today": (today, today), "its client": (earlier, today), "its server": (today, earlier)}

        for number, (kind, values) in enumerate(cases):
            for value, is_argument in itertools.product(values, (True, False)):
                then = earlier.send(earlier, number, value, is_argument)
                if isinstance(then, Exception) or number in today.refusals:
                    continue
                delivered += 1
                same = Comparison(with_unset=is_argument, has_union=kind.has_union).same
                for name, (client, server) in pairs.items():
                    now = client.send(server, number, value, is_argument)
                    if not judge(release, same, value, then, now):
                        way = "argument" if is_argument else "result"
                        faults.append(f"{kind.text} as {way}: {release} gives {then!r}, and {name} {now!r}")
    assert_none(faults)
    assert delivered > len(cases) // 2


def is_still_right(release, same, sent, then, now):
    was_right = str(VIOLATION) not in repr(sent) and same(sent, then)
    return not was_right or (not isinstance(now, Exception) and same(sent, now))


@each_release
def test_generated_values_still_arrive(shared_cluster, release):
    compare(shared_cluster, release, generate(), is_still_right)


@each_release
def test_fields_with_marks_are_still_served(shared_cluster, release):
    compare(shared_cluster, release, generated_fields.marked_fields(), is_still_right)


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")  # release 0.4 causes them
@each_release
def test_unset_defaults_arrive_as_release_04_has_converted_them(shared_cluster, release):
    def is_as_before(release, same, sent, then, now):
        if isinstance(now, Exception):
            return False
        return release != "0.4" or same(then, now)

    compare(shared_cluster, release, generated_fields.unset_defaults(), is_as_before)


@pytest.mark.filterwarnings("ignore:.* arrives with another value")  # Each package has its own class of warning.
@pytest.mark.parametrize("release", RECORDED[1:])  # 0.4 ignores marks outside models
def test_what_pydantic_converts_or_masks_arrives_as_before(shared_cluster, release):
    def is_as_before(release, same, sent, then, now):
        return repr(then) == repr(now)

    tables = oracles.HINTS_OF_PYDANTIC + oracles.LOOSE_RESULTS + oracles.MASKED_FOR_JSON
    cases = oracles.placed(tables + oracles.CHANGED_BY_CODE + oracles.KEPT_BY_CODE, oracles.PLACES_OF_RESULTS)
    compare(shared_cluster, release, cases, is_as_before)


@pytest.mark.parametrize("release", ["0.4", "0.5"])
def test_releases_ignore_the_note_of_a_field_that_is_set_to_its_default(shared_cluster, release):
    order = pydantic.create_model("Order", note=(str, ""), count=(int, 1), __config__={"extra": "forbid"})
    compare(
        shared_cluster, release, oracles.placed([(order, [order(note=""), order(note="", count=1)])]), is_still_right
    )


class Paid(msgspec.Struct, tag=True):
    amount: float


class Refund(Paid):
    reason: str = ""


def nestings(hint, values):
    """Yield the hints that have this one within them, each with right and wrong containers of the values."""
    box = dataclasses.make_dataclass("Box", [("name", str), ("item", hint)])
    subclass = type("Subclass", (box,), {})
    right = values[0]
    yield box, [*(box("a", each) for each in values), subclass("a", right), box(Paid(1), right), box.__new__(box)]
    yield list[hint], [*([right, each] for each in values), [], (right,)]
    yield dict[str, hint], [*({"a": right, "b": each} for each in values), {}, {(1,): right}, OrderedDict(a=right)]
    yield hint | None, [*values, None]


def test_the_same_values_skip_the_shapes_as_in_release_0_6():
    """Nothing is cut from a value that travels in one pass, and its sender refuses nothing."""

    def packed(hint, value, is_result):
        found = hint.pack(value, is_result)
        return found and (found.data, found.fingerprint)

    released_hint = importlib.import_module(package_of("0.6").__name__ + "._codec._hints").Hint
    leaves = [1, 1.5, "a", b"a", Decimal(1), datetime.fromisoformat("2020-01-02"), Paid(1), Refund(1)]
    others = [*leaves, None, True, [1], {"amount": 1}, Paid(Paid(1)), object()]
    cases = [(type(right), [right, *others]) for right in leaves]
    cases += [(hint, [1, *others]) for hint in (int | str, int | Paid | Refund)]

    outcomes = set()
    for _ in range(2):
        cases = [nested for case in cases for nested in nestings(*case)]
        for hint, values in cases:
            today, released = Hint(hint, "value"), released_hint(hint, "value")
            for value, is_result in itertools.product(values, (False, True)):
                wanted = packed(released, value, is_result)
                assert packed(today, value, is_result) == wanted, (hint, value, is_result)
                outcomes.add(bool(wanted))
    assert outcomes == {False, True}
