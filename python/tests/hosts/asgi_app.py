"""A FastAPI application that uses both APIs, and is cancelled while it holds a lock."""

import os
from typing import Annotated, Any

import anyio
import pyro_cluster as pc
from fastapi import Depends, FastAPI
from fastapi.responses import PlainTextResponse

NAME = os.environ["SERVICE"]
blocking = pc.connect(timeout=60, max_connections=4, lazy=True).proxy(NAME)
cluster = pc.aio.connect(timeout=60, max_connections=4, lazy=True)
service = cluster.proxy(NAME)
if os.environ["AT_IMPORT"] == "use":
    blocking.echo("")

app = FastAPI()


def echoed(user: str):
    with blocking as own:
        yield own.echo(user)


@app.get("/{user}", response_class=PlainTextResponse)
async def visit(name: Annotated[Any, Depends(echoed)]):
    with anyio.CancelScope() as scope:
        async with cluster.lock(NAME, ttl=600):
            await cluster.publish(NAME, name)
            scope.cancel()
    async with service as own:
        return await own.echo(name)
