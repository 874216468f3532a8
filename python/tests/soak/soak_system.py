"""The processes of the soak, under mTLS, secrets and an ACL. All their files are in the current directory."""

import contextlib
import json
import os
import signal
import subprocess
import urllib.request
from pathlib import Path

import pyro_cluster as pc
from fleet import HTTP, NODES, Change, Command, Fleet, output
from soak_servers import TIMEOUT
from waiting import wait_until

HOST = "192.0.2.1"  # It is not on loopback, which nodes trust more. "make soak" provides the network.

# A restart would hide a leak. So this node, the first instance of most services and the callers are never restarted.
ELDER = "n1"
CALLERS = {
    "blocking": "soak-callers blocking",
    "asyncio": "soak-callers asyncio",
    "options": "soak-callers options",
    "go": "soak-callers-go",
}
# These are the services, with their language and kind. Each has the instances NAME-0 and NAME-1.
SERVICES = {
    "bank": ("python", "replicated"),
    "vault": ("python", "replicated"),
    "echo": ("python", "group"),
    "jobs": ("python", "worker"),
    "go.group": ("go", "group"),
    "go.replicated": ("go", "replicated"),
    "model": ("python", "model"),
}

ACL = """
rules:
  - who: ann
    may: all
  - who: app
    may: [lookup, "call:*.*", register, publish, subscribe, lock]
"""


class System(Fleet):
    def __init__(self):
        super().__init__(HOST, mutual=True)
        self.done = set(Change) - {Change.NODE_URI}
        self.release = 0  # the version that servers have if they start from now on

    def open(self):
        self.create_credentials()
        os.rename("pki", "pki.first")
        os.symlink("pki.first", "pki")
        Path("acl.yaml").write_text(ACL)
        self.start_nodes(*NODES)
        os.environ.update(self.client("ann", Change.ROUTED_TLS))
        self.cluster = pc.connect(timeout=TIMEOUT)
        self._create_data()
        self.start_servers()
        env = self.client("app", Change.DIRECT_TLS)
        self.start("watch", Command("pyro-cluster ns watch", env))
        self.start("elect", Command("pyro-cluster elect chief -- cat", env))
        for kind, line in CALLERS.items():
            self.start(kind, Command(line, env))

    def _create_data(self):
        self.cluster.create_topic("transfers", max_events=20_000)  # more than two inspections apart
        self.cluster.create_topic("jobs", retention=600)
        self.cluster.create_topic("bulk", max_bytes=32 << 20)
        # The nodes remember the last 50,000 changes of names. Filling that history later would look like a leak.
        for port in range(1, 52):
            entries = [{"name": f"name.{n}", "uri": f"PYRO:nothing@localhost:{port}"} for n in range(1000)]
            Path("names.jsonl").write_text("\n".join(map(json.dumps, entries)))
            self.run("ns import names.jsonl --force")

    def client(self, user, switch):
        return super().client(user, switch) | {"PCLUSTER_TIMEOUT": f"{TIMEOUT}s"}

    def start(self, name, command):
        with contextlib.suppress(FileNotFoundError):
            os.replace(f"{name}.log", f"{name}.previous.log")
        super().start(name, command)

    def stop(self, name, sig=signal.SIGTERM):
        self._check_running(name, self.processes[name])
        process = self.processes.pop(name)
        process.send_signal(sig)
        code = process.wait(TIMEOUT)
        process.stdin.close()
        assert code == 0 or sig == signal.SIGKILL, f"{name} has stopped with exit code {code}:\n{output(name)[-3000:]}"

    @contextlib.contextmanager
    def paused(self, name):
        self.processes[name].send_signal(signal.SIGSTOP)
        yield
        self.processes[name].send_signal(signal.SIGCONT)

    def check_all_running(self):
        for name, process in self.processes.copy().items():
            self._check_running(name, process)

    def _check_running(self, name, process):
        has_crashed = process.poll() is not None and self.processes.get(name) is process
        assert not has_crashed, f"{name} has ended by itself:\n{output(name)[-3000:]}"

    def wait_until(self, condition):
        def check():
            self.check_all_running()
            return condition()

        return wait_until(check, interval=0.25)

    def start_nodes(self, *names):
        for name in names:
            flags = " --acl-file acl.yaml --pprof"
            if name == "n3":  # the other nodes have the default log store
                flags += " --log-store boltdb"
            self.start(name, Command(self.node(name, NODES[name]).line + flags))
        self.await_nodes()

    def members(self):
        line = "pyro-cluster cluster members -o json --timeout 10s"
        command = Command(line, self.client("ann", Change.ROUTED_TLS))
        with command.start(stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
            return json.loads(process.stdout.read() or "[]")

    def await_nodes(self):
        """Wait until the cluster can lose another node."""

        def is_whole():
            roles = sorted(member["role"] for member in self.members() if member["ready"])
            return roles == ["leader", "voter", "voter"]

        self.wait_until(is_whole)

    def give_leadership(self, name):
        def leads():
            with contextlib.suppress(AssertionError):  # A node that is still catching up is refused.
                self.run(f"cluster transfer --to {name} --timeout 10s")
            return any(member["role"] == "leader" and member["name"] == name for member in self.members())

        self.wait_until(leads)

    def metrics(self, name):
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with without_proxy.open(f"http://{HOST}:{NODES[name] + HTTP}/metrics", timeout=TIMEOUT) as page:
            return page.read().decode()

    def start_servers(self):
        for service in SERVICES:
            for instance in (0, 1):
                self.start_server(service, instance)

    def start_server(self, service, instance):
        language, kind = SERVICES[service]
        name = f"{service}-{instance}"
        env = self.server(Change.DIRECT_TLS)
        if language == "go":
            # Like a new pod, each release has a new address.
            first_port = 10_000 + 2000 * list(SERVICES).index(service)
            address = f"{HOST}:{first_port + self.release % 1000 * 2 + instance}"
            self.start(name, Command(f"go {kind} {service} {address}", env))
        else:
            release = 0 if service == "vault" else self.release
            self.start(name, Command(f"soak-server {kind} {service} {release} {HOST} {instance}", env))
        is_ready = "waits for jobs" if kind == "worker" else f"{service}: ready"
        self.wait_until(lambda: is_ready in output(name))

    def restart_server(self, service, instance, sig=signal.SIGTERM):
        self.stop(f"{service}-{instance}", sig)
        self.start_server(service, instance)
