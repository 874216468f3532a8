"""Carries the trace of a job's publisher to its worker. Both need a tracer provider.

Create the topic first, and call submit within the span that causes the job. An attempt whose worker crashes leaves no
span.
"""

import pyro_cluster as pc
from opentelemetry import propagate, trace

tracer = trace.get_tracer("invoices")


def submit(cluster: pc.Cluster, order: int) -> None:
    headers: dict[str, str] = {}
    propagate.inject(headers)
    cluster.publish("invoices", {"order": order, "headers": headers}, id=f"invoice-{order}")


def invoice(job: pc.Event) -> None:
    parent = propagate.extract(job.data.get("headers", {}))
    with tracer.start_as_current_span("invoice", parent, trace.SpanKind.CONSUMER):
        print("billing order", job.data["order"], flush=True)  # stands for the real work


if __name__ == "__main__":
    pc.work("invoices", invoice, durable="billing")
