"""state_version: the state remembers the highest version that has committed a write, and keeps lower ones out."""

import asyncio
import contextlib
import itertools
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc
import pytest
from pyro_cluster._state._replica_state import ReplicaState, new_codec
from table_leader import read, start, take_over
from waiting import wait_until

BOUND = 60
MAPPINGS = pytest.mark.parametrize("mapping", [dict, pc.Table])


def refusal(stored, own):
    return f"cannot load the state as Bank: a program with state_version={stored} .* has state_version={own}:"


@pc.atomic
class Bank:
    def __init__(self, mapping=dict):
        self.accounts = mapping({"ann": 0})

    def deposit(self):
        self.accounts["ann"] += 1
        return self.accounts["ann"]

    def refuse(self):
        self.accounts["ann"] = -1
        raise KeyError("refused")

    def convert(self):
        self.accounts = pc.Table(self.accounts) if isinstance(self.accounts, dict) else dict(self.accounts)

    @pc.read_only
    def balance(self):
        return self.accounts["ann"]


def commit_refused_call(leader, member):
    with pytest.raises(KeyError):
        member.call(Bank.refuse, False, atomic=True)
    leader.commit(*leader.collect(member))


@pytest.mark.parametrize("seed", range(40))
def test_random_history_admits_exactly_the_versions_from_the_last_writer_on(seed):
    """The model is two numbers: the balance, and the version of the last write or of the loaded file."""
    rng = random.Random(seed)
    mapping, version = rng.choice([dict, pc.Table]), rng.randrange(2)
    leader, primary = start(Bank(mapping), state_version=version)
    members = [(each, ReplicaState("bank", Bank(mapping), state_version=each)) for each in (0, 0, 1, 1, 2, 3)]
    members.append((version, primary))
    stored, balance = version, 0
    files = [(primary.dump(), stored, balance)]

    def admits(own, member):
        if own < stored:
            with pytest.raises(ValueError, match=refusal(stored, own)):
                leader.resync(member)
            return False
        leader.resync(member)
        assert read(member, Bank.balance) == balance
        return True

    for _ in range(80):
        step = rng.choice(["write", "convert", "read", "refuse", "lose", "follow", "fail over", "compact", "file"])
        if step == "write":
            leader.write(primary, Bank.deposit)
            stored, balance = version, balance + 1
        elif step == "convert":
            leader.write(primary, Bank.convert)
            stored = version
        elif step == "read":
            assert read(primary, Bank.balance) == balance
        elif step == "refuse":
            commit_refused_call(leader, primary)
        elif step == "lose":
            primary.call(Bank.deposit, False)
            leader.collect(primary)
            assert admits(version, primary)
        elif step == "compact":
            leader.compact(*primary.snapshot(leader.head))
        elif step == "file":
            files.append((primary.dump(), stored, balance))
            leader.plain, stored, balance = rng.choice(files)
            leader.chain = []
            version, primary = next(each for each in rng.sample(members, len(members)) if admits(*each))
        else:
            own, member = rng.choice(members)
            if admits(own, member) and step == "fail over":
                version, primary = own, member


class Renamed:
    """Takes the place of Bank, and converts the state as it loads it."""

    def __init__(self, mapping):
        self.funds = mapping()

    def __setstate__(self, state):
        if "accounts" in state:
            state["funds"] = state.pop("accounts")
        vars(self).update(state)


@MAPPINGS
def test_converted_state_is_not_committed_without_its_version(mapping, monkeypatch):
    leader, old = start(Bank(mapping))
    leader.write(old, Bank.deposit)
    with monkeypatch.context() as patch:
        patch.setitem(globals(), "Bank", Renamed)
        new = take_over(leader, Renamed(mapping), state_version=2)
        with pytest.raises(KeyError):
            new.call(lambda bank: bank.funds["nobody"], False, atomic=True)
        leader.commit(*leader.collect(new))
    assert read(take_over(leader, Bank(mapping)), Bank.balance) == 1


@MAPPINGS
def test_call_that_raises_and_keeps_its_changes_is_a_write(mapping):
    leader, old = start(Bank(mapping), state_version=1)
    new = take_over(leader, Bank(mapping), state_version=2)
    with pytest.raises(KeyError):
        new.call(Bank.refuse, False, atomic=False)
    leader.commit(*leader.collect(new))
    with pytest.raises(ValueError, match=refusal(2, 1)):
        leader.resync(old)


