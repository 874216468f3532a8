"""Serves a part of a Django project: DJANGO_SETTINGS_MODULE=mysite.settings python django_server.py

Leave CONN_MAX_AGE at 0. To reuse connections, turn on Django's `pool` option.

Use plain methods that return their whole result. An `async` method uses the database in another thread than the
interceptor, and a generator keeps its database connection until its caller has finished with it.
"""

import contextlib
from collections.abc import Iterator

import django
import django.db
import pyro_cluster as pc

django.setup()  # before any model is imported

from django.contrib.auth.models import Group


@contextlib.contextmanager
def database_connection(call: pc.Invocation | None = None) -> Iterator[None]:
    """Do what Django does around a web request: close this thread's connection if it is old or broken."""
    django.db.close_old_connections()
    try:
        yield
    finally:
        django.db.close_old_connections()


class Teams:
    @pc.read_only
    def names(self) -> list[str]:
        return list(Group.objects.order_by("name").values_list("name", flat=True))


def check_database() -> None:
    with database_connection():
        Group.objects.exists()


if __name__ == "__main__":
    pc.serve("teams", Teams(), interceptors=[database_connection], health=check_database, max_concurrency=10)
