"""Calls its own object through a relay in Go, and prints the ids of its client span and its server span's parent."""

import sys

import pyro_cluster as pc
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pyro_cluster import otel


class Leaf:
    async def end(self):
        pass


node, relay = sys.argv[1:]
exporter, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
with (
    pc.connect(node, timeout=60, interceptors=[otel.client_interceptor]) as cluster,
    pc.Server("leaf", Leaf(), cluster=cluster, interceptors=[otel.server_interceptor]) as leaf,
):
    cluster.proxy(relay).relay(leaf.uri)
server, client = exporter.get_finished_spans()
assert server.context.trace_id == client.context.trace_id
print(f"{client.context.span_id:016x} {server.parent.span_id:016x}")
