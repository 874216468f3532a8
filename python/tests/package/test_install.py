"""What users install: the README's quick start in a new venv outside the checkout, and the files of "make dist"."""

import email
import json
import os
import random
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pyro_cluster as pc
import pytest
from packaging.version import Version

pytestmark = pytest.mark.install

ROOT = Path(__file__).parents[3]

USER_TEST = """
import pyro_cluster as pc
from bank import Bank

def test_deposit_survives_the_leader(local_cluster):
    with pc.Server("bank", Bank(), replicated=True), pc.connect() as cluster:
        bank = cluster.proxy("bank", Bank)
        bank.deposit("joe", 10)
        local_cluster.kill_leader()
        assert bank.balance("joe") == 10
"""


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).strip()


def version_of(program: Path) -> str:
    return output(program, "version").split()[1]


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def port_for_dev() -> int:
    """Return a port for "pyro-cluster dev", which uses some of the 204 from there on. Other tests use higher ones."""
    candidates = random.sample(range(10_000, 16_000), 100)
    return next(first for first in candidates if all(map(is_free, range(first, first + 204))))


def run_quick_start(package: str | Path, directory: Path) -> None:
    """Install the package into directory/venv, and run the quick start. A wheel must work without Go."""
    path = "" if str(package).endswith(".whl") else os.environ["PATH"]
    options = [f"--directory={directory}", f"--port={port_for_dev()}"]
    script = ROOT / "scripts/quick_start.py"
    subprocess.run([sys.executable, script, *options, package], env=os.environ | {"PATH": path}, check=True)


