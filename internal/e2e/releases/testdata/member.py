"""A member of the replicated object "words".

Its socket is in the working directory, so the stored definition is right wherever a test runs.
"""

import Pyro5.api


@Pyro5.api.expose
class Words:
    def __init__(self) -> None:
        self._words: list[str] = []

    def add(self, word: str) -> None:
        self._words.append(word)

    def words(self) -> list[str]:
        return self._words

    def set_words(self, words: list[str]) -> None:
        self._words = words


if __name__ == "__main__":
    daemon = Pyro5.api.Daemon(unixsocket="member.sock")
    print("serving", daemon.register(Words(), "words"), flush=True)
    daemon.requestLoop()
