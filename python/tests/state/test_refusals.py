"""Which checks refuse a state or a write, which give a note, and the way past them."""

import re

import pydantic
import pyro_cluster as pc
import pytest
from deployments import Deployment
from object_lives import installed, other_checksums
from pyro_cluster._state._upgrading import _classes, _dropped, _write_check


@pytest.fixture(params=["dict", "table"])
def mapping(request):
    return request.param


ADD = "shop.accounts[0] = Account(5)"
PLAIN = "class Account:\n    def __init__(self, value):\n        self.value, self.old = value, 0\n"
GAINED = PLAIN + "        self.new = 0\n"
RENAMED = PLAIN.replace("old", "new")
COUNTS_LOADS = "    def __setstate__(self, state):\n        vars(self).update(state, old=state['old'] + 1)\n"
FORGETS = "    def __setstate__(self, state):\n        self.value = state['value']\n"
REFUSED = {"no default": GAINED, "rename": RENAMED, "unstable": PLAIN + COUNTS_LOADS, "loss": PLAIN + FORGETS}


@pytest.mark.parametrize("change", REFUSED)
def test_tolerate_turns_the_refusal_of_its_classes_into_a_note(mapping, change):
    state = Deployment(PLAIN, mapping).write(ADD)
    with pytest.raises(ValueError, match="cannot load"):
        Deployment(REFUSED[change], mapping, state, tolerate="[Shop]")

    server = Deployment(REFUSED[change], mapping, state, tolerate="[Account]")
    state = server.write("shop.accounts[1] = Account(6)")
    server.state.load(state)
    assert "Account is accepted only because tolerate names it" in server.notes
    assert Deployment(REFUSED[change], mapping, state, tolerate="[Account]").read("shop.accounts[0].value") == 5


def test_refusal_of_an_entry_that_cannot_be_saved_again_names_a_remedy():
    state = Deployment(PLAIN, "table").write(ADD)
    omits = PLAIN + "    def __getstate__(self):\n        state = vars(self).copy()\n        del state['lock']\n"
    omits += "        return state\n"
    with pytest.raises(ValueError, match="cannot be saved again.*let __setstate__ restore all that __getstate__ needs"):
        Deployment(omits, "table", state)
    restores = "    def __setstate__(self, state):\n        vars(self).update(state, lock=None)\n"
    assert Deployment(omits + restores, "table", state).read("shop.accounts[0].value") == 5


def test_tolerate_overrides_neither_the_version_nor_a_failed_load(mapping):
    state = Deployment(PLAIN, mapping, state_version="1").write(ADD)
    with pytest.raises(ValueError, match="state_version=1"):
        Deployment(PLAIN, mapping, state, tolerate="[Shop, Account]")
    with pytest.raises(ValueError, match="KeyError"):
        Deployment(PLAIN + FORGETS.replace("'value'", "'x'"), mapping, state, tolerate="[Account]", state_version="1")


@pytest.mark.parametrize("server", [pc.Server, pc.aio.Server, pc.serve])
def test_tolerate_takes_classes_of_a_replicated_object(server):
    class Shop:
        def order(self): ...

    with pytest.raises(ValueError, match="tolerate is for the state of a replicated object"):
        server("shop", Shop(), tolerate=[Shop])
    for wrong in Shop, "Shop", ["Shop"]:
        with pytest.raises(TypeError, match="tolerate .* want a"):
            server("shop", Shop(), replicated=True, tolerate=wrong)


def with_library(source, mapping, state=b"", allow="['ledgers']", own="", **options):
    installed("ledgers", "from dataclasses import dataclass\n" + source)
    return Deployment("from ledgers import Account\n" + own, mapping, state, allow=allow, **options)


def test_tolerate_allows_no_class(mapping):
    state = with_library(PLAIN, mapping).write(ADD)
    with pytest.raises(ValueError, match="not on the allow-list"):
        with_library(PLAIN, mapping, state, allow="[]", tolerate="[Account]")


def test_changed_class_of_an_installed_package_is_checked(mapping):
    state = with_library(PLAIN, mapping).write(ADD)
    with pytest.raises(ValueError, match="lack Account.new.*If ledgers.Account is the class of a library.*tolerate"):
        with_library(GAINED, mapping, state)
    with pytest.raises(ValueError, match="loses its stored old"):
        with_library(PLAIN + FORGETS, mapping, state)
    tolerated = with_library(GAINED, mapping, state, tolerate="[Account]").write("shop.accounts[1] = Account(6)")
    assert with_library(GAINED, mapping, tolerated).read("shop.accounts[0].value") == 5
    with pytest.raises(ValueError, match="lack Account.new"):
        with_library(GAINED, mapping, state, allow="[Account]")
    with pytest.raises(ValueError, match="has old, and this version has new"):
        with_library(RENAMED, mapping, state)


def test_class_of_a_library_with_fields_stays_checked(mapping):
    source = "@dataclass\nclass Account:\n    value: int\n"
    state = with_library(source, mapping).write(ADD)
    with pytest.raises(ValueError, match="lack Account.new"):
        with_library(source + "    new: int\n", mapping, state)


