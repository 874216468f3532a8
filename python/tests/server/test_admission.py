"""The rule for waiting calls, on the vectors that Go's package admission has too. And the slots of a client."""

import json
import resource
from pathlib import Path

import pytest
from pyro_cluster._admission import Admission, Estimate, longest_wait
from pyro_cluster._client import _slots
from pyro_cluster._io._blocking import BlockingRuntime

VECTORS = json.loads((Path(__file__).parents[3] / "internal/base/wait/admission/testdata/rule.json").read_text())


@pytest.mark.parametrize("vector", VECTORS["latest_start"], ids=str)
def test_latest_start(vector):
    estimate = Estimate(mean=vector["mean"], longest=vector["longest"])
    assert longest_wait(vector["budget"], estimate, vector["overloaded"]) == pytest.approx(vector["want"])


@pytest.mark.parametrize("vector", VECTORS["estimates"], ids=str)
def test_estimates(vector):
    admission = Admission()
    for at, took in vector["samples"]:
        admission.observe("method", took, at)
    want = vector["shortest"], vector["mean"], vector["longest"]
    assert admission.estimate("method", vector["now"]) == pytest.approx(want)


def test_objects_share_half_of_the_files_for_their_further_slots(monkeypatch):
    def burst(calls):
        slots = _slots.Slots(BlockingRuntime(), 16, lambda: 192)
        for ticket in range(calls):
            slots.enqueue(ticket)
        slots.resize()
        return slots

    monkeypatch.setattr(resource, "getrlimit", lambda _: (512, 512))
    monkeypatch.setattr(_slots, "_grown", set())
    monkeypatch.setattr(_slots, "_LARGE_STEP", 500)
    monkeypatch.setattr(_slots, "_GROWTH_INTERVAL", 0)
    first, second, third = burst(500), burst(500), burst(500)
    assert (first.permits, second.permits, third.permits) == (192, 96, 16)

    for ticket in range(500):
        first.release(ticket)
    monkeypatch.setattr(_slots, "KEEP_EXTRA", -1)
    third.resize()
    assert (first.permits, third.permits) == (16, 192)
