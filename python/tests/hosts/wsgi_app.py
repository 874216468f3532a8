"""A WSGI application that connects at import: with --preload, before the server forks and gevent patches."""

import os
import queue

import pyro_cluster as pc

cluster = pc.connect(timeout=60, max_connections=4, lazy=True)
service = cluster.proxy(os.environ["SERVICE"])
lock = cluster.lock(os.environ["SERVICE"])
if os.environ["AT_IMPORT"] == "use":
    service.echo("")
    cluster.broadcast(os.environ["SERVICE"] + ".imports", "")
elif os.environ["AT_IMPORT"] == "lock":
    with lock:
        pass
elif os.environ["AT_IMPORT"] == "serve":
    pc.Server(os.environ["SERVICE"] + ".queue", queue.Queue(), cluster=cluster).start()


def app(environ, start_response):
    user = environ["PATH_INFO"][1:]
    with cluster.lease(), service as own:
        answer = own.echo(user)
    with lock:
        cluster.publish(os.environ["SERVICE"], user)
    start_response("200 OK", [])
    return [answer.encode()]
