"""What a load would lose is kept, or fails its call, or is named in a note."""

import contextlib

import pyro_cluster as pc
import pytest
from class_versions import define
from deployments import Deployment
from replicas import BOUND, serve


@pytest.fixture(params=["dict", "table"])
def mapping(request):
    return request.param


FORGETFUL = """
class {}:
    def __init__(self, mapping=dict):
        self.accounts, self.savings = mapping(), 0
    def __setstate__(self, state):
        self.accounts = state["accounts"]
"""
HOLDERS = {"Shop": "shop.accounts[0] = 0", "Account": "shop.accounts[0] = Account()"}
SAVINGS = {"Shop": "shop.savings = 30", "Account": "shop.accounts[0].savings = 30"}


@pytest.mark.parametrize("holder", HOLDERS)
def test_attribute_that_is_not_restored_is_named(mapping, holder, caplog):
    source, note = FORGETFUL.format(holder), f"{holder}.savings is stored, but __setstate__ does not restore it"
    server = Deployment(source, mapping)
    state = server.write(HOLDERS[holder])
    assert note in server.notes
    assert caplog.text.count(note) == 1
    server = Deployment(source, mapping, state)
    assert note in server.notes

    with pytest.raises(pc.PyroError, match=f"rolled back: .*{note}"):
        server.write(SAVINGS[holder])
    server.write("shop.accounts[1] = 1")
    Deployment(source, mapping, state, tolerate=f"[{holder}]").write(SAVINGS[holder])


def test_attribute_that_only_a_method_assigns_fails_its_call(mapping):
    server = Deployment(FORGETFUL.format("Shop"), mapping)
    with pytest.raises(pc.PyroError, match="Shop.bonus is stored"):
        server.write("shop.bonus = 1")


LOADING = """
class {}:
    def __init__(self, mapping=dict):
        self.accounts, self.names, self.value, self.is_done = mapping(), ["ann"], [], True
    def __setstate__(self, state):
        vars(self).update(state)
        self.value = {}
"""


@pytest.mark.parametrize("holder", HOLDERS)
@pytest.mark.parametrize(
    ("loaded", "is_reset"),
    [
        ("[]", True),
        ("None", True),
        ("[each.lower() for each in self.value]", False),
        ("[each for each in self.value if each != 'Joe']", False),
        ("tuple(self.value)", False),
        ("sorted(self.names)", False),
        ("[] if self.is_done else self.value", False),
    ],
)
def test_setstate_may_convert_or_derive_a_value_but_not_reset_it(mapping, holder, loaded, is_reset):
    server = Deployment(LOADING.format(holder, loaded), mapping)
    server.write(HOLDERS[holder])
    with pytest.raises(pc.PyroError, match=f"{holder}.value is stored") if is_reset else contextlib.nullcontext():
        server.write(SAVINGS[holder].replace("savings = 30", "value = ['Joe']"))


@pytest.mark.parametrize("holder", HOLDERS)
def test_attribute_that_is_not_stored_gets_no_note(mapping, holder):
    source = FORGETFUL.format(holder) + "    def __getstate__(self):\n        return {'accounts': self.accounts}\n"
    server = Deployment(source, mapping)
    server.state.load(server.write(f"{HOLDERS[holder]}; {SAVINGS[holder]}"))
    assert not server.notes


MODEL = """
import numpy
class {}:
    def __init__(self, mapping=dict):
        self.accounts, matrix = mapping(), numpy.zeros((4, 4))
        self.parameters, self.weights = {}
"""


@pytest.mark.parametrize("holder", HOLDERS)
@pytest.mark.parametrize(
    ("arrays", "is_shared"),
    [("matrix, matrix[1:]", True), ("matrix, matrix", False), ("matrix[:, 0], matrix[:, 1]", False)],
)
def test_arrays_that_share_memory_fail_their_call_or_are_named_at_the_start(mapping, holder, arrays, is_shared):
    server, problem = Deployment(MODEL.format(holder, arrays), mapping), f"{holder}.parameters and {holder}.weights"
    is_by_call = is_shared and holder == "Account"
    with pytest.raises(pc.PyroError, match=problem) if is_by_call else contextlib.nullcontext():
        server.write(HOLDERS[holder])
    assert (problem in server.notes) == (is_shared and not is_by_call)


