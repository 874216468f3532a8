"""The programs and recipes in the manual's guides to replicated Python objects."""

import re
import shutil
import subprocess
import sys
import time
from decimal import Decimal
from pathlib import Path

import Pyro5.api
import pyro_cluster as pc
import pytest

pytestmark = pytest.mark.faults

ROOT = Path(__file__).parents[3]
GUIDES = ROOT / "examples" / "guides"
BOUND = 60
REFUSAL = "cannot load the state as Bank: the stored Account has {}, and this version has {} instead"


@pytest.fixture
def start(local_cluster, tmp_path):
    """Start a program, and return its process and its output once that contains ``until``."""
    processes = []

    def start(program, *args, until):
        log = tmp_path / f"{len(processes)}.log"
        with log.open("wb") as output:
            process = subprocess.Popen([sys.executable, program, *args], stdout=output, stderr=output)
        processes.append(process)
        deadline = time.monotonic() + BOUND
        while not re.search(until, log.read_text()):
            assert process.poll() is None and time.monotonic() < deadline, log.read_text()
            time.sleep(0.05)
        return process, log.read_text()

    yield start
    for process in processes:
        process.kill()
        process.wait()


@pytest.fixture
def client(local_cluster):
    with pc.connect(local_cluster.address, timeout=BOUND) as cluster:
        yield cluster


def run(program, *args):
    return subprocess.run([sys.executable, program, *args], capture_output=True, text=True, timeout=110, check=False)


def fragment(page, *parts):
    """Return the first block of Python on a page that contains all the parts."""
    blocks = re.findall(r"```python\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL)
    return next(block for block in blocks if all(part in block for part in parts))


def test_bank_rolls_back_and_survives_its_primary(start, client):
    primary, _ = start(GUIDES / "replicated_bank.py", until="bank: ready")
    bank = client.proxy("bank")
    assert bank.deposit("joe", 100) == 100
    with pytest.raises(KeyError, match="nobody"):
        bank.transfer("joe", "nobody", 30)
    assert bank.balance("joe") == 100

    start(GUIDES / "replicated_bank.py", until="bank: ready")
    primary.kill()
    assert bank.deposit("joe", 10) == 110


def test_table_takes_100000_accounts(start):
    start(GUIDES / "table_bank.py", until="accounts: ready")
    done = run(GUIDES / "table_client.py")
    assert done.returncode == 0, done.stderr
    assert done.stdout == "accounts: 100000\nno such account: 'nobody'\naccount-1: 70\ntotal: 10000000\n"


def write_version(directory, account, field):
    """Write table_bank.py with another class Account and the method touch, and try_state.py beside it."""
    source = (GUIDES / "table_bank.py").read_text().replace(".balance", f".{field}")
    source = source.replace("@dataclass\nclass Account:\n    balance: Decimal\n", account)
    source = source.replace("    def transfer", fragment("class-changes.md", "def touch") + "\n    def transfer")
    directory.mkdir()
    (directory / "table_bank.py").write_text(source)
    shutil.copy(GUIDES / "try_state.py", directory)
    return directory


def test_field_is_renamed_and_rolled_back(start, client, local_cluster, tmp_path):
    renamed = write_version(tmp_path / "renamed", fragment("class-changes.md", "@dataclass", "# was balance"), "funds")
    rollback = write_version(tmp_path / "rollback", fragment("class-changes.md", "# was funds"), "balance")
    forgetful = write_version(tmp_path / "forgetful", "@dataclass\nclass Account:\n    funds: Decimal\n", "funds")

    def replace(old, directory):
        new, _ = start(directory / "table_bank.py", until="accounts: ready")
        old.terminate()
        old.wait(BOUND)
        return new

    server, _ = start(GUIDES / "table_bank.py", until="accounts: ready")
    bank = client.proxy("accounts")
    bank.open_accounts({name: "100" for name in ("ann", "joe", "sue")})

    saved = str(tmp_path / "accounts.state")
    local_cluster.run("replicate", "state", "accounts", "--file", saved)
    tried = run(renamed / "try_state.py", saved)
    assert (tried.returncode, tried.stdout) == (0, "accounts: 3\ntotal: 300\n"), tried.stderr
    tried = run(forgetful / "try_state.py", saved)
    assert "RuntimeError" in tried.stderr
    assert REFUSAL.format("balance", "funds") in tried.stderr

    server = replace(server, renamed)
    bank.transfer("ann", "joe", "30")
    refused, _ = start(GUIDES / "table_bank.py", until=REFUSAL.format("funds", "balance"))
    refused.terminate()
    refused.wait(BOUND)

    server = replace(server, rollback)
    bank.touch(0, 10_000)
    replace(server, GUIDES)
    assert [Decimal(bank.balance(name)) for name in ("ann", "joe", "sue")] == [70, 130, 100]


def test_order_is_announced(start, client):
    start(GUIDES / "replicated_shop.py", until="webshop: ready")
    assert client.proxy("webshop").order("tea") == 1
    with client.subscribe("orders", durable="billing") as events:
        event = events.get(BOUND)
        with event:
            assert event.data == {"number": 1, "item": "tea"}


def test_stock_servers_survive_their_primary(start, local_cluster):
    servers = {}
    for _ in range(3):
        process, output = start(GUIDES / "stock_replica.py", "0", until=r"serving \S+\n")
        servers[re.search(r"PYRO:\S+", output)[0]] = process
    local_cluster.run("replicate", "bank", "--mode", "primary", "--state", "get_state,set_state", *servers)

    with Pyro5.api.Proxy(f"PYRONAME:bank@{local_cluster.addresses[0]}") as bank:
        assert bank.deposit("joe", 100) == 100
        status = local_cluster.run("replicate", "status", "bank")
        servers[re.search(r"(\S+) +in sync, primary", status)[1]].kill()
        assert bank.deposit("joe", 10) == 110
