"""A result has the values of its hinted fields, and nothing else."""

from dataclasses import dataclass
from typing import NamedTuple

import msgspec
import pyro_cluster as pc
import pytest
import typed_service
from pydantic import BaseModel


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


class Stats(NamedTuple):
    hits: int = 0
    misses: int = 0


class TaggedStats(msgspec.Struct, array_like=True, tag=True):
    hits: int
    misses: int = 0


@pytest.mark.parametrize("cls", [Stats, TaggedStats])
def test_a_dict_stands_for_a_record_that_travels_as_a_list(service, cls):
    assert service.result(cls, {"misses": 1, "hits": 5, "secret": "x"}) == cls(5, 1)
    assert service.result(cls, {"hits": 5}) == cls(5, 0)
    with pytest.raises(pc.PyroError, match="`hits`"):
        service.result(cls, {"misses": 1})


@dataclass(frozen=True)
class User:
    name: str
    password_hash: str


@dataclass
class Post:
    author: str = ""
    editor: str | None = None
    readers: list[str] | None = None
    roles: dict[str, str] | None = None


ANN = User("ann", "hash")


@pytest.mark.parametrize(
    "fields",
    [{"author": ANN}, {"editor": ANN}, {"readers": [ANN]}, {"roles": {"owner": ANN}}, {"roles": {ANN: "owner"}}],
)
def test_a_record_in_the_place_of_a_text_stays_at_the_server(service, fields):
    with pytest.raises(pc.PyroError, match=rf"cannot return its result\[0\]\.{next(iter(fields))}"):
        service.result(list[Post], [Post(**fields)], with_class=False)


def test_a_row_that_is_a_dataclass_is_asked_only_for_the_hinted_fields(service):
    class Name(BaseModel):
        name: str

    @dataclass(init=False)
    class Row:
        name: str = "ann"
        orders: list

        @property
        def orders(self):  # as a relationship of SQLAlchemy's MappedAsDataclass
            raise RuntimeError("the session is closed")

    assert service.result(Name, Row()) == Name(name="ann")
