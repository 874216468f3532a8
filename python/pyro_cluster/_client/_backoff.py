"""Paces the connections to a node or server that is dead or overloaded, for all calls of a client together."""

from __future__ import annotations

import copy
import math
import random
import time
import weakref
from dataclasses import dataclass

from .._io._process import PerProcess
from .._io._runtime import Event, Runtime, is_deadline

MAX_CONNECT_TIMEOUT = 4.0
"""The upper limit, in seconds, of the connect timeout that is learned from earlier connections."""

# The pause between dials is a share of the outage so far, so a short outage is hardly prolonged.
_SHARE_OF_OUTAGE = 0.1
_MIN_PAUSE, _MAX_PAUSE = 0.01, 0.5  # seconds
_LEAST_SILENCE = 0.25  # A dial that times out in fewer seconds than this does not count as a failure.


@dataclass(eq=False)
class Dial:
    """One attempt at a stage of connecting."""

    started: float
    ended: Event
    is_accepted: bool = False
    """Whether the server has accepted the connection. From then on, the dial costs the server work."""
    error: OSError | None = None


class Stage:
    """What a client knows of one stage of connecting. Threads use it without a lock: a race costs one more dial.

    While the last dial has succeeded, every caller dials at once. After a failure one caller dials, and the others
    share its outcome.
    """

    _dials = PerProcess[list[Dial]](lambda _: [])  # the dials in progress, oldest first

    def __init__(self, runtime: Runtime) -> None:
        self.timeout = 0.0
        """Seconds that the stage may take, judging by the latest dials."""
        self._runtime = runtime
        self._error: OSError | None = None
        self._failing_since = self._dialled_at = self._pause = 0.0

    @property
    def is_failing(self) -> bool:
        return self._error is not None

    async def wait_for_turn(self, deadline: float, max_pause: float = math.inf) -> None:
        """Wait until the caller may dial. If another caller's dial has just failed, raise its OSError instead.

        The caller may always dial once ``max_pause`` seconds have passed since the last dial began.
        """
        while True:
            error, now = self._error, time.monotonic()
            if error is None:
                return
            dial = next(reversed(self._dials), None)
            pause = MAX_CONNECT_TIMEOUT if dial and dial.is_accepted else self._pause
            turn_at = self._dialled_at + min(pause, max_pause)
            if now >= turn_at:
                self._dialled_at = now
                return
            if dial is None:
                raise copy.copy(error)
            if now >= deadline:
                raise TimeoutError("timed out")
            await dial.ended.wait(min(turn_at, deadline) - now)
            if dial.error is not None:
                raise copy.copy(dial.error)

    def begin(self) -> Dial:
        """Note the start of a dial. Call ``end`` however it ends."""
        dial = Dial(time.monotonic(), self._runtime.event())
        self._dialled_at = dial.started
        self._dials.append(dial)
        return dial

    def note_answer(self, dial: Dial) -> None:
        """The server has answered, if only with a refusal."""
        self._error = None
        self.timeout = min(2 * (time.monotonic() - dial.started), MAX_CONNECT_TIMEOUT)

    def note_failure(self, dial: Dial, error: OSError) -> None:
        now = time.monotonic()
        seconds = now - dial.started
        if is_deadline(error) and seconds < _LEAST_SILENCE:
            return
        if is_deadline(error) and dial.is_accepted:
            self.timeout = min(max(2 * seconds, self.timeout), MAX_CONNECT_TIMEOUT)
        if self._error is None:
            self._failing_since = now
        pause = min(_MIN_PAUSE + _SHARE_OF_OUTAGE * (now - self._failing_since), _MAX_PAUSE)
        self._pause = pause * random.SystemRandom().uniform(0.5, 1)
        self._error = dial.error = copy.copy(error)  # The copy has no traceback, which would keep the call alive.

    def end(self, dial: Dial) -> None:
        if dial in self._dials:  # A greenlet may have begun it before a fork.
            self._dials.remove(dial)
        dial.ended.set()


@dataclass(frozen=True)
class Backoff:
    """The two stages of connecting to an object.

    They fail apart, because a node holds the handshakes for an object that has no server, and still answers all others.
    """

    transport: Stage
    """DNS, TCP and TLS, which all objects at the address share."""
    handshake: Stage
    """Pyro's handshake with this object."""

    @property
    def is_failing(self) -> bool:
        return self.transport.is_failing or self.handshake.is_failing

    @property
    def timeout(self) -> float:
        return min(self.transport.timeout + self.handshake.timeout, MAX_CONNECT_TIMEOUT)

    async def wait_for_turn(self, deadline: float, max_pause: float = math.inf) -> None:
        """Like ``Stage.wait_for_turn``, for the first stage that fails."""
        await self.transport.wait_for_turn(deadline, max_pause)
        if not self.transport.is_failing:
            await self.handshake.wait_for_turn(deadline, max_pause)


class Backoffs:
    """The stages of each address and object, for as long as some group has a member there."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._transports = weakref.WeakValueDictionary[str, Stage]()
        self._handshakes = weakref.WeakValueDictionary[tuple[str, str], Stage]()

    def of(self, location: str, object_id: str) -> Backoff:
        transport = self._transports.setdefault(location, Stage(self._runtime))
        handshake = self._handshakes.setdefault((location, object_id), Stage(self._runtime))
        return Backoff(transport, handshake)
