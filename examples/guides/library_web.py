"""An HTTP front end for library.py: uvicorn library_web:app

It imports Library only for its type hints. To keep the server's code out, move the models and a Protocol with the same
methods to a module of their own.
"""

import pyro_cluster as pc
from fastapi import FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse
from library import Book, Library, NewBook

cluster = pc.aio.connect(lazy=True)
library = cluster.proxy("library", Library, timeout=5)
app = FastAPI()


@app.post("/books")
async def add_book(new: NewBook) -> Book:
    book: Book = await library.add(new)
    return book


@app.get("/books/{book_id}")
async def get_book(book_id: int) -> Book:
    try:
        book: Book = await library.get(book_id)
    except LookupError as error:
        raise HTTPException(404, str(error)) from error
    return book


@app.exception_handler(pc.NotExecuted)
@app.exception_handler(pc.NamingError)  # no server has the name
async def not_executed(request: Request, error: Exception) -> JSONResponse:
    return JSONResponse({"detail": "nothing was done: try again"}, status_code=503)


@app.exception_handler(pc.OutcomeUnknown)
async def outcome_unknown(request: Request, error: Exception) -> JSONResponse:
    return JSONResponse({"detail": "the request may have taken effect"}, status_code=504)
