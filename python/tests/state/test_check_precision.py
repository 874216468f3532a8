"""Each check refuses only the class that is at fault, excuses no other, and does little work for a correct program."""

from unittest import mock

import pyro_cluster as pc
import pytest
from deployments import Deployment
from object_lives import count_loads, other_checksums
from pyro_cluster._state._checking import _arrays
from pyro_cluster._state._storing import _graph
from pyro_cluster._state._upgrading import _dropped, _write_check


@pytest.fixture(params=["dict", "table"])
def mapping(request):
    return request.param


ADD = "shop.accounts[0] = Account(5)"
ACCOUNT = "@dataclass\nclass Account:\n    value: object\n"
FROZEN = ACCOUNT.replace("@dataclass", "@dataclass(frozen=True)")


def setstate(statement="pass"):
    return f"    def __setstate__(self, state):\n        {statement}\n        vars(self).update(state)\n"


def spy(module, name):
    return mock.patch.object(module, name, wraps=getattr(module, name))


def test_new_cache_with_a_default_is_no_lost_default():
    source = ACCOUNT + "    total: int = field(default=0, init=False)\n" + setstate("state.pop('total', None)")
    state = Deployment(source, "table", Deployment(ACCOUNT, "table").write(ADD)).write()
    Deployment(source, "table", state)
    with other_checksums():
        Deployment(source, "table", state)


PRUNES = """
@dataclass({})
class Hold:
    number: int
    owner: object = field(compare=False)
class Owner:
    def __init__(self):
        self.holds, self.account = set(Hold(number, self) for number in range(3)), Account(5)
""" + setstate("state['holds'] -= set(hold for hold in state['holds'] if hold.number)")


@pytest.mark.parametrize("options", ["eq=False", "frozen=True"])
def test_setstate_may_prune_a_set_in_a_cycle(mapping, options):
    server = Deployment(FROZEN + PRUNES.format(options), mapping)
    server.write("shop.accounts[0] = Owner()")
    assert not server.notes


LINKED = """
from collections import OrderedDict, defaultdict
@dataclass(frozen=True)
class Account:
    value: int = 0
    links: object = field(default=None, compare=False)
def linked(count, container):
    accounts = [Account(number + 1, container()) for number in range(count)]
    for account in accounts:
        account.links.update({other: 1 for other in accounts if other is not account})
    return accounts
"""


@pytest.mark.parametrize("container", ["dict", "defaultdict", "OrderedDict"])
def test_dict_that_would_lose_keys_fails_the_write(mapping, container):
    with pytest.raises(pc.PyroError, match="Account records loses members"):
        Deployment(LINKED, mapping).write(f"shop.accounts[0] = linked(4, {container})")


@pytest.mark.parametrize("container", ["set", "dict"])
def test_member_that_a_lookup_would_miss_gets_a_note(mapping, container):
    server = Deployment(LINKED, mapping)
    server.write(f"shop.accounts[0] = linked(2, {container})")
    assert "does not find its members" in server.notes


WRAPPER = """
class Wrapper:
    def __reduce__(self):
        return dict, ([(Account(1), 1)],)
"""


SIZED_WRAPPER = """
class Index:
    def __init__(self, entries): self.entries = entries
    def __len__(self): return len(self.entries)
    def __reduce__(self): return dict, (), None, None, iter(self.entries.items())
@dataclass(unsafe_hash=True)
class Account:
    name: str = ""
    peers: object = field(default=None, compare=False)
"""


def test_wrapper_with_a_size_may_lose_no_member():
    cycle = "a, b = Account('a'), Account('b'); a.peers = b; b.peers = Index({a: 1, b: 2}); shop.accounts[0] = a"
    with pytest.raises(pc.PyroError, match="Account records loses members"):
        Deployment("from dataclasses import field" + SIZED_WRAPPER, "dict").write(cycle)


def test_wrapper_may_be_saved_as_a_dict_with_records_as_keys(mapping):
    state = Deployment(FROZEN + WRAPPER, mapping).write("shop.accounts[0] = Wrapper()")
    assert Deployment(FROZEN + WRAPPER, mapping, state).read("shop.accounts[0] == {Account(1): 1}")


def test_field_may_be_called_model_config(mapping):
    source = ACCOUNT + "    model_config: object = None\n    def __hash__(self):\n        return self.value\n"
    Deployment(source, mapping).write(ADD)


