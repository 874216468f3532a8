"""Warns of a server that goes on with old code, as when the cell of a notebook is changed and run again."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator

from .._io._process import PerProcess

log = logging.getLogger("pyro_cluster.serve")


class _Served:
    _running = PerProcess[list[tuple[object, type]]](lambda _: [])

    @contextlib.contextmanager
    def warn_of_redefinition(self, name: str, nodes: object, cls: type) -> Iterator[None]:
        """Record a server during the block, and warn if another serves its name from an earlier form of its class."""
        running = self._running
        key = name, nodes, cls.__module__, cls.__qualname__
        if any(other_key == key and other_cls is not cls for other_key, other_cls in running.copy()):
            log.warning(
                "%s: this process still serves the name from an earlier definition of %s, so the old code goes on "
                "answering calls: close that server before you start this one, or restart the process",
                name,
                cls.__qualname__,
            )
        running.append((key, cls))
        try:
            yield
        finally:
            running.remove((key, cls))


warn_of_redefinition = _Served().warn_of_redefinition
