"""Values that Windows writes otherwise than Linux. `make test-windows` sends them between the two systems."""

import dataclasses
import datetime
import struct
from pathlib import PurePath, PurePosixPath, PureWindowsPath
from typing import Annotated, Any, NamedTuple

import msgpack
import pydantic
import pytest
from Pyro5.serializers import serializers
from pyro_cluster._codec import _msgpack, _remote_exceptions, _values
from pyro_cluster._codec._hints import Hint
from pyro_cluster._codec._shapes._shape import Role

RUN = PureWindowsPath("runs/7")
PORTABLE, NATIVE = "runs/7", "runs\\7"


@dataclasses.dataclass
class Plain:
    file: PurePath
    note: Any


class Model(pydantic.BaseModel):
    file: PurePath
    note: Any


class Submodel(Model):
    more: int = 0


class Pair(NamedTuple):
    file: PurePath
    note: Any


Files = pydantic.RootModel[list[PurePath]]
FIELDS = {"file": PORTABLE, "note": NATIVE}


@pytest.mark.parametrize(
    ("hint", "value", "want"),
    [
        (PurePath, RUN, PORTABLE),
        (PurePath, PureWindowsPath("../a"), "../a"),
        (PurePath, PureWindowsPath("/srv/a"), "/srv/a"),  # on Windows it is relative to the current drive
        (PurePath | None, RUN, PORTABLE),
        (list[str | PurePath], [RUN, str(RUN)], [PORTABLE, NATIVE]),
        (set[PurePath], {RUN}, [PORTABLE]),
        (dict[PurePath, Any], {RUN: RUN}, {PORTABLE: NATIVE}),
        (Pair, Pair(RUN, RUN), [PORTABLE, NATIVE]),
        (Plain, Plain(RUN, RUN), FIELDS),
        (Model, Model(file=RUN, note=RUN), FIELDS),
        (Model, Submodel(file=RUN, note=RUN), FIELDS),
        (Model, {"file": RUN, "note": RUN}, FIELDS),
        (list[Model | int], [Model(file=RUN, note=RUN), 1], [FIELDS, 1]),
        (Files, Files([RUN]), [PORTABLE]),
        # The others travel as their own text.
        (PurePath, PureWindowsPath("C:/runs/7"), "C:\\runs\\7"),
        (PurePath, PureWindowsPath("//host/share/7"), "\\\\host\\share\\7"),
        (PurePath, PurePosixPath(NATIVE), NATIVE),
        (PurePath, NATIVE, NATIVE),
        (PureWindowsPath, RUN, NATIVE),
        (str, RUN, NATIVE),
        (Any, Model(file=RUN, note=RUN), {"file": NATIVE, "note": NATIVE}),
        (dict[str | PurePath, int], {RUN: 1, PORTABLE: 2}, {NATIVE: 1, PORTABLE: 2}),
    ],
)
def test_only_a_hinted_relative_path_gets_slashes(hint, value, want):
    hinted = Hint(hint, "value")
    assert hinted.pack(value) is None  # msgspec's one pass would not spell the path
    for serializer in _values.JSON, _values.MSGPACK:
        assert hinted.dump(value, serializer, Role.ARGUMENT) == want
        assert hinted.dump(value, serializer, Role.RESULT) == want


def test_an_untyped_path_keeps_its_backslashes():
    for serializer in serializers.values():
        assert serializer.loads(_values.dump(serializer, RUN)) == NATIVE


def test_a_receiver_takes_a_backslash_as_it_is():
    assert Hint(PurePosixPath, "value").load(NATIVE).parts == (NATIVE,)


# A receiver makes of this hint what one on Windows makes of Path.
OnWindows = Annotated[PurePath, pydantic.AfterValidator(lambda path: PureWindowsPath(str(path)))]


@pytest.mark.parametrize("text", [PORTABLE, NATIVE])
def test_sorted_models_with_paths_keep_their_unset_fields(text):
    class Entry(pydantic.BaseModel):
        file: OnWindows
        size: int = pydantic.Field(default_factory=lambda: 1)

    hint = Hint(Annotated[list[Entry], pydantic.AfterValidator(lambda entries: entries[::-1])], "value")
    unset = hint.unset_fields([Entry(file=RUN), Entry(file=RUN / "b", size=2)])
    arrived = hint.load([{"file": text, "size": 1}, {"file": "b", "size": 2}], unset=unset)
    assert [entry.model_fields_set for entry in arrived] == [{"file", "size"}, {"file"}]


@pytest.mark.parametrize("text", [PORTABLE, NATIVE])
def test_a_default_path_is_not_validated(text):
    class Settings(pydantic.BaseModel):
        file: pydantic.FilePath = RUN

    assert Hint(Settings, "result").read({"file": text}, "call", Role.RESULT).model_fields_set == set()


DAY = datetime.date(2024, 1, 2)


@pytest.mark.parametrize("c_long", ["=i", "=q"])
def test_msgpack_reads_the_date_of_either_system(c_long):
    day = msgpack.ExtType(0x33, struct.pack(c_long, DAY.toordinal()))
    assert _values.load(serializers["msgpack"], msgpack.packb(day), "result") == DAY
    error = {"__class__": "builtins.KeyError", "__exception__": True, "args": [day], "attributes": {}}
    assert repr(_remote_exceptions.load(serializers["msgpack"], msgpack.packb(error))) == repr(KeyError(DAY))


def test_msgpack_writes_a_date_as_stock_pyro_does():
    assert _msgpack.dump(DAY, {}) == serializers["msgpack"].dumps(DAY)
