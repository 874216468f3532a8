"""Both ends of the calls between Windows and Linux: python -m archive_program serve|call CLUSTER NAME"""

import asyncio
import dataclasses
import datetime
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pydantic
import pyro_cluster as pc

FILE = Path("runs/7/a.csv")
DAY = datetime.date(2024, 1, 2)
TIMEOUT = 60


@dataclasses.dataclass
class Sample:
    file: Path


class Run(pydantic.BaseModel):
    samples: dict[Path, Sample]
    log: Path | None = None


RUN = Run(samples={FILE: Sample(FILE)}, log=FILE)


@pc.typed
class Archive:
    def __init__(self, cluster: pc.Cluster, topic: str) -> None:
        self._cluster, self._topic = cluster, topic

    def system(self) -> str:
        return sys.platform

    def echo(self, file: Path, sample: Sample, run: Run) -> tuple[Path, Sample, Run]:
        assert (file, sample, run) == (FILE, Sample(FILE), RUN)
        return file, sample, run

    def files(self) -> Iterator[Path]:
        yield FILE

    def text_of(self, value: Any) -> str:
        return str(value)

    def submit(self) -> None:
        self._cluster.create_topic(self._topic)
        self._cluster.publish(self._topic, RUN, type=Run)


class Calendar:
    def echo(self, value: object) -> object:
        return value


def serve(address: str, name: str) -> None:
    """Serve until the standard input ends."""
    with (
        pc.connect(address, timeout=TIMEOUT) as cluster,
        pc.Server(name, Archive(cluster, name), cluster=cluster),
        pc.Server(f"{name}.calendar", Calendar(), cluster=cluster),
    ):
        print("ready", flush=True)
        sys.stdin.read()


def call(address: str, name: str) -> None:
    with pc.connect(address, timeout=TIMEOUT) as cluster:
        for serializer in "serpent", "json", "msgpack":
            archive = cluster.proxy(name, Archive, serializer=serializer)
            assert archive.system() != sys.platform
            assert archive.echo(FILE, Sample(FILE), RUN) == (FILE, Sample(FILE), RUN)
            assert list(archive.files()) == [FILE]
            assert archive.text_of(FILE) == str(FILE)

        archive.submit()
        with cluster.subscribe(name, durable="workers", type=Run) as jobs:
            assert next(iter(jobs)).data == RUN

        calendar = cluster.proxy(f"{name}.calendar", serializer="msgpack")
        assert calendar.echo(DAY) == DAY
        assert calendar.echo(FILE) == str(FILE)
        large = bytes(range(256)) * 20_000
        assert calendar.echo(large) == large
    asyncio.run(call_with_asyncio(address, name))


async def call_with_asyncio(address: str, name: str) -> None:
    async with await pc.aio.connect(address, timeout=TIMEOUT) as cluster:
        archive = cluster.proxy(name, Archive)
        assert await archive.echo(FILE, Sample(FILE), RUN) == (FILE, Sample(FILE), RUN)


if __name__ == "__main__":
    role = {"serve": serve, "call": call}[sys.argv[1]]
    role(*sys.argv[2:])
