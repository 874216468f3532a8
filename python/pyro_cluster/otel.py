"""Interceptors that trace calls with OpenTelemetry.

Pass `client_interceptor` to `connect`, and `server_interceptor` to `serve`. A call then gets one client span, and one
server span for each attempt. Both interceptors also work with asyncio.

The module needs the extra `pyro-cluster[otel]`, and importing it raises `ImportError` without that. It uses the global
tracer provider, which your program sets up. `docs/operate/monitoring.md#tracing` describes the spans.

Example:
    ```python
    import pyro_cluster as pc
    from pyro_cluster import otel

    cluster = pc.connect(interceptors=[otel.client_interceptor])
    pc.serve("shop", Shop(cluster), interceptors=[otel.server_interceptor])
    ```
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from Pyro5.callcontext import current_context

from ._codec import _annotations
from ._errors import NotExecuted, OutcomeUnknown
from ._interceptor import Invocation

try:
    from opentelemetry import trace
    from opentelemetry.context import Context
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ModuleNotFoundError as error:
    raise ImportError("pyro_cluster.otel needs OpenTelemetry: install pyro-cluster[otel]") from error

__all__ = ["client_interceptor", "server_interceptor"]

_ANNOTATIONS = {"traceparent": _annotations.TRACE_PARENT, "tracestate": _annotations.TRACE_STATE}
_propagator = TraceContextTextMapPropagator()
_tracer = trace.get_tracer("pyro_cluster")


@contextlib.contextmanager
def client_interceptor(call: Invocation) -> Iterator[None]:
    """Make one span of a call with its retries, and send the span's context to the server.

    Do not call this function yourself: pass it to `connect` in `interceptors`.

    Args:
        call: The call that a proxy is about to make. The trace context is added to its annotations.

    Yields:
        Nothing. The span is current until the call has ended.
    """
    parent = None if trace.get_current_span().get_span_context().is_valid else _extract(call.annotations)
    with _span(call, trace.SpanKind.CLIENT, parent):
        _inject(call.annotations)
        yield


@contextlib.contextmanager
def server_interceptor(call: Invocation) -> Iterator[None]:
    """Run a served method in a span that continues the caller's trace.

    Do not call this function yourself: pass it to `serve` or `Server` in `interceptors`.

    Args:
        call: The call that the server is about to run. The trace context is read from its annotations.

    Yields:
        Nothing. The span is current until the method has ended.
    """
    with _span(call, trace.SpanKind.SERVER, _extract(call.annotations)) as span:
        if peer := current_context.client_sock_addr:
            span.set_attributes({"client.address": peer[0], "client.port": peer[1]})
        yield


@contextlib.contextmanager
def _span(call: Invocation, kind: trace.SpanKind, parent: Context | None) -> Iterator[trace.Span]:
    name = f"{call.name}/{call.method}"
    with _tracer.start_as_current_span(name, parent, kind, {"rpc.system.name": "pyro", "rpc.method": name}) as span:
        try:
            yield span
        except BaseException as error:
            span.set_attributes({"rpc.status_code": _status(error), "error.type": type(error).__qualname__})
            raise
        span.set_attribute("rpc.status_code", "ok")


def _status(error: BaseException) -> str:
    if isinstance(error, NotExecuted):
        return "not executed"
    return "unknown" if isinstance(error, OutcomeUnknown) or not isinstance(error, Exception) else "executed"


def _extract(annotations: dict[str, bytes]) -> Context:
    headers = {header: str(annotations[key], "latin-1") for header, key in _ANNOTATIONS.items() if key in annotations}
    return _propagator.extract(headers)


def _inject(annotations: dict[str, bytes]) -> None:
    headers: dict[str, str] = {}
    _propagator.inject(headers)
    annotations.pop(_annotations.TRACE_STATE, None)  # An existing value would belong to another trace.
    annotations.update({_ANNOTATIONS[header]: value.encode() for header, value in headers.items()})
