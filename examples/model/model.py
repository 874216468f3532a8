"""Serves a model. Start it as often as you like: python model.py"""

import functools
import itertools
import logging
import os
from collections.abc import Iterator, Sequence

import numpy as np
import pyro_cluster as pc
from network import Network
from numpy.typing import NDArray

WEIGHTS_FILE = os.environ.get("WEIGHTS_FILE", "weights.npz")


@functools.lru_cache(maxsize=10_000)
def profile(network: Network, user: str) -> NDArray[np.float32]:
    """Return what a user likes. A real service would compute that from the user's history in a database."""
    return network.embed(f"the history of {user}")


class Model:
    def __init__(self) -> None:
        self._network = Network(WEIGHTS_FILE)

    @pc.read_only
    def embed(self, text: str) -> NDArray[np.float32]:
        return self._network.embed(text)

    @pc.read_only
    def score(self, user: str, text: str) -> float:
        network = self._network  # reload may replace it meanwhile
        return float(profile(network, user) @ network.embed(text))

    @pc.read_only
    def generate(self, prompt: str, count: int, earlier: Sequence[str] = ()) -> Iterator[str]:
        return itertools.islice(self._network.tokens(prompt, earlier), count - len(earlier))

    @pc.idempotent
    def reload(self) -> int:
        self._network = Network(WEIGHTS_FILE)
        profile.cache_clear()
        return self._network.version

    @pc.read_only
    def stats(self) -> dict[str, int]:
        return {"version": self._network.version, "profiles": profile.cache_info().currsize}


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    model = Model()  # This loads the weights, so the server joins its group only when it can answer.
    pc.serve(
        "model",
        model,
        max_concurrency=1,
        max_concurrency_of={"generate": 8, "reload": 1, "stats": None},
        weight=int(os.environ.get("WEIGHT", "19")),
    )


if __name__ == "__main__":
    main()
