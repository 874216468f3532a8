"""Release 0.10 gave strings to the methods of a class without a decorator. A state that has them is refused."""

import contextlib
import subprocess
import sys

import pytest
from released import TODAY, cluster_of, environment, run_in, with_package
from waiting import wait_until

pytestmark = pytest.mark.releases

OLD = "0.10"
ID = "00000000-0000-0000-0000-0000000000ab"
PROGRAM = """
import dataclasses, enum, sys
from datetime import UTC, date, datetime, time
from decimal import Decimal
from ipaddress import IPv4Address, IPv6Network
from pathlib import Path
from typing import Literal
from uuid import UUID
import pydantic
import pyro_cluster as pc
from pyro_cluster.testing import LocalReplica

ID = UUID(int=0xAB)
Color = enum.Enum("Color", dict(RED="red"))
Plan = enum.Enum("Plan", "FREE PRO")
Right = enum.Flag("Right", "READ WRITE")
Word = enum.StrEnum("Word", dict(RED="red"))

@dataclasses.dataclass(slots=True)
class Record:
    owner: object

class Job:
    def __init__(self):
        self.attempts = 1

class Model(pydantic.BaseModel):
    red: object

{decorator}
class Wallet:
    def __init__(self):
        self.cents, self.table, self.other = dict(), pc.Table(), None

    def deposit(self, user: {hint}):
        {body}

    def touch(self):
        self.table["touched"] = self.table.get("touched", 0) + 1
{more}
if sys.argv[1] == "serve":
    pc.serve("wallet", Wallet(), replicated=True)
else:
    with LocalReplica(Wallet(), sys.argv[2] or None, {options}) as replica:
        wallet = replica.proxy()
        print({call})
        replica.save(sys.argv[3])
"""
COUNT = "self.cents[user] = self.table[user] = self.cents.get(user, 0) + self.table.get(user, 0) + 1; return self.cents[user]"
CONVERT = """
    def __setstate__(self, state):
        vars(self).update(state)
        for holder in self.cents, self.table:
            for user in [key for key in holder if isinstance(key, str)]:
                holder[UUID(user)] = holder.pop(user)
"""
DEFAULTS = {"decorator": "", "hint": "UUID", "body": COUNT, "more": "", "options": "", "call": "wallet.deposit(ID)"}


def command(*arguments, **parts):
    return [sys.executable, "-c", PROGRAM.format_map(DEFAULTS | parts), *arguments]


class History:
    """Runs each program on the state that the previous one has saved."""

    def __init__(self, folder):
        self._folder, self._state, self._steps = folder, "", 0

    def _start(self, version, parts):
        self._steps += 1
        target = self._folder / f"{self._steps}.state"
        program = command("local", self._state, target, **parts)
        env = with_package(version)
        return target, subprocess.run(program, env=env, cwd=self._folder, capture_output=True, text=True, check=False)

    def run(self, version, **parts):
        self._state, done = self._start(version, parts)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def refusal(self, **parts):
        _, done = self._start(TODAY, parts)
        assert "ValueError: cannot load the state as Wallet: " in done.stderr, done.stdout + done.stderr
        return done.stderr.splitlines()[-1]


@pytest.fixture
def history(tmp_path):
    return History(tmp_path)


def test_a_counter_is_no_value_of_an_enum(history):
    parts = {"hint": "Plan", "body": "self.other = (self.other or 0) + 1; return self.other"}
    assert [history.run(each, call="wallet.deposit(Plan.PRO)", **parts) for each in (OLD, TODAY)] == ["1", "2"]


def test_refusal_names_the_place_and_the_remedies_but_not_the_value(history):
    history.run(OLD)
    refusal = history.refusal()
    for words in "a key of Wallet.cents", "user of deposit()", "UUID", "@pc.typed(False)", "__setstate__", "str(value)":
        assert words in refusal
    assert ID not in refusal


