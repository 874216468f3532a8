"""Changes that would be acknowledged and never saved: the call that makes one fails."""

import functools
import queue
import threading
import types
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc
import pytest
from table_leader import read, start, take_over
from table_model import Account


class Bank:
    def __init__(self, mapping=pc.Table):
        self.accounts = mapping({number: Account(0) for number in range(3)})
        self.index = {}

    def __getstate__(self):
        return {name: value for name, value in vars(self).items() if name != "index"}


class RebuildingBank(Bank):
    def __setstate__(self, state):
        vars(self).update(state)
        self.index = dict(self.accounts.items())


def write(primary, function):
    return primary.call(function, False)


def deposit(account):
    account.balance += 1
    return account


def balance(primary):
    return read(primary, lambda bank: bank.accounts[1].balance)


IN_INDEX = "Bank.index is left out of the state, but refers to records"
LEAKS = {
    "record": lambda bank: bank.index.update(ann=bank.accounts[1]),
    "part": lambda bank: bank.index.update(ann=bank.accounts[1].notes),
    "nested": lambda bank: bank.index.update(ann=[types.SimpleNamespace(account=bank.accounts[1])]),
    "new": lambda bank: bank.index.update(joe=bank.accounts.setdefault(9, Account(0))),
}


@pytest.mark.parametrize("mapping", [pc.Table, dict])
@pytest.mark.parametrize("leak", LEAKS)
def test_call_that_leaves_a_record_in_an_index_fails_alone(leak, mapping):
    _, primary = start(Bank(mapping))
    with pytest.raises(pc.PyroError, match="rolled back: " + IN_INDEX):
        write(primary, lambda bank: (deposit(bank.accounts[1]), LEAKS[leak](bank)))
    write(primary, lambda bank: deposit(bank.accounts[1]))
    assert balance(primary) == 1


@pytest.mark.parametrize("mapping", [pc.Table, dict])
def test_what_a_failed_call_has_left_in_an_index_takes_no_write(mapping):
    initial = Bank(mapping)
    initial.index["limit"] = 5  # An index that is empty at the start would be emptied.
    _, primary = start(initial)
    with pytest.raises(pc.PyroError):
        write(primary, lambda bank: (deposit(bank.accounts[2]), LEAKS["record"](bank)))
    with pytest.raises(pc.PyroError, match="only a copy now"):
        write(primary, lambda bank: deposit(bank.index["ann"]))


def test_entries_that_a_read_has_left_in_an_index_get_a_note_and_take_no_write(caplog):
    _, primary = start(Bank())
    read(primary, lambda bank: bank.index.update(bank.accounts.items()))
    assert IN_INDEX in primary.notes()[0]
    assert IN_INDEX in caplog.text
    write(primary, lambda bank: deposit(bank.accounts[2]).balance)
    with pytest.raises(pc.PyroError, match="only a copy now"):
        write(primary, lambda bank: deposit(bank.index[1]))


@pytest.mark.parametrize("event", ["rollback", "resync"])
def test_index_that_reads_fill_follows_a_plain_state(event):
    def find(bank):
        return bank.index.setdefault(1, bank.accounts[1])

    leader, primary = start(Bank(dict))
    assert read(primary, lambda bank: find(bank).balance) == 0
    leader.write(primary, lambda bank: deposit(find(bank)).balance)
    if event == "resync":
        leader.resync(primary)
    else:
        with pytest.raises(KeyError):
            write(primary, lambda bank: (deposit(find(bank)), bank.accounts[9]))
    write(primary, lambda bank: deposit(bank.accounts[1]).balance)
    assert read(primary, lambda bank: find(bank).balance) == 2


def test_index_of_setstate_can_still_be_read():
    _, primary = start(RebuildingBank())
    assert primary.call(lambda bank: bank.index[1].balance, False) == 0
    assert IN_INDEX in primary.notes()[0]
    with pytest.raises(pc.PyroError, match="only a copy now"):
        write(primary, lambda bank: deposit(bank.index[1]))


def test_index_of_setstate_follows_a_plain_state():
    _, primary = start(RebuildingBank(dict))
    with pytest.raises(KeyError):
        write(primary, lambda bank: [deposit(bank.index[number]) for number in (1, 9)])
    write(primary, lambda bank: deposit(bank.index[1]))
    assert (balance(primary), primary.notes()) == (1, [])


