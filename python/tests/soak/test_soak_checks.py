"""The checks of the soak find what they are for. "make soak" runs the soak itself."""

from unittest import mock

import pyro_cluster as pc
import pytest
import soak_footprint
from soak_ledger import Accounts, Stamps, TransferEvents
from soak_servers import Bank


@pytest.fixture
def bank(monkeypatch):
    monkeypatch.setattr(pc, "current_call", mock.Mock())
    return Bank()


@pytest.mark.parametrize("error", [-1, 1], ids=["lost", "doubled"])
def test_a_wrong_count_of_transfers(bank, error):
    accounts = Accounts(bank, "ann")
    accounts.transfer(bank)
    bank.transfers["ann"] += error
    with pytest.raises(AssertionError, match="the bank has the count"):
        accounts.transfer(bank)


def test_half_a_transfer(bank):
    accounts = Accounts(bank, "ann")
    accounts.audit()
    bank.accounts["ann", 7] -= 1
    with pytest.raises(AssertionError, match="the balances differ"):
        accounts.audit()


def test_a_call_that_runs_after_it_was_reported_as_not_executed(bank):
    stamps = Stamps(bank, "ann")
    stamps.expect(7, 0, 0)
    bank.stamp("ann", 7)
    with pytest.raises(AssertionError, match="number 7 has run 1 times"):
        stamps.audit()


@pytest.mark.parametrize("numbers", [[4, 5], [2, 4], [2, 3, 3], [2, 4, 3]])
def test_wrong_events(numbers):
    events = TransferEvents()
    events.check([("ann", 1), ("joe", 1), ("ann", 2)])
    with pytest.raises(AssertionError, match="missing"):
        events.check(("ann", number) for number in numbers)


@pytest.mark.parametrize(
    ("name", "what", "series", "grows"),
    [
        ("echo-0", "open files", range(10, 34, 2), True),
        ("n1", "open files", [110, 150, 120] * 3 + [190, 130, 170], False),
        ("echo-0", "memory MiB", range(30, 42), True),
        ("vault-0", "memory MiB", range(30, 42), False),  # It may remember its clients.
        ("vault-0", "memory MiB", range(30, 78, 4), True),
        ("vault-0", "memory MiB", range(30, 30 + 2 * 288, 2), True),  # In a day it must forget some.
    ],
)
def test_growth(name, what, series, grows):
    findings = soak_footprint.growth([{(name, what): value} for value in series])
    assert bool(findings) == grows
