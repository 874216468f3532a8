"""Three nodes and every kind of program, with the flags that they have at each point of docs/operate/security.md.

All files are in the current directory, and the output of a program is in NAME.log.
"""

import contextlib
import enum
import os
import pty
import secrets
import shlex
import subprocess
import sys
import threading
from dataclasses import dataclass, field
from pathlib import Path

from waiting import wait_until

PROGRAM = os.environ["PCLUSTER_PROGRAM"]
TESTS = Path(__file__).parents[1]
EXECUTABLES = {
    "pyro-cluster": [PROGRAM],
    "on-terminal": ["setsid", "--ctty", PROGRAM],
    "python": [sys.executable, "-u", str(TESTS / "security" / "resident.py")],
    "soak-server": [sys.executable, "-u", str(TESTS / "soak" / "soak_servers.py")],
    "soak-callers": [sys.executable, "-u", str(TESTS / "soak" / "soak_callers.py")],
    "soak-callers-go": [str(Path(__file__).parents[3] / "bin" / "soak-callers")],
    "go": [str(Path(__file__).parents[3] / "bin" / "security-service")],
}

NODES = {"n1": 7100, "n2": 7200, "n3": 7300}
RAFT, HTTP = 2, 3  # how far these ports are above a node's Pyro port
GATEWAY, AGENT_HOST, KEEPER = 8100, 8200, 8300
# Each object has two members, at this port and at the next.
OBJECTS = {
    "python.group": 8000,
    "python.replicated": 8010,
    "python.stock": 8020,
    "go.group": 8030,
    "go.replicated": 8040,
}


class Change(enum.Enum):
    """A change of flags or variables, for which the programs concerned are restarted."""

    CLIENT_SECRETS = "give the clients their secrets"
    NODE_SECRETS = "restart the nodes with --secret-file"
    PEER_TLS = "add --node-tls optional"
    PEER_TLS_REQUIRED = "remove --node-tls"
    NODE_TLS = "add --tls optional"
    ROUTED_TLS = "switch the clients that call through the nodes"
    FIRST_MEMBERS_TLS = "switch some members"
    DIRECT_TLS = "switch the clients that call servers, and add --tls-ca"
    LAST_MEMBERS_TLS = "switch the remaining members"
    TLS_REQUIRED = "remove --tls optional"
    NODE_URI = "restart the nodes with a new --node-uri"


MEMBERS_TLS = (Change.FIRST_MEMBERS_TLS, Change.LAST_MEMBERS_TLS)


@dataclass
class Command:
    line: str
    env: dict[str, str] = field(default_factory=dict)

    def start(self, **streams: object) -> subprocess.Popen[bytes]:
        executable, *args = shlex.split(self.line)
        env = {name: value for name, value in os.environ.items() if not name.startswith(("PCLUSTER_", "PYRO_"))}
        env |= {"XDG_CONFIG_HOME": os.getcwd(), "XDG_CACHE_HOME": os.getcwd(), "TERM": "xterm"}
        return subprocess.Popen(EXECUTABLES[executable] + args, env=env | self.env, bufsize=0, **streams)


def output(name: str) -> str:
    return Path(f"{name}.log").read_text(errors="replace")


def new_secret(user: str) -> str:
    return f"{user}:{secrets.token_hex(16)}"


