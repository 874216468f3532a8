"""A server of the replicated object "album", whose state does not fit into one record of the log."""

import threading

import pyro_cluster as pc


class Album:
    def __init__(self) -> None:
        self._cover = bytes(450_000)
        self._words: list[str] = []

    def add(self, word: str) -> None:
        self._words.append(word)

    @pc.read_only
    def contents(self) -> list[object]:
        return [len(self._cover), *self._words]


if __name__ == "__main__":
    with pc.Server("album", Album(), replicated=True, host="127.0.0.1") as server:
        server.ready.wait()
        print("serving", flush=True)
        threading.Event().wait()
