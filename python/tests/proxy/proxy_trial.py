"""Injects one fault into one service behind HAProxy: python proxy_trial.py SERVICE FAULT

It prints what it has measured and each broken promise, and fails if there is one. behind_haproxy.py starts it.
"""

import collections
import signal
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import pyro_cluster as pc
from proxy_ledger import Call, Client, Ledger, journal, pooled, routed_stock, with_block
from proxy_testbed import (
    GO_SERVER,
    MEMBERS,
    NODE,
    PYTHON_SERVER,
    Testbed,
    alive_members,
    handshake_check,
    pyro_cluster,
)
from waiting import wait_until

FIRST, SECOND = MEMBERS

# All times are in seconds.
LONG_CALL = 15
# The timeout of the calls that must succeed.
CALL_TIMEOUT = 90
# The writer's timeout in a crash or a freeze. A write that has reached a frozen server may wait for all of it.
WRITE_TIMEOUT = 5
# The time that a busy machine may add to what the manual promises.
MARGIN = 15
# The time for which writes must succeed before a service counts as recovered.
STABLE = 5
# The time after a fault for which the status may still say that all is well.
STATUS_DELAY = 12


@dataclass(frozen=True)
class Service:
    server: tuple[str, ...]
    client: Client
    long_method: str  # the method of the long call that must run once
    failover: float  # the time in which the manual promises to leave a frozen server
    one_active: bool = False
    style: str | None = None  # the style with which stock servers are added to the group


SERVICES = {
    "group": Service((*PYTHON_SERVER, "group"), pooled, "read", 5),
    "stock_session": Service((*PYTHON_SERVER, "stock"), with_block, "read", 10, style="all"),
    "go_session": Service((*GO_SERVER, "session"), with_block, "read", 10),
    "router": Service((*GO_SERVER, "group"), routed_stock, "read", 3),
    "stock_pair": Service((*PYTHON_SERVER, "stock"), pooled, "read", 3, one_active=True, style="primary"),
    "go_pair": Service((*GO_SERVER, "pair"), pooled, "read", 3, one_active=True),
    "replicated": Service((*PYTHON_SERVER, "replicated"), pooled, "write", 5, one_active=True),
}


def says_all_is_well() -> bool:
    return pyro_cluster("status").stdout.startswith("All is well")


