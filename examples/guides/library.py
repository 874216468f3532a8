"""A library with a database session per call: python library.py

SQLite suits the servers of one machine. For several machines, set DATABASE_URL to a database that all can reach.
"""

import logging
import os

import pyro_cluster as pc
from pydantic import BaseModel, Field
from sqlalchemy import Engine, create_engine, text
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker


class NewBook(BaseModel):
    title: str = Field(min_length=1)
    year: int


class Book(NewBook):
    id: int


class Base(DeclarativeBase):
    pass


class BookRow(Base):
    __tablename__ = "books"

    id: Mapped[int] = mapped_column(primary_key=True)
    title: Mapped[str]
    year: Mapped[int]


class Library:
    def __init__(self, engine: Engine) -> None:
        self.sessions = sessionmaker(engine)

    def add(self, book: NewBook) -> Book:
        with self.sessions.begin() as session:  # commits at the end, or rolls back after an exception
            row = BookRow(title=book.title, year=book.year)
            session.add(row)
            session.flush()  # the database assigns the id
            return Book.model_validate(row, from_attributes=True)

    @pc.read_only
    def get(self, book_id: int) -> Book:
        with self.sessions() as session:
            row = session.get(BookRow, book_id)
            if row is None:
                raise LookupError(f"there is no book {book_id}")
            return Book.model_validate(row, from_attributes=True)


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    engine = create_engine(os.environ.get("DATABASE_URL", "sqlite:///library.db"), pool_pre_ping=True)
    Base.metadata.create_all(engine)

    def check_database() -> None:
        with engine.connect() as connection:
            connection.execute(text("SELECT 1"))

    # The limit is below the 15 connections of SQLAlchemy's default pool, so no call waits for a connection.
    pc.serve("library", Library(engine), health=check_database, max_concurrency=10)


if __name__ == "__main__":
    main()
