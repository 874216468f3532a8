"""A service of PyroLab, found by name, and its command that lists them."""
import os
import subprocess
import sys
import threading

from pyrolab.api import Proxy, locate_ns
from pyrolab.drivers.sample import SampleService
from pyrolab.server import Daemon

host, port = sys.argv[1].split(":")
daemon = Daemon(host=host)
with locate_ns(host, int(port)) as names:
    names.register("test.sample", daemon.register(SampleService, "sample"), metadata={"A sample"})
    threading.Thread(target=daemon.requestLoop, daemon=True).start()
    with Proxy(names.lookup("test.sample")) as sample:
        answers = sample.echo("x"), sample.add(1, 2, 3)
command = os.path.join(os.path.dirname(sys.executable), "pyrolab")
listed = subprocess.run([command, "nslist", "--host", host, "--port", port], capture_output=True, text=True, check=True).stdout
print("result", *answers, "test.sample" in listed and "A sample" in listed)
