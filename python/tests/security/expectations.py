"""What must hold after each step: the programs work, and each port serves exactly those who belong."""

import itertools
import secrets
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from fleet import AGENT_HOST, GATEWAY, HTTP, KEEPER, MEMBERS_TLS, NODES, OBJECTS, Change, Fleet, output
from visitor import Visitor, tls_context
from waiting import wait_until

PATIENCE = 90  # seconds in which the programs must work again

Check = Callable[[], bool]


def idle_programs(fleet: Fleet) -> list[str]:
    """Return what the long-running programs fail to do."""
    found = failures(dict(program_checks(fleet)), PATIENCE)
    ended = [name for name, process in fleet.processes.items() if process.poll() is not None]
    return found + [f"{name} has ended: {output(name)[-400:]}" for name in ended]


def wrong_admissions(fleet: Fleet) -> list[str]:
    """Return the visits that end wrongly. Service may take a while to return, but a refusal gets only one try."""
    served, refused = {}, {}
    for label, belongs, is_served in visits(fleet):
        if belongs:
            served[f"{label} is served"] = is_served
        else:
            refused[f"{label} is refused"] = lambda is_served=is_served: not is_served()
    return failures(served, PATIENCE) + failures(refused, 0)


def await_closed_servers(fleet: Fleet) -> None:
    """Wait until the servers, which poll the nodes, have learned that callers need a secret."""
    visitor = Visitor(fleet.host, operator(fleet).tls)
    wait_until(lambda: not any(port.serves(visitor) for port in guarded_servers(fleet)))


def failures(checks: dict[str, Check], patience: float) -> list[str]:
    def attempt(label: str) -> str | None:
        try:
            return None if checks[label]() else f"not true: {label}"
        except Exception as error:  # noqa: BLE001 - the test reports it
            return f"not true: {label}: {error!r}"

    deadline = time.monotonic() + patience
    # A node answers only four scrapes at a time.
    with ThreadPoolExecutor(3) as pool:
        while True:
            results = dict(zip(checks, pool.map(attempt, checks), strict=True))
            checks = {label: check for label, check in checks.items() if results[label]}
            if not checks or time.monotonic() > deadline:
                return [results[label] for label in checks]
            time.sleep(0.5)


def operator(fleet: Fleet) -> Visitor:
    tls = tls_context("pki/ann") if Change.NODE_TLS in fleet.done else None
    return Visitor(fleet.host, tls, fleet.secrets["ann"] if Change.NODE_SECRETS in fleet.done else None)


def program_checks(fleet: Fleet) -> Iterator[tuple[str, Check]]:
    """Yield a check for each long-running program, which only work done from now on can satisfy."""
    word = "w" + secrets.token_hex(8)

    def prints(program: str, text: str, cause: Callable[[], object]) -> Check:
        start = len(output(program))

        def check() -> bool:
            if text not in output(program)[start:]:
                cause()
            assert text in output(program)[start:], output(program)[-300:]
            return True

        return check

    for name in OBJECTS:
        for client in ("stock-client", "blocking-client", "asyncio-client"):
            ask = partial(fleet.processes[client].stdin.write, f"{name} {word}{name}\n".encode())
            yield f"{client} calls {name}", prints(client, word + name, ask)
        yield f"gateway calls {name}", partial(calls_by_http, Visitor(fleet.host), GATEWAY, name)
    for program in ("worker", "subscriber"):
        yield f"{program} gets an event", prints(program, word, partial(fleet.run, f"events pub jobs {word}"))

    def register() -> None:
        fleet.run(f"ns register {word}{secrets.token_hex(4)} PYRO:new@{fleet.host}:1")

    yield "watch sees a change", prints("watch", word, register)
    # A stock server reports nothing, so its name can only come from the metrics of a node.
    routed_call = partial(calls_by_http, operator(fleet), NODES["n1"] + HTTP, "python.stock")
    yield "top shows names", prints("top", "python.stock", routed_call)

    members = [f"{name}-{member}" for name in (*OBJECTS, "sidecar") if name != "python.stock" for member in (0, 1)]
    yield "the nodes admit the holders of leases", are_admitted(fleet, {*members, "lease", "elect", "agent-host"})


