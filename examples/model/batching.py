"""Runs concurrent calls of a model as one batch: python batching.py

The items of a failed batch run again one by one, so the function must be safe to repeat.
"""

import asyncio
import contextvars
import logging
import time
from collections.abc import Callable, Sequence
from typing import Any

import pyro_cluster as pc

BATCH_SIZE = 8


class Batcher:
    """Runs a function on the items that have arrived while the previous batch was running."""

    def __init__(self, function: Callable[[list[Any]], Sequence[Any]]) -> None:
        self._function = function
        self._waiting: list[tuple[Any, asyncio.Future[Any]]] = []
        self._task: asyncio.Task[None] | None = None

    async def submit(self, item: Any) -> Any:
        future = asyncio.get_running_loop().create_future()
        self._waiting.append((item, future))
        if self._task is None or self._task.done():
            # An empty context keeps the first caller's identity and deadline out of the batches.
            self._task = contextvars.Context().run(asyncio.create_task, self._run_all())
        return await future

    async def _run_all(self) -> None:
        while self._waiting:
            batch, self._waiting = self._waiting[:BATCH_SIZE], self._waiting[BATCH_SIZE:]
            await self._run(batch)

    async def _run(self, batch: list[tuple[Any, asyncio.Future[Any]]]) -> None:
        items, futures = zip(*batch, strict=True)
        try:
            results = await asyncio.to_thread(self._function, list(items))
            answers = list(zip(futures, results, strict=True))
        except Exception as error:  # noqa: BLE001 (the caller gets it)
            if len(batch) > 1:  # Run each item alone, so that a bad one does not fail the others.
                for entry in batch:
                    await self._run([entry])
            elif not futures[0].cancelled():
                futures[0].set_exception(error)
        else:
            for future, result in answers:
                if not future.cancelled():
                    future.set_result(result)


def forward(numbers: list[float]) -> list[float]:
    time.sleep(0.05)  # stands for a GPU, which needs as long for a batch as for one item
    return [1 / number for number in numbers]


class Inverter:
    def __init__(self) -> None:
        self._batcher = Batcher(forward)

    @pc.read_only
    async def predict(self, number: float) -> float:
        result: float = await self._batcher.submit(number)
        return result


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    pc.serve("inverter", Inverter(), max_concurrency_of={"predict": 2 * BATCH_SIZE})  # one batch runs, and one fills
