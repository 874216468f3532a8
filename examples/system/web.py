"""The front end. Usage: uvicorn web:app"""

import contextlib
from collections.abc import AsyncIterator
from decimal import Decimal

import pyro_cluster as pc
from bank import Bank, NoFunds
from fastapi import FastAPI, HTTPException
from fees import Fees


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with pc.aio.connect(lazy=True) as cluster:
        app.state.bank = cluster.proxy("bank", Bank)
        app.state.fees = cluster.proxy("fees", Fees)
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/ready")
async def ready() -> str:
    return "ready"


@app.post("/transfers")
async def transfer(payer: str, payee: str, amount: Decimal) -> dict[str, str]:
    try:
        fee = await app.state.fees.fee(amount)
        number = await app.state.bank.transfer(payer, payee, amount, fee)
    except NoFunds as error:
        raise HTTPException(409, str(error)) from error
    except pc.NotExecuted as error:
        raise HTTPException(503, "nothing was paid: try again") from error
    except pc.OutcomeUnknown as error:
        raise HTTPException(504, "the transfer may have been made") from error
    return {"number": str(number), "fee": str(fee)}
