#!/usr/bin/env python3
"""Makes the fixture of a release: what it stores, as kill -9 leaves it, and what it says of that.

    .venv/bin/python internal/e2e/releases/testdata/make.py COMMIT

builds the program of COMMIT and writes COMMIT.tar.gz and COMMIT.json beside this file. The tests find
both by themselves. When a release stores something new, add it here. Never change the fixture of an
earlier release: the tests are about what that one wrote.
"""

import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import Pyro5.api

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
FILES = ["data", "pyro.backup", "no-events.backup", "export.jsonl", "audit.jsonl", "config", "signer.pub"]
# Keys of answers that tell of running processes, and not of what is stored.
VOLATILE = {"alive", "health", "reason", "since", "version", "age", "left", "oldest_age"}
WORDS = ["one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "zwölf"]


def stable(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: stable(v) for key, v in value.items() if key not in VOLATILE}
    return [stable(v) for v in value] if isinstance(value, list) else value


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 180
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timeout: {what}")
        time.sleep(0.2)


class Release:
    """The program of a release, its processes, and the answers that it gave."""

    def __init__(self, commit: str, work: Path, port: int) -> None:
        self.work, self.source, self.port = work, work / "source", port
        self.source.mkdir()
        archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit])
        subprocess.run(["tar", "-x", "-C", self.source], input=archive, check=True)
        built = subprocess.check_output([ROOT / "scripts/release.sh", commit], text=True).strip()
        self.program = f"{built}/pyro-cluster"
        self.is_first = not (self.source / "replica").is_dir()  # which stores only names, groups and subscribers
        self.env = {"PCLUSTER_NS": f"127.0.0.1:{port}", "PYRO_NS_HOST": "127.0.0.1", "PYRO_NS_PORT": str(port)}
        self.env |= {"XDG_CONFIG_HOME": str(work / "config"), "PATH": os.environ["PATH"]}
        self.env["PYTHONPATH"] = str(self.source / "python")
        self.processes: list[subprocess.Popen[str]] = []
        self.answers: dict[str, list[dict[str, Any]]] = {}

    def build(self, package: str) -> str:
        program = str(self.work / Path(package).name)
        subprocess.run(
            ["go", "build", "-trimpath", "-buildvcs=false", "-o", program, f"./{package}"], cwd=self.source, check=True
        )
        return program

    def run(self, *args: str, stdin: str = "") -> str:
        command = [self.program, *args, *(["--ns", self.env["PCLUSTER_NS"]] if self.is_first else [])]
        return subprocess.check_output(command, input=stdin, cwd=self.work, env=self.env, text=True)

    def start(self, *command: str, until: str = "", times: int = 1) -> None:
        """Starts a process, and waits until it has printed so many lines that begin with until."""
        process = subprocess.Popen(
            command, cwd=self.work, env=self.env, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self.processes.append(process)
        assert process.stdout is not None
        for _ in range(times):
            if not any(line.startswith(until) for line in process.stdout):
                sys.exit(f"{command} has ended")

    def kill(self, but: int = 0) -> None:
        """Kills all processes but the first ones.  The node goes first, so that it sees no other go."""
        while len(self.processes) > but:
            process = self.processes.pop(but)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, 9)
            process.wait()

    def ask(self, *args: str) -> list[Any]:
        """Returns the JSON values that a command prints."""
        text, values = self.run(*args, "-o", "json").strip(), []
        while text:
            value, end = json.JSONDecoder().raw_decode(text)
            values.append(value)
            text = text[end:].strip()
        return values

    def record(self, section: str, *args: str) -> None:
        """Notes an answer that every later version has to give, too."""
        self.answers.setdefault(section, []).append({"args": args, "output": stable(self.ask(*args))})

    def proxy(self, name: str) -> Pyro5.api.Proxy:
        return Pyro5.api.Proxy(f"PYRO:{name}@127.0.0.1:{self.port}")


def store_names(r: Release, part: str) -> None:
    r.run("ns", "register", f"{part}.plain", "PYRO:plain@localhost:1")
    r.run("ns", "register", f"{part}.größe", "PYRO:tagged@[::1]:1", "--tag", "a", "--tag", "b:c")
    r.run("ns", "register", f"{part}.gone", "PYRO:gone@localhost:1")
    r.run("ns", "remove", f"{part}.gone")
    r.run("ns", "join", f"{part}-group", "PYRO:a@./u:a.sock", "--member", "a", "--zone", "east", "--weight", "3")
    r.run("ns", "join", f"{part}-group", "PYRO:b@./u:b.sock", "--member", "b")
    r.run("ns", "set-metadata", f"{part}-group", "owner:sales")
    if (r.source / "fsm/readiness.go").exists():
        with r.proxy("Pyro.NameServer") as ns:
            ns.report(f"{part}-group", "b", {"unready": "loading"})
    with r.proxy("Pyro.EventService") as events:
        events.subscribe(f"{part}.news", f"PYRO:{part}@localhost:1")


