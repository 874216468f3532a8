"""Starts versions of a shop, each with classes of its own, on the state of the one before."""

import itertools
from typing import Any

from class_versions import define, mapping_named
from pyro_cluster._state._replica_state import ReplicaState

_serials = itertools.count()


class Deployment:
    """Only the latest one can run calls. ``options`` are arguments of ``serve``, as expressions of the program."""

    def __init__(self, source: str, mapping: str, state: bytes = b"", **options: str) -> None:
        self._names = vars(define(f"{source}\n# {next(_serials)}"))
        values = {name: eval(expression, self._names) for name, expression in options.items()}
        self.state = ReplicaState("shop", self._names["Shop"](mapping_named(mapping)), **values)
        self.state.leader_commits_reads = True
        if state:
            self.state.load(state)

    def write(self, statements: str = "") -> bytes:
        """Run a call, and return the state after it."""
        self.state.call(lambda shop: exec(statements, self._names, {"shop": shop}), False)  # noqa: S102
        return self.state.dump()

    def rewrite(self) -> bytes:
        """Rewrite all entries, and return the state after that."""
        while self.state.rewrite()["left"]:
            pass
        return self.state.dump()

    def read(self, expression: str) -> Any:
        return self.state.call(lambda shop: eval(expression, self._names, {"shop": shop}), True)

    @property
    def notes(self) -> str:
        return "\n".join(self.state.notes())
