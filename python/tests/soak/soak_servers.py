"""The servers and the worker of the soak: python soak_servers.py KIND NAME RELEASE HOST INSTANCE"""

import asyncio
import logging
import os
import random
import sys
import time

import pyro_cluster as pc

TIMEOUT = 120  # seconds for a call that must outlast every fault
STAMPS_KEPT = 400  # for each owner


@pc.atomic
class Bank:
    """Each owner has accounts and stamps that nobody else changes, so it knows what every reply must be."""

    def __init__(self):
        self.accounts = pc.Table()
        self.transfers = pc.Table()
        self.stamps = pc.Table()

    def open(self, owner, accounts):
        self.accounts.update({(owner, number): 0 for number in range(accounts)})
        self.transfers[owner] = 0

    def transfer(self, owner, source, target, amount):
        self.transfers[owner] += 1
        self.accounts[owner, source] -= amount
        pc.current_call().publish("transfers", [owner, self.transfers[owner]])
        self.accounts[owner, target] += amount
        return [self.transfers[owner], self.accounts[owner, source], self.accounts[owner, target]]

    @pc.read_only
    def statement(self, owner, accounts):
        return [self.transfers[owner], [self.accounts[owner, number] for number in range(accounts)]]

    @pc.read_only
    def transfers_by_owner(self):
        return dict(self.transfers)

    def stamp(self, owner, number, seconds=0):
        """Count one execution of a numbered call or job. Later numbers replace earlier ones."""
        time.sleep(seconds)
        self.stamps[owner, number % STAMPS_KEPT] = number, self.executions(owner, number) + 1

    @pc.read_only
    def executions(self, owner, number):
        stamped, count = self.stamps.get((owner, number % STAMPS_KEPT), (None, 0))
        return count if stamped == number else 0

    @pc.read_only
    def pid(self):
        return os.getpid()


class Echo:
    @pc.read_only
    def echo(self, text):
        return text

    @pc.read_only
    def sleep(self, seconds):
        time.sleep(seconds)

    @pc.read_only
    async def sleep_async(self, seconds):
        await asyncio.sleep(seconds)

    @pc.read_only
    def count(self, limit):
        yield from range(limit)


class Model:
    """A faulty member gives the options for failures something to do: some of its calls raise, refuse or are slow."""

    def __init__(self, is_faulty):
        self._is_faulty = is_faulty

    @pc.read_only
    async def predict(self, text):
        fault = random.choice(["raises", "refuses", "slow", *[None] * 7]) if self._is_faulty else None
        if fault == "raises":
            raise LookupError("the model is not loaded")
        if fault == "refuses":
            raise pc.Unavailable("no database")
        await asyncio.sleep(1 if fault == "slow" else 0.02)
        return text

    @pc.read_only
    def cached(self, key):
        return key

    @pc.read_only
    async def tokens(self, limit):
        for number in range(limit):
            await asyncio.sleep(0.02)
            yield number


def work(topic):
    vault = pc.connect(timeout=TIMEOUT, lazy=True).proxy("vault")

    def handle(job):
        owner, number = job.data
        if number % 10 == 0 and job.attempt == 1:
            job.retry(1)
        else:
            vault.stamp(owner, number)

    pc.work(topic, handle, durable="workers", concurrency=2)


def main(kind, name, release, host, instance):
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    if kind == "worker":
        work(name)
    elif kind == "group":
        # Each release has a method of its own, which the nodes and the clients must forget with it.
        setattr(Echo, f"only_in_release_{release}", Echo.echo)
        pc.serve(name, Echo(), host=host)
    elif kind == "model":
        model = Model(is_faulty=instance == "1")
        # With a single slot, a stream that leaks its slot blocks all later streams at this member.
        limits = {"tokens": 1, "predict": 4}
        pc.serve(name, model, host=host, member=f"{name}-{instance}", max_concurrency_of=limits)
    else:
        pc.serve(name, Bank(), host=host, replicated=True, state_version=int(release))


if __name__ == "__main__":
    main(*sys.argv[1:])