class Trial:
    def __init__(self, name: str, settings: str, short_names: bool) -> None:
        self.service = SERVICES[name]
        self.replicated = name == "replicated"
        self.testbed = Testbed(settings, short_names)
        self.ledger = Ledger(self.service.client)
        self.problems: list[str] = []

    def expect(self, holds: object, problem: str) -> None:
        if not holds:
            self.problems.append(problem)

    def start_server(self, name: str) -> None:
        self.testbed.start_server(name, self.service.server, self.service.style)
        wait_until(lambda: name in alive_members(self.replicated) and says_all_is_well(), 0.2)

    def await_writes(self) -> None:
        """Wait for ten more writes to succeed. They take two seconds, in which the node probes the members."""
        start = len(self.ledger.writes)
        wait_until(lambda: sum(not call.error for call in self.ledger.writes[start:]) >= 10, 0.1)

    def start_service(self, write_timeout: float) -> None:
        self.start_server(FIRST)
        self.start_server(SECOND)
        self.ledger.start_writer(write_timeout)
        self.await_writes()

    def start_call(self, method: str, delays: dict[str, int]) -> tuple[Call, str]:
        """Return a call once it runs, and its member."""
        call = self.ledger.start_long_call(method, delays, timeout=CALL_TIMEOUT)
        return call, wait_until(lambda: journal()[call.id], 0.05)[0]

    def start_long_call(self, method: str) -> tuple[Call, str]:
        self.start_service(CALL_TIMEOUT)
        return self.start_call(method, dict.fromkeys(MEMBERS, LONG_CALL))

    def start_calls_to_interrupt(self) -> Call:
        """Start the service, with calls that do not end at the first member. Return the call that must fail over."""
        endless = {FIRST: CALL_TIMEOUT}
        if self.replicated:
            self.start_service(WRITE_TIMEOUT)
            return self.start_call("write", endless)[0]

        # The second member starts last, so that all clients have chosen the first.
        self.start_server(FIRST)
        self.ledger.start_writer(WRITE_TIMEOUT)
        self.start_call("write", endless)  # The ledger fails if this call runs again.
        call, _ = self.start_call("read", endless)
        self.start_server(SECOND)
        self.await_writes()
        self.expect(journal()[call.id] == [FIRST], "a call has left a healthy server")
        return call

    def send_signal(self, member: str, number: signal.Signals) -> float:
        self.testbed.processes[member].send_signal(number)
        return time.monotonic()

    def lose_server(self, number: signal.Signals, dns: str | None = None, marked_down: bool = False) -> None:
        """Kill or freeze the first server during calls. With `dns`, the lookups of its name fail too."""
        call = self.start_calls_to_interrupt()
        if dns:
            self.testbed.set_dns_failures({FIRST: dns})
        fault = self.send_signal(FIRST, number)
        if marked_down:
            wait_until(lambda: self.testbed.is_marked_down(FIRST), 0.1)
        self.await_failover(call, fault)
        # A thawed server runs the requests that it had not read, which must not double any write.
        self.testbed.set_dns_failures({})
        self.send_signal(FIRST, signal.SIGCONT)
        time.sleep(2)

    def await_failover(self, call: Call, fault: float) -> None:
        call_limit = self.service.failover + MARGIN
        write_limit = self.service.failover + WRITE_TIMEOUT + MARGIN
        said_well = fault
        while (now := time.monotonic()) < fault + write_limit + STABLE:
            recovery = self.ledger.recovery(fault)
            if call.ended and recovery and self.ledger.writes[-1].ended > recovery + STABLE:
                break
            if says_all_is_well():
                said_well = now
            time.sleep(1)

        if call.member == SECOND and call.ended < fault + call_limit:
            print(f"the interrupted call failed over after {call.ended - fault:.1f} s")
        else:
            self.problems.append(f"the interrupted call did not fail over in {call_limit} s: {call}")
        failures = self.ledger.failed_writes(fault)
        recovery = self.ledger.recovery(fault)
        if recovery and recovery < fault + write_limit:
            print(f"writes recovered after {recovery - fault:.1f} s, and {len(failures)} failed")
        else:
            self.problems.append(f"writes did not recover in {write_limit} s: {failures[-1:]}")
        late = fault + STATUS_DELAY
        hid_failures = said_well > late and any(failure.began > late for failure in failures)
        self.expect(not hid_failures, f"the status said that all is well after {said_well - fault:.0f} s of failures")

    def stop_gracefully(self) -> None:
        call, victim = self.start_long_call(self.service.long_method)
        fault = self.send_signal(victim, signal.SIGTERM)
        self.expect_undisturbed(call, fault)
        self.expect(self.testbed.processes[victim].wait(30) == 0, "the server did not exit cleanly")

    def fail_dns(self, how: str) -> None:
        """Make the lookups of both members fail during a long call."""
        call, member = self.start_long_call(self.service.long_method)
        self.testbed.set_dns_failures(dict.fromkeys(MEMBERS, how))
        fault = time.monotonic()
        declared_dead = set()
        while time.monotonic() < fault + LONG_CALL:
            declared_dead |= MEMBERS.keys() - alive_members(self.replicated)
            time.sleep(1)
        self.expect(not declared_dead, f"healthy members were declared dead: {sorted(declared_dead)}")
        self.expect_undisturbed(call, fault)
        if self.service.one_active:
            active = {write.member for write in self.ledger.writes if write.member}
            self.expect(active == {member}, "the healthy active member was replaced")
        self.testbed.set_dns_failures({})

    def expect_undisturbed(self, call: Call, fault: float) -> None:
        """Expect that the long call runs once and succeeds, and that no write fails."""
        wait_until(lambda: call.ended, 0.1)
        wait_until(lambda: self.ledger.writes[-1].began > call.ended, 0.1)
        members = journal()[call.id]
        self.expect(members == [call.member], f"the long call ran at {members}: {call}")
        failures = self.ledger.failed_writes(fault)
        self.expect(not failures, f"{len(failures)} writes failed: {failures[:1]}")
        slowest = max(write.ended - write.began for write in self.ledger.writes)
        print(f"the long call took {call.ended - call.began:.1f} s, and the slowest write {slowest:.1f} s")

    def lose_server_without_dns(self, number: signal.Signals, how: str) -> None:
        """Kill or freeze the active member while no member's name resolves."""
        self.start_service(WRITE_TIMEOUT)
        self.testbed.set_dns_failures(dict.fromkeys(MEMBERS, how))
        fault = self.send_signal(FIRST, number)
        limit = self.service.failover + WRITE_TIMEOUT + MARGIN

        def is_replaced() -> bool:
            if self.replicated:
                return self.ledger.writes[-1].member == SECOND
            # The client of a pair calls the standby directly, which it cannot do until the name resolves again.
            return alive_members(replicated=False) == {SECOND}

        while not (replaced := is_replaced()) and time.monotonic() < fault + limit:
            time.sleep(0.5)
        self.expect(replaced, f"the active member was not replaced in {limit} s")
        print(f"waited {time.monotonic() - fault:.1f} s for the replacement")

        self.testbed.set_dns_failures({})
        repair = time.monotonic()
        wait_until(lambda: self.ledger.recovery(repair), 0.1)
        delay = self.ledger.recovery(repair) - repair
        self.expect(delay < limit, f"writes recovered only {delay:.0f} s after DNS")
        print(f"writes succeeded {delay:.1f} s after DNS had returned")

    def cut_long_call(self, number: signal.Signals | None = None) -> None:
        """Expect that the proxy's settings break a long write, as the manual warns."""
        call, member = self.start_long_call("write")
        if number:
            self.send_signal(member, number)
        wait_until(lambda: call.ended, 0.1)
        self.expect(isinstance(call.error, pc.OutcomeUnknown), f"the manual expects an unknown outcome: {call}")
        print(f"the long call ended after {call.ended - call.began:.1f} s")

    def idle(self) -> None:
        """Write again after the proxy has closed the idle connections."""
        self.start_server(FIRST)
        with self.service.client(CALL_TIMEOUT) as shop:
            for number, pause in enumerate([0, 8]):
                time.sleep(pause)
                call = Call(f"idle-{number}", "write", time.monotonic())
                call.send(shop, {})
                self.ledger.long_calls.append(call)
                self.expect(call.member, f"a write failed after a pause of {pause} s: {call}")

    def check_ledger(self) -> None:
        self.ledger.stop_writer()
        if self.replicated:
            # A new primary runs an interrupted write again, so only the state shows how often it has taken effect.
            with pc.connect(NODE, timeout=30) as cluster:
                effects = collections.Counter(cluster.proxy("shop").committed())
        else:
            effects = collections.Counter({call: len(members) for call, members in journal().items()})
        self.problems += self.ledger.violations(effects)


