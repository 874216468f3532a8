"""The leader of a replicated object, played by a test."""

import random

from pyro_cluster._state._replica_state import ReplicaState


class Leader:
    """Keeps a chain as the nodes do: a snapshot and deltas with their marks, or else a plain state."""

    def __init__(self, first, rng=None):
        self.rng = rng or random.Random(0)
        self.plain, self.chain = first.dump(), []

    @property
    def head(self):
        return self.chain[-1][0] if self.chain else b""

    def collect(self, primary):
        delta_id = self.rng.randbytes(8)
        return delta_id + bytes(8), primary.delta(delta_id, self.head)

    def commit(self, mark, change):
        if isinstance(change, bytes):
            self.plain, self.chain = change, []
        else:
            self.chain = [*([] if change[1] else self.chain), (mark, change[0])]

    def resync(self, member):
        """Return how many bytes the member got."""
        if not self.chain:
            member.load(self.plain)
            return len(self.plain)
        marks, at = [mark for mark, _ in self.chain], member.rewind(self.head)
        data = b"".join(data for _, data in self.chain[marks.index(at) + 1 if at in marks else 0 :])
        cut = self.rng.randint(0, len(data))
        member.apply(data[:cut], at not in marks, b"")
        member.apply(data[cut:], False, self.head)
        return len(data)

    def compact(self, mark, frames):
        marks = [mark for mark, _ in self.chain]
        if mark in marks:
            self.chain[: marks.index(mark) + 1] = [(mark, b"".join(frames))]

    def write(self, primary, function):
        """Run and commit a call, and return the size of its delta."""
        primary.call(function, False)
        self.commit(*self.collect(primary))
        return len(self.chain[-1][1]) if self.chain else len(self.plain)


def start(initial, **options):
    member = ReplicaState("bank", initial, **options)
    leader = Leader(member)
    leader.resync(member)
    return leader, member


def take_over(leader, initial, **options):
    member = ReplicaState("bank", initial, **options)
    leader.resync(member)
    return member


def read(member, function):
    return member.call(function, True)
