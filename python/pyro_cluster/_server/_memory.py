"""Warns when a replica nears its container's limit of memory. Go has the same rule in replica/memory.go."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from ._reactor import REACTOR

log = logging.getLogger("pyro_cluster.serve")

_ROOT = Path("/")
_INTERVAL = 5.0
_PAUSE_AFTER_WARNING = 600.0
_WARNING_SHARE = 0.8
_NO_LIMIT = 1 << 62  # Version 1 shows a number above this for a cgroup without a limit.


class _Layout(NamedTuple):
    mount: str
    limit_file: str
    counters: tuple[str, ...]  # These leave out the page cache, which the kernel frees before it kills a process.


_V1 = _Layout("sys/fs/cgroup/memory", "memory.limit_in_bytes", ("total_rss", "total_shmem"))
_V2 = _Layout("sys/fs/cgroup", "memory.max", ("anon", "shmem"))


class _Usage(NamedTuple):
    used: int
    limit: int


class MemoryWatch:
    """Checks the memory periodically until ``close``, if the process has a limit."""

    def __init__(self, name: str) -> None:
        self._name, self._closed = name, False
        if _usages():
            REACTOR.call_later(_INTERVAL, self._check)

    def close(self) -> None:
        self._closed = True
        REACTOR.cancel(self._check)

    def _check(self) -> None:
        tight = next((usage for usage in _usages() if usage.used >= _WARNING_SHARE * usage.limit), None)
        if tight:
            log.warning(
                "%s: the container uses %d of its %d MiB of memory. All replicas hold the same state, so they may be "
                "killed together: raise the limit, or remove data (docs/guide/state.md#memory)",
                self._name,
                tight.used >> 20,
                tight.limit >> 20,
            )
        if not self._closed:
            REACTOR.call_later(_PAUSE_AFTER_WARNING if tight else _INTERVAL, self._check)


def _usages() -> list[_Usage]:
    """Return the usage of each cgroup that limits this process."""
    usages = []
    for directory, layout in _cgroups():
        with contextlib.suppress(OSError, ValueError):  # The cgroup is not visible here, or its limit is "max".
            limit = int((directory / layout.limit_file).read_text())
            if limit < _NO_LIMIT:
                stats = dict(line.split() for line in (directory / "memory.stat").read_text().splitlines())
                used = sum(int(stats.get(counter, 0)) for counter in layout.counters)
                usages.append(_Usage(used, limit))
    return usages


def _cgroups() -> Iterator[tuple[Path, _Layout]]:
    """Yield the cgroup of this process and its ancestors. A container may see its own as the root."""
    try:
        lines = (_ROOT / "proc/self/cgroup").read_text(errors="surrogateescape").splitlines()
    except OSError:
        return
    for line in lines:
        _, _, entry = line.partition(":")
        controllers, _, path = entry.partition(":")
        if controllers and "memory" not in controllers.split(","):
            continue
        layout = _V1 if controllers else _V2
        own = PurePosixPath(path.lstrip("/"))
        for cgroup in own, *own.parents:
            yield _ROOT / layout.mount / cgroup, layout
