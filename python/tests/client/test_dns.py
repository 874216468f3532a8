import socket
import sys
import threading
import time
from typing import Any

import pytest
from pyro_cluster._io import _dns
from pyro_cluster._io._blocking import BlockingRuntime
from pyro_cluster._io._endpoint import Endpoint
from pyro_cluster._io._runtime import run


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux for the address 127.0.0.2")
def test_a_slow_lookup_ends_at_the_deadline_and_serves_the_retry(monkeypatch: pytest.MonkeyPatch) -> None:
    answer, lookups, real = threading.Event(), [], socket.getaddrinfo

    def getaddrinfo(host: str, *args: Any, **kwargs: Any) -> Any:
        if host != "node.test":
            return real(host, *args, **kwargs)
        lookups.append(host)
        assert answer.wait(20)
        return real("127.0.0.2", *args, **kwargs) + real("127.0.0.1", *args, **kwargs)  # the first refuses

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    runtime = BlockingRuntime()
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = Endpoint("node.test", server.getsockname()[1])
        for _ in range(2):
            with pytest.raises(TimeoutError, match="DNS lookup of node.test"):
                run(address.resolve(runtime, time.monotonic() + 0.01))
        answer.set()
        for want in 1, 2:  # an answer is used once, since a pod may return with another address
            ips = run(address.resolve(runtime, time.monotonic() + 60))
            run(address.open(runtime, ips, time.monotonic() + 60)).close()
            assert len(lookups) == want


def test_a_late_answer_is_dropped_although_nobody_asks_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    answer, runtime = threading.Event(), BlockingRuntime()
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: answer.wait(60) and [])
    monkeypatch.setattr(_dns, "_KEEP_LATE_ANSWER", -1)
    with pytest.raises(TimeoutError):
        run(runtime.resolve("gone.test", 0))
    answer.set()
    runtime._resolver._late["gone.test"].join()
    run(runtime.resolve("other.test", time.monotonic() + 60))
    assert not runtime._resolver._late
