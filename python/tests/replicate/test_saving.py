"""A state that would not come back unchanged never replaces one that does."""

import Pyro5.errors
import pytest
import values
from world import eventually

pytestmark = pytest.mark.faults


@pytest.mark.parametrize("kind", ["decimal", "class-key", "shared", "array"])
def test_unsavable_state(world, kind):
    world.begin(2)
    world.call("deposit", "joe", 1000)
    want = {"joe": 1000}
    if world.mode == "primary":  # the call is rolled back
        with pytest.raises(Pyro5.errors.PyroError, match="cannot be saved.*bytes"):
            world.call("put_unsavable", "odd", kind)
    else:  # the log keeps the call
        world.call("put_unsavable", "odd", kind)
        want["odd"] = values.UNSAVABLE[kind]()
        eventually(lambda: "cannot be saved" in world.status()["trouble"])
        with pytest.raises(RuntimeError, match="cannot be saved"):
            world.tool("save")
    world.change_leader()
    assert world.call("describe") == values.describe(want)
    world.call("remove", "odd")
    world.tool("save")
    eventually(lambda: not world.status()["trouble"])


@pytest.mark.parametrize("world", ["active"], indirect=True)
def test_mended_class_rescues_a_full_log(world):
    world.begin(1)
    world.call("put_unsavable", "rate", "decimal")
    with world.proxy() as bank:
        bank._pyroSerializer = "marshal"
        for _ in range(180):  # more than the 64 MiB of calls that the leader keeps in memory
            uploaded = bank.upload("x" * 390_000)
    world.members[0].kill()
    world.change_leader()
    world.restart_members("new")
    world.tool("save")
    assert world.call("balances") == {"rate": "decimal", "uploaded": uploaded}


def test_state_is_kept_after_exceptions_and_oneway_calls(world):
    world.begin(2)
    with world.proxy() as bank:
        with pytest.raises(ValueError, match="too late"):
            bank.deposit_and_raise("joe", 1)
        bank.deposit_oneway("joe", 10)
    eventually(lambda: world.call("balances") == {"joe": 11})
    world.restart_members()
    assert world.call("balances") == {"joe": 11}


def test_new_version_does_not_rewrite_history(world):
    """This is the manual's procedure for a new version."""
    world.begin()
    assert [world.call("pay", "joe", 10) for _ in range(2)] == [-11, -22]
    world.tool("save")
    world.restart_members("new")
    assert world.call("pay", "joe", 10) == -34
    assert world.call("bonus", "joe") == 66


def test_quiet_object_is_saved(world):
    world.begin(1)
    empty = world.status()["state_bytes"]
    world.call("pay", "joe", 10)
    eventually(lambda: world.status()["state_bytes"] > empty)
    world.restart_members("new")
    assert world.call("balances") == {"joe": -11}


def test_new_method_of_one_member_is_refused_or_kept(world):
    world.begin()
    world.members[0].restart("new")
    world.await_sync()
    acknowledged = {}
    for i in range(12):
        try:
            acknowledged[f"customer{i}"] = world.call("bonus", f"customer{i}")
        except AttributeError:
            pass
    world.tool("save")
    world.restart_members()
    assert world.call("balances") == acknowledged


def test_random_numbers_do_not_split_the_members(world):
    world.begin()
    world.call("draw", "joe")
    if world.mode == "active":
        eventually(lambda: world.status()["repaired"])
        world.await_sync()
    drawn = world.call("balances")
    assert [world.call("balances") for _ in range(6)] == [drawn] * 6
    world.restart_members()
    assert world.call("balances") == drawn
