"""The manual's recipes that test, read, correct and rehearse the data of a replicated object."""

import itertools
import os
import runpy
import subprocess
import sys
import types
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path

import pyro_cluster as pc
import pytest
from manual import GUIDES, fragment, write_version
from pyro_cluster.testing import LocalCluster, LocalReplica

BOUND = 60
STATE, CHANGES = "guide/state.md", "guide/class-changes.md"
ORIGINAL = "@dataclass\nclass Account:\n    balance: Decimal\n"


@pytest.fixture
def bank_class(tmp_path, monkeypatch):
    """The bank of table_bank.py with the methods of the recipes, which the module table_bank also has."""
    methods = fragment(CHANGES, "def correct_balance"), fragment(STATE, "def page")
    directory = write_version(tmp_path / "recipes", ORIGINAL, "balance", *methods)
    module = types.ModuleType("table_bank")
    module.__file__, module.itertools = str(directory / "table_bank.py"), itertools
    monkeypatch.setitem(sys.modules, "table_bank", module)
    exec(Path(module.__file__).read_text(), vars(module))  # noqa: S102
    return module.Bank


@pytest.fixture
def saved(bank_class, tmp_path, monkeypatch):
    """Work in a folder that has accounts.state."""
    monkeypatch.chdir(tmp_path)
    with LocalReplica(bank_class()) as replica:
        replica.proxy().open_accounts({"account-0": 100, "account-1": 70, "account-2": 130})
        replica.save("accounts.state")


def run_fragment(page, *parts, **names):
    names |= {"Decimal": Decimal, "LocalReplica": LocalReplica}
    exec(fragment(page, *parts), names)  # noqa: S102
    return names


def test_the_unit_tests_pass(monkeypatch, bank_class):
    monkeypatch.syspath_prepend(GUIDES)
    tests = runpy.run_path(str(GUIDES / "test_stock.py"))
    tests["test_a_reservation_expires"]()
    tests["test_a_refused_reservation_publishes_nothing"]()
    runpy.run_path(str(GUIDES / "test_table_bank.py"))["test_a_failed_transfer_costs_nothing"]()


def test_a_saved_state_is_queried_and_exported(saved, monkeypatch, capsys):
    assert run_fragment(CHANGES, "below_100")["below_100"] == ["account-1"]
    capsys.readouterr()
    monkeypatch.setattr(sys, "argv", ["export_accounts.py", "accounts.state"])
    runpy.run_path(str(GUIDES / "export_accounts.py"))
    assert capsys.readouterr().out == "name,balance\naccount-0,100\naccount-1,70\naccount-2,130\n"


def test_a_correction_needs_an_operator_and_the_old_value(saved, bank_class):
    run_fragment(CHANGES, 'caller="ann"', Bank=bank_class)
    with LocalReplica(bank_class(), "accounts.state") as replica:
        with pytest.raises(PermissionError):
            replica.proxy(caller="joe").correct_balance("account-1", 70, 75)
        with pytest.raises(ValueError, match="is 70, and not 71"):
            replica.proxy(caller="ann").correct_balance("account-1", 71, 75)
        with pytest.raises(pc.InvalidArgument):
            replica.proxy(caller="ann").correct_balance("account-1", 70, "much")


@pytest.mark.long
def test_an_operator_corrects_a_record_with_the_command(bank_class, tmp_path):
    secret = os.urandom(16).hex()
    (tmp_path / "ann.secret").write_text(f"ann:{secret}\n")
    with (
        LocalCluster(1, env={"PCLUSTER_SECRET_FILE": str(tmp_path / "ann.secret")}) as nodes,
        pc.connect(nodes.address, secret=f"ann:{secret}", timeout=BOUND) as cluster,
        pc.Server("accounts", bank_class(), replicated=True, cluster=cluster),
    ):
        bank = cluster.proxy("accounts", bank_class)
        bank.open_accounts({"account-1": 70})
        _, *arguments = fragment(CHANGES, "correct_balance", language="sh").split()
        nodes.run(*arguments)
        assert str(bank.balance("account-1")) == "72.50"


