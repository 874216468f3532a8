"""The modes of the table, and secured nodes that serve an object in any of them."""

import contextlib
import itertools
import os
import secrets
import ssl
import subprocess
from typing import NamedTuple

import mode_objects
import pyro_cluster as pc
from pyro_cluster.testing import LocalCluster
from runtimes import Blocking
from waiting import WAIT_TIMEOUT

_RULES = """\
rules:
- {who: ann, may: all}
- {who: joe, may: [lookup, call], may not: "call:*.only_for_ann"}
- {who: service, may: [register, lookup, "call:inner.*"]}
"""


class Mode(NamedTuple):
    credentials: str
    kind: str
    methods: str
    typing: str
    interception: str
    server: str

    @property
    def name(self):
        return "_".join(self)

    @property
    def is_replicated(self):
        return self.kind in ("replicated", "nonatomic")

    @property
    def is_typed(self):
        return self.typing == "typed"

    @property
    def is_intercepted(self):
        return self.interception == "intercepted"


_AXES = Mode(
    credentials=("secrets", "mtls"),
    kind=("group", "limited", "standby", "replicated", "nonatomic"),
    methods=("def", "async"),
    typing=("untyped", "typed"),
    interception=("bare", "intercepted"),
    server=("threaded", "aio"),
)
MODES = [Mode(*values) for values in itertools.product(*_AXES)]


def _spare_ports(nodes):
    """Return the ports that a local cluster has reserved for nodes 4 to 7, which have four ports each.

    A port that the system chooses may have belonged to a server of another test. That test's nodes still probe it, and
    a server with TLS then logs a warning.
    """
    first = int(nodes.addresses[0].rpartition(":")[2])
    return range(first + 3 * 4, first + 7 * 4)


class Deployment(contextlib.ExitStack):
    """Three nodes that know the users ann and joe, and the user service for the servers."""

    def __init__(self, directory, credentials):
        super().__init__()
        self._directory = directory
        self._uses_tls = credentials == "mtls"
        self._secrets = {user: f"{user}:{secrets.token_hex(16)}" for user in ("ann", "joe", "service")}

    def open(self):
        flags, env = self._issue_certificates() if self._uses_tls else self._write_secrets()
        (self._directory / "rules").write_text(_RULES)
        flags += [f"--acl-file={self._directory}/rules", f"--audit-log={self._directory}/audit"]
        flags += ["--gateway-expose=.", "--primary-timeout=60s", "--profile=wan"]
        self.nodes = self.enter_context(LocalCluster(args=flags, env=env | {"PCLUSTER_TIMEOUT": "60s"}))

        # Where a client is bound to one node, ann has the leader and joe has a follower.
        leader = self.nodes.leader()
        self.node_of = {"ann": self.nodes.addresses[leader], "joe": self.nodes.addresses[leader - 1]}

        inner_port, *other_ports = _spare_ports(self.nodes)
        self._ports = itertools.cycle(other_ports)
        self._cluster = self.enter_context(self.connect(pc.connect, "service"))
        inner = pc.Server("inner", mode_objects.Plain(), acl=True, port=inner_port, **self._server_options())
        self.enter_context(inner)

    def _write_secrets(self):
        (self._directory / "secrets").write_text("\n".join(self._secrets.values()))
        (self._directory / "ann").write_text(self._secrets["ann"])
        return [f"--secret-file={self._directory}/secrets"], {"PCLUSTER_SECRET_FILE": f"{self._directory}/ann"}

    def _issue_certificates(self):
        for words in "init pki", "issue pki --for node node", "issue pki --for server service", "issue pki ann joe":
            command = [os.environ["PCLUSTER_PROGRAM"], "tls", *words.split()]
            subprocess.run(command, cwd=self._directory, check=True, capture_output=True)
        pki = self._directory / "pki"
        flags = [f"--tls-cert={pki}/node.pem", f"--tls-key={pki}/node.key", f"--tls-client-ca={pki}/ca.pem"]
        env = {
            "PCLUSTER_TLS_CA": f"{pki}/ca.pem",
            "PCLUSTER_TLS_CERT": f"{pki}/ann.pem",
            "PCLUSTER_TLS_KEY": f"{pki}/ann.key",
        }
        return flags, env

    def secret(self, user):
        return None if self._uses_tls else self._secrets[user]

    def tls(self, user, purpose=ssl.Purpose.SERVER_AUTH):
        if not self._uses_tls:
            return None
        pki = self._directory / "pki"
        context = ssl.create_default_context(purpose, cafile=pki / "ca.pem")
        context.load_cert_chain(pki / f"{user}.pem", pki / f"{user}.key")
        context.verify_mode = ssl.CERT_REQUIRED
        return context

    def connect(self, connect, user):
        return connect(self.nodes.address, secret=self.secret(user), tls=self.tls(user), timeout=WAIT_TIMEOUT)

    def _server_options(self):
        return {"cluster": self._cluster, "tls": self.tls("service", ssl.Purpose.CLIENT_AUTH), "ttl": 60}

    @contextlib.contextmanager
    def serving(self, mode, loop):
        """Serve an object under the name of its mode. ``loop`` runs in another thread."""
        mode_objects.PROXIES["inner"] = self._cluster.proxy("inner")
        with contextlib.ExitStack() as stack:
            if mode.kind == "limited":
                mode_objects.PROXIES["limited"] = stack.enter_context(self.connect(pc.connect, "ann")).proxy(mode.name)
            active = stack.enter_context(self._server(mode, loop))
            assert active.ready.wait(WAIT_TIMEOUT)
            if mode.kind == "standby":
                self.nodes.run("ns", "join", mode.name, active.uri, "--style", "primary")
            if mode.kind not in ("group", "limited"):
                standby = stack.enter_context(self._server(mode, loop))
                assert standby.ready.wait(WAIT_TIMEOUT)
            yield

    def _server(self, mode, loop):
        create = Blocking(loop, pc.aio.Server) if mode.server == "aio" else pc.Server
        return create(
            mode.name,
            mode_objects.class_for(mode)(),
            replicated=mode.is_replicated,
            acl=not mode.is_replicated,
            port=next(self._ports),
            interceptors=[mode_objects.interceptor] if mode.is_intercepted else [],
            **self._server_options(),
            **(mode_objects.LIMITS if mode.kind == "limited" else {}),
        )

    def complaints(self):
        """Return all warnings, errors and failed logins that the nodes have logged so far."""
        logs = [self.nodes.log(node) for node in range(len(self.nodes.addresses))]
        logs.append((self._directory / "audit").read_text())
        signs = "WARN", "ERROR", "login failed"
        return {line for log in logs for line in log.splitlines() if any(sign in line for sign in signs)}
