"""Runs model.py in several processes, and stops all of them when one ends: python per_core.py COUNT

Set OMP_NUM_THREADS=1, so that numpy does not start a thread for each core in every process. The Helm chart probes and
scrapes only the first process, so on Kubernetes raise the number of replicas instead.
"""

import multiprocessing
import multiprocessing.connection
import os
import signal
import sys
import threading

import model


def stop_with_parent() -> None:
    if parent := multiprocessing.parent_process():
        parent.join()
        os.kill(os.getpid(), signal.SIGTERM)


def serve(number: int) -> None:
    threading.Thread(target=stop_with_parent, daemon=True).start()
    if first_port := os.environ.get("PCLUSTER_SERVE_HTTP_PORT"):
        os.environ["PCLUSTER_SERVE_HTTP_PORT"] = str(int(first_port) + number)
    model.main()


if __name__ == "__main__":
    spawn = multiprocessing.get_context("spawn")  # A fork is unsafe once CUDA or threads have started.
    servers = [spawn.Process(target=serve, args=[number]) for number in range(int(sys.argv[1]))]
    for stop_signal in signal.SIGTERM, signal.SIGINT:
        signal.signal(stop_signal, lambda *_: sys.exit(0))
    try:
        for server in servers:
            server.start()
        multiprocessing.connection.wait([server.sentinel for server in servers])
        sys.exit("a server has ended")  # so that the supervisor notices, and restarts this program
    finally:
        for child in multiprocessing.active_children():
            child.terminate()
        for child in multiprocessing.active_children():
            child.join()