def test_index_may_have_keys_and_copies_and_lead_to_the_server():
    _, primary = start(Bank())

    def fill(bank):
        account = deposit(bank.accounts[1])
        bank.index.update(key=1, copy=Account(account.balance), server=primary, kind=Account)
        return account

    results = [write(primary, fill) for _ in range(3)]
    assert ([each.balance for each in results], primary.notes()) == ([1, 2, 3], [])


@pytest.mark.parametrize("atomic", [True, False])
@pytest.mark.parametrize("filled_by_read", [True, False])
def test_change_through_a_cache_is_caught(atomic, filled_by_read):
    account = functools.lru_cache(lambda bank, number: bank.accounts[number])
    _, primary = start(Bank())
    primary.call(lambda bank: account(bank, 1), filled_by_read, atomic)
    for _ in range(100):
        primary.call(lambda bank: (deposit(bank.accounts[2]), account(bank, 1).balance), False, atomic)
    assert primary.notes() == []

    with pytest.raises(pc.PyroError, match=r"changed a record \(Account\) that was kept from an earlier call"):
        primary.call(lambda bank: deposit(account(bank, 1)), False, atomic)


def test_record_may_wait_in_an_omitted_queue_or_pool():
    _, primary = start(Bank(dict))
    may_end = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(may_end.wait, 60)
        write(primary, lambda bank: bank.index.update(pool=pool, queue=queue.Queue()))
        write(primary, lambda bank: pool.submit(repr, deposit(bank.accounts[1])))
        write(primary, lambda bank: bank.index["queue"].put(deposit(bank.accounts[1])))
        may_end.set()
    assert balance(primary) == 2


def test_kept_record_may_be_assigned_again():
    _, primary = start(Bank())
    kept = write(primary, lambda bank: bank.accounts[1])
    kept.balance = 10
    write(primary, lambda bank: bank.accounts.update({1: deposit(kept)}))
    assert balance(primary) == 11


def test_table_is_changed_only_by_a_call():
    initial = Bank()
    leader, primary = start(initial)
    table = primary.call(lambda bank: bank.accounts, False)
    assert table[1] == Account(0)
    for change in table.clear, table.popitem, lambda: table.pop(1), lambda: table.update(ann=1):
        with pytest.raises(TypeError, match="only while a call runs"):
            change()

    with ThreadPoolExecutor() as pool:
        primary.call(lambda bank: pool.submit(bank.accounts.update, {1: Account(5)}).result(), False)
    assert balance(primary) == 5

    leader.resync(primary)
    with pytest.raises(TypeError, match="a rollback or a failover has replaced"):
        primary.call(lambda bank: table.pop(1), False)
    with pytest.raises(TypeError, match="calls run on a copy"):
        initial.accounts.pop(1)
    primary.close()
    assert initial.accounts.pop(1) == Account(0)


class Branches:
    def __init__(self):
        self.accounts = pc.Table({1: 1})
        self.north = types.SimpleNamespace(holds=pc.Table({1: 1}))
        self.tenants = {"south": pc.Table({1: 1})}


@pytest.mark.parametrize(
    ("undo", "place"),
    [
        (lambda bank: setattr(bank, "accounts", {2: 2}), "Branches.accounts"),
        (lambda bank: setattr(bank.north, "holds", {}), "SimpleNamespace.holds"),
        (lambda bank: bank.tenants.update(south={}), "the item 'south'"),
    ],
)
def test_call_puts_no_dict_in_the_place_of_a_table(undo, place):
    _, primary = start(Branches())
    for _ in range(2):
        with pytest.raises(pc.PyroError, match=f"{place} is a table"):
            write(primary, undo)
        write(primary, lambda bank: setattr(bank, "accounts", pc.Table(bank.accounts)))


def test_call_may_go_back_to_a_dict_and_gets_a_note():
    _, primary = start(Branches())
    primary.call(lambda bank: setattr(bank, "accounts", dict(bank.accounts)), False)
    write(primary, lambda bank: setattr(bank, "accounts", {2: 2}))
    assert "accounts is stored as a dict" in primary.notes()[0]
    primary.call(lambda bank: setattr(bank, "accounts", pc.Table(bank.accounts)), False)
    assert primary.notes() == []


class Fragile:
    is_broken = False

    def __setstate__(self, state):
        assert not self.is_broken

    def __getstate__(self):
        return {"nothing": None}


