"""The table of situations that Go's proxy is tested against too. The file explains its rows."""

import itertools
import json
import random
from pathlib import Path

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._client._options import check_options
from pyro_cluster._server._connection import Connection
from pyro_cluster._server._dispatch import Dispatcher
from simulated_service import Call, Run, Service, World

TABLE = json.loads((Path(__file__).parents[3] / "failover/testdata/situations.json").read_text())
WARM_CALLS, COUNTED_CALLS, INTERVAL = 50, 150, 0.1
FAULT_AT = (WARM_CALLS + 0.5) * INTERVAL
METHODS = {"long_idempotent": "idempotent", "oneway": "oneway", "stream": "items", "read_only": "read_only"}


class Worker(Service):
    def _work(self, number):
        scene = self._world
        call, now = scene.calls[number], scene.scheduler.now
        call.runs.append(Run(self._member, now))
        has_fault = self._member == 0 and now >= scene.start + FAULT_AT
        fault = scene.situation["fault"] if has_fault else "none"
        if fault == "stuck_and_bad_arguments":
            scene.scheduler.sleep(60)
        if number in scene.bad_arguments:
            raise KeyError(number)
        if fault == "raising":
            raise ValueError("broken")
        if fault == "unavailable":
            raise pc.Unavailable("no database")
        scene.scheduler.sleep(call.seconds + (0.5 if fault in ("slow", "overloaded") else 0))

    @Pyro5.api.oneway
    def oneway(self, number):
        self._work(number)

    def items(self, number):
        yield self._work(number)

    def endless(self):
        yield from itertools.repeat(self._member)


class Scene(World):
    """Plays one situation. Every routing but "equal" prefers the first member."""

    service = Worker

    def __init__(self, monkeypatch, situation):
        self.situation, self.idle_streams = situation, []
        if situation["option"] != "none":
            self.node = "127.0.0.1:9090"  # The options do not apply to a member that counts as a node.
        super().__init__(monkeypatch, 1, 3, zone="zone0" if situation["routing"] == "zone" else None)
        share = 1 / 3 if situation["fault"].endswith("bad_arguments") else 0
        self.bad_arguments = {number for number in range(WARM_CALLS + COUNTED_CALLS) if self.rng.random() < share}
        monkeypatch.setattr(Connection, "hang_up", lambda connection, *_: connection.sock.write(b""))
        monkeypatch.setattr(Dispatcher, "_spawn", lambda _, call: self.scheduler.spawn(lambda: error_of(call)))

    def _concurrency_of(self, member):
        is_overloaded = member == 0 and self.situation["fault"] == "overloaded"
        return 1 if is_overloaded or self.situation["calls"] == "serial" else None

    async def _members(self, *args):
        group = await super()._members(*args)
        for number, member in enumerate(group["members"]):
            member["zone"] = f"zone{number}"
            member["id"] = f"10.0.0.{number + 1}"  # as in Go's runner, so that the key belongs to the first member
        if self.situation["routing"] == "weights":
            group["members"][0]["weight"] = 8
        return group

    def _proxy(self):
        option, seconds = self.situation["option"], TABLE["seconds"][self.situation["calls"]]
        options = check_options(
            retry_on=ValueError if option == "retry_on" else (),
            hedge_after=seconds + 0.05 if option == "hedge_after" else None,
            silence_timeout=0.3 if option == "silence_timeout" else None,
        )
        proxy = pc.Proxy(self.client(0), "it", Worker, 10, options=options)
        return pc.by_key(proxy, "item") if self.situation["routing"] == "key" else proxy

    def _stop(self):
        self._dead.add(0)  # It refuses new connections.
        daemon = self.daemons[0]
        daemon._stop_accepting()
        daemon._dispatcher.capacity.drain()
        while True:
            daemon._send_drain_notices()
            self.scheduler.sleep(0.2)

    def _caller(self, number):
        call = self.calls[number]

        def caller():
            method = getattr(self._proxy(), call.method)
            call.began = self.scheduler.now
            call.error = error_of(lambda: list(method(number) or ()))
            call.ended = self.scheduler.now

        return caller

    def play(self):
        """Make the calls, and return the counts that the table bounds."""
        fault, kind = self.situation["fault"], self.situation["calls"]
        if kind == "beside_streams":
            self.scheduler.spawn(lambda: self.idle_streams.extend(self._proxy().endless() for _ in range(2)))
        if fault == "stopped":
            self.scheduler.spawn(self._stop, after=FAULT_AT)
        elif fault == "killed":
            self.kill(0, FAULT_AT)
        elif fault == "frozen":
            self.freeze(0, FAULT_AT, 3600)

        numbers = range(0 if self.situation["client"] == "warm" else WARM_CALLS, WARM_CALLS + COUNTED_CALLS)
        seconds, method = TABLE["seconds"][kind], METHODS.get(kind, "plain")
        calls = self.run([Call(0, (number + 1) * INTERVAL, seconds, 10, method) for number in numbers])
        self.scheduler.run_until(self.scheduler.now + 120)  # One-way calls may still be queued.
        counted = calls[-COUNTED_CALLS:]
        return {
            "failed": sum(
                not call.runs or not (call.is_answered or isinstance(call.error, KeyError)) for call in calls
            ),
            "at_first": sum(any(run.member == 0 for run in call.runs) for call in counted),
            "elsewhere": sum(any(run.member != 0 for run in call.runs) for call in counted),
            "late": sum(call.is_answered and call.ended - call.began > seconds + 0.1 for call in counted),
        }


def error_of(function):
    try:
        function()
    except (KeyError, ValueError, pc.NotExecuted, pc.OutcomeUnknown) as error:
        return error
    return None


def situations():
    """Yield the combinations that Python's proxy has. The quick tests run a tenth of them."""
    dimensions = TABLE["dimensions"] | {"routing": ["equal", "weights", "zone", "key"], "proxy": ["python"]}
    rng = random.Random(1)
    for values in itertools.product(*dimensions.values()):
        marks = () if rng.random() < 0.1 else pytest.mark.long
        situation = dict(zip(dimensions, values, strict=True))
        if rows_of(situation):
            yield pytest.param(situation, id="-".join(values), marks=marks)


def rows_of(situation):
    return [row for row in TABLE["rows"] if matches(situation, row["when"])]


def matches(situation, when):
    is_unnamed = any(situation[key] in values and key not in when for key, values in TABLE["only_if_named"].items())
    return not is_unnamed and all(situation[key] in values for key, values in when.items())


@pytest.mark.parametrize("situation", list(situations()))
def test_situation(monkeypatch, situation):
    scene = Scene(monkeypatch, situation)
    try:
        counts = scene.play()
    finally:
        scene.scheduler.close()
    for row in rows_of(situation):
        for name, limit in row["max"].items():
            assert counts[name] <= limit, f"{row['rule']} But {name} is {counts[name]}."