def store_events(r: Release, part: str) -> None:
    r.run("events", "create", "orders", "--max-events", "5")
    r.run("events", "pub", "orders", json.dumps({"part": part}), "--id", part, "--key", "book")
    r.run("events", "pub", "orders", "text", "[1, 2.5, null]")
    r.run("events", "sub", "orders", "--durable", "billing", "--from", "first", "--count", "1")


def force_snapshot(r: Release) -> None:
    """Writes until the node takes a snapshot: after a megabyte, or the first release after 8192 entries."""
    count, tag = (8200, "x") if r.is_first else (30, "x" * 50_000)
    with r.proxy("Pyro.NameServer") as ns:
        for i in range(count):
            ns.register("filler", "PYRO:filler@localhost:1", metadata=[tag + str(i % 2)])
        ns.remove("filler")
    wait_for("a snapshot", lambda: [p for p in r.work.glob("data/snapshots/*") if p.suffix != ".tmp"])


def store_objects(r: Release) -> None:
    shutil.copytree(HERE / "tally", r.source / "tally")
    r.start(r.build("tally"), until="serving", times=2)
    r.start(sys.executable, str(HERE / "member.py"), until="serving")
    r.run("replicate", "words", "--mode", "active", "--state", "words,set_words", "PYRO:words@./u:member.sock")
    for name in "tally", "standby", "words":
        for word in WORDS:
            r.run("call", f"PYRONAME:{name}", "add", word)
        r.record("objects", "call", f"PYRONAME:{name}", "words")
    wait_for(
        "a replica's snapshot that replaces calls", lambda: r.ask("events", "info", "replica.tally")[0]["first"] > 1
    )


def store_served(r: Release) -> None:
    r.start(sys.executable, str(HERE / "served.py"), until="serving")
    for word in WORDS:
        r.run("call", "PYRONAME:journal", "add", word)
    r.record("served", "call", "PYRONAME:journal", "words")


def store_tables(r: Release) -> None:
    """Leaves a checkpoint, and after it deltas that add, change, remove and reorder entries."""

    def call(*args: str) -> None:
        r.run("call", "PYRONAME:shelf", *args)

    r.start(sys.executable, str(HERE / "served_tables.py"), until="serving")
    for word in WORDS[:5]:
        call("add", word)
    call("lend", "one", "ann")
    r.run("replicate", "save", "shelf")
    for word in WORDS[5:]:
        call("add", word)
    call("lend", "one", "bob")
    call("remove", "two")
    call("remove", "three")
    call("add", "three")
    r.record("tables", "call", "PYRONAME:shelf", "contents")


def store_outbox(r: Release) -> None:
    """Leaves committed events of an atomic object: two in their topic, and three that wait for theirs."""
    r.run("events", "create", "sales")
    r.run("events", "create", "invoices")
    r.start(sys.executable, str(HERE / "served_events.py"), until="serving")
    r.run("call", "PYRONAME:shop", "order", "sales", *WORDS[:2])
    wait_for("the delivered events", lambda: r.ask("events", "info", "sales")[0]["last"] == 2)
    r.record("state", "events", "replay", "sales")
    r.run("call", "PYRONAME:shop", "order_and_lose_topic", r.program, "invoices", *WORDS[-3:])
    wait_for("the waiting events", lambda: "waiting" in r.ask("replicate", "status", "shop")[0])
    r.record("outbox", "call", "PYRONAME:shop", "orders")


def store_jobs(r: Release) -> None:
    """Leaves failed attempts, the delays of retries, and a dead letter."""
    waiting = subprocess.check_output([sys.executable, HERE / "worker.py"], env=r.env)
    r.answers["jobs"] = [{"args": [], "output": json.loads(waiting)}]
    r.record("state", "events", "replay", "dead.jobs.workers")


def store_schedule(r: Release) -> None:
    """Leaves delayed jobs, a requeued job, and dead letters with their errors."""
    # The program comes from standard input, so that the stored traceback names no directory.
    delayed = subprocess.check_output([sys.executable, "-"], input=(HERE / "scheduler.py").read_bytes(), env=r.env)
    r.answers["schedule"] = [{"args": [], "output": json.loads(delayed)}]
    r.run("events", "requeue", "mails", "--durable", "senders", "--id", "requeued")
    r.record("state", "events", "replay", "dead.mails.senders")


def store_versioned(r: Release) -> None:
    """Leaves a state with a state_version, and a delayed event that waits for its topic."""
    r.run("events", "create", "reminders")
    r.start(sys.executable, str(HERE / "served_versioned.py"), "2", until="serving")
    for word in WORDS:
        r.run("call", "PYRONAME:diary", "add", word)
    r.run("call", "PYRONAME:diary", "remind_and_lose_topic", r.program, "dentist")
    wait_for("the waiting event", lambda: "waiting" in r.ask("replicate", "status", "diary")[0])
    r.record("versioned", "call", "PYRONAME:diary", "contents")


def store_large(r: Release) -> None:
    """Leaves commits in parts, after the last checkpoint."""
    r.start(sys.executable, str(HERE / "served_large.py"), until="serving")
    for word in WORDS[:2]:
        r.run("call", "PYRONAME:album", "add", word)
    r.record("large", "call", "PYRONAME:album", "contents")


