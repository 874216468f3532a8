"""Streams the tokens of model.py over HTTP: uvicorn model_web:app"""

import contextlib
from collections.abc import AsyncIterator
from typing import Annotated

import pyro_cluster as pc
from fastapi import FastAPI, HTTPException, Query
from fastapi.responses import StreamingResponse
from model import Model

cluster = pc.aio.connect(lazy=True)
model = cluster.proxy("model", Model, timeout=5)
app = FastAPI()


@app.get("/generate")
async def generate(prompt: str, count: Annotated[int, Query(ge=1, le=1000)] = 20) -> StreamingResponse:
    try:
        tokens = await model.generate(prompt, count)  # before the response begins, so that it can still be an error
    except (pc.NotExecuted, pc.NamingError) as error:
        raise HTTPException(503, "no server is free: try again") from error

    async def lines() -> AsyncIterator[str]:
        async with contextlib.aclosing(tokens):  # frees the server's place if the browser hangs up
            async for token in tokens:
                yield token + "\n"

    return StreamingResponse(lines(), media_type="text/plain")
