"""Runs jobs with Django's ORM: DJANGO_SETTINGS_MODULE=mysite.settings python django_worker.py"""

import logging

import pyro_cluster as pc
from django_server import database_connection  # which sets Django up

if __name__ == "__main__":
    from django.contrib.auth.models import Group

    with pc.connect() as cluster, cluster.subscribe("new-teams", durable="team-makers") as jobs:
        for job in jobs:
            try:
                with job, database_connection():
                    Group.objects.get_or_create(name=job.data)
            except Exception:
                logging.getLogger("worker").exception("the job has failed, and will be retried")
