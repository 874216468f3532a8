"""Random values and random steps of an operator, against a dict in this process.

PCLUSTER_SEEDS=100 runs more histories.  The output of one that fails lists its steps.
"""

import os
import random

import Pyro5.errors
import pytest
import values
from world import key

pytestmark = pytest.mark.faults

STEPS = 60


class Model:
    def __init__(self, world, seed):
        self.world, self.rng = world, random.Random(seed)
        self.state = {}
        self.unsavable = set()  # names; only active mode has any
        self.deposits = []  # their results, by sequence number

    def call(self, method, *args):
        return self.world.call(method, *args, node=self.rng.randrange(3))

    def name(self):
        return self.rng.choice("abcd")

    def needs_saving(self, step):
        """Run a step that is refused while the state cannot be saved, and report whether it ran."""
        if not self.unsavable:
            step()
            return True
        with pytest.raises(RuntimeError, match="cannot be saved"):
            step()
        return False

    def put(self):
        name, seed = self.name(), self.rng.randrange(10**9)
        self.call("put", name, seed)
        self.state[name] = values.plain(seed)
        self.unsavable.discard(name)

    def put_unsavable(self):
        name, kind = self.name(), self.rng.choice(list(values.UNSAVABLE))
        if kind == "array":  # serpent shows it only if it can write all other values
            self.clear()
        if self.world.mode == "primary":
            with pytest.raises(Pyro5.errors.PyroError, match="cannot be saved"):
                self.call("put_unsavable", name, kind)
            return
        self.call("put_unsavable", name, kind)
        self.state[name] = values.UNSAVABLE[kind]()
        self.unsavable.add(name)
        if kind == "array":
            self.save()
            self.clear()

    def clear(self):
        for name in "abcd":
            self.call("remove", name)
            self.state.pop(name, None)
        self.unsavable.clear()

    def deposit(self, sequence=None):
        if sequence is None:
            sequence = len(self.deposits)
            self.state["joe"] = self.state.get("joe", 0) + 1
            self.deposits.append(self.state["joe"])
        with self.world.proxy(self.rng.randrange(3)) as bank, key(self.world.name, sequence + 1):
            assert bank.deposit("joe", 1) == self.deposits[sequence]

    def retry(self):
        self.deposit(self.rng.randrange(len(self.deposits)) if self.deposits else None)

    def save(self):
        self.needs_saving(lambda: self.world.tool("save"))

    def restart_member(self):
        self.rng.choice(self.world.members).restart()

    def restart_members(self):
        self.world.restart_members()

    def replace_member(self):
        self.world.add(1)
        old = self.world.members.pop(0)
        self.world.replicate()
        old.kill()
        old.claim.close()

    def change_leader(self):
        self.world.change_leader()

    def switch_mode(self):
        before = self.world.mode
        self.world.mode = "primary" if before == "active" else "active"
        if not self.needs_saving(self.world.replicate):
            self.world.mode = before

    def end_and_replicate(self):
        self.world.await_sync()
        if self.needs_saving(self.world.end):
            self.deposits.clear()
            self.world.replicate()


WEIGHTS = {
    Model.put: 12,
    Model.put_unsavable: 2,
    Model.clear: 2,
    Model.deposit: 4,
    Model.retry: 3,
    Model.save: 2,
    Model.restart_member: 2,
    Model.restart_members: 1,
    Model.replace_member: 1,
    Model.change_leader: 1,
    Model.switch_mode: 2,
    Model.end_and_replicate: 1,
}


@pytest.mark.parametrize("seed", range(int(os.environ.get("PCLUSTER_SEEDS", "1"))))
def test_object_is_like_one_server(world, seed):
    world.begin(2)
    model = Model(world, f"{world.mode} {seed}")
    for step in model.rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=STEPS):
        print(world.mode, step.__name__)
        step(model)
        assert model.call("describe") == values.describe(model.state)