def test_migration_of_a_library_value_must_stay():
    order = "@dataclass\nclass Order:\n    price: object\n"
    converts = (
        order + "    def __setstate__(self, state):\n        self.price = Account(max(state['price'].value, {}))\n"
    )
    state = with_library(PLAIN, "table", own=order).write("shop.accounts[0] = Order(Account(5))")
    state = with_library(PLAIN, "table", state, own=converts.format(30)).write()
    with pytest.raises(ValueError, match="still need the previous __setstate__ of Order"):
        with_library(PLAIN, "table", state, own=order)


def test_mended_class_is_checked_again(mapping):
    state = Deployment(PLAIN + COUNTS_LOADS, mapping, tolerate="[Account]").write(ADD)
    with other_checksums():
        state = Deployment(PLAIN + COUNTS_LOADS, mapping, state).write(ADD)
    state = Deployment(PLAIN, mapping, state).write(ADD)
    with pytest.raises(ValueError, match="changes each time"):
        Deployment(PLAIN + COUNTS_LOADS.replace("+ 1", "+ 1000"), mapping, state)


def test_new_migration_of_an_unstable_class_is_checked(mapping):
    state = Deployment(PLAIN + COUNTS_LOADS, mapping, tolerate="[Account]").write(ADD)
    multiplies = PLAIN + COUNTS_LOADS + "        self.value *= 100\n"
    with pytest.raises(ValueError, match="changes each time.*name Account in the argument tolerate"):
        Deployment(multiplies, mapping, state)

    harmless = PLAIN + COUNTS_LOADS + "        self.value = int(self.value)\n"
    state = Deployment(harmless, mapping, state, tolerate="[Account]").write("shop.accounts[1] = Account(6)")
    assert Deployment(harmless, mapping, state).read("shop.accounts[0].value") == 5


def test_unstable_class_may_gain_a_field(mapping):
    state = Deployment(PLAIN + COUNTS_LOADS, mapping, tolerate="[Account]").write(ADD)
    assert Deployment(GAINED + COUNTS_LOADS + "    new = 3\n", mapping, state).read("shop.accounts[0].new") == 3


def test_new_migration_of_an_unstable_served_class_is_checked():
    source = "import time\n" + PLAIN.replace("Account", "Shop").replace("= value, 0", "= 5, 0")
    source += "    def __setstate__(self, state):\n        vars(self).update(state, old=time.monotonic_ns())\n"
    state = Deployment(source, "dict").write()
    Deployment(source, "dict", state)
    with pytest.raises(ValueError, match="Shop changes each time"):
        Deployment(source + "        self.value *= 100\n", "dict", state)


def test_served_class_that_only_data_shows_to_be_unstable_outlasts_its_checksum(mapping):
    source = """
class Shop:
    def __init__(self, mapping):
        self.accounts, self.loads = mapping(), []
    def __setstate__(self, state):
        vars(self).update(state, loads=[count + 1 for count in state["loads"]])
"""
    state = Deployment(source, mapping).write("shop.loads = [0] * 200")
    with other_checksums():
        assert "Shop changes each time" in Deployment(source, mapping, state).notes


def test_cache_that_the_object_of_a_release_drops_outlasts_its_checksum():
    source = PLAIN.replace("Account", "Shop") + FORGETS
    state, count = re.subn(rb', "dropped": \["old"\]', b"", Deployment(source, "dict").write())
    assert count == 1
    with other_checksums():
        assert "Shop.old is stored" in Deployment(source, "dict", state).notes


def test_cache_that_a_record_of_a_release_drops_outlasts_an_upgrade_of_the_package(mapping, monkeypatch):
    source = "import pyro_cluster as pc\n" + PLAIN + FORGETS + "        assert pc.connect\n"
    with monkeypatch.context() as release:
        release.setattr(_dropped.DroppedAttributes, "of", lambda self, cls: None)
        state = Deployment(source, mapping).write(ADD)
    with other_checksums():
        assert "Account.old is stored" in Deployment(source, mapping, state).notes


RENEWS = """
class Shop:
    def __init__(self, mapping):
        self.accounts, self.loads = mapping(), []
    def __setstate__(self, state):
        vars(self).update(state, loads=[count + 1 for count in state["loads"]])
        assert {}
"""


@pytest.mark.parametrize("writer", ["0.7", "this release"])
@pytest.mark.parametrize("named", ["True", "pc.connect"])
def test_object_that_is_not_yet_recorded_as_unstable_outlasts_an_upgrade(mapping, monkeypatch, named, writer):
    source = RENEWS.format(named)
    with monkeypatch.context() as release:
        if writer == "0.7":
            release.setattr(_dropped.DroppedAttributes, "of", lambda self, cls: None)
        state = Deployment(source, mapping).write("shop.loads = [0]")
    with other_checksums():
        assert "Shop changes each time" in Deployment(source, mapping, state).notes


