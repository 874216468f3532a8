"""@pc.atomic and @pc.typed on classes that another decorator replaces."""

import dataclasses
from typing import Protocol, runtime_checkable

import attrs
import pyro_cluster as pc
import pytest
from pyro_cluster._server._expose import Interface
from table_leader import start


@pytest.mark.parametrize("rebuild", [dataclasses.dataclass(slots=True), attrs.define])
def test_marks_survive_a_decorator_that_rebuilds_the_class(rebuild):
    @rebuild
    @pc.atomic
    @pc.typed
    class Bank:
        total: int = 0

        def deposit(self, amount: int) -> None: ...

    class Branch(Bank):
        pass

    for cls in Bank, Branch:
        interface = Interface.of(cls)
        assert (interface.atomic, [*interface.signatures]) == ({"deposit": True}, [("deposit", "deposit")])
        assert [*interface.methods, *interface.properties] == ["deposit"]


def test_marks_are_no_members_of_a_protocol():
    @pc.atomic
    @pc.typed
    class Deposits(Protocol):
        def deposit(self, amount: int) -> None: ...

    @runtime_checkable
    class Banking(Deposits, Protocol):
        pass

    class Unrelated:
        def deposit(self, amount): ...

    assert issubclass(Unrelated, Banking)
    interface = Interface.of(Banking)
    assert (interface.atomic, [*interface.signatures]) == ({"deposit": True}, [("deposit", "deposit")])


@dataclasses.dataclass
class Counter:
    count: int = 0

    def add(self) -> None: ...


def test_marks_leave_the_stored_state_as_it_is():
    def stored():
        leader, _ = start(Counter())
        return leader.plain

    before = stored()
    pc.atomic(pc.typed(Counter))
    assert stored() == before