@pytest.mark.parametrize(
    ("hint", "value", "body", "place"),
    [
        ("UUID | None", "ID", "self.table[1, user] = 1", "a key of Wallet.table is"),
        ("date", "date(2027, 5, 1)", "self.table[1] = Record(user)", "Wallet.table[...].owner is"),
        ("list[datetime]", "[datetime(2027, 5, 1, 2)]", "self.other = set(user)", "a member of Wallet.other is"),
        ("pydantic.AwareDatetime", "datetime.now(UTC)", "self.other = Model(red=user)", "Wallet.other.red is"),
        ("time", "time(3, 4)", "self.cents['secret'] = [user]", "Wallet.cents[...][...] is"),
        ("Color", "Color.RED", "self.other = user", "Wallet.other is"),
        ("Literal[Color.RED]", "Color.RED", "self.other = user", "Wallet.other is"),
        ("Plan", "Plan.PRO", "self.cents[user] = None", "a key of Wallet.cents is"),
        ("Plan", "Plan.PRO", "self.other = set([('bo', user)])", "a member of Wallet.other is"),
        ("Plan", "Plan.PRO", "pair = (0, user); self.other = [pair, set([pair])]", "a member of Wallet.other[...] is"),
        ("Right", "Right.READ | Right.WRITE", "self.other = set([user])", "a member of Wallet.other is"),
        ("IPv4Address", "'10.0.0.1'", "self.other = user", "Wallet.other is"),
        ("IPv6Network", "'fe80::/64'", "self.other = user", "Wallet.other is"),
    ],
)
def test_string_is_found(history, hint, value, body, place):
    parts = {"hint": hint, "body": body, "call": f"wallet.deposit({value})"}
    history.run(OLD, **parts)
    assert place in history.refusal(**parts)


def test_hint_of_a_setter_counts(history):
    more = """
    @property
    def day(self): return self.other

    @day.setter
    def day(self, value: date): self.other = value
"""
    parts = {"more": more, "call": "setattr(wallet, 'day', date(2027, 5, 1))"}
    history.run(OLD, **parts)
    assert "the setter of day" in history.refusal(**parts)


@pytest.mark.parametrize(
    ("hint", "stored"),
    [
        ("str", "str(ID)"),
        ("Word", "'red'"),
        ("Decimal", "'2.50'"),
        ("Plan", "set([Job()])"),
        ("UUID", "[ID, ID.hex, '2027-05-01', self]"),
        ("datetime", "['2027-05-01', '2027-05-01 02:00:00']"),
        ("Color", "[Color.RED, Path('red'), Model(red=Decimal(1)), 'RED']"),
    ],
)
def test_other_states_load(history, hint, stored):
    parts = {"hint": hint, "body": f"self.other = {stored}"}
    history.run(OLD, **parts, call="wallet.deposit(None)")
    history.run(TODAY, **parts, call="wallet.touch()")


@pytest.mark.parametrize(
    "parts", [{"decorator": "@pc.typed(False)"}, {"decorator": "@pc.typed", "more": CONVERT}, {"more": CONVERT}]
)
def test_remedy_keeps_the_values(history, parts):
    assert [history.run(OLD), history.run(TODAY, **parts), history.run(TODAY, **parts)] == ["1", "3", "7"]


def test_decorator_suffices_for_methods_that_store_strings(history):
    body = f"user = str(user); {COUNT}"
    history.run(OLD, body=body)
    history.refusal(body=body)
    assert history.run(TODAY, body=body, decorator="@pc.typed") == "3"


def test_tolerate_overrides_the_refusal(history):
    history.run(OLD)
    history.run(TODAY, options="tolerate=[Wallet]")


def test_only_the_last_writer_counts(history):
    body = "self.table[str(user)] = 1"
    history.run(TODAY, body=body)
    history.run(TODAY, body=body)
    history.run(OLD, body=body, call="wallet.touch()")  # This changes only an entry.
    assert "a key of Wallet.table" in history.refusal(body=body)


def test_standby_becomes_unready_when_the_old_primary_stores_a_string():
    program = command("serve", body="self.table[1] = user")
    with cluster_of(TODAY) as nodes, contextlib.ExitStack() as stack:

        def start(version):
            server = stack.enter_context(subprocess.Popen(program, env=environment(nodes, version)))
            stack.callback(server.kill)

        def status():
            return nodes.run("replicate", "status", "wallet")

        start(OLD)
        wait_until(lambda: "wallet" in nodes.run("ns", "list"))
        run_in(OLD, nodes, "cluster.proxy('wallet').deposit('no id')")
        start(TODAY)
        wait_until(lambda: status().count("in sync") == 2)
        run_in(OLD, nodes, f"cluster.proxy('wallet').deposit('{ID}')")
        wait_until(lambda: "Wallet.table[...] is a string" in status())
