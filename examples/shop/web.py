"""The front end. Usage: uvicorn web:app"""

import contextlib
from collections.abc import AsyncIterator

import pyro_cluster as pc
import telemetry
from fastapi import FastAPI, HTTPException
from orders import Orders
from pyro_cluster import otel


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    telemetry.set_up("web")
    async with pc.aio.connect(lazy=True, interceptors=[otel.client_interceptor]) as cluster:
        app.state.orders = cluster.proxy("orders", Orders)
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/orders/{item}")
async def order(item: str) -> dict[str, str]:
    try:
        return {"order": await app.state.orders.place(item)}
    except LookupError as error:
        raise HTTPException(409, str(error)) from error
    except pc.NotExecuted as error:
        raise HTTPException(503, "nothing was ordered: try again") from error
    except pc.OutcomeUnknown as error:
        raise HTTPException(504, "the order may have been placed") from error
