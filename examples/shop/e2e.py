"""Runs the shop, kills a server in the middle of its orders, and checks the stock, events, metrics and traces."""

import contextlib
import json
import os
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pyro_cluster as pc
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from prometheus_client.parser import text_string_to_metric_families
from pyro_cluster.testing import LocalCluster

ORDERS = 60
TRACE = ["web: orders/place", "orders: orders/place", "orders: stock/reserve", "stock: stock/reserve"]
spans: dict[bytes, tuple[bytes, str]] = {}  # parent and title, by id


class Collector(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        export = ExportTraceServiceRequest.FromString(self.rfile.read(int(self.headers["Content-Length"])))
        for batch in export.resource_spans:
            service = next(each.value.string_value for each in batch.resource.attributes if each.key == "service.name")
            for scope in batch.scope_spans:
                spans.update({span.span_id: (span.parent_span_id, f"{service}: {span.name}") for span in scope.spans})
        self.send_response_only(200)
        self.end_headers()


def ancestry(span: bytes) -> list[str]:
    return [*ancestry(spans[span][0]), spans[span][1]] if span in spans else []


def fetch(port: int, path: str, body: bytes | None = None) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{port}{path}", body, timeout=60) as response:
        return str(response.read(), "utf-8")


def answered(port: int, method: str) -> int:
    families = text_string_to_metric_families(fetch(port, "/metrics"))
    calls = next(family.samples for family in families if family.name == "pyro_server_calls")
    return sum(int(each.value) for each in calls if (each.labels["method"], each.labels["outcome"]) == (method, "ok"))


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if condition():
                return
        time.sleep(0.05)
    sys.exit(f"timed out waiting for {what}")


def start(stack: contextlib.ExitStack, *args: str, probe: str = "/readyz") -> tuple[subprocess.Popen[bytes], int]:
    reserved = stack.enter_context(socket.socket())  # bound but not listening, which keeps the port for the program
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, True)
    reserved.bind(("", 0))
    port = reserved.getsockname()[1]
    process = stack.enter_context(subprocess.Popen([sys.executable, *args, str(port)], cwd=Path(__file__).parent))
    stack.callback(process.terminate)
    wait_for(" ".join(args), lambda: fetch(port, probe))
    return process, port


def main(stack: contextlib.ExitStack) -> None:
    collector = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Collector))
    threading.Thread(target=collector.serve_forever, daemon=True).start()
    stack.callback(collector.shutdown)
    os.environ.update(
        PCLUSTER_NS=stack.enter_context(LocalCluster()).address,
        PCLUSTER_TIMEOUT="60s",  # a busy machine must not fail an order
        PYRO_HOST="127.0.0.1",
        OTEL_EXPORTER_OTLP_ENDPOINT=f"http://127.0.0.1:{collector.server_port}",
        OTEL_BSP_SCHEDULE_DELAY="200",
        no_proxy="*",
    )
    _, stock = start(stack, "stock.py")
    (victim, first), (_, second) = start(stack, "orders.py"), start(stack, "orders.py")
    _, web = start(stack, "-m", "uvicorn", "web:app", "--log-level=warning", "--port", probe="/openapi.json")

    with ThreadPoolExecutor(8) as customers:
        replies = customers.map(lambda _: json.loads(fetch(web, "/orders/tea", b""))["order"], range(ORDERS))
        wait_for("the first orders", lambda: answered(first, "place"))
        victim.kill()
        orders = sorted(replies)

    cluster = stack.enter_context(pc.connect())
    cluster.publish("orders", "end")
    stream = stack.enter_context(cluster.subscribe("orders", durable="story"))
    events = []
    for event in stream:
        with event:
            if event.data == "end":
                break
            events.append(event.data)
    taken = 100 - cluster.proxy("stock").left("tea")
    wait_for("a whole trace", lambda: any(ancestry(span)[-len(TRACE) :] == TRACE for span in list(spans)))
    print(
        f"One of two order servers was killed. {len(orders)} orders took {taken} items, and made {len(events)} events."
    )
    print(
        f"Metrics: the survivor answered {answered(second, 'place')}; reserve ran {answered(stock, 'reserve')} times."
    )
    print("Trace:", " -> ".join(TRACE))
    if taken != ORDERS or sorted(events) != orders:
        sys.exit("an order was lost or doubled")


if __name__ == "__main__":
    with contextlib.ExitStack() as resources:
        main(resources)