def header_of(state):
    return json.loads(state.partition(b"\n")[0])


def test_only_a_version_above_0_changes_the_format():
    plain, versioned = (header_of(new_codec(Bank(), state_version=each).dump(Bank())) for each in (0, 7))
    assert list(plain) == ["format", "module", "attributes", "settings", "fields", "classes"]
    assert plain["format"] == 1
    assert versioned == plain | {"format": 3, "state_version": 7}


@pytest.mark.parametrize("version", [b"", b', "state_version": "1"', b', "state_version": null'])
def test_header_without_a_number_is_refused(version):
    with pytest.raises(ValueError, match="not written by pyro_cluster.serve"):
        new_codec(Bank(), state_version=1).load(b'{"format": 3, "module": "", "attributes": []%s}\n' % version)


WAYS_TO_SERVE = pytest.mark.parametrize("serve", [pc.serve, pc.Server, pc.aio.Server])


@WAYS_TO_SERVE
@pytest.mark.parametrize("version", [-1, 1.0, "2", None, True, (1, 2)])
def test_bad_version_is_refused(serve, version):
    with pytest.raises(ValueError, match="state_version is .*: want an integer of at least 0"):
        serve("bank", Bank(), replicated=True, state_version=version)


@WAYS_TO_SERVE
def test_version_needs_replicated(serve):
    with pytest.raises(ValueError, match="state_version is for the state of a replicated object"):
        serve("bank", Renamed(dict), state_version=1)


@pytest.mark.faults
@MAPPINGS
def test_rolling_deployment_under_calls_and_the_load_of_an_older_file(mapping, shared_cluster, tmp_path):
    nodes, name, file = shared_cluster, f"versioned.{mapping.__name__}", str(tmp_path / "first.state")
    with pc.connect(nodes.address, timeout=BOUND) as cluster, contextlib.ExitStack() as stack:

        def serve(version):
            server = pc.Server(name, Bank(mapping), replicated=True, cluster=cluster, state_version=version)
            assert stack.enter_context(server).ready.wait(BOUND)
            return server

        bank = cluster.proxy(name)
        old = [serve(1), serve(1)]
        assert bank.deposit() == 1
        nodes.run("replicate", "state", name, "--file", file)

        # Version 2 is the only server for a while, but writes nothing.
        new = serve(2)
        for server in old:
            server.close()
        assert bank.balance() == 1
        with pytest.raises(KeyError):
            bank.refuse()
        old = [serve(1)]
        new.close()
        assert bank.deposit() == 2

        stop = threading.Event()

        def deposit_until_stopped():
            for expected in itertools.count(3):
                assert bank.deposit() == expected
                if stop.wait(0.01):
                    return expected

        with ThreadPoolExecutor() as pool:
            deposits = pool.submit(deposit_until_stopped)
            try:
                new = [serve(2)]
                old[0].close()
                new.append(serve(2))
            finally:
                stop.set()
        assert bank.deposit() == deposits.result() + 1

        late = stack.enter_context(pc.Server(name, Bank(mapping), replicated=True, cluster=cluster, state_version=1))
        wait_until(lambda: "state_version=2" in nodes.run("replicate", "status", name))
        assert not late.ready.is_set()

        nodes.run("replicate", "load", name, file, "--backup", str(tmp_path / "second.state"))
        assert late.ready.wait(BOUND)
        assert bank.balance() == 1

        # A server that joins while another one is the primary becomes a standby.
        late.close()
        assert bank.balance() == 1
        late = serve(1)
        assert bank.deposit() == 2
        wait_until(lambda: not late.ready.is_set())
        new[0].close()
        assert bank.deposit() == 3


def test_asyncio_server_declares_its_version(shared_cluster):
    async def create():
        async with (
            await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster,
            pc.aio.Server("versioned.aio", Bank(), replicated=True, cluster=shared_cluster.address, state_version=5),
        ):
            assert await cluster.proxy("versioned.aio").deposit() == 1

    asyncio.run(create())
    with pc.Server("versioned.aio", Bank(), replicated=True, cluster=shared_cluster.address):
        wait_until(lambda: "state_version=5" in shared_cluster.run("replicate", "status", "versioned.aio"))
