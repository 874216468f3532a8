import importlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from postgres_servers import EXAMPLE, run_postgres


@pytest.fixture(scope="module")
def postgres():
    with run_postgres() as server:
        yield server


@pytest.fixture
def example(monkeypatch):
    """Imports a module of the example."""
    monkeypatch.syspath_prepend(EXAMPLE)
    return importlib.import_module


@pytest.fixture
def background():
    with ThreadPoolExecutor(8) as pool:
        yield pool.submit
