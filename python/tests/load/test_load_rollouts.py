"""Deploys versions of the examples under the real load tester."""

import json
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.faults

EXAMPLES = Path(__file__).parents[3] / "examples"


def edited(source, edits):
    for old, new in edits.items():
        assert old in source
        source = source.replace(old, new)
    return source


def load_test(directory, *arguments):
    command = [os.environ["PCLUSTER_PROGRAM"], "loadtest", "run", *arguments, "--python", sys.executable, "-o", "json"]
    command += ["--rate", "20", "--callers", "512", "--timeout", "40s"]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


def test_a_migration_that_loses_money_fails_the_whole_system(tmp_path, monkeypatch):
    directory = shutil.copytree(EXAMPLES / "system", tmp_path / "system")
    bank = directory / "v2/bank.py"
    bank.write_text(edited(bank.read_text(), {'= state["balance"]': '= state["balance"] = state["balance"] // 1'}))
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    monkeypatch.setenv("WEB_PORT", str(port))

    flags = ["--spawn", "nodes=1,bank=2,fees=1,receipts=1,web=1", "--ready", f"web=tcp://127.0.0.1:{port}"]
    flags += [f"--command={name}={sys.executable} {name}.py" for name in ("bank", "fees", "receipts")]
    flags += [f"--command=web={sys.executable} -m uvicorn web:app --port {port}"]
    flags += [f"--next=bank={sys.executable} v2/bank.py", "--fault", "rollout:bank@2s", "--duration", "6s"]
    report = load_test(directory, "system_load.py", *flags)
    assert not report["ok"]
    failed = [check["want"] for check in report["script"]["checks"] if not check["ok"]]
    assert failed == ["no_money_is_lost_or_made"], report["problems"]


def roll_out_table_bank(directory, edits):
    for name in ("table_bank.py", "table_bank_load.py"):
        shutil.copy(EXAMPLES / "guides" / name, directory)
    (directory / "v2").mkdir()
    (directory / "v2/table_bank.py").write_text(edited((directory / "table_bank.py").read_text(), edits))
    flags = ["--spawn", "nodes=1,accounts=3", f"--command=accounts={sys.executable} table_bank.py"]
    flags += [f"--next=accounts={sys.executable} v2/table_bank.py"]
    flags += ["--fault", "rollout:accounts@1s", "--duration", "10s"]
    return load_test(directory, "table_bank_load.py", *flags)


def test_a_rollout_with_a_higher_state_version_keeps_the_money(tmp_path):
    report = roll_out_table_bank(tmp_path, {"replicated=True": "replicated=True, state_version=1"})
    assert [check["ok"] for check in report["script"]["checks"]] == [True], report["problems"]
    assert [step["target"] for step in report["faults"][0]["replacements"]] == ["accounts1", "accounts2", "accounts3"]


def test_a_version_that_cannot_load_the_state_fails_with_the_reason(tmp_path):
    report = roll_out_table_bank(tmp_path, {"    balance: Decimal": "    funds: Decimal"})
    assert not report["ok"]
    _, _, reason = " ".join(report["problems"]).partition("the cluster says")
    assert "this version has funds instead" in reason.partition("the log of accounts1")[0], report["problems"]
    assert [step["ready_s"] for step in report["faults"][0]["replacements"]] == [-1]
    assert report["script"]["unfinished_checks"] == ["no_money_is_lost"]


def roll_out_shop(directory, next_version, *flags):
    """Deploy a shop whose method runs the given statement."""
    source = "import pyro_cluster as pc\nclass Shop:\n    def buy(self): {}\npc.serve('shop', Shop(), replicated=True)"
    (directory / "v1.py").write_text(source.format("pass"))
    (directory / "v2.py").write_text(source.format(next_version))
    (directory / "shop_load.py").write_text(
        "import pyro_cluster as pc\nfrom pyro_cluster import load\nshop = pc.connect().proxy('shop')\n"
        "@load.task(expected=[LookupError])\ndef buy(): shop.buy()"
    )
    versions = [f"--command=shop={sys.executable} v1.py", f"--next=shop={sys.executable} v2.py"]
    return load_test(directory, "shop_load.py", "--spawn", "nodes=1,shop=2", *versions, *flags)


def test_a_broken_version_fails_the_run_although_the_load_has_ended_first(tmp_path):
    report = roll_out_shop(tmp_path, "1 / 0", "--fault", "rollout:shop@1.7s", "--duration", "2s")
    assert not report["ok"]
    assert "buy does not work after rollout:shop@1.7s" in " ".join(report["problems"])


def test_a_version_that_refuses_everything_gets_a_warning(tmp_path):
    faults = ["--fault", "rollout:shop@1s", "--fault", "rollback:shop@8s"]
    report = roll_out_shop(tmp_path, "raise LookupError", *faults, "--duration", "15s")
    (warning,) = report["warnings"]
    assert warning.startswith("buy never returned normally in the version that rollout:shop@1s deployed")


def test_a_canary_that_is_a_standby_gets_a_warning(tmp_path):
    report = roll_out_shop(tmp_path, "1 / 0", "--fault", "rollout:shop1@1s", "--duration", "5s")
    assert "the next version of shop may have run no call" in " ".join(report["warnings"])