class Fleet:
    def __init__(self, host: str, *, mutual: bool) -> None:
        self.host = host
        self.mutual = mutual  # whether clients get certificates when they switch to TLS
        self.done: set[Change] = set()
        self.commands: dict[str, Command] = {}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.secrets = {
            "ann": new_secret("ann"),
            "joe": new_secret("joe"),
            "old": new_secret("app"),
            "new": new_secret("app"),
        }

    def open(self) -> None:
        self.create_credentials()
        self.create_ca("foreign")
        self.run("agent keygen signer")
        Path("replies").mkdir(0o700)
        for name, port in NODES.items():
            self.start(name, self.node(name, port))
        for name in NODES:
            self.await_node(name)
        self.run("events create jobs")
        self.deploy()

    def close(self) -> None:
        for process in self.processes.values():
            with process:
                process.kill()

    def create_credentials(self) -> None:
        self.accept("ann", "joe", "old")
        Path("ann.secret").write_text(self.secrets["ann"])
        Path("app.secret").write_text(self.secrets["old"])
        self.create_ca("pki")

    def create_ca(self, directory: str, node_uri: str = "pyro-cluster:node") -> None:
        self.run(f"tls init {directory}")
        self.run(f"tls issue {directory} --for node n1 n2 n3 --host {self.host} --node-uri {node_uri}")
        self.run(f"tls issue {directory} --for server app --host {self.host}")
        self.run(f"tls issue {directory} ann")

    def accept(self, *labels: str) -> None:
        """Write the nodes' file of secrets."""
        self.accepted = [self.secrets[label] for label in labels]
        Path("secrets").write_text("\n".join(self.accepted))

    def run(self, line: str) -> str:
        """Run a command as the operator."""
        command = Command(f"pyro-cluster {line}", self.client("ann", Change.ROUTED_TLS))
        with command.start(stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            text = process.communicate()[0].decode()
        assert process.returncode == 0, text
        return text

    def reset_connections(self) -> None:
        """Break each connection among the programs, so that all have to present their credentials again."""
        survivors = self.connections()
        for _ in range(10):  # One pass can miss a socket while others come and go.
            self.connections("--kill")
            survivors &= self.connections()
            if not survivors:
                return
        raise AssertionError(f"ss --kill, which needs CONFIG_INET_DIAG_DESTROY in the kernel, has left {survivors}")

    def connections(self, *flags: str) -> set[tuple[str, ...]]:
        """Return the local address, the peer and the process of each connection."""
        command = ["ss", "-Htnp", *flags, "state", "established", "src", self.host, "dst", self.host]
        return {tuple(line.split()[2:]) for line in subprocess.check_output(command, text=True).splitlines()}

    def deploy(self) -> None:
        """Restart the programs whose command has changed. The nodes come first, one at a time."""
        for name, command in self.wanted().items():
            if self.commands.get(name) != command:
                self.start(name, command)
                if name in NODES:
                    self.await_node(name)

    def await_node(self, name: str) -> None:
        process = self.processes[name]
        wait_until(lambda: "ready" in output(name).splitlines() or process.poll() is not None)
        assert process.poll() is None, output(name)

    def stop(self, name: str) -> None:
        with self.processes.pop(name) as process:
            process.terminate()

    def start(self, name: str, command: Command) -> None:
        if name in self.processes:
            self.stop(name)
        self.commands[name] = command
        with open(f"{name}.log", "wb") as log:
            if name == "top":
                self.processes[name] = start_in_terminal(command, Path(log.name).absolute())
            else:
                self.processes[name] = command.start(stdin=subprocess.PIPE, stdout=log, stderr=log)

    def wanted(self) -> dict[str, Command]:
        commands = {name: self.node(name, port) for name, port in NODES.items()}
        for member, switch in enumerate(MEMBERS_TLS):
            for name, port in OBJECTS.items():
                language, kind = name.split(".")
                address = f"{self.host}:{port + member}"
                env = self.server(switch)
                has_direct_callers = name != "python.replicated"
                if kind == "stock":
                    commands[f"sidecar-{member}"] = Command(f"pyro-cluster sidecar {name} PYRO:{name}@{address}", env)
                    env = self.stock(switch)
                elif has_direct_callers and not self.mutual and switch in self.done:
                    env["PCLUSTER_SERVE_CLIENT_CERT"] = "optional"
                commands[f"{name}-{member}"] = Command(f"{language} {kind} {name} {address}", env)

        routed, direct = self.client("app", Change.ROUTED_TLS), self.client("app", Change.DIRECT_TLS)
        stock = self.client("ann", Change.ROUTED_TLS) | self.stock(Change.ROUTED_TLS)
        server = self.server(Change.DIRECT_TLS)
        agents = f"pyro-cluster agent host site --signers signer.pub --host {self.host} --port {AGENT_HOST}"
        if self.mutual and Change.DIRECT_TLS in self.done:
            agents += " --tls-client-ca pki/ca.pem"
        keeper = server | {"PCLUSTER_SECRET_FILE": "secrets"}
        if Change.NODE_SECRETS not in self.done:
            del keeper["PCLUSTER_SECRET_FILE"]
        return commands | {
            "worker": Command("python worker", routed),
            "stock-client": Command("python stock-client", stock),
            "blocking-client": Command("python blocking-client", direct),
            "asyncio-client": Command("python asyncio-client", direct),
            "watch": Command("pyro-cluster ns watch", routed),
            "subscriber": Command("pyro-cluster events sub jobs", routed),
            "lease": Command(f"pyro-cluster ns register leased PYRO:leased@{self.host}:1 --lease 10s", routed),
            "elect": Command("pyro-cluster elect chief -- cat", routed),
            "top": Command("on-terminal top --objects", routed),
            "gateway": Command(f"pyro-cluster gateway --listen {self.host}:{GATEWAY} --gateway-expose '.*'", direct),
            "agent-host": Command(agents, server),
            "keeper": Command(f"pyro-cluster keeper replies --host {self.host} --port {KEEPER}", keeper),
        }

    def node(self, name: str, port: int) -> Command:
        peers = ",".join(f"{self.host}:{peer + RAFT}" for peer in NODES.values())
        line = f"pyro-cluster server --name {name} --data-dir {name} --host {self.host} --port {port} --udp-port 0"
        line += f" --expect 3 --join {peers} --gateway-expose '.*'"
        if Change.PEER_TLS in self.done:
            line += f" --node-cert pki/{name}.pem --node-key pki/{name}.key --node-ca pki/ca.pem"
            if Change.PEER_TLS_REQUIRED not in self.done:
                line += " --node-tls optional"
        authenticates = Change.NODE_SECRETS in self.done or (self.mutual and Change.TLS_REQUIRED in self.done)
        if not (authenticates and Change.PEER_TLS_REQUIRED in self.done):
            line += " --insecure"
        if Change.NODE_TLS in self.done:
            line += f" --tls-cert pki/{name}.pem --tls-key pki/{name}.key"
            if self.mutual:
                line += " --tls-client-ca pki/ca.pem"
            if Change.TLS_REQUIRED not in self.done:
                line += " --tls optional"
        if Change.DIRECT_TLS in self.done:
            line += " --tls-ca pki/ca.pem"
        if Change.NODE_SECRETS in self.done:
            line += " --secret-file secrets"
        if Change.NODE_URI in self.done:
            line += " --node-uri pyro-cluster:node:2"
        return Command(line)

    def client(self, user: str, switch: Change) -> dict[str, str]:
        """Return the variables of a client that uses TLS once `switch` is done."""
        env = {"PCLUSTER_NS": ",".join(f"{self.host}:{port}" for port in NODES.values())}
        if Change.CLIENT_SECRETS in self.done:
            env["PCLUSTER_SECRET_FILE"] = f"{user}.secret"
        if switch in self.done:
            env["PCLUSTER_TLS_CA"] = "pki/ca.pem"
            if self.mutual:
                env |= {"PCLUSTER_TLS_CERT": f"pki/{user}.pem", "PCLUSTER_TLS_KEY": f"pki/{user}.key"}
        return env

    def server(self, switch: Change) -> dict[str, str]:
        env = self.client("app", switch)
        if switch in self.done:
            env |= {"PCLUSTER_TLS_CERT": "pki/app.pem", "PCLUSTER_TLS_KEY": "pki/app.key"}
        return env

    def stock(self, switch: Change) -> dict[str, str]:
        if switch not in self.done:
            return {}
        env = {"PYRO_SSL": "1", "PYRO_SSL_CACERTS": "pki/ca.pem"}
        env |= {"PYRO_SSL_SERVERCERT": "pki/app.pem", "PYRO_SSL_SERVERKEY": "pki/app.key"}
        if self.mutual:
            env |= {"PYRO_SSL_CLIENTCERT": "pki/ann.pem", "PYRO_SSL_CLIENTKEY": "pki/ann.key"}
            env["PYRO_SSL_REQUIRECLIENTCERT"] = "1"
        return env


def start_in_terminal(command: Command, log: Path) -> subprocess.Popen[bytes]:
    screen, terminal = pty.openpty()
    subprocess.run(["stty", "rows", "60", "cols", "200"], stdin=terminal, check=True)
    process = command.start(stdin=terminal, stdout=terminal, stderr=terminal)
    os.close(terminal)

    def record() -> None:
        # Reading fails when the program has ended.
        with contextlib.suppress(OSError), open(screen, "rb", 0) as source, log.open("ab", 0) as copy:
            while data := source.read(65536):
                copy.write(data)

    threading.Thread(target=record, daemon=True).start()
    return process
