"""Refuses what is not safe while uWSGI or multiprocessing is still loading the program.

If uWSGI logs that its support for threads is disabled, it also needs ``--enable-threads``.
"""

from __future__ import annotations

import os
import sys

_FORK_HOOK_OPTIONS = ("py-call-uwsgi-fork-hooks", "py-call-osafterfork")


def check_thread_may_start(name: str) -> None:
    """Raise RuntimeError in a process that uWSGI will fork without telling Python.

    If another thread holds or awaits the GIL at such a fork, the worker hangs before it could report anything. Calls do
    without their background threads, and those of leases are joined in time. So only servers pass this error on.
    """
    if is_uwsgi_parent():
        raise RuntimeError(
            f"{name} needs a thread, which could hang the workers that uWSGI forks from this process: "
            "start uWSGI with --lazy-apps, or do this in a worker and not at import"
        )


def is_uwsgi_parent() -> bool:
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "masterpid"):  # a program may have a module of that name, too
        return False
    if any(option in uwsgi.opt for option in _FORK_HOOK_OPTIONS):
        return False
    if master := uwsgi.masterpid():
        return bool(master == os.getpid())
    # Without a master, the first process loads the application, forks the others, and then becomes worker 1.
    return bool(uwsgi.worker_id() == 0 and uwsgi.numproc > 1)


def check_main_guard(action: str) -> None:
    """Raise RuntimeError in a child of multiprocessing that is still importing the program.

    Such a child would do its parent's work a second time, and never get to its own.
    """
    process = sys.modules.get("multiprocessing.process")
    # By this attribute, multiprocessing itself refuses to start a process from an unguarded program.
    if process is not None and getattr(process.current_process(), "_inheriting", False):
        raise RuntimeError(
            f"cannot {action} while multiprocessing imports the program in a child process: "
            'put that code under `if __name__ == "__main__":`'
        )
