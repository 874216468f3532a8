"""The third rule of test_typed_generated.py: what a release has served or delivered rightly stays so."""

import contextlib
import functools
import importlib.util
import sys
import uuid

import generated_fields
import pyro_cluster
import pytest
from generated_hints import VIOLATION
from released import python_path
from test_typed_generated import Comparison, assert_none, generate
from typed_service import TIMEOUT, service_class

pytestmark = pytest.mark.releases

RELEASES = {"0.4": "6e1f8536", "0.5": "aae3759f"}


@functools.cache
def package_of(commit):
    """Import a release under another name, so that it gets the very same classes and values as today's package."""
    name = f"pyro_cluster_{commit}"
    spec = importlib.util.spec_from_file_location(name, python_path(commit) / "pyro_cluster/__init__.py")
    package = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(package)
    return package


class Calls:
    """A server and a proxy of one package, with a pair of methods for each hint that it serves."""

    def __init__(self, package, address, cases, stack):
        self.refusals, self._slot, self._package = {}, [], package
        methods = {}
        for number, (kind, _) in enumerate(cases):
            try:
                one = service_class(kind.hint, self._slot, package)
            except (TypeError, NotImplementedError) as error:
                self.refusals[number] = error
            else:
                methods |= {f"take{number}": one.take, f"give{number}": one.give}
        cls, name = package.typed(type("Generated", (), methods)), f"generated-{uuid.uuid4()}"
        cluster = stack.enter_context(package.connect(address, timeout=TIMEOUT))
        server = stack.enter_context(package.Server(name, cls(), cluster=cluster, drain_timeout=0))
        assert server.ready.wait(TIMEOUT)
        self._proxy = cluster.proxy(name, cls)

    def send(self, number, value, is_argument):
        """Return what arrives, or the error."""
        if number in self.refusals:
            return self.refusals[number]
        self._slot[:] = [value]
        try:
            if not is_argument:
                return getattr(self._proxy, f"give{number}")()
            getattr(self._proxy, f"take{number}")(value)
            return self._slot.pop()
        except (TypeError, self._package.PyroError) as error:
            return error


def compare(cluster, cases, judge):
    """Send each value through all packages. ``judge`` says whether today's outcome is as good as a release's."""
    faults, delivered = [], dict.fromkeys(RELEASES, 0)
    with contextlib.ExitStack() as stack:
        today = Calls(pyro_cluster, cluster.address, cases, stack)
        for release, commit in RELEASES.items():
            earlier = Calls(package_of(commit), cluster.address, cases, stack)
            for number in today.refusals.keys() - earlier.refusals.keys():
                faults.append(f"{release} serves {cases[number][0].text}: {today.refusals[number]}")

            for number, (kind, values) in enumerate(cases):
                for value, is_argument in ((value, way) for value in values for way in (True, False)):
                    then = earlier.send(number, value, is_argument)
                    if isinstance(then, Exception) or number in today.refusals:
                        continue
                    delivered[release] += 1
                    now = today.send(number, value, is_argument)
                    same = Comparison(with_unset=is_argument, has_union=kind.has_union).same
                    if not judge(release, same, value, then, now):
                        way = "argument" if is_argument else "result"
                        faults.append(f"{kind.text} as {way}: {release} gives {then!r}, and today {now!r}")
    assert_none(faults)
    assert min(delivered.values()) > len(cases) // 2


def is_still_right(release, same, sent, then, now):
    was_right = str(VIOLATION) not in repr(sent) and same(sent, then)
    return not was_right or (not isinstance(now, Exception) and same(sent, now))


def test_generated_values_still_arrive(shared_cluster):
    compare(shared_cluster, generate(), is_still_right)


def test_fields_with_marks_are_still_served(shared_cluster):
    compare(shared_cluster, generated_fields.marked_fields(), is_still_right)


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")  # release 0.4 causes them
def test_unset_defaults_arrive_as_release_04_has_converted_them(shared_cluster):
    def is_as_before(release, same, sent, then, now):
        if isinstance(now, Exception):
            return False
        return release != "0.4" or same(then, now)

    compare(shared_cluster, generated_fields.unset_defaults(), is_as_before)
