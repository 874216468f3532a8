"""What Python callers, servers and workers tell the cluster's status."""

import asyncio
import contextlib
import json
import subprocess
import time
import urllib.request

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._client import _report
from pyro_cluster._client._call import Call, Method
from pyro_cluster._contract import Contract
from pyro_cluster.testing import LocalCluster

ANN, JOE, SHOP, EVE, HOST = (f"{name}:{name[0] * 16}" for name in ("ann", "joe", "shop", "eve", "host"))
RULES = """rules:
  - {who: [ann, shop], may: all}
  - {who: host, may: register}
  - {who: joe, may: [lookup, call], may not: ["lookup:secluded", "call:*.wipe"]}
  - {who: anyone, may: "call:*.buy"}
"""
BOUND = 180


class Shop:
    def buy(self):
        return "a receipt"

    def wipe(self):
        pass

    def pay(self):
        raise LookupError("card 4711")


def call(**state):
    made = Call(Method.of("buy", (), Contract.PLAIN), (), {}, 1.0)
    vars(made).update({"started": time.monotonic() + 3600} | state)  # so that it is young on a stalled machine too
    return made


def test_a_report_has_only_what_no_server_counts():
    failures = _report.Failures()
    failures.count(call(has_raised=True), LookupError("card 4711"))
    failures.count(call(), asyncio.CancelledError())
    assert failures.take_report() == b""

    failures.count(call(has_raised=True), PermissionError("joe may not call:shop.wipe (no rule allows it)"))
    failures.count(call(errors={"host:1": OSError()}), asyncio.CancelledError())
    failures.count(call(has_returned=True), TypeError("card 4711"))
    failures.count(call(started=time.monotonic() - 2), asyncio.CancelledError())  # as by wait_for
    expected = {"failed": {"PermissionError": 1, "NotExecuted": 1, "TypeError": 1, "TimeoutError": 1}, "unreadable": 1}
    assert json.loads(failures.take_report()) == expected


def test_reports_are_bounded_in_size_rate_and_age(monkeypatch):
    class Clock:
        now = 0.0

        def monotonic(self):
            return self.now

    clock = Clock()
    monkeypatch.setattr(_report, "time", clock)
    failures = _report.Failures()
    for n in range(100):
        failures.count(call(), type("E" * (100 - n), (Exception,), {})())
    report = failures.take_report()
    failed = json.loads(report)["failed"]
    assert len(report) <= 1024
    assert len(failed) <= 8
    assert sum(failed.values()) == 100

    failures.count(call(), KeyError())
    assert failures.take_report() == b""
    clock.now += 1
    assert b"KeyError" in failures.take_report()
    failures.count(call(), KeyError())
    clock.now += 3600
    assert failures.take_report() == b""


@pytest.mark.faults
def test_the_status_hears_from_callers_servers_and_workers(tmp_path):
    (tmp_path / "secrets").write_text(f"{ANN}\n{JOE}\n{SHOP}\n{EVE}\n{HOST}")
    (tmp_path / "rules").write_text(RULES)
    names = ["renamed", "denied", "raising", "secluded", "replicated"]
    with contextlib.ExitStack() as stack:
        variables = {"PCLUSTER_SECRET_FILE": str(tmp_path / "secrets")}
        nodes = stack.enter_context(LocalCluster(3, ["--acl-file", str(tmp_path / "rules")], variables))
        shop, joe, servers = (
            stack.enter_context(pc.connect(nodes.address, secret=each, timeout=60)) for each in (SHOP, JOE, HOST)
        )
        uris = {}
        for name in names:
            options = {"replicated": True} if name == "replicated" else {"acl": True}
            server = stack.enter_context(pc.Server(name, Shop(), cluster=servers, host="127.0.0.1", **options))
            assert server.ready.wait(BOUND)
            uris[name] = server.uri
            for _ in range(100):
                shop.proxy(name).buy()
        shop.create_topic("reports")
        jobs = stack.enter_context(shop.subscribe("reports", durable="builders", max_attempts=1))

        def fail_everything():
            with pytest.raises(AttributeError):
                joe.proxy("renamed").purchase()
            with Pyro5.api.Proxy(uris["denied"]) as stock, pytest.raises(PermissionError):
                stock.wipe()
            with pytest.raises(PermissionError):
                joe.proxy("secluded").buy()
            for name in "raising", "replicated":
                with pytest.raises(LookupError):
                    joe.proxy(name).pay()
            shop.publish("reports", "a report")
            with pytest.raises(ConnectionError), jobs.get(BOUND):
                raise ConnectionError("card 4711")

        def notes(secret, address):
            (tmp_path / "secret").write_text(secret)
            command = [nodes._program, "status", "--ns", address, "--secret-file", tmp_path / "secret", "-o", "json"]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            return json.loads(done.stdout or "{}").get("notes", [])

        def await_notes(secret, address, wanted):
            deadline, seen = time.monotonic() + BOUND, []
            while not all(any(all(word in note for word in words) for note in seen) for words in wanted):
                assert time.monotonic() < deadline, seen
                for _ in range(5):
                    fail_everything()
                time.sleep(0.5)
                seen = notes(secret, address)
            return "\n".join(seen)

        wanted = [
            ("renamed has begun to fail", 'AttributeError, for "joe"'),
            ("denied has begun to fail", "PermissionError"),
            ("secluded has begun to fail", 'PermissionError, for "joe"'),
            ("raising has begun to fail", "LookupError"),
            ("replicated has begun to fail", "LookupError"),
            ("builders of topic reports has begun to fail", "ConnectionError", "dead letters"),
        ]
        addresses = nodes.address.split(",")
        for address in addresses:
            seen = await_notes(ANN, address, wanted)
            assert "4711" not in seen
            assert '"host"' not in seen  # its servers may not look themselves up, and no call fails by that
        hidden = await_notes(EVE, addresses[0], [("the ACL hides", "service_raising")])
        assert not any(word in hidden for word in [*names[:2], "joe", "builders", "Error"])

        dead = 0.0
        for address in addresses:
            host, port = address.rsplit(":", 1)
            url = f"http://{host}:{int(port) + 3}/metrics"
            request = urllib.request.Request(url, headers={"Authorization": f"Bearer {ANN}"})
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=BOUND) as page:
                series = 'pyro_subscription_dead_letters_total{subscription="builders",topic="reports"} '
                dead += float(page.read().decode().partition(series)[2].split()[0])
        assert dead >= 10
