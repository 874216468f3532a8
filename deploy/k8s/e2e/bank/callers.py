"""Deposits at the banks named in the arguments, and checks every balance that they return.

The test controls it through PYRO:callers@localhost:9094.
"""

import dataclasses
import sys
import threading
import time
from typing import Any

import Pyro5.api
import pyro_cluster as pc

CALLERS_PER_BANK = 2
PAUSE = 0.05  # seconds between one caller's deposits
AUDIT_TIMEOUT = 60


@dataclasses.dataclass
class Tally:
    acknowledged: int = 0
    failed: int = 0
    lost: int = 0
    doubled: int = 0
    longest_call_ms: float = 0
    error: str = ""


class Caller:
    """The only writer of one account, so it knows what the balance must be."""

    def __init__(self, bank: Any, account: str) -> None:
        self._bank, self._account = bank, account
        self._lock = threading.Lock()  # held during a deposit
        self._tally = Tally()
        self._balance = 0
        self._unknown = 0  # failed deposits that may have run, or still may
        self._paused = False

    def run(self) -> None:
        while True:
            with self._lock:
                if not self._paused:
                    self._deposit()
            time.sleep(PAUSE)

    def pause(self) -> None:
        with self._lock:
            self._paused = True

    def audit(self) -> Tally:
        """Resume, check the balance with one more deposit, and return the tally since the last audit."""
        deadline = time.monotonic() + AUDIT_TIMEOUT
        with self._lock:
            self._paused = False
            while not self._deposit():
                if time.monotonic() > deadline:
                    raise TimeoutError(self._tally.error)
                time.sleep(PAUSE)
            tally, self._tally = self._tally, Tally()
            return tally

    def _deposit(self) -> bool:
        tally, start = self._tally, time.monotonic()
        try:
            balance = int(self._bank.deposit(self._account, 1))  # the README's bank returns a Decimal
        except Exception as error:  # noqa: BLE001 - any exception is a failed call
            tally.failed += 1
            tally.error = f"{self._account}: {error!r}"
            self._unknown += not isinstance(error, pc.NotExecuted)
            return False
        finally:
            tally.longest_call_ms = max(tally.longest_call_ms, (time.monotonic() - start) * 1000)
        surplus = balance - (self._balance + 1)
        tally.acknowledged += 1
        tally.lost += max(-surplus, 0)
        tally.doubled += max(surplus - self._unknown, 0)
        self._unknown -= min(max(surplus, 0), self._unknown)
        self._balance = balance
        return True


@Pyro5.api.expose
class Control:
    def __init__(self, callers: list[Caller]) -> None:
        self._callers = callers

    def pause(self) -> None:
        for caller in self._callers:
            caller.pause()

    def audit(self) -> list[dict[str, Any]]:
        return [dataclasses.asdict(caller.audit()) for caller in self._callers]


def main(banks: list[str]) -> None:
    with pc.connect() as cluster:
        callers = [Caller(cluster.proxy(name), f"{name}-{i}") for name in banks for i in range(CALLERS_PER_BANK)]
        for caller in callers:
            threading.Thread(target=caller.run, daemon=True).start()
        Pyro5.api.serve({Control(callers): "callers"}, host="localhost", port=9094, use_ns=False)


if __name__ == "__main__":
    main(sys.argv[1:])
