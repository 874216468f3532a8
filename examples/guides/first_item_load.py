r"""Measures the time to the first item of a stream of story_writer.py, beside the time for all items.

A stream that is closed early is less work for the server, so that task has a small weight.

    pyro-cluster loadtest run first_item_load.py --spawn nodes=1,writer=1 --command 'writer=python story_writer.py' \
        --rate 20 --slo 'p95{first_item}<500ms,errors=0'

Without a warm-up, an open loop runs exactly its rate times its duration, here 30 tasks after the preflight:

    pyro-cluster loadtest run first_item_load.py --spawn nodes=1,writer=1 --command 'writer=python story_writer.py' \
        --rate 10 --duration 3s --warmup 0s
"""

import contextlib

import pyro_cluster as pc
from pyro_cluster import load

writer = pc.connect().proxy("writer")


@load.task(weight=4)
def whole_stream() -> None:
    assert len(list(writer.words(10))) == 10


@load.task
def first_item() -> None:
    with contextlib.closing(writer.words(10)) as words:
        next(words)
