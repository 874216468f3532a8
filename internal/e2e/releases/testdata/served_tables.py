"""A server of the replicated object "shelf", whose state is in tables."""

import dataclasses
import decimal
import threading

import pyro_cluster as pc


@dataclasses.dataclass
class Book:
    price: decimal.Decimal
    readers: list[str]


class Shelf:
    def __init__(self) -> None:
        self._books: pc.Table[str, Book] = pc.Table()
        self._titles: pc.Table[tuple[int, int], str] = pc.Table()
        self._added = 0

    def add(self, title: str) -> None:
        self._added += 1
        self._books[title] = Book(decimal.Decimal(len(title)) / 100, [])
        self._titles[len(title), self._added] = title

    def lend(self, title: str, reader: str) -> None:
        self._books[title].readers.append(reader)

    def remove(self, title: str) -> None:
        del self._books[title]

    @pc.read_only
    def contents(self) -> list[object]:
        return [*map(repr, self._books.items()), *map(repr, self._titles.items()), self._added]


if __name__ == "__main__":
    with pc.Server("shelf", Shelf(), replicated=True, host="127.0.0.1") as server:
        server.ready.wait()
        print("serving", flush=True)
        threading.Event().wait()
