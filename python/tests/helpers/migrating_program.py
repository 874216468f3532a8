"""Three versions of a program with a table, for any release: python migrating_program.py VERSION [slow]"""

import contextlib
import os
import subprocess
import sys
import time
from dataclasses import dataclass

import pyro_cluster as pc

FIRST, DERIVES, REMOVES = "first", "derives", "removes"
VERSION = sys.argv[1] if __name__ == "__main__" else FIRST
is_slow = False


@dataclass
class User:
    strikes: int
    if VERSION != FIRST:
        blocked: bool = False
    if VERSION == DERIVES:

        def __setstate__(self, state):
            if is_slow and "blocked" not in state:
                time.sleep(0.0005)
            vars(self).update({"blocked": state["strikes"] >= 3} | state)


class Users:
    def __init__(self):
        self.users = pc.Table()

    def add(self, start, end):
        """Add users, of whom three in six are blocked."""
        for key in range(start, end):
            self.users[key] = User(key % 6) if VERSION == FIRST else User(key % 6, key % 6 >= 3)

    @pc.read_only
    def blocked(self):
        return sum(user.blocked for user in self.users.values())


@contextlib.contextmanager
def serving(nodes, version, waits=True, slow=False, env=os.environ):
    """Run a version as a server of the object "users". With ``slow``, migrations take a while once it is ready."""
    command = [sys.executable, __file__, version, *["slow"] * slow]
    env = env | {"PCLUSTER_NS": nodes.address}
    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        try:
            assert not waits or server.stdout.readline().strip() == b"ready"
            yield server
            server.communicate(timeout=60)
        finally:
            server.kill()


if __name__ == "__main__":
    with contextlib.closing(pc.Server("users", Users(), replicated=True, drain_timeout=0, ttl=3)) as server:
        server.start()
        if server.ready.wait(60):
            is_slow = "slow" in sys.argv
            print("ready", flush=True)
        sys.stdin.read()
