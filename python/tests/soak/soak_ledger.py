"""What the banks of the soak must contain. The ledgers have a constant size, however long it runs."""

import collections
import random

from soak_servers import STAMPS_KEPT
from waiting import wait_until

ACCOUNTS = 5000  # for each owner


class Accounts:
    """One owner's copy of its accounts. A transfer that is lost or doubled shows in the next reply."""

    def __init__(self, bank, owner):
        self._bank = bank
        self._owner = owner
        self._balances = [0] * ACCOUNTS
        self._transfers = 0
        bank.open(owner, ACCOUNTS)

    def transfer(self, proxy):
        source, target = random.sample(range(ACCOUNTS), 2)
        amount = random.randrange(1, 1000)
        self._transfers += 1
        self._balances[source] -= amount
        self._balances[target] += amount
        want = [self._transfers, self._balances[source], self._balances[target]]
        got = proxy.transfer(self._owner, source, target, amount)
        assert got == want, f"{self._owner}: the bank has the count and the balances {got}, want {want}"

    def fail_halfway(self):
        try:
            self._bank.transfer(self._owner, random.randrange(ACCOUNTS), "nobody", 1)
        except KeyError:
            return
        raise AssertionError(f"{self._owner}: a transfer to nobody has succeeded")

    def audit(self):
        transfers, balances = self._bank.statement(self._owner, ACCOUNTS)
        assert transfers == self._transfers, f"{self._owner}: {transfers} transfers, want {self._transfers}"
        assert balances == self._balances, f"{self._owner}: the balances differ from the ledger"


class Stamps:
    """How often each numbered call or job may have run. It is checked much later, so that late executions count."""

    def __init__(self, bank, owner):
        self._bank = bank
        self._owner = owner
        self._unchecked = collections.deque()

    def expect(self, number, at_least, at_most):
        self._unchecked.append((number, at_least, at_most))
        if len(self._unchecked) > STAMPS_KEPT // 2:
            self._check(*self._unchecked.popleft())

    def audit(self):
        while self._unchecked:
            self._check(*self._unchecked.popleft())

    def _check(self, number, at_least, at_most):
        def has_run():
            runs = self._bank.executions(self._owner, number)
            assert runs <= at_most, f"{self._owner}: number {number} has run {runs} times, want at most {at_most}"
            return runs >= at_least

        wait_until(has_run)


class TransferEvents:
    """Checks that each transfer has exactly one event, from replays that overlap."""

    def __init__(self):
        self.latest = {}  # the number of each owner's latest transfer

    def check(self, replay):
        numbers_by_owner = collections.defaultdict(list)
        for owner, number in replay:
            numbers_by_owner[owner].append(number)
        for owner, numbers in numbers_by_owner.items():
            first, last = numbers[0], numbers[-1]
            assert first <= self.latest.get(owner, 0) + 1, f"{owner}: events before {first} are missing"
            assert numbers == list(range(first, last + 1)), f"{owner}: events are missing, doubled or out of order"
            self.latest[owner] = last
