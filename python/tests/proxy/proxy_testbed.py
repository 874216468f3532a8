"""A node, dnsmasq, HAProxy and two servers, in namespaces that the calling process has to itself.

All files are in the current directory, and the output of a program is in NAME.log.
"""

import json
import os
import re
import signal
import socket
import subprocess
import sys
import threading
from dataclasses import dataclass
from pathlib import Path

import Pyro5.protocol
import Pyro5.serializers
from waiting import wait_until

ROOT = Path(__file__).parents[3]
PROGRAM = os.environ["PCLUSTER_PROGRAM"]
PYTHON_SERVER = (sys.executable, str(Path(__file__).with_name("proxy_server.py")))
GO_SERVER = (str(ROOT / "bin" / "proxy-service"),)

NODE = "127.0.0.1:9090"
PROXY_HOST = "192.0.2.10"


@dataclass(frozen=True)
class Member:
    address: str
    advertise: str

    @property
    def short_advertise(self) -> str:
        """The address with a host name that needs the search domain."""
        return self.advertise.replace(".example.test", "")


# These are the addresses of the example in docs/operate/deploy.md.
MEMBERS = {
    "shop-1": Member("192.0.2.11:7000", "shop-1.example.test:7001"),
    "shop-2": Member("192.0.2.12:7000", "shop-2.example.test:7002"),
}

# The upstream server of a name, for each way in which its lookups fail. Without an upstream, dnsmasq answers REFUSED.
SERVFAIL_PORT, SILENT_PORT = 5301, 5302
UPSTREAMS = {"refused": None, "servfail": f"127.0.0.1#{SERVFAIL_PORT}", "silent": f"127.0.0.1#{SILENT_PORT}"}


def documented_config() -> str:
    """Return the HAProxy configuration that the manual shows."""
    page = (ROOT / "docs" / "operate" / "deploy.md").read_text()
    return re.search(r"```haproxy\n(.*?)```", page, re.DOTALL)[1]


def handshake_check() -> str:
    """Return the settings of a health check that needs an answer. A frozen server passes a plain TCP check."""
    serializer = Pyro5.serializers.serializers["marshal"]
    payload = serializer.dumps({"handshake": "hello", "object": "Pyro.Daemon"})
    message = Pyro5.protocol.SendingMessage(Pyro5.protocol.MSG_CONNECT, 0, 0, serializer.serializer_id, payload)
    return f"""
        option tcp-check
        tcp-check send-binary {bytes(message.data).hex()}
        tcp-check expect string PYRO
        default-server check inter 500ms fall 1 rise 1
    """


def output(name: str) -> str:
    return Path(f"{name}.log").read_text(errors="replace")