def store_agents(r: Release) -> None:
    r.run("agent", "keygen", "signer")
    r.start(r.program, "agent", "host", "site", "--signers", "signer.pub", "--host", "127.0.0.1", "--ttl", "2s")
    wait_for("the name of the host", lambda: r.ask("ns", "list", "--prefix", "site")[0])
    module = str(ROOT / "internal/e2e/agents/testdata/waiter.wasm")
    # A small state is in the agent's record, a large one in a topic.
    for name, state in ("small", WORDS), ("large", " ".join(WORDS * 30)):
        r.run(
            "agent", "send", module, "--to", "site", "--key", "signer.key", "--id", name, "--state", json.dumps(state)
        )
        r.answers.setdefault("agents", []).append({"args": ["agent", "recall", name], "output": [state]})
    wait_for("waiting agents", lambda: all(a["status"] == "waiting" for a in r.ask("agent", "list")[0]))


def store(r: Release) -> None:
    flags = ["--udp-port", "0", "--raft-port", str(r.port + 2), "--http-port", "0", "--log-level", "warn"]
    flags += [] if r.is_first else ["--audit-log", "audit.jsonl"]
    node = ["server", "--data-dir", "data", "--expect", "1", "--host", "127.0.0.1", "--port", str(r.port)]
    r.start(r.program, *node, *flags, until="ready")
    for part in "snapshot", "log":
        store_names(r, part)
        if not r.is_first:
            store_events(r, part)
        if part == "snapshot":
            force_snapshot(r)
    for part in "snapshot", "log":
        r.record("names", "ns", "list", "--prefix", f"{part}.")
        r.record("names", "ns", "members", f"{part}-group")
    r.record("names", "ns", "yplookup", "--all", "b:c")
    if r.is_first:
        r.record("state", "events", "topics")
        return
    (r.work / "export.jsonl").write_text(r.run("ns", "export"))
    r.run("acl", "set", "-", stdin="rules: [{who: anyone, may: all}]")
    r.record("state", "acl", "list")
    r.record("state", "events", "info", "orders")
    r.record("state", "events", "replay", "orders")
    r.record("directory", "ns", "history", "snapshot.gone")
    r.start(
        r.program, "lock", "report", "--ttl", "1h", "--value", "holder", "--", "sh", "-c", "echo held; exec sleep 600"
    )
    r.record("directory", "ns", "locks")
    others = len(r.processes)
    store_objects(r)
    if (r.source / "python/pyro_cluster").is_dir():
        store_served(r)
    if any(r.source.glob("python/pyro_cluster/**/_table.py")):
        store_tables(r)
    if any(r.source.glob("python/pyro_cluster/**/_outbox.py")):
        store_outbox(r)
        store_jobs(r)
    is_06_or_later = "requeue" in r.run("events", "--help")
    if is_06_or_later:
        store_schedule(r)
        store_versioned(r)
    if (r.source / "internal/node/conductor/commit_parts.go").exists():
        store_large(r)
    store_agents(r)
    # A node probes the members of groups, and in a test their ports would belong to somebody else.
    r.kill(but=others)
    groups = {"tally", "standby", "journal.members", "shelf.members", "shop.members", "diary.members", "album.members"}
    wait_for("the replicas' leases", lambda: not groups & {e["name"] for e in r.ask("ns", "list")[0]})
    r.record("state", "events", "topics")
    r.run("backup", "save", "pyro.backup")
    if is_06_or_later:
        r.run("backup", "save", "no-events.backup", "--no-events")
        r.record("no-events", "backup", "inspect", "no-events.backup")
    r.run("context", "add", "prod", "--ns", "localhost:1,localhost:2", "--timeout", "3s", "--use")
    r.run("context", "add", "test", "--ns", "localhost:3")
    time.sleep(2)  # the audit log is written in the background
    r.kill()
    r.record("files", "context", "list")
    r.record("files", "audit", "audit.jsonl")
    r.record("files", "backup", "inspect", "pyro.backup")


def anonymous(info: tarfile.TarInfo) -> tarfile.TarInfo:
    info.uid, info.gid, info.uname, info.gname = 0, 0, "", ""
    return info


@contextlib.contextmanager
def release(commit: str, port: int) -> Iterator[Release]:
    with tempfile.TemporaryDirectory() as work:
        r = Release(commit, Path(work), port)
        try:
            yield r
        finally:
            r.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commit")
    parser.add_argument("--port", type=int, default=19090, help="the first of three free ports")
    args = parser.parse_args()
    with release(args.commit, args.port) as r:
        store(r)
        r.kill()
        with tarfile.open(HERE / f"{args.commit}.tar.gz", "w:gz") as archive:
            for name in FILES:
                if (r.work / name).exists():
                    archive.add(r.work / name, name, filter=anonymous)
        (HERE / f"{args.commit}.json").write_text(json.dumps(r.answers, indent=1, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    main()