@pytest.mark.parametrize("catches", [False, True])
def test_entry_that_cannot_be_loaded_commits_no_half_call(monkeypatch, catches):
    def transfer(bank):
        deposit(bank.accounts[1])
        try:
            bank.accounts["fragile"]
        except ValueError:
            if not catches:
                raise

    leader, primary = start(Bank())
    leader.write(primary, lambda bank: bank.accounts.update(fragile=Fragile()))
    monkeypatch.setattr(Fragile, "is_broken", True)
    with pytest.raises(pc.PyroError, match="rolled back: cannot load the entry 'fragile'"):
        primary.call(transfer, False)
    leader.write(primary, lambda bank: bank.accounts.__delitem__("fragile"))
    assert balance(take_over(leader, Bank())) == 0


class LazyBank(Bank):
    @functools.cached_property
    def fees(self):
        return self.accounts[1]


def test_record_that_a_read_has_put_into_an_attribute_takes_no_atomic_write():
    _, primary = start(LazyBank())
    read(primary, lambda bank: bank.fees.balance)
    with pytest.raises(pc.PyroError, match="shares a mutable Account with the rest of the object"):
        write(primary, lambda bank: deposit(bank.fees))


def test_cached_record_of_a_plain_state_takes_no_write_after_a_rollback():
    cache = {}
    _, primary = start(Bank(dict))
    write(primary, lambda bank: deposit(cache.setdefault("fees", bank.accounts[1])))
    for _ in range(2):
        with pytest.raises(KeyError):
            write(primary, lambda bank: [deposit(bank.accounts[number]) for number in (2, 9)])
    write(primary, lambda bank: deposit(bank.accounts[2]))
    with pytest.raises(pc.PyroError, match="only a copy now"):
        write(primary, lambda bank: deposit(cache["fees"]))


OUTSIDE_READS = {
    "item": lambda table: table[1],
    "get": lambda table: table.get(1),
    "setdefault": lambda table: table.setdefault(1),
    "values": lambda table: list(table.values())[1],
    "items": lambda table: dict(reversed(table.items()))[1],
    "copy": lambda table: table.copy()[1],
}


@pytest.mark.parametrize("way", OUTSIDE_READS)
@pytest.mark.parametrize("atomic", [False, True])
def test_record_that_is_read_while_no_call_runs_is_a_copy(way, atomic):
    leader, primary = start(Bank())
    table = primary.call(lambda bank: bank.accounts, False, atomic)
    deposit(OUTSIDE_READS[way](table))
    assert table[1].balance == 0

    primary.call(lambda bank: deposit(bank.accounts[2]), False, atomic)
    leader.commit(*leader.collect(primary))
    assert balance(primary) == 0
    assert balance(take_over(leader, Bank())) == 0


class Interrupted(Bank):
    """Plays a timer that fires after a method has returned, and before its changes are saved."""

    timer = None

    def __getstate__(self):
        timer, Interrupted.timer = Interrupted.timer, None
        if timer:
            timer()
        return super().__getstate__()


@pytest.mark.parametrize("key", [1, "added"])
def test_record_of_a_call_that_is_being_saved_is_a_copy_too(key):
    _, primary = start(Interrupted())

    def method(bank):
        bank.accounts[key] = Account(5)
        Interrupted.timer = lambda: deposit(bank.accounts[key])

    primary.call(method, False)
    assert Interrupted.timer is None
    assert read(primary, lambda bank: bank.accounts[key].balance) == 5


def test_thread_changes_a_record_while_its_call_runs():
    _, primary = start(Bank())
    with ThreadPoolExecutor() as pool:
        primary.call(lambda bank: pool.submit(lambda: deposit(bank.accounts[1])).result(), False)
    assert balance(primary) == 1


class Counted(Account):
    loads = 0

    def __setstate__(self, state):
        Counted.loads += 1
        vars(self).update(state)


class LargeBank:
    def __init__(self):
        self.accounts = pc.Table({number: Counted(0) for number in range(500)})
        self.branch = types.SimpleNamespace(accounts=pc.Table({number: Counted(0) for number in range(500)}))


def test_the_write_after_a_rollback_loads_only_what_it_touches():
    def refuse(bank):
        raise ValueError(bank.accounts[1].balance)

    _, primary = start(LargeBank())
    with pytest.raises(ValueError) as refusal:  # its traceback keeps the replaced object alive
        write(primary, refuse)
    Counted.loads = 0
    write(primary, lambda bank: deposit(bank.accounts[1]).balance)
    assert refusal.value.args == (0,)
    assert Counted.loads < 20