def pyro_cluster(*args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([PROGRAM, *args], capture_output=True, text=True, check=False)


def alive_members(replicated: bool) -> set[str]:
    """Return the members of the group that are alive, or the servers of the replicated object that are in sync."""
    if replicated:
        members = json.loads(pyro_cluster("replicate", "status", "shop", "-o", "json").stdout)["members"]
        uris = {member["uri"] for member in members if member["in_step"]}
    else:
        members = json.loads(pyro_cluster("ns", "members", "shop", "-o", "json").stdout)
        uris = {member["uri"] for member in members if member["alive"]}
    locations = {uri.removeprefix("PYRO:shop@") for uri in uris}
    return {name for name, member in MEMBERS.items() if locations & {member.advertise, member.short_advertise}}


def answer_with_servfail(upstream: socket.socket) -> None:
    while True:
        query, client = upstream.recvfrom(4096)
        upstream.sendto(query[:2] + b"\x81\x82" + query[4:], client)


class Testbed:
    """It stops nothing, because its programs end with their PID namespace."""

    def __init__(self, settings: str, short_names: bool) -> None:
        """Start all but the servers. `settings` are added to the section "defaults" of HAProxy."""
        assert os.getpid() == 1, "the testbed changes the network and the mounts, so it needs its own namespaces"
        self.short_names = short_names
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        Path("journal").touch()
        self.create_network()
        self.start_dns()
        self.start_proxy(settings)
        os.environ["PCLUSTER_NS"] = NODE
        flags = "--data-dir data --host 127.0.0.1 --expect 1 --profile wan"
        self.start("node", [PROGRAM, "server", *flags.split()], ready="\nready\n")

    def start(self, name: str, command: list[str], ready: str) -> None:
        with open(f"{name}.log", "wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.processes[name] = process
        wait_until(lambda: ready in output(name) or process.poll() is not None, 0.1)
        assert process.poll() is None, output(name)

    def create_network(self) -> None:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        for host in PROXY_HOST, *(member.address.split(":")[0] for member in MEMBERS.values()):
            subprocess.run(["ip", "address", "add", host, "dev", "lo"], check=True)
        search = "search example.test\n" if self.short_names else ""
        for name, text in {
            "resolv.conf": f"{search}nameserver 127.0.0.1\n",
            "nsswitch.conf": "hosts: files dns\n",
        }.items():
            Path(name).write_text(text)
            subprocess.run(["mount", "--bind", name, f"/etc/{name}"], check=True)

    def start_dns(self) -> None:
        self.silent_upstream = socket.socket(type=socket.SOCK_DGRAM)
        self.silent_upstream.bind(("127.0.0.1", SILENT_PORT))
        failing_upstream = socket.socket(type=socket.SOCK_DGRAM)
        failing_upstream.bind(("127.0.0.1", SERVFAIL_PORT))
        threading.Thread(target=answer_with_servfail, args=[failing_upstream], daemon=True).start()

        self.write_zone({})
        # At its default limit of forwarded queries, dnsmasq would answer REFUSED in place of a silent upstream.
        # With --domain-needed, it denies that a bare name exists, as the root servers do.
        flags = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --dns-forward-max=1000 --domain-needed"
        files = [f"--addn-hosts={Path('hosts').absolute()}", f"--servers-file={Path('upstreams').absolute()}"]
        self.start("dnsmasq", ["dnsmasq", *flags.split(), *files], ready="/hosts")

    def write_zone(self, failures: dict[str, str]) -> None:
        hosts, upstreams = "", ""
        for member in MEMBERS:
            name = f"{member}.example.test"
            if member not in failures:
                hosts += f"{PROXY_HOST} {name}\n"
                upstreams += f"server=/{name}/\n"
            elif upstream := UPSTREAMS[failures[member]]:
                upstreams += f"server=/{name}/{upstream}\n"
        Path("hosts").write_text(hosts)
        Path("upstreams").write_text(upstreams)

    def set_dns_failures(self, failures: dict[str, str]) -> None:
        """Make the lookups of these members fail, each with a key of UPSTREAMS. The other members resolve."""
        self.write_zone(failures)
        reloads = output("dnsmasq").count("/hosts")
        self.processes["dnsmasq"].send_signal(signal.SIGHUP)
        wait_until(lambda: output("dnsmasq").count("/hosts") > reloads)

    def start_proxy(self, settings: str) -> None:
        head, listeners = documented_config().split("\nlisten ", 1)
        logging = "log stdout format raw daemon"
        Path("haproxy.cfg").write_text(f"{head}\n{logging}\n{settings}\nlisten {listeners}")
        self.start("haproxy", ["haproxy", "-W", "-db", "-f", "haproxy.cfg"], ready="Loading success")

    def is_marked_down(self, member: str) -> bool:
        states = re.findall(rf"Server {member}/\S+ is (UP|DOWN)", output("haproxy"))
        return states[-1:] == ["DOWN"]

    def start_server(self, name: str, command: tuple[str, ...], style: str | None) -> None:
        """Start a server. A stock server cannot join by itself, so it is added to the group with this `style`."""
        member = MEMBERS[name]
        advertise = member.short_advertise if self.short_names else member.advertise
        self.start(name, [*command, name, member.address, advertise], ready="shop: ready")
        if style:
            joined = pyro_cluster("ns", "join", "shop", f"PYRO:shop@{advertise}", "--style", style)
            assert joined.returncode == 0, joined.stderr
