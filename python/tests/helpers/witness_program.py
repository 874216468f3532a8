"""A group server that tells what it sees of each call: python witness_program.py SERVER MEMBER

Each execution appends a line to the file "ledger" in the current directory. The program ends with its standard input.
"""

import asyncio
import json
import logging
import os
import sys
import threading
import time

import pyro_cluster as pc
from Pyro5.callcontext import current_context
from waiting import WAIT_TIMEOUT

_POLL_INTERVAL = 0.1


def _observe(token):
    return {
        "token": token,
        "caller": pc.current_call().caller,
        "annotation": bytes(current_context.annotations.get("MINE", b"")).decode(),
        "correlation_id": str(current_context.correlation_id),
    }


def _delays(seconds, gate):
    yield seconds
    while gate and not os.path.exists(gate):
        yield _POLL_INTERVAL


class Witness:
    """Each method waits for some seconds, and then until the file ``gate`` exists, if it names one.

    It looks at its context before the wait, for the ledger, and again after it, for the reply.
    """

    def __init__(self, server):
        self._server = server
        self._ledger = os.open("ledger", os.O_WRONLY | os.O_APPEND)

    def _record(self, token):
        entry = {"server": self._server, "client_port": current_context.client_sock_addr[1], "seen": _observe(token)}
        os.write(self._ledger, json.dumps(entry).encode() + b"\n")

    def plain(self, token, seconds, gate):
        self._record(token)
        for delay in _delays(seconds, gate):
            time.sleep(delay)
        return _observe(token)

    async def plain_async(self, token, seconds, gate):
        self._record(token)
        for delay in _delays(seconds, gate):
            await asyncio.sleep(delay)
        return _observe(token)

    @pc.idempotent
    def idempotent(self, token, seconds, gate):
        return self.plain(token, seconds, gate)

    @pc.idempotent
    async def idempotent_async(self, token, seconds, gate):
        return await self.plain_async(token, seconds, gate)

    def stream(self, token, seconds, gate):
        yield _observe(token)
        yield self.plain(token, seconds, gate)
        yield _observe(token)

    async def stream_async(self, token, seconds, gate):
        yield _observe(token)
        yield await self.plain_async(token, seconds, gate)
        yield _observe(token)


def _end_with_input():
    os.read(sys.stdin.fileno(), 1)
    os._exit(1)


if __name__ == "__main__":
    server, member = sys.argv[1:]
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    threading.Thread(target=_end_with_input, daemon=True).start()
    # The drain outlasts the test's patience, so a call or an iterator that is left behind fails the test.
    pc.serve(
        "witness", Witness(server), host="127.0.0.1", acl=True, member=member, ttl=60, drain_timeout=2 * WAIT_TIMEOUT
    )
