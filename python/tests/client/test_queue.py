"""The queue in which calls wait for a slot. Sessions and locks use it too."""

import itertools
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyro_cluster._io import _semaphore
from pyro_cluster._io._blocking import BlockingRuntime
from pyro_cluster._io._runtime import deadline_after, run
from pyro_cluster._io._semaphore import Semaphore
from waiting import WAIT_TIMEOUT


class CountedTicket:
    looks = 0

    def __hash__(self):
        CountedTicket.looks += 1
        return id(self)

    def __eq__(self, other):
        CountedTicket.looks += 1
        return self is other


def looks_for_each_ticket(count):
    queue, tickets = Semaphore(BlockingRuntime(), count // 5), [CountedTicket() for _ in range(count)]
    CountedTicket.looks = 0
    for ticket in tickets:
        queue.enqueue(ticket)
    for ticket in reversed(tickets):
        queue.holds(ticket)
        queue.release(ticket)
    return CountedTicket.looks / count


def test_the_work_for_a_ticket_does_not_grow_with_the_queue():
    assert looks_for_each_ticket(1000) <= looks_for_each_ticket(10)


def is_interrupted(step, at):
    """Raise KeyboardInterrupt before the instruction number ``at`` of the semaphore's code, if it has so many."""
    instructions = itertools.count()

    def trace(frame, event, _):
        if frame.f_code.co_filename != _semaphore.__file__:
            return None
        frame.f_trace_opcodes = True
        if event == "opcode" and next(instructions) == at:
            raise KeyboardInterrupt
        return trace

    earlier = sys.gettrace()
    sys.settrace(trace)
    try:
        step()
    except KeyboardInterrupt:
        return True
    finally:
        sys.settrace(earlier)
    return False


@pytest.mark.parametrize(
    ("queued", "step", "ticket"),
    [("", "enqueue", "a"), ("ab", "enqueue", "c"), ("abc", "release", "a"), ("abc", "release", "b")],
)
def test_an_interrupt_at_any_instruction_loses_no_permit(queued, step, ticket):
    for at in itertools.count():
        queue = Semaphore(BlockingRuntime(), 1)
        for each in queued:
            queue.enqueue(each)
        if not is_interrupted(lambda queue=queue: getattr(queue, step)(ticket), at):
            break
        queue.release(ticket)  # The end of a call does this.

        others = [each for each in queued if each != ticket]
        for turn in others:
            assert [each for each in others if queue.holds(each)] == [turn]
            queue.release(turn)
        assert queue.enqueue("next")
    assert at > 10


def test_threads_that_give_up_neither_exceed_nor_lose_permits():
    queue, inside, most = Semaphore(BlockingRuntime(), 2), [], set()

    def contend(timeout):
        ticket = object()
        for _ in range(2000):
            if run(queue.acquire(ticket, deadline_after(timeout))):
                inside.append(ticket)
                most.add(len(inside))
                inside.remove(ticket)
            else:
                assert timeout == 0
            queue.release(ticket)

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(contend, [0, WAIT_TIMEOUT] * 4))
    finally:
        sys.setswitchinterval(interval)
    assert max(most) <= 2
    assert [queue.enqueue(ticket) for ticket in "abc"] == [True, True, False]
