"""The rules for imports within the package."""

import ast
import graphlib
import importlib.util
from pathlib import Path

import pyro_cluster as pc
import pytest

ROOT = Path(pc.__file__).parents[1]
STATE = "pyro_cluster._state"


def imports_of(path):
    """Yield the full name of all that a file imports, also in functions and for type checking."""
    package = ".".join(path.parent.relative_to(ROOT).parts)
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{module}.{alias.name}" for alias in node.names)


@pytest.mark.parametrize(
    ("layer", "allowed"),
    [
        ("_storing", {"_storing"}),  # so that durability can be reviewed alone
        ("_upgrading", {"_storing", "_upgrading"}),
        ("_checking", {"_storing", "_upgrading", "_checking"}),
    ],
)
def test_a_layer_of_the_state_imports_only_those_below_it(layer, allowed):
    files = (ROOT / "pyro_cluster/_state" / layer).rglob("*.py")
    own = {(path.name, name) for path in files for name in imports_of(path) if name.startswith("pyro_cluster")}
    assert own
    prefixes = ("pyro_cluster._signatures.", *(f"{STATE}.{each}." for each in allowed))
    if layer == "_upgrading":  # It reads type hints as typed calls do.
        prefixes += ("pyro_cluster._codec._shapes._generics.",)
    assert {(file, name) for file, name in own if not name.startswith(prefixes)} == set()


def imports_within_the_client():
    """Return, for each module of _client, the others that it imports."""
    prefix = "pyro_cluster._client."
    return {
        path.stem: {name.removeprefix(prefix).partition(".")[0] for name in imports_of(path) if name.startswith(prefix)}
        for path in (ROOT / "pyro_cluster/_client").glob("*.py")
    }


def test_the_modules_of_the_client_form_no_circle():
    order = list(graphlib.TopologicalSorter(imports_within_the_client()).static_order())
    assert order.index("_connection") < order.index("_group") < order.index("_proxy")


def test_connections_pools_and_members_know_nothing_of_calls():
    imports, lowest = (
        imports_within_the_client(),
        {"_connection", "_lanes", "_evidence", "_pool", "_member", "_outlier", "_backoff"},
    )
    assert set().union(*(imports[module] for module in lowest)) <= lowest
