"""A server of the replicated object "diary". Its argument is the state_version."""

import subprocess
import sys
import threading

import pyro_cluster as pc


@pc.atomic
class Diary:
    def __init__(self) -> None:
        self._notes: list[str] = []
        self._lengths: pc.Table[str, int] = pc.Table()

    def add(self, note: str) -> None:
        self._notes.append(note)
        self._lengths[note] = len(note)

    def remind_and_lose_topic(self, program: str, note: str) -> None:
        """Removes the topic before the call commits, so that its delayed event has to wait."""
        pc.current_call().publish("reminders", note, id=note, delay=1)
        subprocess.run([program, "events", "remove", "reminders"], check=True, stdout=subprocess.DEVNULL)

    @pc.read_only
    def contents(self) -> list[object]:
        return [self._notes, dict(self._lengths.items())]


if __name__ == "__main__":
    with pc.Server("diary", Diary(), replicated=True, state_version=int(sys.argv[1]), host="127.0.0.1") as server:
        server.ready.wait()
        print("serving", flush=True)
        threading.Event().wait()
