"""Tasks for a worker, by way of the dispatcher of PyUtilib: what Pyomo solves its models with on several machines."""
import os
import subprocess
import sys
import time

import Pyro4
from pyutilib.pyro import Client, Task, TaskWorker, TaskWorkerServer, shutdown_pyro_components

host, port = sys.argv[1].split(":")
where = dict(host=host, port=int(port))


class Square(TaskWorker):
    def process(self, data):
        return data * data


if sys.argv[2:] == ["worker"]:
    TaskWorkerServer(Square, type="square", **where)
    sys.exit()
command = os.path.join(os.path.dirname(sys.executable), "dispatch_srvr")
dispatcher = subprocess.Popen([command, "-n", host, "-p", port, "--daemon-host", host])
end = time.monotonic() + 60
with Pyro4.locateNS(**where) as names:
    while not names.list(prefix=":PyUtilibServer.dispatcher.") and time.monotonic() < end:
        time.sleep(0.1)
worker = subprocess.Popen([sys.executable, __file__, sys.argv[1], "worker"])
client = Client(type="square", **where)
for i in range(4):
    client.add_task(Task(data=i, id=i))
squares = {}
while len(squares) < 4 and time.monotonic() < end:
    done = client.get_result(timeout=5)
    if done:
        squares[done["id"]] = done["result"]
shutdown_pyro_components(num_retries=0, **where)
print("result", sorted(squares.values()), dispatcher.wait(30), worker.wait(30))
