"""The programs and commands of docs/operate/security.md, docs/operate/access.md and docs/operate/gateway.md."""

import contextlib
import http.client
import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest
from pyro_cluster.testing import LocalCluster

pytestmark = pytest.mark.faults

ROOT = Path(__file__).parents[3]
GUIDES = ROOT / "examples" / "guides"
BOUND = 60


def blocks(page, language):
    text = (ROOT / "docs" / "operate" / page).read_text(encoding="utf-8")
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```", text)


def run(*command, env=None):
    return subprocess.run(command, env=env, capture_output=True, text=True, timeout=BOUND, check=False)


def cli(*args, env=None):
    return run(os.environ["PCLUSTER_PROGRAM"], *args, env=env)


def credentials(user):
    return {
        "PCLUSTER_TLS_CA": "pki/ca.pem",
        "PCLUSTER_TLS_CERT": f"pki/{user}.pem",
        "PCLUSTER_TLS_KEY": f"pki/{user}.key",
    }


@contextlib.contextmanager
def serving(program, name, env):
    """Run a server, and wait until it has registered its name."""
    observer = env | credentials("ann") if "PCLUSTER_TLS_CA" in env else env
    with subprocess.Popen([sys.executable, GUIDES / program], env=env) as server:
        try:
            deadline = time.monotonic() + BOUND
            while cli("ns", "lookup", name, env=observer).returncode != 0:
                assert server.poll() is None
                assert time.monotonic() < deadline
                time.sleep(0.05)
            yield
        finally:
            server.terminate()


def secured_nodes(count, rules):
    """Return nodes with the certificates and flags of security.md, whose files go into the current directory."""
    for line in blocks("security.md", "sh")[0].splitlines():
        assert cli(*line.split()[1:]).returncode == 0
    Path("rules.yaml").write_text(rules)
    # LocalCluster chooses the ports, and gives all nodes the same flags.
    loop = blocks("security.md", "sh")[1].replace("$n", "1")
    flags = [f"{flag}={file}" for flag, file in re.findall(r"(--(?:node|tls|acl)-[a-z-]+) (\S+)", loop)]
    return LocalCluster(count, flags)


def test_three_nodes_and_a_service_behind_tls_and_an_acl(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with secured_nodes(3, blocks("security.md", "yaml")[0]) as nodes:
        anonymous = os.environ | {"PCLUSTER_NS": nodes.address}
        ann, bank, joe = (anonymous | credentials(user) for user in ("ann", "bank", "joe"))
        refused = cli("ns", "register", "bank", "PYRO:bank@localhost:7000", env=joe)
        assert "joe may not register:bank (no rule allows it)" in refused.stderr

        with serving("secure_bank.py", "bank", bank):
            client = sys.executable, GUIDES / "secure_client.py"
            assert [run(*client, env=joe).stdout] == blocks("security.md", "text")
            assert run(*client, env=ann).stdout == "ann has deposited 10\nann has frozen the account of guido\n"
            assert "this server requires TLS (SSL)" in run(*client, env=anonymous).stderr
            status = cli("status", env=ann).stdout
            assert "All is well" in status
            assert "may bypass" not in status


SHOP = """
import pyro_cluster as pc

class Shop:
    def order(self, item: str) -> None:
        pc.current_call().publish("parcels", item)

pc.serve("shop", Shop(), replicated=True)
"""

PACKER = """
import os, signal
import pyro_cluster as pc

def pack(job):
    print(job.data, job.attempt)
    if job.attempt == 1:
        raise OSError("no boxes")
    job.reject()
    os.kill(os.getpid(), signal.SIGTERM)

pc.work("parcels", pack, durable="packers", backoff=0.1)
"""


def test_the_rules_for_a_replicated_object_and_a_worker_suffice(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (rules,) = (block for block in blocks("access.md", "yaml") if "packer" in block)
    Path("shop.py").write_text(SHOP)
    with secured_nodes(1, rules) as nodes:
        assert cli("tls", "issue", "pki", "--for", "server", "shop").returncode == 0
        assert cli("tls", "issue", "pki", "--for", "client", "web", "packer").returncode == 0
        anonymous = os.environ | {"PCLUSTER_NS": nodes.address}
        ann, shop, web, packer = (anonymous | credentials(user) for user in ("ann", "shop", "web", "packer"))
        assert cli("events", "create", "parcels", env=ann).returncode == 0

        with serving(tmp_path / "shop.py", "shop", shop):
            order = sys.executable, "-c", "import pyro_cluster as pc; pc.connect().proxy('shop').order('tea')"
            assert "packer may not" in run(*order, env=packer).stderr
            assert run(*order, env=web).stderr == ""
            assert "All is well" in cli("status", env=ann).stdout
            assert run(sys.executable, "-c", PACKER, env=packer).stdout == "tea 1\ntea 2\n"
        assert "requeued 1 job" in cli("events", "requeue", "parcels", "--durable", "packers", env=ann).stdout


def test_the_rules_decide_as_the_page_says(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("rules.yaml").write_text(blocks("access.md", "yaml")[0])
    session = re.findall(r"\$ pyro-cluster (.*)\n(.*\n)", blocks("access.md", "console")[0])
    assert len(session) == 2
    for command, output in session:
        assert cli(*command.split()).stdout == output


def test_the_gateway_calls_a_typed_service(shared_cluster):
    host, port = shared_cluster.addresses[0].split(":")

    def ask(query, body=None):
        with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=BOUND)) as connection:
            connection.request("POST" if body else "GET", f"/pyro/http.prices/total{query}", body)
            response = connection.getresponse()
            return response.status, json.load(response)

    with serving("gateway_prices.py", "http.prices", os.environ | {"PCLUSTER_NS": shared_cluster.address}):
        assert ask("?item=tea&count=3") == (200, 750)
        assert ask("", '{"args": ["coffee"], "kwargs": {"count": 2}}') == (200, 600)
        status, error = ask("?item=milk&count=1")
        assert (status, error["__class__"], error["args"]) == (500, "builtins.ValueError", ["we sell no milk"])
