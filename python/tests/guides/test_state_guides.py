"""The programs and recipes in the manual's guides to replicated Python objects."""

import re
import subprocess
import sys
import time
import types
from decimal import Decimal

import Pyro5.api
import pyro_cluster as pc
import pytest
from manual import GUIDES, ROOT, fragment, write_version
from pyro_cluster._state._replica_state import ReplicaState

pytestmark = pytest.mark.faults

BOUND = 60
STATE, CHANGES = "guide/state.md", "guide/class-changes.md"
REFUSAL = "cannot load the state as Bank: the stored Account has {}, and this version has {} instead"


@pytest.fixture
def start(local_cluster, tmp_path, monkeypatch):
    """Start a program, and return its process and its output once that contains ``until``."""
    monkeypatch.setenv("PCLUSTER_TIMEOUT", f"{BOUND}s")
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


def test_field_is_renamed_and_rolled_back(start, client, local_cluster, tmp_path):
    renamed = write_version(
        tmp_path / "renamed", fragment(CHANGES, "@dataclass", "funds: Decimal", "# was balance"), "funds"
    )
    rollback = write_version(tmp_path / "rollback", fragment(CHANGES, "# was funds"), "balance")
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
    tried = run(renamed / "rehearse.py", saved, tmp_path / "renamed.state")
    assert (tried.returncode, tried.stdout) == (0, "ann 100.00\njoe 100.00\nsue 100.00\nrehearsal 1.00\n"), tried.stderr
    tried = run(forgetful / "rehearse.py", saved, tmp_path / "forgetful.state")
    assert "ValueError: " + REFUSAL.format("balance", "funds") in tried.stderr

    server = replace(server, renamed)
    bank.transfer("ann", "joe", "30")
    refused, _ = start(GUIDES / "table_bank.py", until=REFUSAL.format("funds", "balance"))
    refused.terminate()
    refused.wait(BOUND)

    server = replace(server, rollback)
    local_cluster.run(*fragment(CHANGES, "replicate rewrite", language="sh").split()[1:])
    replace(server, GUIDES)
    assert [Decimal(bank.balance(name)) for name in ("ann", "joe", "sue")] == [70, 130, 100]


def with_version(directory):
    """Let the program in a directory serve with the manual's state_version."""
    program, line = directory / "table_bank.py", fragment(CHANGES, "pc.serve", "state_version")
    program.write_text(program.read_text().replace('pc.serve("accounts", Bank(), replicated=True)\n', line))
    return program


def test_meaning_of_a_field_is_changed_and_rolled_back(start, client, tmp_path):
    in_cents = write_version(tmp_path / "cents", fragment(CHANGES, "# was balance, in euros"), "cents")
    in_cents = with_version(in_cents)
    source = (
        in_cents.read_text().replace("-= amount", "-= int(amount * 100)").replace("+= amount", "+= int(amount * 100)")
    )
    in_cents.write_text(
        source.replace("return self.accounts[name].cents", "return Decimal(self.accounts[name].cents) / 100")
    )
    way_back = write_version(tmp_path / "back", fragment(CHANGES, "# was cents"), "balance")
    way_back = with_version(way_back)

    def replace(old, program):
        new, _ = start(program, until="accounts: ready")
        old.terminate()
        old.wait(BOUND)
        return new

    server, _ = start(GUIDES / "table_bank.py", until="accounts: ready")
    bank = client.proxy("accounts")
    bank.open_accounts({name: "100" for name in ("ann", "joe", "sue")})
    server = replace(server, in_cents)
    bank.transfer("ann", "joe", "30.25")

    page = (ROOT / "docs" / CHANGES).read_text()
    refusal = re.search(r"```text\n(cannot load[^`]*state_version=1)\n```", page)[1].replace("\n", " ")
    start(GUIDES / "table_bank.py", until=re.escape(refusal))

    replace(server, way_back)
    bank.transfer("sue", "joe", "1")
    assert [Decimal(bank.balance(name)) for name in ("ann", "joe", "sue")] == [Decimal("69.75"), Decimal("131.25"), 99]


def test_setting_is_kept_out_of_the_state(monkeypatch):
    recipe_source = fragment(STATE, "fee: int", "__getstate__")
    plain_source = recipe_source.partition("    def __getstate__")[0].replace("configured_fee", "fee")

    def server(fee, source):
        module = types.ModuleType("__main__")
        monkeypatch.setitem(sys.modules, "__main__", module)
        exec(source, vars(module))  # noqa: S102
        return ReplicaState("bank", module.Bank(fee=fee))

    state = server(5, plain_source).dump()
    with pytest.raises(ValueError, match=r"another value for Bank\.fee"):
        server(2, plain_source).load(state)

    for fee in 2, 3:
        recipe = server(fee, recipe_source)
        recipe.load(state)
        assert recipe.call(lambda bank: bank.configured_fee, False) == fee
        state = recipe.dump()


def test_reservation_expires_after_a_restart_unless_it_was_bought(start, client):
    server, _ = start(GUIDES / "reserving_stock.py", until="stock: ready")
    stock = client.proxy("stock")
    stock.buy(stock.reserve("tea", 5, 0.5))
    expiring = stock.reserve("tea", 30, 1)
    stock.reserve("tea", 7, 3600)
    assert stock.count("tea") == 58
    server.kill()

    start(GUIDES / "reserving_stock.py", until="stock: ready")
    start(GUIDES / "expiry_worker.py", until="")
    deadline = time.monotonic() + BOUND
    while stock.count("tea") == 58:
        assert time.monotonic() < deadline
        time.sleep(0.1)
    stock.expire(expiring)  # as if the job ran twice
    assert stock.count("tea") == 88
    with pytest.raises(KeyError):
        stock.buy(expiring)


def test_reservation_expires_although_its_event_was_lost(start, client, local_cluster):
    start(GUIDES / "reserving_stock.py", until="stock: ready")
    stock = client.proxy("stock")
    stock.reserve("tea", 30, 0.1)
    stock.reserve("tea", 7, 3600)
    local_cluster.run("events", "remove", "expiries")
    client.create_topic("expiries")

    stock.publish_again()
    start(GUIDES / "expiry_worker.py", until="")
    deadline = time.monotonic() + BOUND
    while stock.count("tea") == 63:
        assert time.monotonic() < deadline
        time.sleep(0.1)
    assert stock.count("tea") == 93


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
    local_cluster.run("replicate", "bank", "--state", "get_state,set_state", *servers)

    with Pyro5.api.Proxy(f"PYRONAME:bank@{local_cluster.addresses[0]}") as bank:
        assert bank.deposit("joe", 100) == 100
        status = local_cluster.run("replicate", "status", "bank")
        servers[re.search(r"(\S+) +in sync, primary", status)[1]].kill()
        assert bank.deposit("joe", 10) == 110