@pytest.mark.parametrize(("page", "method"), [(STATE, "page"), (CHANGES, "convert")])
def test_a_loop_over_a_table_misses_no_entry_during_deletions(bank_class, page, method):
    loaded = set()
    if method == "convert":
        names = {"AccountModel": types.SimpleNamespace}
        exec("class Bank:" + fragment(page, "def convert").partition("class Bank:")[2], names)  # noqa: S102
        bank_class = names["Bank"]

    class Accounts(dict):
        def __getitem__(self, name):
            loaded.add(name)
            return types.SimpleNamespace(balance=0)

    class Busy:
        accounts = Accounts(dict.fromkeys(range(25_000)))

        def count(self):
            return len(self.accounts)

        def visit(self, start, count):
            result = getattr(bank_class, method)(self, start, count)
            del self.accounts[next(iter(self.accounts))]
            return result

    setattr(Busy, method, Busy.visit)
    cluster = types.SimpleNamespace(proxy=lambda *_, **__: Busy())
    run_fragment(page, f"bank.{method}(start", bank=Busy(), Bank=Busy, cluster=cluster)
    assert set(Busy.accounts) <= loaded


def test_the_class_of_the_callers_reads_jobs_from_before_a_rename(shared_cluster):
    @dataclass
    class Account:
        balance: Decimal

    @dataclass
    class AccountView:
        balance: Decimal

    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        cluster.create_topic("renamed-jobs")
        cluster.publish("renamed-jobs", Account(Decimal(4)), type=Account)
        with cluster.subscribe("renamed-jobs", durable="workers", type=AccountView) as jobs:
            assert jobs.get(BOUND).data == AccountView(Decimal(4))


RENAMED = fragment(CHANGES, "@dataclass", "funds: Decimal", "# was balance")
ROLLBACK = fragment(CHANGES, "# was funds")
REHEARSALS = {
    "right": (RENAMED, ROLLBACK, "the rehearsal has passed"),
    "no migration": (ORIGINAL.replace("balance", "funds"), ROLLBACK, "has balance, and this version has funds instead"),
    "no way back": (RENAMED, ORIGINAL, "has funds, and this version has balance instead"),
    "wrong conversion": (RENAMED.replace('"balance")', '"balance") * 2'), ROLLBACK, "> account-1 140.00"),
    "misspelt name": (
        RENAMED.replace("Decimal ", "int = 0 ").replace('["funds', '["fund'),
        ROLLBACK,
        "it does not set funds",
    ),
    "wrong way back": (
        RENAMED,
        ROLLBACK.replace('state.pop("funds")', 'min(state.pop("funds"), 129)'),
        "> account-2 129.00",
    ),
}


@pytest.mark.long
@pytest.mark.unix
@pytest.mark.parametrize(("renamed", "rollback", "outcome"), REHEARSALS.values(), ids=REHEARSALS)
def test_the_rehearsal_passes_only_for_a_right_change(saved, tmp_path, renamed, rollback, outcome):
    write_version(tmp_path / "present", ORIGINAL, "balance")
    write_version(tmp_path / "next", renamed, "funds")
    write_version(tmp_path / "rollback", rollback, "balance")
    script = (GUIDES / "rehearse.sh").read_text().replace("python ", f"'{sys.executable}' ")
    done = subprocess.run(["sh", "-c", script], capture_output=True, text=True, timeout=110, check=False)
    assert outcome in done.stdout + done.stderr
    assert (done.returncode == 0) == ("passed" in outcome)


@pytest.mark.long
@pytest.mark.parametrize("step", ["r.rewrite()", "r.proxy().open_accounts({})"])
def test_the_way_back_from_cents_works(bank_class, tmp_path, step):
    with LocalReplica(bank_class()) as replica:
        replica.proxy().open_accounts({"ann": "72.50", "joe": "100.00"})
        replica.save(tmp_path / "euros")
    cents = write_version(tmp_path / "next", fragment(CHANGES, "# was balance, in euros"), "cents")
    back = write_version(tmp_path / "rollback", fragment(CHANGES, "# was cents"), "balance")
    rewrite = "from table_bank import *; from pyro_cluster.testing import *; r = LocalReplica(Bank(), '../euros')"
    rewrite += f"; {step}; r.save('../cents')"
    subprocess.run([sys.executable, "-c", rewrite], cwd=cents, check=True)
    values = subprocess.check_output([sys.executable, "rehearse.py", "../cents", "../back"], cwd=back, text=True)
    assert values.splitlines()[:2] == ["ann 72.50", "joe 100.00"]
