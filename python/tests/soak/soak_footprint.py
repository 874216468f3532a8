"""Measures what each process of the soak uses, and decides whether that levels off."""

import collections
import contextlib
import os
import re
import time
from pathlib import Path

from fleet import NODES

MIB = 1 << 20

# Pools and compaction make every measure vary. Its late values may exceed its early peak by this much.
TOLERANCES = {
    "memory MiB": 3,
    "open files": 5,
    "threads": 5,
    "goroutines": 20,
    "disk MiB": 48,
    "files on disk": 20,
}
MONTHS_FOR_A_TREND = 12  # A quarter of a shorter run has too few values to tell growth from chance.

# These processes remember past clients, within the bound in docs/reference/limits.md. The values are their shares of all clients.
REMEMBERING = dict.fromkeys(NODES, 1) | dict.fromkeys(["bank-0", "bank-1", "vault-0", "vault-1"], 0.5)
CLIENTS_A_MONTH = 4170
CLIENTS_REMEMBERED = 100_000
BYTES_PER_CLIENT = 1024


def measure(system):
    """Return the least of several readings, by process and measure. A leak raises that floor, and a burst does not."""
    readings = collections.defaultdict(list)
    for _ in range(10):
        system.check_all_running()
        for name, process in system.processes.items():
            usage = usage_of_process(Path(f"/proc/{process.pid}"))
            if name in NODES:
                usage |= usage_of_node(Path(name), system.metrics(name))
            for what, value in usage.items():
                readings[name, what].append(value)
        time.sleep(1)
    return {key: min(values) for key, values in readings.items()}


def usage_of_process(proc):
    status = (proc / "status").read_text()
    targets = []
    for descriptor in (proc / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # It was closed meanwhile.
            targets.append(os.readlink(descriptor))
    return {
        "memory MiB": round(number_after("RssAnon:", status) / 1024, 1),  # Mapped files count as disk.
        "threads": number_after("Threads:", status),
        "open files": len(targets),
        "deleted files": sum(target.endswith(" (deleted)") for target in targets),
    }


def usage_of_node(data_dir, metrics):
    sizes = []
    for directory, _, files in os.walk(data_dir):
        for file in files:
            with contextlib.suppress(FileNotFoundError):  # It was removed meanwhile.
                sizes.append(Path(directory, file).stat().st_size)
    return {
        "goroutines": number_after("go_goroutines", metrics),
        "disk MiB": sum(sizes) // MIB,
        "files on disk": len(sizes),
    }


def number_after(label, text):
    return int(float(re.search(rf"^{label}\s+(\S+)", text, re.MULTILINE)[1]))


def deleted_files(footprint):
    return [
        f"{name} keeps {count} deleted files open"
        for (name, what), count in footprint.items()
        if what == "deleted files" and count
    ]


def growth(footprints):
    """Describe each measure that stays higher throughout the last quarter than it ever was in the first half."""
    half = len(footprints) // 2
    last_quarter = len(footprints) * 3 // 4
    months_between = last_quarter - half + 1
    findings = []
    for name, what in footprints[0]:
        series = [footprint[name, what] for footprint in footprints]
        early_peak = max(series[:half])
        late_floor = min(series[last_quarter:])
        allowed = TOLERANCES.get(what, 0)
        if what == "memory MiB":
            new_clients = REMEMBERING.get(name, 0) * CLIENTS_A_MONTH * months_between
            allowed += min(new_clients, CLIENTS_REMEMBERED) * BYTES_PER_CLIENT / MIB
        if late_floor > early_peak + allowed:
            findings.append(f"{name}: {what} rose from at most {early_peak} to at least {late_floor}")
    return findings


def table(footprints):
    """Return a line for each process and measure, with a column for each month."""
    lines = []
    for name, what in sorted(footprints[0]):
        values = "".join(f"{footprint[name, what]:7}" for footprint in footprints)
        lines.append(f"{name:16}{what:14}{values}\n")
    return "".join(lines)