# How a class begins, its new field, and whether the previous version can load that field.
RANDOM = {
    "dataclass": ("@dataclass\nclass Account:", "id: object = field(default_factory=uuid4)", True),
    "attrs": ("@attrs.define(slots=False)\nclass Account:", "id: object = attrs.Factory(uuid4)", True),
    "pydantic": ("class Account(pydantic.BaseModel):", "id: object = pydantic.Field(default_factory=uuid4)", True),
    "private": (
        "class Account(pydantic.BaseModel):",
        "_id: object = pydantic.PrivateAttr(default_factory=uuid4)",
        True,
    ),
    "slots": ("@dataclass(slots=True)\nclass Account:", "id: object = field(default_factory=uuid4)", False),
    "struct": ("class Account(msgspec.Struct):", "id: object = msgspec.field(default_factory=uuid4)", False),
    "new class": (
        "@dataclass\nclass Account:",
        "id: object = field(default_factory=lambda: Id(uuid4()))\nclass Id(str): ...",
        False,
    ),
}
RANDOM_NOTE = "id differs each time"


def versions(kind):
    head, new_field, _ = RANDOM[kind]
    old = f"from uuid import uuid4\n{head}\n    value: int = 0\n"
    return old, f"{old}    {new_field}\n"


@pytest.mark.parametrize("kind", RANDOM)
def test_random_default_is_committed_unless_that_shuts_the_previous_version_out(mapping, kind):
    old, new = versions(kind)
    *_, can_go_back = RANDOM[kind]
    server = Deployment(new, mapping, Deployment(old, mapping).write("shop.owner = Account()"))
    assert server.state.needs_commit == can_go_back
    assert (RANDOM_NOTE in server.notes) != can_go_back

    state = server.write()
    assert not server.notes
    assert not Deployment(new, mapping, state).state.needs_commit
    if can_go_back:
        Deployment(old, mapping, state)


def test_no_other_read_is_committed(mapping):
    old, new = versions("dataclass")
    state = Deployment(old, mapping).write("shop.owner = Account()")
    assert not Deployment(old + "    limit: int = 0", mapping, state).state.needs_commit

    higher = Deployment(new, mapping, state, state_version="1")
    under_old_nodes = Deployment(new, mapping)
    under_old_nodes.state.leader_commits_reads = False
    under_old_nodes.state.load(state)
    for server in higher, under_old_nodes:
        assert not server.state.needs_commit
        assert RANDOM_NOTE in server.notes


OMITTING = """
class Shop:
    def __init__(self, mapping):
        self.accounts, self.owner, self.fee = mapping(), None, 0
    def __getstate__(self):
        return dict(accounts=self.accounts, owner=self.owner, {})
"""
ENTRY = "@dataclass\nclass Entry: ...\n"
# What the old and the new version have besides the random default.
ONE_WAY = {
    "property": ("    id = property(lambda self: 0)\n" + ENTRY, ENTRY),
    "omitted attribute": (ENTRY + OMITTING.format("fee=self.fee"), ENTRY + OMITTING.format("")),
}


@pytest.mark.parametrize("change", ONE_WAY)
def test_read_commits_no_change_that_harms_the_previous_version(change):
    old, new = versions("dataclass")
    in_old, in_new = ONE_WAY[change]
    state = Deployment(old + in_old, "table").write("shop.owner, shop.accounts[0] = Account(), Entry()")
    server = Deployment(new + in_new, "table", state)
    assert not server.state.needs_commit
    assert RANDOM_NOTE in server.notes


