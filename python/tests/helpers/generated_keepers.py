"""Generates small replicated classes that keep numbers in the usual places, and change them in the usual ways."""

import sys
import textwrap
import types
from typing import NamedTuple


class Place(NamedTuple):
    """Where a class keeps a number. In each piece of code, X stands for the name of the attribute."""

    number: str  # an expression that can be read and assigned
    init: str = ""
    body: str = ""
    module: str = ""
    omitted: bool = False
    on_load: str = ""
    read: str = ""  # how a method reads the number, if not by ``number``
    after_change: str = ""
    named: str = "X"  # what a refusal must mention
    noted: tuple = ()  # the ways that only get a note, since they look like a renewed setting or a statistic


SOUND_PLACES = {
    "attribute": Place("self.X", "self.X = 0"),
    "argument": Place("self.X", "self.X = start"),
    "dict": Place("self.X['a']", "self.X = {'a': 0, 'b': {'c', 'd', 1.5}}"),
    "defaultdict": Place("self.X['a']", "self.X = defaultdict(int)", read="self.X['a'] + self.X[uuid4()]"),
    "nested defaultdict": Place(
        "self.X['a']['b']", "self.X = defaultdict(Counter)", read="self.X['a']['b'] + self.X[uuid4()]['b']"
    ),
    "record": Place("self.X.number", "self.X = Record()"),
    "nested record": Place("self.X[0].parts['a'].number", "self.X = [Record(parts={'a': Slotted()})]"),
    "table": Place("self.X['a']", "self.X = pc.Table({'a': 0})"),
    "record in a table": Place("self.X['a'].number", "self.X = pc.Table({'a': Record()})"),
    "nested record in a table": Place(
        "self.X[1].parts['a'].number", "self.X = pc.Table({1: Record(parts={'a': Slotted()})})"
    ),
    "cached property": Place(
        "self.X",
        "self.X = 0",
        "@cached_property\ndef _X(self): return threading.Lock(), self.X",
        read="self._X[1]",
        after_change="vars(self).pop('_X', None)",
    ),
    "cached property of an entry": Place(
        "self.X['a'].number", "self.X = pc.Table({'a': Record()})", read="self.X['a'].number * self.X['a'].one"
    ),
    "omitted cache": Place(
        "self.X_stored",
        "self.X_stored, self.X = 0, {}",
        omitted=True,
        on_load="self.X = {}",
        read="self.X.setdefault('a', self.X_stored)",
        after_change="self.X.clear()",
    ),
    "constant of the class": Place(
        "self.X", "self.X = 0", "X_RATES = {'a': [1]}", read="self.X * self.X_RATES['a'][0]"
    ),
}

UNSOUND_PLACES = {
    "dict of the class": Place("self.X['a']", body="X = {'a': 0}", noted=("thread",)),
    "nested list of the class": Place("self.X['a'][0]", body="X = {'a': [0]}", noted=("thread",)),
    "record of the class": Place("self.X.number", body="X = Record()", noted=("thread",)),
    "table of the class": Place("self.X['a']", body="X = pc.Table({'a': 0})", noted=("thread",)),
    "number of the class": Place("type(self).X", body="X = 0", noted=("thread", "read", "property")),
    "list of a record's class": Place(
        "self.X_holder.X[0]", "self.X_holder = X_Holder()", module="class X_Holder: X = [0]", noted=("thread",)
    ),
    "index of entries": Place(
        "self.X.setdefault('a', self.X_table['a']).number",
        "self.X_table, self.X = pc.Table({'a': Record()}), {}",
        omitted=True,
        read="self.X_table['a'].number",
        named="X|Record",
    ),
    "cached entry": Place(
        "self._X().number",
        "self.X = pc.Table({'a': Record()})",
        "@cache\ndef _X(self): return self.X['a']",
        read="self.X['a'].number",
        named="X|Record",
    ),
    "reset at each load": Place("self.X['a']", "self.X = {'a': 0}", on_load="self.X = {'a': 0}"),
    "forgotten at each load": Place(
        "self.X['a']", "self.X = {'a': 0}", on_load="vars(self).pop('X', None)", noted=("thread",)
    ),
    "entry that is reset at each load": Place(
        "self.X_table['a'].X",
        "self.X_table = pc.Table({'a': X_Entry()})",
        module="class X_Entry:\n    def __init__(self): self.X = 0\n    def __setstate__(self, state): self.X = 0",
    ),
}

SOUND_WAYS = {
    "write": "def change_X(self):\n    return self._add_X()",
    "async write": "async def change_X(self):\n    return self._add_X()",
    "write that raises": "def change_X(self):\n    self._add_X()\n    raise LookupError",
    "write that raises and stays": "@pc.atomic(False)\ndef change_X(self):\n    raise LookupError(self._add_X())",
}

UNSOUND_WAYS = {
    "read": "@pc.read_only\ndef change_X(self):\n    return self._add_X()",
    "property": "@property\ndef change_X(self):\n    return self._add_X()",
    "thread": "def change_X(self):\n    THREADS.append(threading.Thread(target=ignoring_errors, args=[self._add_X]))",
}

PLACES, WAYS = SOUND_PLACES | UNSOUND_PLACES, SOUND_WAYS | UNSOUND_WAYS
MODULE = "generated_keeper"

_HEAD = """
import contextlib, threading
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from functools import cache, cached_property
from uuid import uuid4
import pyro_cluster as pc

THREADS = []

def ignoring_errors(function):
    with contextlib.suppress(TypeError):
        function()

@dataclass
class Record:
    number: int = 0
    parts: dict = field(default_factory=dict)

    @cached_property
    def one(self):
        return 1

@dataclass(slots=True)
class Slotted:
    number: int = 0
"""


def source_of(numbers):
    """Return a program. ``numbers`` has a place and the ways to change it for each attribute."""
    module, init, body, on_load = [_HEAD], ["pass"], [], []
    for name, (kind, ways) in numbers.items():
        place = Place(*(each.replace("X", name) if isinstance(each, str) else each for each in PLACES[kind]))
        module.append(place.module)
        init.append(place.init)
        on_load.append(place.on_load)
        body += [
            place.body,
            f"def _add_{name}(self):\n    {place.number} += 1\n    {place.after_change}\n    return {place.number}",
            f"@pc.read_only\ndef value_of_{name}(self):\n    return {place.read or place.number}",
            *(WAYS[way].replace("change_X", method_of(name, way)).replace("_X", f"_{name}") for way in ways),
        ]
    body.append(_function("__init__(self, start=0)", init))
    if omitted := [name for name, (kind, _) in numbers.items() if PLACES[kind].omitted]:
        kept = f"{{name: value for name, value in vars(self).items() if name not in {omitted}}}"
        body.append(_function("__getstate__(self)", [f"return {kept}"]))
    if any(on_load):
        body.append(_function("__setstate__(self, state)", ["vars(self).update(state)", *on_load]))
    return "\n".join([*module, "class Keeper:", textwrap.indent("\n".join(body), "    ")])


def method_of(name, way):
    return f"{way.replace(' ', '_')}_{name}"


def _function(signature, lines):
    return f"def {signature}:\n" + textwrap.indent("\n".join(lines), "    ")


def start_program(source):
    """Run a program anew, as a new process would. Its classes and globals know nothing of earlier runs."""
    module = sys.modules[MODULE] = types.ModuleType(MODULE)
    exec(source, vars(module))  # noqa: S102
    return module
