import os
import sys
from pathlib import Path

import hypothesis
import hypothesis.configuration
import pyro_cluster as pc
import pytest
import runtimes
from fast_paths import without_fast_path
from pyro_cluster._pytest_plugin import local_cluster  # noqa: F401 (the package is not installed)
from pyro_cluster._server._stats import STATS
from pyro_cluster.testing import LocalCluster

ROOT = Path(__file__).parents[2]

pytest.register_assert_rewrite("mode_probes")

# These tests need Wine, or a network of their own. They run only if their folder is named, as "make test-windows" and
# "make test-security" do.
collect_ignore = ["windows", "security"]

os.environ.setdefault("PCLUSTER_PROGRAM", str(ROOT / "bin" / "pyro-cluster"))
# The programs that tests start get the same path as the tests, which have theirs from pyproject.toml.
os.environ["PYTHONPATH"] = os.pathsep.join([str(ROOT / "python"), str(ROOT / "python" / "tests" / "helpers")])

# Property tests try the same examples in every run, and a busy machine must not fail them.
hypothesis.configuration.set_hypothesis_home_dir(ROOT / ".cache" / "hypothesis")
hypothesis.settings.register_profile(
    "repeatable", derandomize=True, deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow]
)
hypothesis.settings.load_profile("repeatable")


def pytest_addoption(parser, pluginmanager):
    pluginmanager.import_plugin("stack_timer")
    parser.addoption("--slow-path", action="store_true", help="make and serve all calls without the fast paths")


def pytest_runtest_setup(item):
    if sys.platform == "win32" and item.get_closest_marker("unix"):
        pytest.skip("Windows has neither fork nor Unix signals")


@pytest.fixture(autouse=True, scope="session")
def way(request):
    with pytest.MonkeyPatch.context() as monkeypatch:
        if request.config.getoption("--slow-path"):
            without_fast_path(monkeypatch, "client", "server")
        yield


@pytest.fixture(autouse=True, scope="module")
def no_earlier_metrics():
    """Counters outlive their servers. With those of all earlier files, each scrape in a test would take seconds."""
    STATS.catch_up()
    with STATS.lock:
        STATS.methods.clear()


@pytest.fixture(scope="session")
def shared_cluster():
    """One cluster for all tests that kill no node. Each uses names of its own."""
    with LocalCluster(env={"PCLUSTER_TIMEOUT": "60s"}) as cluster:
        yield cluster


@pytest.fixture(params=["blocking", "asyncio"])
def connect(request):
    """``pc.connect``, and then ``pc.aio.connect`` behind the same interface."""
    if request.param == "blocking":
        yield pc.connect
    else:
        with runtimes.asyncio_connect() as connect:
            yield connect


@pytest.fixture
def cluster(connect, shared_cluster):
    with connect(shared_cluster.address, timeout=60) as cluster:
        yield cluster