def test_read_commits_no_new_name_of_a_class_in_a_table():
    old, new = versions("dataclass")
    state = Deployment(old + ENTRY, "table").write("shop.owner, shop.accounts[0] = Account(), Entry()")
    server = Deployment(new + "@dataclass\nclass Item: ...\nEntry = Item", "table", state)
    assert server.state.needs_commit
    assert Deployment(old + ENTRY, "table", server.state.dump()).read("shop.accounts[0] == Entry()")


@pytest.mark.parametrize("cache", ["Summary()", "lambda: 0"])
def test_read_does_not_commit_its_cache(mapping, cache):
    old, new = versions("dataclass")
    state = Deployment(old, mapping).write("shop.owner = Account()")
    cached = f"    cache = functools.cached_property(lambda self: {cache})\nclass Summary: ..."
    server = Deployment("import functools\n" + new + cached, mapping, state)
    drawn = server.read("shop.owner.cache and shop.owner.id")
    whole, change = server.state.dump(), server.state.delta(b"id", b"")
    for committed in whole, change if mapping == "dict" else change[0]:
        assert Deployment(old, mapping, committed).read("shop.owner.id") == drawn


@pytest.mark.parametrize(("equal_draws", "records"), [(10, 1), (100, 200)])
def test_random_default_that_mostly_repeats_is_committed(equal_draws, records):
    old, _ = versions("dataclass")
    new = old + f"    group: bool = field(default_factory=lambda: next(draws) == {equal_draws})\n"
    state = Deployment(old, "dict").write(f"shop.owners = [Account() for _ in range({records})]")
    assert Deployment(new + "draws = iter(range(1000))", "dict", state).state.needs_commit


@pytest.mark.parametrize(
    ("kind", "module"), [("dataclass", "field"), ("pydantic", "pydantic.Field"), ("struct", "msgspec.field")]
)
def test_counter_as_a_default_numbers_the_stored_records_without_a_gap(kind, module):
    old, _ = versions(kind)
    new = f"import itertools\n{old}    number: int = {module}(default_factory=itertools.count(1).__next__)\n"
    state = Deployment(old, "dict").write("shop.owners = [Account() for _ in range(3)]")
    server = Deployment(new, "dict", state)
    assert server.read("[each.number for each in shop.owners]") == [1, 2, 3]
    assert server.state.needs_commit or "number differs each time" in server.notes


def test_new_time_zone_does_not_prevent_the_commit():
    old, new = versions("dataclass")
    state = Deployment(old, "dict").write("shop.owner = Account()")
    new = f"import zoneinfo\n{new}    zone: object = zoneinfo.ZoneInfo('UTC')"
    assert Deployment(new, "dict", state).state.needs_commit


def test_load_does_not_run_the_factory_of_an_omitted_field():
    old = "@dataclass\nclass Shop:\n    kind: type\n    def __getstate__(self):\n        return {'kind': self.kind}\n"
    new = old + "    connection: object = field(default_factory=lambda: opened.append(1))\nopened = []"
    assert Deployment(new, "dict", Deployment(old, "dict").write()).read("opened") == [1]


SERVED = """
class Shop:
    def __init__(self, mapping):
        self.accounts, self.owner = mapping(), Account()
    def open(self):
        self.accounts[0] = 0
    @pc.read_only
    def owner_id(self):
        return str(self.owner.id)
"""


@pytest.mark.long
@pytest.mark.parametrize("container", [dict, pc.Table])
def test_nodes_commit_a_random_default_with_the_first_read(local_cluster, container):
    old, new = versions("dataclass")
    with pc.connect(timeout=BOUND) as cluster:

        def call_new_server(source, method):
            with serve(cluster, "shop", define(source + SERVED).Shop(container)):
                return getattr(cluster.proxy("shop"), method)()

        call_new_server(old, "open")
        assert call_new_server(new, "owner_id") == call_new_server(new, "owner_id")
