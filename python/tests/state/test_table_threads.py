"""Threads beside a call, or within it, must not undo its changes to a table."""

import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import Pyro5.errors
import pyro_cluster as pc
import pytest
from pyro_cluster._state._checking._misuse import Misuse
from table_leader import read, start, take_over

BOUND = 60
ACCOUNTS = 20


class Account:
    pause = None  # holds up the thread "reader" while it loads an account

    def __init__(self, balance=0):
        self.balance = balance

    def __setstate__(self, state):
        if Account.pause and threading.current_thread().name == "reader":
            Account.pause()
        vars(self).update(state)


class Bank:
    def __init__(self):
        self.accounts = pc.Table({number: Account() for number in range(ACCOUNTS)})
        self.queue = pc.Table()


def balances(bank):
    return {key: account.balance for key, account in bank.accounts.items()}


def deposit(bank):
    bank.accounts[0].balance += 100


@pytest.fixture
def slow_reader(monkeypatch):
    """Return a function that begins to read account 0 in a thread, and returns one that lets it finish."""
    is_loading, may_finish = threading.Event(), threading.Event()

    def pause():
        is_loading.set()
        assert may_finish.wait(BOUND)

    def begin(bank):
        thread = threading.Thread(target=lambda: bank.accounts[0], name="reader")
        thread.start()
        assert is_loading.wait(BOUND)

        def finish():
            may_finish.set()
            thread.join()

        return finish

    monkeypatch.setattr(Account, "pause", pause)
    yield begin
    may_finish.set()


@pytest.mark.parametrize(
    ("change", "wanted"),
    [
        (deposit, 100),
        (lambda bank: bank.accounts.__setitem__(0, Account(7)), 7),
        (lambda bank: bank.accounts.pop(0), None),
        (lambda bank: bank.accounts.clear(), None),
    ],
)
def test_slower_load_does_not_replace_a_change(slow_reader, change, wanted):
    leader, primary = start(Bank())

    def method(bank):
        finish = slow_reader(bank)
        change(bank)
        finish()

    primary.call(method, False, True)
    leader.commit(*leader.collect(primary))
    assert read(take_over(leader, Bank()), balances).get(0) == wanted


def test_load_that_outlasts_its_call_does_not_enter_the_next(slow_reader):
    _, primary = start(Bank())
    finish = primary.call(slow_reader, False)
    primary.call(lambda bank: (deposit(bank), finish()), False)
    assert read(primary, balances)[0] == 100


def test_call_whose_saving_raises_anything_is_rolled_back(monkeypatch):
    _, primary = start(Bank())
    with monkeypatch.context() as patched:
        patched.setattr(Misuse, "check_write", lambda *_: 1 / 0)
        with pytest.raises(Pyro5.errors.PyroError, match="rolled back"):
            primary.call(deposit, False, True)
    assert read(primary, balances)[0] == 0


@pytest.fixture
def frequent_switches():
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield
    sys.setswitchinterval(interval)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.usefixtures("frequent_switches")
def test_calls_count_once_beside_a_thread_that_reads(seed):
    """The calls use a pool of threads too. The reader may fail, as it would over a dict."""
    rng = random.Random(seed)
    leader, primary = start(Bank())
    wanted, queued = dict.fromkeys(range(ACCOUNTS), 0), []
    latest, is_over, lock = [primary.call(lambda bank: bank, True)], threading.Event(), threading.Lock()

    def watch():
        while not is_over.is_set():
            try:
                list(latest[0].queue.items())
                balances(latest[0])
            except RuntimeError, KeyError:
                pass

    def credit(bank, key):
        account = bank.accounts[key]
        with lock:
            account.balance += 1

    def method(bank, keys, number):
        latest[0] = bank
        list(pool.map(lambda key: credit(bank, key), keys))
        bank.queue[number] = number
        taken = []
        while len(bank.queue) > 5:
            taken.append(bank.queue.pop(next(iter(bank.queue))))
        return taken

    with ThreadPoolExecutor(4) as pool:
        watcher = pool.submit(watch)
        try:
            for number in range(60):
                keys = rng.choices(range(ACCOUNTS), k=2) * 3
                queued.append(number)
                taken = primary.call(lambda bank, keys=keys, number=number: method(bank, keys, number), False, True)
                assert taken == queued[:-5]
                del queued[:-5]
                for key in keys:
                    wanted[key] += 1
                leader.commit(*leader.collect(primary))
                assert read(primary, balances) == wanted
        finally:
            is_over.set()
        watcher.result()
    assert read(take_over(leader, Bank()), balances) == wanted
