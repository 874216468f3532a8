"""A replica warns when it nears the limit of its cgroup."""

from unittest import mock

import pyro_cluster as pc
import pytest
from pyro_cluster._server import _memory

MIB = 1 << 20
V1 = "memory.limit_in_bytes", "total_cache {cache}\ntotal_rss {heap}\ntotal_shmem {shared}\n"
V2 = "memory.max", "anon {heap}\nfile {cache}\nshmem {shared}\n"


class Counter:
    def count(self):
        return 0


@pytest.fixture
def reactor(monkeypatch, tmp_path):
    monkeypatch.setattr(_memory, "_ROOT", tmp_path)
    monkeypatch.setattr(_memory, "REACTOR", mock.Mock())
    return _memory.REACTOR


def write_cgroup(root, membership, directory, version, heap, limit=100 * MIB):
    limit_file, stats = version
    cgroup = root / "sys/fs/cgroup" / directory
    files = {
        root / "proc/self/cgroup": membership,
        cgroup / limit_file: f"{limit}\n",
        cgroup / "memory.stat": stats.format(heap=heap * MIB, cache=(100 - heap) * MIB, shared=5 * MIB),
    }
    for path, text in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


@pytest.mark.parametrize(
    "cgroup",
    [
        ("0::/\n", "", V2),
        ("0::/pod/bank\n", "pod", V2),
        ("5:cpu:/\n4:memory:/docker/1\n0::/\n", "memory", V1),
        ("4:memory:/bank\n", "memory/bank", V1),
    ],
)
def test_a_replica_warns_of_its_heap_and_not_of_the_page_cache(shared_cluster, reactor, tmp_path, caplog, cgroup):
    write_cgroup(tmp_path, *cgroup, heap=70)
    with pc.Server(tmp_path.name, Counter(), replicated=True, cluster=shared_cluster.address, drain_timeout=0):
        _, check = reactor.call_later.call_args.args
        check()
        assert "of memory" not in caplog.text
        write_cgroup(tmp_path, *cgroup, heap=76)
        check()
        assert "81 of its 100 MiB of memory" in caplog.text
        reactor.call_later.assert_called_with(600, check)
    reactor.cancel.assert_called_with(check)


def test_nothing_runs_without_a_limit(reactor, tmp_path):
    _memory.MemoryWatch("without cgroups")
    write_cgroup(tmp_path, "0::/\n", "", V2, heap=99, limit="max")
    _memory.MemoryWatch("version 2")
    write_cgroup(tmp_path, "4:memory:/\n", "memory", V1, heap=99, limit=9223372036854771712)
    _memory.MemoryWatch("version 1")
    reactor.call_later.assert_not_called()
