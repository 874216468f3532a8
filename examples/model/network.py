"""A toy language model. It stands for your own, and knows nothing of pyro-cluster."""

import time
import zlib
from collections.abc import Iterable, Iterator

import numpy as np
from numpy.typing import NDArray

STEP = 0.01  # seconds that a real model would wait for its GPU, for each token


class Network:
    def __init__(self, path: str) -> None:
        with np.load(path) as weights:
            self.version = int(weights["version"])
            self._words: list[str] = weights["words"].tolist()
            self._vectors: NDArray[np.float32] = weights["vectors"]

    def embed(self, text: str) -> NDArray[np.float32]:
        """Return a vector of length 1."""
        rows = [zlib.crc32(word.encode()) % len(self._words) for word in text.split() or [""]]
        total = self._vectors[rows].sum(axis=0)
        vector: NDArray[np.float32] = total / np.linalg.norm(total)
        return vector

    def tokens(self, prompt: str, earlier: Iterable[str] = ()) -> Iterator[str]:
        """Continue a prompt and the earlier tokens, without end. The same input always gives the same tokens."""
        state = self.embed(prompt)
        for token in earlier:
            state = self._after(state, token)
        while True:
            time.sleep(STEP)
            token = self._words[np.argmax(self._vectors @ state)]
            state = self._after(state, token)
            yield token

    def _after(self, state: NDArray[np.float32], token: str) -> NDArray[np.float32]:
        vector = self._vectors[self._words.index(token)]
        mixed: NDArray[np.float32] = np.tanh(state + vector)
        return np.roll(mixed, 1)
