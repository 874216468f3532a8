"""Release 0.10 converted no argument of a class without a decorator. Where that differs now, its state is refused."""

import collections
import contextlib
import dataclasses
import datetime
import enum
import subprocess
import sys
from collections import abc
from decimal import Decimal
from ipaddress import IPv4Address
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, TypedDict
from uuid import UUID

import msgspec
import pydantic
import pytest
from pyro_cluster.testing import LocalReplica
from released import TODAY, cluster_of, environment, run_in, with_package
from waiting import wait_until

pytestmark = pytest.mark.releases

OLD = "0.10"
ID = "00000000-0000-0000-0000-0000000000ab"
PROGRAM = """
import sys
from decimal import Decimal
from uuid import UUID
import pyro_cluster as pc
from pyro_cluster.testing import LocalReplica

ID = UUID(int=0xAB)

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


def test_refusal_names_the_parameter_and_both_remedies(history):
    parts = {"hint": "Decimal", "call": "wallet.deposit(Decimal('2.50'))"}
    history.run(OLD, **parts)
    refusal = history.refusal(**parts)
    for words in "the parameter user of deposit()", "Decimal", "@pc.typed(False)", "@pc.typed if", "__setstate__":
        assert words in refusal


Plan = enum.Enum("Plan", "FREE PRO")


@dataclasses.dataclass
class Record:
    count: int


class Model(pydantic.BaseModel):
    count: int


class Pair(NamedTuple):
    count: int


class Price(TypedDict):
    amount: Decimal


class Counts(TypedDict):
    counts: list[int]


CONVERTED = [
    *(Decimal, Path, UUID | None, IPv4Address, datetime.timedelta, datetime.date, list[datetime.datetime]),
    *(Plan, Literal[Plan.PRO], Record, Model, Pair, Price, dict[UUID, int], collections.deque[int]),
    *(collections.Counter[str], pydantic.AwareDatetime, pydantic.HttpUrl, pydantic.SecretStr, pydantic.RootModel[int]),
]
AS_BEFORE = [
    *(int, float, bool, str, bytes, complex, None, Any, object, int | str | None, Literal["a", 1], Path | str),
    *(list, list[int], dict[str, list[float]], set[int], frozenset[str], tuple[int, str], tuple[int, ...], Counts),
    *(abc.Sequence[int], abc.Mapping[str, Any], abc.Iterable[str], abc.Set[int], collections.defaultdict[str, int]),
    *(Annotated[int, msgspec.Meta(gt=0)], pydantic.PositiveInt, Annotated[list[str], pydantic.Field(max_length=2)]),
    *(pydantic.StrictStr, pydantic.JsonValue),
]


@pytest.fixture(scope="module")
def old_state(tmp_path_factory):
    folder = tmp_path_factory.mktemp("state")
    History(folder).run(OLD)
    return folder / "1.state"


def wallet_with(hint):
    class Wallet:
        def deposit(self, user: hint) -> Decimal: ...

    Wallet.__qualname__ = "Wallet"
    return Wallet


@pytest.mark.parametrize("hint", CONVERTED + AS_BEFORE, ids=str)
def test_only_a_parameter_that_arrives_as_another_class_is_refused(old_state, monkeypatch, hint):
    monkeypatch.setitem(globals(), "Wallet", cls := wallet_with(hint))
    refusal = pytest.raises(ValueError, match=r"the parameter user of deposit\(\)")
    with refusal if hint in CONVERTED else contextlib.nullcontext():
        LocalReplica(cls(), old_state).close()


def test_hint_of_a_setter_counts(history):
    more = """
    @property
    def owner(self): return self.other

    @owner.setter
    def owner(self, value: UUID): self.other = value
"""
    parts = {"hint": "str", "more": more, "call": "setattr(wallet, 'owner', ID)"}
    history.run(OLD, **parts)
    assert "the setter of owner" in history.refusal(**parts)


@pytest.mark.parametrize("parts", [{"decorator": "@pc.typed(False)"}, {"decorator": "@pc.typed", "more": CONVERT}])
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
    assert "user of deposit()" in history.refusal(body=body)


def test_standby_of_an_old_primary_is_unready():
    program = command("serve", body="self.table[1] = user")
    with cluster_of(TODAY) as nodes, contextlib.ExitStack() as stack:

        def start(version):
            server = stack.enter_context(subprocess.Popen(program, env=environment(nodes, version)))
            stack.callback(server.kill)

        def status():
            return nodes.run("replicate", "status", "wallet")

        start(OLD)
        wait_until(lambda: "wallet" in nodes.run("ns", "list"))
        run_in(OLD, nodes, f"cluster.proxy('wallet').deposit('{ID}')")
        start(TODAY)
        wait_until(lambda: "the parameter user of deposit()" in status())
