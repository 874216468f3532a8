"""Load-test your own service: declare the tasks and the checks of a script for `pyro-cluster loadtest`.

The load tester imports the script, and runs its tasks on threads at the rate that you ask for, while it injects faults.
`docs/operate/loadtest.md` is the guide.

Example:
    ```python
    import pyro_cluster as pc
    from pyro_cluster import load

    bank = pc.connect().proxy("bank")

    @load.task
    def deposit(rng):
        assert bank.deposit(rng.choice(["ann", "bob"]), 1) > 0

    @load.around
    def each_deposit_counts_once():
        before = bank.total()
        run = yield
        deposits = run["deposit"]
        assert deposits.ok <= bank.total() - before <= deposits.ok + deposits.unknown
    ```
"""

from __future__ import annotations

import inspect
import random
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass
from typing import Any, overload

from ._signatures import signature_of

__all__ = ["around", "task"]

type _TaskFunction = Callable[[random.Random], object] | Callable[[], object]

_MAX_WEIGHT = 1_000_000  # as in loadtest/internal/traffic


@dataclass(frozen=True)
class _Task:
    function: Callable[[random.Random], object]
    weight: int
    expected: tuple[type[BaseException], ...]


# The load tester reads these two after it has imported the script (loadtest/internal/script/runner.py).
# It may be of another release than this package, so their form must stay.
_tasks: dict[str, _Task] = {}
_checks: list[Callable[[], Generator[None, Any]]] = []


@overload
def task[F: _TaskFunction](function: F, /) -> F: ...


@overload
def task[F: _TaskFunction](*, weight: int = 1, expected: Iterable[type[BaseException]] = ()) -> Callable[[F], F]: ...


def task[F: _TaskFunction](
    function: F | None = None, /, *, weight: int = 1, expected: Iterable[type[BaseException]] = ()
) -> F | Callable[[F], F]:
    """Declare a function as a task, which the load tester runs again and again, on several threads at once.

    If the function has a parameter, it gets a `random.Random` that follows `--seed`. If it returns, the task is *ok*.
    If an `assert` in it fails, the service has given a wrong answer, which fails the run. Any other exception is an
    error, unless it is expected. The report and the SLO know the task by the name of the function.
    For a failed `assert`, the report gives a seed, and `random.Random(seed)` repeats that run's input.

    A task must read the remote streams that it opens. If it returns one from which it has requested no item, the load
    tester closes the stream and warns, because the server has not run the generator.

    Args:
        function: The function, if the decorator is used without parentheses.
        weight: The task's share of the load, relative to the other tasks.
        expected: The exceptions that are right answers, such as a refusal for lack of funds. They count as answered in
            rates and latencies, and have a count of their own. A `TimeoutError` that is also a `NotExecuted`, as from
            a lock request that no node answers, is always an error.

    Returns:
        The function itself, so that tests and other tasks can call it.

    Raises:
        TypeError: The function is async or a generator, or needs further arguments, or `expected` is not a list of
            exception classes.
        ValueError: The weight is not a whole number from 1 to 1,000,000, or another task has the same name.

    Example:
        ```python
        @load.task(weight=3, expected=[NoFunds])
        def pay(rng):
            bank.transfer(*rng.sample(NAMES, 2), rng.randrange(1, 150))
        ```
    """
    if not isinstance(weight, int) or not 1 <= weight <= _MAX_WEIGHT:
        raise ValueError(f"weight is {weight!r}, want a whole number from 1 to {_MAX_WEIGHT}")
    classes = _exception_classes(expected)

    def declare(function: F) -> F:
        name = _name_of_task(function)
        if name in _tasks:
            raise ValueError(f"two tasks are called {name}: give each function a name of its own")
        _tasks[name] = _Task(_taking_rng(function, name), weight, classes)
        return function

    return declare if function is None else declare(function)


def around[F: Callable[[], Generator[None, Any]]](function: F) -> F:
    """Declare a generator function as a check that surrounds the load.

    The part before its `yield` runs before the first task. The part after it runs when all tasks have ended, and the
    last fault has healed. If either part raises, the run fails. It runs once, in the first of the `--processes`, and
    in a capacity search once for each trial.

    `yield` returns the counts of every task that was started, by name. Each has these attributes:

    - `ok`: The task returned.
    - `expected`: It raised an expected exception.
    - `failed`: It raised `NotExecuted`. Its earlier calls may have run.
    - `unknown`: It raised anything else, or was cut off.

    Args:
        function: A generator function without arguments, which yields once.

    Returns:
        The function itself.

    Raises:
        TypeError: The function is async, or has no `yield`.

    Example:
        ```python
        @load.around
        def money_is_conserved():
            before = bank.total()
            yield
            assert bank.total() == before
        ```
    """
    if not inspect.isgeneratorfunction(inspect.unwrap(function)):
        name = getattr(function, "__name__", repr(function))
        raise TypeError(f"{name} cannot surround the load: want a plain def, with a yield where the load runs")
    _checks.append(function)
    return function


def _exception_classes(expected: Iterable[type[BaseException]]) -> tuple[type[BaseException], ...]:
    classes = tuple(expected) if isinstance(expected, Iterable) else None
    if classes is None or not all(isinstance(each, type) and issubclass(each, BaseException) for each in classes):
        raise TypeError(f"expected is {expected!r}, want a list of exception classes such as [KeyError]")
    return classes


def _name_of_task(function: Callable[..., object]) -> str:
    """Return the name of a function that can be a task, and raise for any other."""
    name = getattr(function, "__name__", "")
    if not callable(function) or not name.isidentifier():
        raise TypeError(f"{function!r} cannot be a task: want a function with a name, and a weight as in weight=3")
    if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"the task {name} is async, and tasks run on threads: use a plain def, and pc.connect()")
    if inspect.isgeneratorfunction(function):
        raise TypeError(f"the task {name} has a yield, so a call would run nothing: remove it, or use @load.around")
    return name


def _taking_rng(function: Callable[..., object], name: str) -> Callable[[random.Random], object]:
    """Return the task in the form in which the load tester calls it."""
    if _accepts(function, None):
        return function
    if _accepts(function):
        return lambda _: function()
    raise TypeError(f"the task {name} can take one argument at most, a random.Random: write def {name}(rng)")


def _accepts(function: Callable[..., object], *args: object) -> bool:
    try:
        signature_of(function, follow_wrapped=False).bind(*args)
    except TypeError:
        return False
    return True