@pytest.mark.parametrize("writer", ["this release", "0.7"])
@pytest.mark.parametrize("credits", [(0, 70), (70, 0)])
def test_record_that_drops_an_attribute_excuses_no_other(mapping, credits, writer, monkeypatch):
    plain = "class Account:\n    def __init__(self, credit):\n        self.value, self.credit = 1, credit\n"
    source = plain + setstate("state.get('credit') or state.pop('credit', None)")
    with monkeypatch.context() as release:
        if writer == "0.7":
            release.setattr(_dropped.DroppedAttributes, "of", lambda self, cls: None)
        server = Deployment(source, mapping)
        for credit in credits:
            state = server.write(f"shop.accounts[{credit}] = Account({credit})")
    state = Deployment(source, mapping, state).write()
    with pytest.raises(ValueError, match="loses its stored credit"):
        Deployment(plain + setstate("state.pop('credit', None)"), mapping, state)


def test_new_code_after_the_rollback_of_a_default_is_refused():
    first = ACCOUNT + setstate()
    state = Deployment(first, "table").write(ADD)
    for source in first + "    bonus: int = 7\n", first:
        state = Deployment(source, "table", state).write()
    assert not Deployment(first, "table", state).notes
    folding = ACCOUNT + setstate("state['value'] += state.pop('bonus', 0)")
    with pytest.raises(ValueError, match="Account.bonus only as a default"):
        Deployment(folding, "table", state)


@pytest.mark.parametrize("hook", ["", setstate("state['loads'] += 1")], ids=["stable", "unstable"])
def test_tolerated_class_hides_no_conversion_of_the_class_around_it(hook):
    def deploy(addition, state=b""):
        source = "@dataclass\nclass Stamp:\n    loads: int\n" + hook + ACCOUNT + addition
        return Deployment(source, "table", state, tolerate="[Stamp]")

    converts = "    cents: int\n" + setstate("state.setdefault('cents', {})")
    state = deploy("").write("shop.accounts[0] = Account(Stamp(0))")
    state = deploy(converts.format(100), state).write()
    with other_checksums():
        deploy(converts.format(100), state)
    with pytest.raises(ValueError, match="still need the previous __setstate__ of Account"):
        deploy(converts.format(1), state)


SHOP = "class Shop:\n    def __init__(self, mapping):\n        self.accounts = mapping()\n"


def test_instability_is_recorded_although_the_pickle_stays_the_same():
    source = SHOP + setstate("for key in list(state['accounts']): state['accounts'][key] += 1")
    state = Deployment(source, "table").write("shop.accounts[0] = 0")
    state = Deployment(source, "table", state).write()
    with other_checksums():
        assert "Shop changes each time" in Deployment(source, "table", state).notes


def test_write_saves_an_object_with_getstate_once():
    server = Deployment(SHOP + "    def __getstate__(self):\n        return vars(self)\n", "dict")
    with spy(_write_check, "_save_again") as save_again:
        server.write("shop.accounts[0] = 0")
    assert not save_again.called


def test_timestamp_in_the_state_is_no_change_by_a_read(mapping):
    stamps = "    def __getstate__(self):\n        return vars(self) | {'saved': next(clock)}\n"
    server = Deployment("clock = iter(range(1000))\n" + SHOP + stamps + setstate("del state['saved']"), mapping)
    server.read("len(shop.accounts)")
    assert not server.notes


def test_rebinding_does_not_search_the_object():
    rates = [[number] for number in range(100)]
    with spy(_graph.gc, "get_referents") as steps:
        assert _graph.rebind({"count": rates.count}, {id(rates): [7]})["count"](7) == 1
    assert steps.call_count < len(rates)


@pytest.mark.parametrize("value", ["numpy.float64(1)", "numpy.zeros(1), [[] for _ in range(9000)]"])
def test_not_every_write_searches_for_arrays(value):
    server = Deployment("import numpy", "dict")
    server.write(f"shop.value = {value}")
    with mock.patch.object(_arrays, "_overlapping", return_value=[]) as search:
        server.write()
    assert not any(list(call.args[0]) for call in search.call_args_list)


def test_resync_repeats_no_search():
    server = Deployment(FROZEN, "dict")
    state = server.write(ADD)
    assert count_loads(lambda: server.state.load(state)) == 1

    state = Deployment(ACCOUNT + setstate(), "dict").write(ADD)
    server = Deployment(ACCOUNT + setstate(), "dict", state)
    with spy(_dropped, "stored_records") as search:
        server.state.load(state)
    assert not search.called
