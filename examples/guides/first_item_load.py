"""Measures the time to the first item of a stream of story_writer.py, beside the time for all items."""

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
