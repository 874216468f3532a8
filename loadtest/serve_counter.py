"""A replica of the counter for "pyro-cluster loadtest run PYRONAME:counter --replicated".

Deploy it like your own replicated server. The ledger is part of the state, so it shows every call
that replication loses or applies twice.
"""

import pyro_cluster as pc


class Counter:
    def __init__(self) -> None:
        self.total = 0
        self.ranges: dict[str, list[int]] = {}  # applied calls by caller: start, end, start, end, ...

    def increment(self, caller: str, call: int) -> int:
        ranges = self.ranges.setdefault(caller, [])
        if ranges and ranges[-1] == call:
            ranges[-1] += 1
        else:
            ranges += [call, call + 1]
        self.total += 1
        return self.total

    @pc.read_only
    def read(self) -> int:
        return self.total

    @pc.read_only
    def ledger(self) -> dict[str, list[int]]:
        return {caller: list(ranges) for caller, ranges in self.ranges.items()}

    def forget(self, prefix: str) -> None:
        self.ranges = {caller: ranges for caller, ranges in self.ranges.items() if not caller.startswith(prefix)}


if __name__ == "__main__":
    pc.serve("counter", Counter(), replicated=True)
