"""Typed calls with SQLModel and pandas, which take seconds to import."""

import io
import uuid
from typing import Annotated, Any

import Pyro5.serializers
import pyro_cluster as pc
import pytest
import typed_service
from pyro_cluster._codec import _remote_exceptions
from pyro_cluster._libraries import Libraries

pytestmark = pytest.mark.faults


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


def test_a_table_of_sqlmodel(service, tmp_path):
    import sqlmodel

    class HeroOut(sqlmodel.SQLModel):
        key: uuid.UUID = sqlmodel.Field(primary_key=True)
        age: int = sqlmodel.Field(0, ge=0)

    class Hero(HeroOut, table=True):
        password: str = "hash"

    class Team(sqlmodel.SQLModel):
        heroes: list[Hero]

    key = uuid.uuid4()
    hero = service.argument(Hero, Hero(key=key))
    assert (hero.key, hero.model_fields_set) == (key, {"key"})
    assert service.argument(Team, Team(heroes=[hero])).heroes[0].key == key
    pytest.raises(TypeError, service.argument, list[Hero], [Hero(key=key, age=-1)]).match(r"value\[0\]\.age")

    engine = sqlmodel.create_engine(f"sqlite:///{tmp_path}/heroes", connect_args={"check_same_thread": False})
    sqlmodel.SQLModel.metadata.create_all(engine)
    with sqlmodel.Session(engine) as session:
        session.add(hero)
        session.commit()  # it expires the columns, which a dump then lacks
        assert service.result(HeroOut, hero, with_class=False) == {"key": str(key), "age": 0}
        hero.age = Hero.age + 7
        session.commit()
        assert service.result(Team, Team(heroes=[hero])).heroes[0].age == 7
        session.commit()
        assert service.result(Any, hero)["age"] == 7
    engine.dispose()


def test_a_data_frame_as_json(service):
    import pandas as pd
    from pydantic import BaseModel, PlainSerializer, PlainValidator

    def to_frame(value):
        return value if isinstance(value, pd.DataFrame) else pd.read_json(io.StringIO(value), orient="table")

    Frame = Annotated[
        pd.DataFrame,
        PlainValidator(to_frame),
        PlainSerializer(lambda frame: frame.to_json(orient="table", double_precision=15)),
    ]

    class Report(BaseModel):
        cities: Frame

    frame = pd.DataFrame({"city": ["Oslo", "Lima"], "rain": [0.1, 2.5], "days": [3, 4]})
    assert service.argument(Frame, frame).equals(frame)
    assert service.result(dict[str, Frame], {"a": frame})["a"].equals(frame)
    assert service.argument(Report, Report(cities=frame)).cities.equals(frame)


def test_times_of_pandas(service):
    import datetime as dt

    import pandas as pd

    assert service.result(dt.timedelta, pd.Timedelta(seconds=90)) == dt.timedelta(seconds=90)
    pytest.raises(pc.PyroError, service.result, list[dt.datetime], [pd.NaT], False).match(r"result\[0\]: NaT")


@pytest.mark.parametrize("hides", [False, True])
def test_the_parameters_that_sqlalchemy_hides_stay_at_the_server(hides):
    import sqlalchemy

    error = sqlalchemy.exc.StatementError("failed", "insert", ("s3cret",), None, hide_parameters=hides)
    for each in error, RuntimeError(error):
        sent = _remote_exceptions.dump(Pyro5.serializers.serializers["serpent"], each, Libraries(object))
        assert (b"s3cret" in sent) != hides


def test_a_relationship_travels_only_as_a_field_of_the_hint(service, caplog):
    import sqlmodel

    class Basket(sqlmodel.SQLModel, table=True):
        id: int | None = sqlmodel.Field(None, primary_key=True)
        fruits: list["Fruit"] = sqlmodel.Relationship(back_populates="basket")

    class Fruit(sqlmodel.SQLModel, table=True):
        name: str = sqlmodel.Field(primary_key=True)
        basket_id: int | None = sqlmodel.Field(None, foreign_key="basket.id")
        basket: Basket | None = sqlmodel.Relationship(back_populates="fruits")

    class FruitOut(sqlmodel.SQLModel):
        name: str

    class BasketOut(sqlmodel.SQLModel):
        fruits: list[FruitOut]

    def warnings():
        return [record.getMessage() for record in caplog.records if record.name == "pyro_cluster.typed"]

    basket = Basket(id=1, fruits=[Fruit(name="fig")])
    assert service.result(BasketOut, basket).fruits == [FruitOut(name="fig")]
    assert service.result(Basket, Basket(id=2)).id == 2
    assert not warnings()

    for got in service.argument(Basket, basket), service.result(Basket, basket):
        assert (got.id, got.fruits) == (1, [])
    [warning] = warnings()
    assert "without its relationship 'fruits'" in warning


def test_a_committed_row_within_any_arrives_whole(service):
    import sqlalchemy
    import sqlmodel
    from pydantic import BaseModel

    class Sale(sqlmodel.SQLModel, table=True):
        id: int | None = sqlmodel.Field(None, primary_key=True)
        item: str

    class Reply(BaseModel):
        data: Any = None

    class LongReply(Reply):
        more: int = 0

    options = {"poolclass": sqlalchemy.StaticPool, "connect_args": {"check_same_thread": False}}
    engine = sqlalchemy.create_engine("sqlite://", **options)
    Sale.__table__.create(engine)
    with sqlmodel.Session(engine) as session:
        sale = Sale(item="tea")
        session.add(sale)
        for hint, cls in (Reply, Reply), (Reply, LongReply), (Any, Reply):
            session.commit()
            assert service.result(hint, cls(data=[sale]), with_class=False) == {"data": [{"id": 1, "item": "tea"}]}
    engine.dispose()


def test_a_row_that_is_not_sent_may_be_detached(service):
    import sqlalchemy
    import sqlmodel
    from pydantic import BaseModel, Field

    class Refund(sqlmodel.SQLModel, table=True):
        id: int | None = sqlmodel.Field(None, primary_key=True)

    class Note(BaseModel):
        extra: dict[str, Any] = {}
        hidden: Any = Field(None, exclude=True)

    class LongNote(Note):
        unhinted: Refund

    class Notes(BaseModel):
        items: list[Note]

    engine = sqlalchemy.create_engine("sqlite://")
    Refund.__table__.create(engine)
    with sqlmodel.Session(engine) as session:
        session.add(refund := Refund())
        session.commit()
    engine.dispose()
    assert service.result(Note, Note(hidden=refund)) == Note()
    assert service.result(Notes, Notes(items=[LongNote(unhinted=refund)])) == Notes(items=[Note()])
