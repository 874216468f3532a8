"""The README's quick start, in a new venv outside the checkout."""

import contextlib
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalCluster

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


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_quick_start(source, tmp_path, monkeypatch):
    for name in ("PYTHONPATH", "PCLUSTER_PROGRAM"):
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)
    scripts = tmp_path / "venv" / "bin"
    subprocess.run([sys.executable, "-m", "venv", "venv"], check=True)
    if source == "wheel":
        subprocess.run([sys.executable, "-m", "build", "--wheel", "--outdir", tmp_path, ROOT], check=True)
        (package,) = tmp_path.glob("*.whl")
        monkeypatch.setenv("PATH", str(scripts))  # no Go
    else:
        package = f"git+{ROOT.as_uri()}"
    subprocess.run([scripts / "pip", "install", "--quiet", package, "pytest"], check=True)
    monkeypatch.setenv("PATH", str(scripts))
    assert shutil.which("pyro-cluster") == str(scripts / "pyro-cluster")
    assert list(tmp_path.glob("venv/lib/*/site-packages/pyro_cluster/py.typed"))
    (notices,) = tmp_path.glob("venv/lib/*/site-packages/pyro_cluster-*.dist-info/extra_metadata/THIRD_PARTY_LICENSES")
    assert re.search(r"github.com/hashicorp/raft v\S+\n\n[^-]*Mozilla Public License", notices.read_text("utf-8"))
    assert notices.parents[1].name == f"pyro_cluster-{pc.__version__}.dist-info"
    assert subprocess.check_output(["pyro-cluster", "version"], text=True).split()[1] == pc.__version__

    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    for name, code in re.findall(r"<!-- examples/python/(\S+) -->\n```python\n(.*?)```", readme, re.DOTALL):
        Path(name).write_text(code, encoding="utf-8")

    with monkeypatch.context() as patch, contextlib.ExitStack() as stack:
        patch.setenv("PCLUSTER_PROGRAM", str(scripts / "pyro-cluster"))
        patch.setenv("PCLUSTER_NS", stack.enter_context(LocalCluster()).address)
        banks = [stack.enter_context(subprocess.Popen(["python", "bank.py"], stderr=subprocess.PIPE)) for _ in range(3)]
        for bank in banks:
            stack.callback(bank.kill)
        for bank in banks:
            assert any(b"ready" in line for line in bank.stderr)
        client = stack.enter_context(
            subprocess.Popen(["python", "-u", "client.py", "6"], stdout=subprocess.PIPE, text=True)
        )
        stack.callback(client.kill)
        for deposits in range(1, 7):
            assert client.stdout.readline() == f"balance: {10 * deposits}\n"
            if deposits <= 2:
                banks[deposits - 1].kill()
        assert client.wait() == 0

    Path("test_bank.py").write_text(USER_TEST, encoding="utf-8")
    subprocess.run(["pytest", "-q", "test_bank.py"], check=True, timeout=100)
