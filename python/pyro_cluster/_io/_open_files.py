"""The limit of open files, which connections count against.

The load tester calls both functions (loadtest/internal/script/runner.py). Its release may differ, so keep the names.
"""

from __future__ import annotations

import sys

_FILES_ON_WINDOWS = 1024  # Windows has no such limit for sockets, so the usual one of Linux stands in.


if sys.platform == "win32":

    def max_open_files() -> int:
        return _FILES_ON_WINDOWS

    def raise_file_limit() -> bool:
        return False

else:
    import resource

    def max_open_files() -> int:
        """Return the current limit of this process."""
        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        return sys.maxsize if soft == resource.RLIM_INFINITY else soft

    def raise_file_limit() -> bool:
        """Double the soft limit on open files, within the hard one. Report whether it grew."""
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        wanted = 2 * soft if hard == resource.RLIM_INFINITY else min(2 * soft, hard)
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except OSError, ValueError:
            return False
        return wanted > soft
