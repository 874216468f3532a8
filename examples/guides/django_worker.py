"""Runs jobs with Django's ORM: DJANGO_SETTINGS_MODULE=mysite.settings python django_worker.py"""

import pyro_cluster as pc
from django_server import database_connection  # which sets Django up


@database_connection()
def make_team(job: pc.Event) -> None:
    from django.contrib.auth.models import Group  # only once Django is set up

    Group.objects.get_or_create(name=job.data)


if __name__ == "__main__":
    pc.work("new-teams", make_team, durable="team-makers")
