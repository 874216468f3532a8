"""Starting, ending and restoring an object never lose its state."""

import marshal
import shutil

import pytest
from pyro_cluster.testing import LocalCluster
from world import TIMEOUT, World, eventually

pytestmark = pytest.mark.faults


def test_different_states_need_from(world):
    world.add(3)
    last = world.members[2]
    last.call("deposit", "joe", 1000)
    with pytest.raises(RuntimeError, match="--from"):
        world.replicate()
    assert last.call("balances") == {"joe": 1000}
    world.replicate("--from", last.uri)
    assert world.call("balances") == {"joe": 1000}


def test_failing_get_state_is_not_empty(world):
    world.add(1)
    world.add(1, "no-state")
    world.members[1].call("deposit", "joe", 1000)
    with pytest.raises(RuntimeError, match="not loaded yet"):
        world.replicate()
    assert world.members[1].call("balances") == {"joe": 1000}


def test_percall_is_refused(world):
    world.add(2, "percall")
    with pytest.raises(RuntimeError, match="percall"):
        world.replicate()


def test_one_server_under_two_names_is_refused(world):
    world.add(1)
    uri = world.members[0].uri
    with pytest.raises(RuntimeError, match="same"):
        world.replicate(uris=[uri, uri.replace("127.0.0.1", "localhost")])


def test_end_leaves_the_latest_state_with_all_members(world):
    world.begin()
    for _ in range(5):
        world.call("deposit", "joe", 1)
    world.end()
    assert [member.call("balances") for member in world.members] == [{"joe": 5}] * 3


@pytest.mark.parametrize("why", ["session", "dead"])
def test_end_refuses_to_drop_the_only_copy(world, why):
    world.begin(1, why)
    world.call("deposit", "joe", 1000)
    if why == "dead":
        world.tool("save")
        world.members[0].kill()
    with pytest.raises(RuntimeError, match="--force"):
        world.end()
    world.restart_members(why)
    assert world.call("deposit", "joe", 1) == 1001
    world.tool("save")
    world.end(force=True)
    assert marshal.loads((world.directory / "forced.state").read_bytes()) == {"joe": 1001}


def test_state_is_printed_and_cannot_be_set_by_clients(world):
    world.begin(1)
    world.call("deposit", "joe", 1000)
    with pytest.raises(Exception, match="set_state"):
        world.call("set_state", {})
    assert "joe" in (printed := world.tool("state")) and "1000" in printed


def test_switch_of_modes_keeps_the_state(world):
    world.begin()
    for balance, mode in enumerate(["primary", "active", "primary", "active"], 1):
        assert world.call("deposit", "joe", 1) == balance
        world.mode = mode
        world.replicate()
        assert world.status()["mode"] == mode
    assert world.call("balances") == {"joe": 4}


def test_restored_cluster_leaves_live_members_alone(world):
    world.begin()
    world.call("deposit", "joe", 100)
    backup = str(world.directory / "backup")
    world.cluster.run("backup", "save", backup)
    assert world.call("deposit", "joe", 900) == 1000
    with LocalCluster(nodes=1, env={"PCLUSTER_TIMEOUT": f"{TIMEOUT}s"}) as drill:
        drill.kill(0)
        shutil.rmtree(drill._dir / "0")
        printed = drill.run("restore", backup, "--data-dir", str(drill._dir / "0"))
        assert f"pyro-cluster replicate resume {world.name}" in printed
        drill.start(0)
        restored = World(drill, world.mode, world.directory)
        restored.name = world.name
        eventually(lambda: "restore" in restored.status()["trouble"])
        assert world.call("deposit", "joe", 1) == 1001
    assert world.call("deposit", "joe", 1) == 1002
