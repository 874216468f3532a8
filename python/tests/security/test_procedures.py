"""Follows each procedure of docs/operate/security.md on a running cluster, with secrets, with mTLS and with both.

After each step all connections are broken, and `expectations` are checked. A program is restarted only if the step
changes its command. "make test-security" provides the network.
"""

import contextlib
import shutil
import ssl
from pathlib import Path

import pytest
from expectations import await_closed_servers, idle_programs, operator, wrong_admissions
from fleet import AGENT_HOST, HTTP, KEEPER, NODES, OBJECTS, Change, Command, Fleet, output
from waiting import wait_until


def add_the_new_secret(fleet: Fleet) -> None:
    fleet.accept("ann", "joe", "old", "new")


def make_the_secret_unreadable(_: Fleet) -> None:
    Path("app.secret").unlink()


def give_out_the_new_secret(fleet: Fleet) -> None:
    Path("app.secret").write_text(fleet.secrets["new"])


def remove_the_old_secret(fleet: Fleet) -> None:
    fleet.accept("ann", "joe", "new")


def remove_a_user(fleet: Fleet) -> None:
    fleet.accept("ann", "new")


def renew_certificates(fleet: Fleet) -> None:
    fleet.run("tls renew pki n1 n2 n3 app ann")
    owners = {port + offset: name for name, port in NODES.items() for offset in (0, HTTP)}
    owners |= dict.fromkeys((OBJECTS["python.group"], OBJECTS["go.group"], AGENT_HOST, KEEPER), "app")
    for port, owner in owners.items():
        renewed = ssl.PEM_cert_to_DER_cert(Path(f"pki/{owner}.pem").read_text())
        with operator(fleet).connect(port) as connection:
            assert connection.getpeercert(binary_form=True) == renewed, port


def give_the_nodes_new_keys(fleet: Fleet) -> None:
    shutil.copy("pki/n1.pem", "pki/thief.pem")
    shutil.copy("pki/n1.key", "pki/thief.key")
    uris = "--node-uri pyro-cluster:node --node-uri pyro-cluster:node:2"
    fleet.run(f"tls issue pki n1 n2 n3 --for node --replace --host {fleet.host} {uris}")


def try_to_join_with_the_stolen_key(fleet: Fleet) -> None:
    fleet.start("thief", Command(fleet.node("thief", 7400).line + " --node-uri pyro-cluster:node"))
    wait_until(lambda: "lacks URI" in output("thief") or "ready" in output("thief").splitlines())
    assert "thief" not in fleet.run("cluster members")
    fleet.stop("thief")


def start_an_agent_host_without_a_client_ca(fleet: Fleet) -> None:
    line = f"pyro-cluster agent host careless --signers signer.pub --host {fleet.host}"
    fleet.start("careless", Command(line, fleet.server(Change.DIRECT_TLS)))
    wait_until(lambda: "this host would ask for none" in output("careless"))
    fleet.stop("careless")


def trust_both_cas(fleet: Fleet) -> None:
    shutil.copytree("pki", "previous")
    fleet.create_ca("next", "pyro-cluster:node:2")
    Path("pki/ca.pem").write_text(Path("previous/ca.pem").read_text() + Path("next/ca.pem").read_text())
    restart_stock_programs(fleet)


def copy_a_certificate_without_its_key(_: Fleet) -> None:
    shutil.copy("next/app.pem", "pki")
    shutil.copy("next/n1.pem", "pki")


def give_out_the_new_certificates(fleet: Fleet) -> None:
    shutil.copytree("next", "pki", ignore=shutil.ignore_patterns("ca.*"), dirs_exist_ok=True)
    restart_stock_programs(fleet)


def remove_the_old_ca(fleet: Fleet) -> None:
    shutil.copy("next/ca.pem", "pki")
    shutil.copytree("previous", "foreign", dirs_exist_ok=True)
    restart_stock_programs(fleet)


def restart_stock_programs(fleet: Fleet) -> None:
    for name in ("python.stock-0", "python.stock-1", "stock-client"):
        fleet.start(name, fleet.commands[name])


CLOSE = [Change.CLIENT_SECRETS, Change.NODE_SECRETS]
ENABLE_TLS = [
    Change.PEER_TLS,
    Change.PEER_TLS_REQUIRED,
    Change.NODE_TLS,
    Change.ROUTED_TLS,
    Change.FIRST_MEMBERS_TLS,
    Change.DIRECT_TLS,
    Change.LAST_MEMBERS_TLS,
    Change.TLS_REQUIRED,
]
ROTATE_SECRET = [add_the_new_secret, make_the_secret_unreadable, give_out_the_new_secret, remove_the_old_secret]
REPLACE_NODE_KEY = [give_the_nodes_new_keys, Change.NODE_URI, try_to_join_with_the_stolen_key]
REPLACE_CA = [trust_both_cas, copy_a_certificate_without_its_key, give_out_the_new_certificates, remove_the_old_ca]
FORGET_A_FLAG = [start_an_agent_host_without_a_client_ca]

CHANGE_CERTIFICATES = [renew_certificates, *REPLACE_NODE_KEY, *REPLACE_CA]
CHANGE_SECRETS = [*ROTATE_SECRET, remove_a_user]


@pytest.mark.parametrize(
    ("host", "mutual", "steps"),
    [
        pytest.param("192.0.2.1", False, CLOSE + ENABLE_TLS + CHANGE_CERTIFICATES + CHANGE_SECRETS, id="secrets"),
        pytest.param("192.0.2.2", True, ENABLE_TLS + FORGET_A_FLAG + CHANGE_CERTIFICATES, id="mtls"),
        pytest.param("192.0.2.3", True, ENABLE_TLS + CLOSE + CHANGE_CERTIFICATES + CHANGE_SECRETS, id="both"),
    ],
)
def test_procedures(host, mutual, steps, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with contextlib.closing(Fleet(host, mutual=mutual)) as fleet:
        fleet.open()
        expect_none("start an open cluster", idle_programs(fleet))
        for step in steps:
            if isinstance(step, Change):
                title = step.value
                fleet.done.add(step)
                fleet.deploy()
                if step is Change.NODE_SECRETS:
                    await_closed_servers(fleet)
                # The connections that have outlived the restarts must go on working too.
                expect_none(title, idle_programs(fleet))
            else:
                title = step.__name__.replace("_", " ")
                step(fleet)
            fleet.reset_connections()
            expect_none(f"{title}, and reconnect", idle_programs(fleet) + wrong_admissions(fleet))


def expect_none(title: str, violations: list[str]) -> None:
    if violations:
        pytest.fail("\n".join([f'after "{title}":', *violations]), pytrace=False)
