"""A pytest plugin that prints the stacks of all threads when a test takes very long. The test keeps running.

pytest's own ``faulthandler_timeout`` reads the stacks without holding the GIL, which can crash a busy test. A Python
timer is safe, but stays silent while an extension holds the GIL.
"""

import os
import sys
import threading
import traceback

import pytest

_STDERR = pytest.StashKey[int]()


def pytest_addoption(parser):
    parser.addoption(
        "--stacks-after",
        type=float,
        default=120,
        metavar="SECONDS",
        help="print all stacks when a test has run for this long; 0 means never",
    )


def pytest_configure(config):
    config.stash[_STDERR] = os.dup(2)  # During a test, descriptor 2 is captured.


def pytest_unconfigure(config):
    os.close(config.stash[_STDERR])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    seconds = item.config.getoption("--stacks-after")
    if not seconds:
        return (yield)

    timer = threading.Timer(seconds, _print_stacks, [item, seconds])
    timer.daemon = True
    timer.start()
    try:
        return (yield)
    finally:
        timer.cancel()
        timer.join()


def _print_stacks(item, seconds):
    """``faulthandler`` is no use here: it stops at the first thread that has just ended."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    lines = [f"\n{item.nodeid} has run for {seconds:g} s\n"]
    for ident, frame in sys._current_frames().items():
        lines += [f"\nThread {names.get(ident, ident)}:\n", *traceback.format_stack(frame)]
    with open(item.config.stash[_STDERR], "w", closefd=False) as stderr:
        stderr.writelines(lines)