@dataclass(frozen=True)
class Fault:
    inject: Callable[[Trial], None]
    services: tuple[str, ...] = tuple(SERVICES)
    settings: str = ""  # HAProxy's settings, in addition to the manual's
    short_names: bool = False  # whether the members' host names need a search domain


KILL, FREEZE = signal.SIGKILL, signal.SIGSTOP
DRAINING = tuple(name for name in SERVICES if not name.startswith("stock"))
ONE_ACTIVE = tuple(name for name, service in SERVICES.items() if service.one_active)
SHORT_TIMEOUTS = "timeout client 5s\ntimeout server 5s"

FAULTS = {
    "kill": Fault(partial(Trial.lose_server, number=KILL)),
    "freeze": Fault(partial(Trial.lose_server, number=FREEZE)),
    "freeze_marked_down": Fault(
        partial(Trial.lose_server, number=FREEZE, marked_down=True), settings=handshake_check()
    ),
    "stop": Fault(Trial.stop_gracefully, DRAINING),
    "stop_marked_down": Fault(Trial.stop_gracefully, DRAINING, "default-server check inter 1s"),
    "dns_refused": Fault(partial(Trial.fail_dns, how="refused")),
    "dns_silent": Fault(partial(Trial.fail_dns, how="silent")),
    "search_domain_servfail": Fault(partial(Trial.fail_dns, how="servfail"), ONE_ACTIVE, short_names=True),
    "search_domain_silent": Fault(partial(Trial.fail_dns, how="silent"), ("stock_pair",), short_names=True),
    "kill_short_name_servfail": Fault(
        partial(Trial.lose_server, number=KILL, dns="servfail"), ("stock_pair",), short_names=True
    ),
    "kill_name_servfail": Fault(partial(Trial.lose_server, number=KILL, dns="servfail"), ONE_ACTIVE),
    "kill_name_silent": Fault(partial(Trial.lose_server, number=KILL, dns="silent"), ONE_ACTIVE),
    "freeze_name_refused": Fault(partial(Trial.lose_server, number=FREEZE, dns="refused"), (*ONE_ACTIVE, "router")),
    "freeze_name_silent": Fault(partial(Trial.lose_server, number=FREEZE, dns="silent"), ONE_ACTIVE),
    "kill_dns_refused": Fault(partial(Trial.lose_server_without_dns, number=KILL, how="refused"), ONE_ACTIVE),
    "freeze_dns_silent": Fault(partial(Trial.lose_server_without_dns, number=FREEZE, how="silent"), ONE_ACTIVE),
    "short_timeouts_idle": Fault(Trial.idle, ("group", "router", "replicated"), SHORT_TIMEOUTS),
    "short_timeouts_long_call": Fault(Trial.cut_long_call, ("group",), SHORT_TIMEOUTS),
    "stop_shutdown_sessions": Fault(
        partial(Trial.cut_long_call, number=signal.SIGTERM),
        ("group",),
        "default-server check inter 1s on-marked-down shutdown-sessions",
    ),
}


def main(service: str, fault: Fault) -> None:
    trial = Trial(service, fault.settings, fault.short_names)
    try:
        fault.inject(trial)
        trial.check_ledger()
    finally:
        for problem in trial.problems:
            print("BROKEN:", problem)
    sys.exit(1 if trial.problems else 0)


if __name__ == "__main__":
    main(sys.argv[1], FAULTS[sys.argv[2]])
