"""Streams a story word by word, as a language model does."""

import time
from collections.abc import Iterator

import pyro_cluster as pc


class Writer:
    def words(self, count: int) -> Iterator[str]:
        for number in range(count):
            time.sleep(0.05)
            yield f"word{number}"


if __name__ == "__main__":
    pc.serve("writer", Writer())
