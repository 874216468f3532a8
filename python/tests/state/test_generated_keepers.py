"""Whatever a caller has been told is still true after a failover. SEEDS=1000 tries more classes."""

import itertools
import os
import random
import re
import sys

import pyro_cluster as pc
import pytest
from generated_keepers import (
    MODULE,
    PLACES,
    SOUND_PLACES,
    SOUND_WAYS,
    WAYS,
    method_of,
    source_of,
    start_program,
)
from pyro_cluster.testing import LocalReplica

SEEDS = pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "10"))))


class Caller:
    """Calls a generated class, and holds it to its answers."""

    def __init__(self, numbers, folder):
        self.numbers = numbers
        self.told = dict.fromkeys(numbers, 0)
        self.by_threads = dict.fromkeys(numbers, 0)  # changes of which no caller has heard, and which may yet be saved
        self.refusals = []
        self._source = source_of(numbers)
        self._files = (folder / f"{count}.state" for count in itertools.count())
        self._start(None)

    def _start(self, file):
        self._program = start_program(self._source)
        self._replica = LocalReplica(self._program.Keeper(), file)
        self._keeper = self._replica.proxy()

    def close(self):
        self._replica.close()
        del sys.modules[MODULE]

    def fail_over(self):
        self._replica.save(file := next(self._files))
        self._replica.close()
        self._start(file)
        for name in self.numbers:
            assert self.read(name), self.refusals[-1]

    def read(self, name):
        """Report whether the read was answered."""
        try:
            self._hear(name, getattr(self._keeper, f"value_of_{name}")(), added=0)
        except pc.PyroError as error:
            assert any(self.by_threads.values()), error
            self._refused(error)
            return False
        return True

    def change(self, name, way):
        try:
            answer = getattr(self._keeper, method_of(name, way))
            answer = answer if way == "property" else answer()
        except LookupError as error:
            if way == "write that raises and stays":
                self._hear(name, error.args[0], added=1)
        except (pc.PyroError, TypeError) as error:
            self._refused(error)
        else:
            if way == "thread":
                thread = self._program.THREADS.pop()
                thread.start()
                thread.join()
                self.by_threads[name] += 1
            else:
                self._hear(name, answer, added=1)

    def _hear(self, name, number, added):
        least = self.told[name] + added
        assert least <= number <= least + self.by_threads[name], f"{name} of\n{self._source}"
        self.told[name], self.by_threads[name] = number, 0

    def _refused(self, error):
        self.refusals.append(str(error))
        names = "|".join(PLACES[place].named.replace("X", name) for name, (place, _) in self.numbers.items())
        assert re.search(f"{names}|cannot change a table", str(error))


def live(numbers, rng, folder, steps):
    caller = Caller(numbers, folder)
    try:
        for _ in range(steps):
            name, chance = rng.choice(list(numbers)), rng.random()
            if chance < 0.6:
                caller.change(name, rng.choice(numbers[name][1]))
            elif chance < 0.9:
                caller.read(name)
            else:
                caller.fail_over()
        caller.fail_over()
    finally:
        caller.close()
    return caller


def random_numbers(rng, places, ways):
    chosen = rng.choices(list(places), k=rng.randint(1, 4))
    return {f"kept{index}": (place, rng.sample(ways_for(place, ways), 3)) for index, place in enumerate(chosen)}


def ways_for(place, ways):
    return [way for way in ways if way not in PLACES[place].noted]


@pytest.mark.parametrize("place", PLACES)
def test_each_place_keeps_what_callers_were_told(place, tmp_path):
    for index, way in enumerate(ways_for(place, WAYS)):
        (folder := tmp_path / str(index)).mkdir()
        live({"kept": (place, [way])}, random.Random(index), folder, steps=8)


@SEEDS
def test_any_class_keeps_what_callers_were_told(seed, tmp_path):
    rng = random.Random(seed)
    live(random_numbers(rng, PLACES, WAYS), rng, tmp_path, steps=40)


@SEEDS
def test_no_call_of_a_correct_class_is_refused(seed, tmp_path):
    rng = random.Random(seed)
    caller = live(random_numbers(rng, SOUND_PLACES, SOUND_WAYS), rng, tmp_path, steps=40)
    assert caller.refusals == []
    assert any(caller.told.values())
