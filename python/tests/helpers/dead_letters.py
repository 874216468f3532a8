"""Reads the jobs that the consumer group "workers" has given up."""

BOUND = 60


def first_letter(cluster, topic):
    with cluster.subscribe(f"dead.{topic}.workers", durable="audit") as letters:
        return letters.get(BOUND)