def are_admitted(fleet: Fleet, programs: set[str]) -> Check:
    """Check that each program has the same connection to a node twice in a row. A refused one does not last."""
    nodes = {f"{fleet.host}:{port}" for port in NODES.values()}
    previous = set()

    def check() -> bool:
        nonlocal previous, programs
        present = fleet.connections()
        owners = str([process for _, peer, *process in present & previous if peer in nodes])
        previous = present
        programs = {name for name in programs if f"pid={fleet.processes[name].pid}," not in owners}
        assert not programs, programs
        return True

    return check


def calls_by_http(visitor: Visitor, port: int, name: str) -> bool:
    return "hi" in visitor.request(port, f"/pyro/{name}/echo", '{"args": ["hi"]}')


def scrapes_names(visitor: Visitor, port: int) -> bool:
    return "python.stock" in visitor.request(port, "/metrics")


@dataclass
class Port:
    """A way in, and the kinds of connection that it serves. Each also wants a secret if the nodes do."""

    name: str
    transports: set[str]
    serves: Callable[[Visitor], bool]


ANY_TLS = {"TLS", "mTLS", "a foreign certificate"}


def transports_at(fleet: Fleet, switch: Change) -> set[str]:
    """Return the kinds of connection that a server accepts, if it requires TLS once `switch` is done."""
    if switch not in fleet.done:
        return {"plain"}
    return {"mTLS"} if fleet.mutual else ANY_TLS


def call(*args: object, by_token: bool = False) -> Callable[[Visitor], bool]:
    return lambda visitor: visitor.call(*args, by_token=by_token)


def ports(fleet: Fleet) -> Iterator[Port]:
    pyro = http = transports_at(fleet, Change.NODE_TLS)
    is_tls_optional = Change.NODE_TLS in fleet.done and Change.TLS_REQUIRED not in fleet.done
    if is_tls_optional:
        pyro = pyro | {"plain"}
        http = http | {"plain", "TLS"}  # Browsers have no certificate, so the TLS handshake never demands one here.
    yield Port("the scrape of n1", http, partial(scrapes_names, port=NODES["n1"] + HTTP))
    yield Port("the gateway of n2", http, partial(calls_by_http, port=NODES["n2"] + HTTP, name="python.stock"))
    yield Port("the name server of n2", pyro, call(NODES["n2"], "Pyro.NameServer", "count"))
    yield Port("the router of n3", pyro, call(NODES["n3"], "python.replicated", "echo", "hi"))
    yield Port("the agent host", transports_at(fleet, Change.DIRECT_TLS), call(AGENT_HOST, "site", "list"))
    at_keeper = ANY_TLS if Change.DIRECT_TLS in fleet.done else {"plain"}  # It has no --tls-client-ca.
    yield Port("the keeper", at_keeper, call(KEEPER, "Pyro.Daemon", "ping", by_token=True))
    yield from guarded_servers(fleet)


def guarded_servers(fleet: Fleet) -> Iterator[Port]:
    for name in ("python.group", "go.group", "go.replicated"):
        for member, switch in enumerate(MEMBERS_TLS):
            # It verifies even a certificate that it does not require.
            transports = transports_at(fleet, switch) - {"a foreign certificate"}
            yield Port(f"{name}-{member}", transports, call(OBJECTS[name] + member, name, "echo", "hi", by_token=True))


def visits(fleet: Fleet) -> Iterator[tuple[str, bool, Check]]:
    """Yield each combination of port, connection and secret: its label, whether it belongs, and the visit."""
    transports = {"plain": None}
    if Change.NODE_TLS in fleet.done:
        transports |= {
            "TLS": tls_context(None),
            "mTLS": tls_context("pki/ann"),
            "a foreign certificate": tls_context("foreign/ann"),
        }
    labels = ("no", "joe", "old", "new") if Change.CLIENT_SECRETS in fleet.done else ("no",)
    for port, transport, label in itertools.product(ports(fleet), transports, labels):
        visitor = Visitor(fleet.host, transports[transport], fleet.secrets.get(label))
        secret_suffices = Change.NODE_SECRETS not in fleet.done or visitor.secret in fleet.accepted
        belongs = secret_suffices and transport in port.transports
        yield f"at {port.name}, {transport} with {label} secret", belongs, partial(port.serves, visitor)
