"""The public names and signatures of the last release still exist, but for those in breaks/signatures.txt."""

import re
import shutil

import griffe
import pytest
from released import LAST, TODAY, python_path, wrong_breaks

pytestmark = pytest.mark.releases


def breakages(old_path, new_path):
    old, new = (
        griffe.load("pyro_cluster", search_paths=[path], try_relative_path=False, resolve_aliases=True)
        for path in (old_path, new_path)
    )
    return [
        describe(breakage)
        for breakage in griffe.find_breaking_changes(old, new)
        # The "value" of an instance attribute is the source text that __init__ assigns.
        if (breakage.kind, breakage.obj.labels) != (griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE, {"instance-attribute"})
        and not is_moved_private_base(breakage)
        and not is_still_generic(breakage)
    ]


def describe(breakage):
    """Return griffe's line without its colours and the position in the source, which any edit would change."""
    plain = re.sub(r"\x1b\[\d+m", "", breakage.explain())
    return f"{breakage.obj.module.path}: {plain.split(': ', 1)[1]}"


def is_moved_private_base(breakage):
    """The members that a class inherits from it are still compared."""
    if breakage.kind is not griffe.BreakageKind.CLASS_REMOVED_BASE:
        return False
    [old] = breakage.old_value
    names = {base.canonical_name for base in breakage.obj.bases}
    return old.canonical_path.startswith("pyro_cluster._") and old.canonical_name in names


def is_still_generic(breakage):
    """A class with type parameters derives from Generic without naming it."""
    return (
        breakage.kind is griffe.BreakageKind.CLASS_REMOVED_BASE
        and [base.canonical_path for base in breakage.old_value] == ["typing.Generic"]
        and bool(breakage.obj.type_parameters)
    )


def test_breaking_changes_are_listed():
    wrong = wrong_breaks("signatures.txt", breakages(python_path(LAST), python_path(TODAY)))
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize(
    ("file", "old", "new", "reported"),
    [
        ("__init__.py", "RemoteError", "NotExecuted", "RemoteError"),
        ("_client/_cluster.py", "def holder(", "def owner(", "holder"),
        ("_client/_aio_cluster.py", "max_events", "limit", "max_events"),
        ("_server/_serve.py", "ttl: float = 10.0", "ttl: float = 5.0", "ttl"),
        ("testing.py", "def leader(self", "def leader(self, wait", "wait"),
    ],
)
def test_breaking_change_is_found(tmp_path, file, old, new, reported):
    release = python_path(TODAY)
    changed = shutil.copytree(release / "pyro_cluster", tmp_path / "pyro_cluster") / file
    changed.write_text(changed.read_text().replace(old, new))
    assert any(reported in line for line in breakages(release, tmp_path))
