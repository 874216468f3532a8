"""A call that changes what a class holds fails, since that is never saved."""

import pyro_cluster as pc
import pytest
from deployments import Deployment

PROGRAM = """
import collections, itertools, threading

@dataclass
class Limits:
    daily: int = 100

class Client:
    requests = 0

class {holder}:
    shared = {value}
    def __init__(self, mapping=dict):
        self.accounts = mapping()
"""
HOLDERS = {"Shop": "type(shop)", "Account": "type(shop.accounts.setdefault(0, Account()))"}

CHANGES = {
    "value in a dict": ("{'ann': 1}", "{}.shared['ann'] = 2"),
    "nested list": ("{'ann': ([1],)}", "{}.shared['ann'][0].append(2)"),
    "list in a frozendict": ("frozendict(ann=[1])", "{}.shared['ann'].append(2)"),
    "set": ("{1}", "{}.shared.clear()"),
    "counter": ("collections.Counter(a=1)", "{}.shared.update('ab')"),
    "defaultdict": ("collections.defaultdict(list)", "{}.shared['ann'].append(1)"),
    "opening balance": ("collections.defaultdict(lambda: 100)", "{}.shared['ann'] -= 1"),
    "first status": ("collections.defaultdict(lambda: 'new')", "{}.shared['ann'] = 'paid'"),
    "deque": ("collections.deque([1], maxlen=1)", "{}.shared.append(2)"),
    "subclass": ("type('Rates', (dict,), {})(ann=1)", "{}.shared['ann'] = 2"),
    "order": ("collections.OrderedDict(a=1, b=2)", "{}.shared.move_to_end('a')"),
    "record": ("Limits()", "{}.shared.daily = 5"),
    "table": ("pc.Table()", "{}.shared[1] = 1"),
    "number": ("1", "{}.shared += 1"),
    "other list": ("[1]", "{}.shared = [2]"),
}


@pytest.mark.parametrize("holder", HOLDERS)
@pytest.mark.parametrize("kind", CHANGES)
def test_change_fails_only_its_call_and_is_undone(holder, kind):
    value, change = CHANGES[kind]
    server = Deployment(PROGRAM.format(holder=holder, value=value), "table")
    before = server.read(f"repr({holder}.shared)")
    for _ in range(2):
        with pytest.raises(pc.PyroError, match=f"rolled back: {holder}.shared belongs to the class"):
            server.write(change.format(HOLDERS[holder]))
        with pytest.raises(ZeroDivisionError):
            server.write(change.format(HOLDERS[holder]) + "; 1 / 0")
        assert server.read(f"repr({holder}.shared)") == before
        server.write("shop.accounts[1] = 1")


def test_counter_in_a_class_numbers_no_record():
    server = Deployment(PROGRAM.format(holder="Shop", value="itertools.count(1)"), "dict")
    with pytest.raises(pc.PyroError, match="Shop.shared belongs to the class"):
        server.write("shop.accounts[next(shop.shared)] = 0")
    server.write("shop.accounts[0] = 0")


@pytest.mark.parametrize(
    ("value", "use"),
    [
        ("{'ann': [float('nan')]}", "shop.accounts[0] = len(shop.shared['ann'])"),
        ("collections.defaultdict(int)", "shop.accounts[0] = shop.shared[len(shop.shared)]"),
        ("[1]", "shop.shared = shop.shared + [2]"),
        ("None", "Shop.shared = threading.Lock()"),
        ("None", "Shop.shared = f'token {Shop.shared}'"),
        ("type('Attributes', (dict,), {'items': 5})(a=1)", "shop.accounts[0] = shop.shared.items"),
        ("Client()", "shop.shared.requests += 1"),
        ("0", "Client.requests += 1"),
    ],
)
def test_constants_and_what_is_no_data_stay_allowed(value, use):
    server = Deployment(PROGRAM.format(holder="Shop", value=value), "dict")
    for _ in range(2):
        server.write(use)
    assert not server.notes


def test_container_that_is_set_up_on_first_use_is_a_constant_from_then_on():
    server = Deployment(PROGRAM.format(holder="Shop", value="None"), "dict")
    server.write("Shop.shared = [1]")
    with pytest.raises(pc.PyroError, match="Shop.shared belongs to the class"):
        server.write("Shop.shared.append(2)")


def test_number_that_reads_count_up_gets_a_note():
    server = Deployment(PROGRAM.format(holder="Shop", value="0"), "dict")
    assert [server.read("setattr(Shop, 'shared', Shop.shared + 1) or Shop.shared") for _ in range(2)] == [1, 2]
    assert "Shop.shared belongs to the class" in server.notes
    with pytest.raises(pc.PyroError, match="Shop.shared belongs to the class"):
        server.write("Shop.shared += 1")


def test_change_between_calls_gets_a_note_and_fails_no_call():
    server = Deployment(PROGRAM.format(holder="Shop", value="{}"), "dict")
    server.read("Shop.shared")["rate"] = 2
    server.write("shop.accounts[0] = shop.shared['rate']")
    assert "Shop.shared belongs to the class" in server.notes
