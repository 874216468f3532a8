"""What ``pyro-cluster describe`` and the web UI show of a Python object."""

import functools
import html
import json
import urllib.request
import uuid
from collections.abc import Iterator
from decimal import Decimal
from typing import TYPE_CHECKING, Annotated, Generic, Literal, TypeVar

import pydantic
import pyro_cluster as pc
import pytest
from waiting import WAIT_TIMEOUT, wait_until

if TYPE_CHECKING:
    from fractions import Fraction
    from typing import Annotated as Unknown

T = TypeVar("T")
Marked = Annotated
Token = Annotated[str, "hidden"]


class Page(pydantic.BaseModel, Generic[T]):
    items: list[T]


def logged(method):
    @functools.wraps(method)
    def wrapper(*args, **kwargs):
        return method(*args, **kwargs)

    return wrapper


class Seats:
    """hidden"""

    def hold(self, seat: int, /, price: Decimal | None = None, *, token: Token = "hidden") -> list[Token]:
        """hidden"""

    def bare(self, seat, password="hidden", *others, **options): ...

    async def quoted(self, tokens: "dict[str, Annotated[int, 'hidden']]") -> "None": ...

    def marked(self, note: str = pydantic.Field("hidden"), count: int = pydantic.Field(description="hidden")): ...

    def pages(self, page: Page[Token]) -> Page[int]: ...

    @logged
    def rows(self, side: Literal["left", "right"]) -> Iterator[tuple[int, ...]]: ...

    @staticmethod
    def static(seat: int): ...

    @classmethod
    def of_class(cls, seat: int): ...


@pc.typed
class TypedSeats(Seats):
    pass


@pc.typed(False)
class OddSeats(Seats):
    def unresolved(self, share: "list[Fraction]", other: "Annotated[Fraction, 'hidden']"): ...

    def aliased(self, token: "Unknown[str, 'hidden']"): ...

    def prose(self, seat: "a hidden remark", row: "hidden in prose"): ...  # noqa: F821

    def as_text(
        self,
        side: "Literal['left', -1] | None",
        row: "Marked[int, 'hidden']",  # noqa: F821 (ruff does not know the alias)
        seat: "pydantic.constr(pattern='hidden')",
    ) -> list["Seats"]: ...


SIGNATURES = {
    "hold": "(seat: int, /, price: Decimal | None = ..., *, token: str = ...) -> list[str]",
    "bare": "(seat, password=..., *others, **options)",
    "quoted": "(tokens: dict[str, int]) -> None",
    "marked": "(note: str = ..., count: int)",
    "pages": "(page: Page[...]) -> Page[int]",
    "rows": "(side: Literal['left', 'right']) -> Iterator[tuple[int, ...]]",
    "static": "(seat: int)",
    "of_class": "(seat: int)",
}
ODD_SIGNATURES = {
    "unresolved": "(share: list[Fraction], other: Fraction)",
    "aliased": "(token: Unknown[str, ...])",
    "prose": "(seat: ..., row: ...)",
    "as_text": "(side: Literal['left', -1] | None, row: int, seat: ...) -> list[Seats]",
}


def serve(nodes, obj, **options):
    return pc.Server(f"seats-{uuid.uuid4().hex}", obj, cluster=nodes.address, **options)


def page_of(nodes, name):
    host, port = nodes.addresses[0].split(":")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{host}:{int(port) + 3}/name?name={name}") as page:
        return html.unescape(page.read().decode())


@pytest.mark.parametrize(("cls", "wanted"), [(TypedSeats, SIGNATURES), (OddSeats, SIGNATURES | ODD_SIGNATURES)])
def test_signatures_have_parameters_and_hints_but_no_values(shared_cluster, cls, wanted):
    with serve(shared_cluster, cls()) as server:
        described = shared_cluster.run("describe", f"PYRONAME:{server.name}", "-o", "json")
        text = shared_cluster.run("describe", f"PYRONAME:{server.name}")
    assert {method["name"]: method["signature"] for method in json.loads(described)["methods"]} == wanted
    assert text.startswith(f"{server.name} at {server.uri}\n")
    assert f"hold{SIGNATURES['hold']}\n" in text
    assert "hidden" not in described + text


def test_a_replicated_object_shows_neither_its_nodes_nor_their_methods(shared_cluster):
    with serve(shared_cluster, TypedSeats(), replicated=True) as server:
        assert server.ready.wait(WAIT_TIMEOUT)
        text = shared_cluster.run("describe", f"PYRONAME:{server.name}")
        assert "hold(" in text
        assert "3 servers" not in text
        assert "pc_" not in text

        hold = f"hold{SIGNATURES['hold']}"
        assert hold in shared_cluster.run("describe", server.uri)
        wait_until(lambda: hold in page_of(shared_cluster, server.name))


def test_no_hint_is_evaluated(shared_cluster, capsys):
    @pc.typed(False)
    class Noisy:
        def hold(self, seat: "print('evaluated')"): ...

    with serve(shared_cluster, Noisy()) as server:
        assert "hold(seat" in shared_cluster.run("describe", server.uri)
    assert "evaluated" not in capsys.readouterr().out
