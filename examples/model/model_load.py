"""A load test of model.py: pyro-cluster loadtest run model_load.py"""

import itertools
from random import Random

import pyro_cluster as pc
from model import WEIGHTS_FILE, Model
from network import Network
from pyro_cluster import load
from resuming import resumed

model = pc.connect().proxy("model", Model)
STORY = list(itertools.islice(Network(WEIGHTS_FILE).tokens("the cat"), 20))


@load.task(weight=4)
def score(rng: Random) -> None:
    user = f"user-{rng.randrange(1000)}"
    assert abs(pc.by_key(model, user).score(user, "a small bird")) < 1.001


@load.task
def generate() -> None:
    tokens = resumed(lambda earlier: model.generate("the cat", len(STORY), earlier))
    assert list(tokens) == STORY
