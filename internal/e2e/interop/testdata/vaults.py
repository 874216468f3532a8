"""Serves a vault in each way that the package has, with default settings, and prints the URIs."""

import asyncio

import pyro_cluster as pc


class Vault:
    def __init__(self):
        self.withdrawals = 0

    def withdraw(self):
        self.withdrawals += 1
        return self.withdrawals


async def main():
    with pc.Server("http.python", Vault()) as group, pc.Server("http.replicated", Vault(), replicated=True) as replica:
        async with pc.aio.Server("http.asyncio", Vault()) as on_loop:
            for server in group, replica, on_loop:
                await asyncio.to_thread(server.ready.wait)
                print("serving", server.uri)
            await asyncio.Event().wait()


asyncio.run(main())