def test_each_version_may_add_a_cache_that_it_drops():
    source = PLAIN
    state = Deployment(source + FORGETS, "table").write(ADD)
    for cache in "first", "second", "third":
        source = source.replace(":\n", f":\n    {cache} = 0\n", 1) + f"        self.{cache} = 0\n"
        server = Deployment(source + FORGETS, "table", state)
        assert server.read("shop.accounts[0].value") == 5
        state = server.write("shop.accounts[1] = Account(6)")


def test_marker_as_a_default_is_no_class_change():
    def define():
        class Shop:
            def __init__(self, limit=pydantic.Field(5)):  # noqa: B008
                self.limit = limit

            def __setstate__(self, state):
                self.reset()

            def reset(self, limit: int = pydantic.Field(5)):
                self.__init__(limit)

        return Shop

    assert _classes.examine(pc.typed(define())).definition == _classes.examine(define()).definition


@pytest.mark.parametrize("kind", [b"deque", b"object"])
def test_kind_has_the_spelling_of_any_python(kind):
    source = "import collections\nclass Account(collections.deque): ..."
    state = Deployment(source, "dict").write("shop.accounts[0] = Account([5])")
    state, count = re.subn(rb'(?<="Account", {"kind": ")\w+', kind, state)
    assert count == 1
    assert Deployment(source, "dict", state).read("list(shop.accounts[0])") == [5]


FRIENDS = """
@dataclass(unsafe_hash=True)
class Account:
    value: int = 0
    friends: set = field(default_factory=set, compare=False)
def ring():
    people = [Account(number) for number in range(1, 9)]
    for place, person in enumerate(people):
        person.friends.update(people[(place + step) % 8] for step in (-1, -2, 1, 2))
    return people
"""


def test_write_that_would_lose_members_fails_alone(mapping):
    server = Deployment(FRIENDS, mapping)
    with pytest.raises(pc.PyroError, match="cannot save Shop.accounts.*Account records loses members"):
        server.write("shop.accounts[0] = ring()")
    server.write("shop.accounts[0] = {Account(1), Account(2)}")


def test_state_that_loses_members_already_stays_writable(mapping, monkeypatch):
    with monkeypatch.context() as release:
        release.setattr(_write_check, "losing_members", lambda *_: set())
        state = Deployment(FRIENDS, mapping).write("shop.people = ring()")
    server = Deployment(FRIENDS, mapping, state)
    server.write(ADD)
    assert "loses members" in server.notes


HARMLESS = {
    "shared slice": ("", "shop.span = slice(1); shop.accounts[0] = [shop.span]"),
    "flags": ("import enum\nMode = enum.Flag('Mode', 'A B C')", "shop.accounts[0] = Mode(3 + 2 * len(shop.accounts))"),
    "path with caches": (
        "import pathlib\nclass Place(pathlib.PurePosixPath): ...",
        "path = shop.accounts[0] = Place('/a/b'); str(path), hash(path), path.parts",
    ),
    "shared path": (
        "import pathlib\nclass Place(pathlib.PurePosixPath): ...",
        "shop.accounts[0] = shop.accounts[1] = Place('/a/b')",
    ),
    "cycle with a nonce": (
        "import uuid\n" + PLAIN + "    def __getstate__(self):\n        return vars(self) | {'nonce': uuid.uuid4()}\n"
        "    def __setstate__(self, state):\n        self.value, self.old = state['value'], state['old']\n",
        "record = shop.accounts[0] = Account(5); record.old = record",
    ),
    "set that is emptied on purpose": (
        FRIENDS + "Account.__setstate__ = lambda self, state: (state['friends'].clear(), vars(self).update(state))",
        "shop.accounts[0] = Account(1, {Account(2)})",
    ),
}


@pytest.mark.parametrize("name", HARMLESS)
def test_harmless_value_gives_no_alarm(mapping, name):
    source, statements = HARMLESS[name]
    server = Deployment(source, mapping)
    server.write(statements)
    server.write(statements)
    assert not server.notes


@pytest.mark.long
def test_table_takes_the_copy_of_a_frame():
    columns = {"a": [1.0], "b": [2.0], "name": ["tea"], "count": [1], "c": [3.0]}
    server = Deployment("import pandas", "table", allow="['pandas', 'numpy', 'pyarrow']")
    for frame in f"pandas.DataFrame({columns})", "shop.frame.convert_dtypes()":
        server.write(f"shop.frame = {frame}; shop.accounts[0] = shop.frame.copy()")
    assert not server.notes
    with pytest.raises(pc.PyroError, match="shares a mutable DataFrame"):
        server.write("shop.accounts[0] = shop.frame")


def test_new_code_with_the_fields_of_an_earlier_version_is_no_rollback():
    source = "@dataclass\nclass Account:\n    value: int\n" + FORGETS.replace("self.value = state['value']", "{}")
    first = source.format("vars(self).update(state)")
    state = Deployment(first + "    bonus: int = 7\n", "table", Deployment(first, "table").write(ADD)).write()
    with pytest.raises(ValueError, match="Account.bonus only as a default"):
        Deployment(source.format("self.value = state['value'] + state.get('bonus', 0)"), "table", state)