@pytest.fixture(autouse=True)
def outside_checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("PYTHONPATH", "PCLUSTER_PROGRAM"):
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_quick_start(source: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if source == "wheel":
        subprocess.run([sys.executable, "-m", "build", "--wheel", "--outdir", tmp_path, ROOT], check=True)
        (wheel,) = tmp_path.glob("*.whl")
        run_quick_start(wheel, tmp_path)
    else:
        run_quick_start(f"git+{ROOT.as_uri()}", tmp_path)

    scripts = tmp_path / "venv" / "bin"
    monkeypatch.setenv("PATH", str(scripts))
    assert shutil.which("pyro-cluster") == str(scripts / "pyro-cluster")
    assert list(tmp_path.glob("venv/lib/*/site-packages/pyro_cluster/py.typed"))
    (notices,) = tmp_path.glob("venv/lib/*/site-packages/pyro_cluster-*.dist-info/extra_metadata/THIRD_PARTY_LICENSES")
    assert re.search(r"github.com/hashicorp/raft v\S+\n\n[^-]*Mozilla Public License", notices.read_text("utf-8"))
    assert notices.parents[1].name == f"pyro_cluster-{pc.__version__}.dist-info"
    assert version_of(scripts / "pyro-cluster") == pc.__version__

    subprocess.run(["pip", "install", "--quiet", "pytest"], check=True)
    Path("test_bank.py").write_text(USER_TEST, encoding="utf-8")
    subprocess.run(["pytest", "-q", "test_bank.py"], check=True, timeout=100)


# Each format spells a release candidate in its own way, so it tests more than a plain version.
VERSION = "9.8.7-rc.1"
IMAGE = f"localhost/pyro-cluster:{VERSION}"


@pytest.fixture(scope="module")
def arch() -> str:
    return output("go", "env", "GOARCH")


@pytest.fixture(scope="module")
def dist(arch: str) -> Iterator[Path]:
    """Run "make dist" for this machine's platform, and yield its folder."""
    settings = [f"VERSION=v{VERSION}", f"WHEELS=linux/{arch}", f"PACKAGES_ARCH={arch}"]
    subprocess.run(["make", "dist", *settings], cwd=ROOT, check=True)
    folder = ROOT / "bin/dist" / VERSION
    yield folder
    shutil.rmtree(folder)


class TestDist:
    """These need Linux with dpkg-deb."""

    @pytest.mark.parametrize("version", [None, "", "1.2", "1.2.3.dev0", "01.2.3", "v1.2.3-5-gabcdef0", "-x"])
    def test_bad_version(self, version: str | None, monkeypatch: pytest.MonkeyPatch) -> None:
        for name in ("VERSION", "MAKEFLAGS"):
            monkeypatch.delenv(name, raising=False)
        settings = [] if version is None else [f"VERSION={version}"]
        result = subprocess.run(["make", "dist", *settings], cwd=ROOT, capture_output=True, text=True, check=False)
        assert result.returncode != 0
        assert f"VERSION is {repr(version) if version else 'missing'}: give" in result.stderr

    def test_checkout_keeps_its_version(self, dist: Path) -> None:
        files = output("git", "-C", ROOT, "grep", "--untracked", "--files-with-matches", "--fixed-strings", VERSION)
        assert files == "python/tests/package/test_install.py"

    def test_checksums(self, dist: Path) -> None:
        checked = subprocess.check_output(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=dist, text=True)
        names = sorted(file.name for file in dist.iterdir() if file.name != "SHA256SUMS")
        assert checked.splitlines() == [f"{name}: OK" for name in names]
        assert all(re.fullmatch(r"[\w.-]+", name) for name in names)

    def test_wheel(self, dist: Path, tmp_path: Path) -> None:
        (wheel,) = dist.glob("*.whl")
        run_quick_start(wheel, tmp_path)
        assert "-9.8.7rc1-" in wheel.name
        installed = email.message_from_string(output("venv/bin/pip", "show", "pyro-cluster"))["Version"]
        assert Version(installed) == Version(VERSION)
        assert output("venv/bin/python", "-c", "import pyro_cluster; print(pyro_cluster.__version__)") == VERSION
        assert version_of(tmp_path / "venv/bin/pyro-cluster") == VERSION

    def test_archive(self, dist: Path, arch: str, tmp_path: Path) -> None:
        folder = tmp_path / f"pyro-cluster-{VERSION}-linux-{arch}"
        subprocess.run(["tar", "-xzf", dist / f"{folder.name}.tar.gz"], check=True)
        assert version_of(folder / "pyro-cluster") == VERSION
        assert (folder / "LICENSE").read_bytes() == (ROOT / "LICENSE").read_bytes()
        assert b"Mozilla Public License" in (folder / "THIRD_PARTY_LICENSES").read_bytes()

    def test_packages(self, dist: Path, tmp_path: Path) -> None:
        (deb,) = dist.glob("*.deb")
        assert output("dpkg-deb", "--field", deb, "Version").startswith("9.8.7~rc.1")
        subprocess.run(["dpkg-deb", "--extract", deb, tmp_path], check=True)
        assert version_of(tmp_path / "usr/bin/pyro-cluster") == VERSION
        (rpm,) = dist.glob("*.rpm")
        lead = rpm.read_bytes()[:96]
        assert b"pyro-cluster-9.8.7~rc.1" in lead

    def test_image(self, dist: Path, arch: str, tmp_path: Path) -> None:
        subprocess.run(["tar", "-xf", dist / f"pyro-cluster-{VERSION}-image-{arch}.tar"], check=True)
        (manifest,) = json.loads(Path("manifest.json").read_bytes())
        assert manifest["RepoTags"] == [IMAGE]
        labels = json.loads(Path(manifest["Config"]).read_bytes())["config"]["Labels"]
        assert labels["org.opencontainers.image.version"] == VERSION
        (layer,) = manifest["Layers"]
        subprocess.run(["tar", "-xf", layer], check=True)
        assert version_of(tmp_path / "pyro-cluster") == VERSION

    def test_chart(self, dist: Path) -> None:
        subprocess.run(["tar", "-xzf", dist / f"pyro-cluster-{VERSION}.tgz"], check=True)
        assert f'\nversion: {VERSION}\nappVersion: "{VERSION}"\n' in Path("pyro-cluster/Chart.yaml").read_text("utf-8")
        assert f"\nimage: {IMAGE}\n" in Path("pyro-cluster/values.yaml").read_text("utf-8")

    def test_server_chart(self, dist: Path) -> None:
        subprocess.run(["tar", "-xzf", dist / f"pyro-cluster-server-{VERSION}.tgz"], check=True)
        assert f"\nversion: {VERSION}\n" in Path("pyro-cluster-server/Chart.yaml").read_text("utf-8")
        assert f"\nsidecar:\n  image: {IMAGE}\n" in Path("pyro-cluster-server/values.yaml").read_text("utf-8")
