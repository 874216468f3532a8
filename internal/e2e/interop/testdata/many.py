"""A stock server with 200 members of the group "many", of Pyro5 or Pyro4: many.py MODULE.  It prints their URIs.  Each can be asked to take itself out of the
daemon."""
import importlib
import sys

import checks

checks.end_with_parent()
pyro = importlib.import_module(sys.argv[1])


@pyro.expose
class Member(object):
    def vanish(self):
        daemon.unregister(self)


daemon = pyro.Daemon(host="127.0.0.1")
for _ in range(200):
    print("uri", daemon.register(Member()), flush=True)
daemon.requestLoop()
