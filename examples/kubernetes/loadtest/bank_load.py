"""The tasks that each pod of the Job runs. check.py judges them all together."""

import os
from random import Random

import pyro_cluster as pc
from bank import Bank
from pyro_cluster import load

ACCOUNT = os.environ["ACCOUNT"]  # a new one in each run, which all pods share
bank = pc.connect().proxy("bank", Bank)


@load.task(weight=3)
def look(rng: Random) -> None:
    assert bank.balance(ACCOUNT) >= 0


@load.task
def deposit(rng: Random) -> None:
    bank.deposit(ACCOUNT, 1)
