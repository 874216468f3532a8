"""What the customers do, and what must be true afterwards. run.sh runs it."""

import http.client
import json
import os
import random
import time
from collections.abc import Generator
from decimal import Decimal
from typing import Any

import pyro_cluster as pc
from bank import Bank, NoFunds
from pyro_cluster import load

NAMES = [f"customer{number}" for number in range(20)]

bank = pc.connect().proxy("bank", Bank)


def post(path: str) -> tuple[int, Any]:
    connection = http.client.HTTPConnection("127.0.0.1", int(os.environ["WEB_PORT"]), timeout=30)
    try:
        connection.request("POST", path)
        response = connection.getresponse()
        return response.status, json.load(response)
    finally:
        connection.close()


@load.task(weight=6)
def look(rng: random.Random) -> None:
    balance = bank.balance(rng.choice(NAMES))
    assert balance >= 0, balance


@load.task(weight=3, expected=[NoFunds])
def pay(rng: random.Random) -> None:
    payer, payee = rng.sample(NAMES, 2)
    amount = Decimal(rng.randrange(1, 150))
    status, answer = post(f"/transfers?payer={payer}&payee={payee}&amount={amount}")
    if status == 409:
        raise NoFunds(answer["detail"])
    if status != 200:
        raise ConnectionError(f"status {status}: {answer['detail']}")
    assert Decimal(answer["fee"]) == amount / 100, f"a fee of {answer['fee']} for {amount}"


@load.task(weight=1)
def deposit(rng: random.Random) -> None:
    bank.deposit(rng.choice(NAMES), Decimal(1))


@load.around
def no_money_is_lost_or_made() -> Generator[None, Any]:
    for name in NAMES:
        bank.deposit(name, Decimal(200))
    before = bank.total()
    run = yield
    gain = bank.total() - before
    assert run["deposit"].ok <= gain <= run["deposit"].ok + run["deposit"].unknown, f"the bank has gained {gain}"


@load.around
def each_transfer_counts_once_and_gets_its_receipt() -> Generator[None, Any]:
    before = bank.count_transfers()
    run = yield
    transfers = bank.count_transfers() - before
    assert run["pay"].ok <= transfers <= run["pay"].ok + run["pay"].unknown, f"the bank has made {transfers}"

    deadline = time.monotonic() + 90  # the job of a worker that was killed comes again after a while
    while missing := bank.count_missing_receipts():
        assert time.monotonic() < deadline, f"{missing} receipts were never sent"
        time.sleep(0.2)
