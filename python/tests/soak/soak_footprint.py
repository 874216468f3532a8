"""Measures what each process of the soak uses, and decides whether that levels off."""

import collections
import contextlib
import os
import re
import statistics
import time
from pathlib import Path

from fleet import NODES

MIB = 1 << 20

# A measure may rise by this much between the second and the last quarter of a run. Collectors, pools and compaction
# cause that much noise.
TOLERANCES = {
    "memory MiB": 8,
    "open files": 8,
    "threads": 6,
    "goroutines": 40,
    "disk MiB": 64,
    "files on disk": 20,
}
# The first quarter is the warm-up, and a median needs three values.
MONTHS_FOR_A_TREND = 12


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
    """Describe each measure that has not levelled off."""
    quarter = len(footprints) // 4
    findings = []
    for name, what in footprints[0]:
        series = [footprint[name, what] for footprint in footprints]
        early = statistics.median(series[quarter : 2 * quarter])
        late = statistics.median(series[-quarter:])
        if late > early + TOLERANCES.get(what, 0):
            findings.append(f"{name}: {what} rose from {early} to {late}")
    return findings


def table(footprints):
    """Return a line for each process and measure, with a column for each month."""
    lines = []
    for name, what in sorted(footprints[0]):
        values = "".join(f"{footprint[name, what]:7}" for footprint in footprints)
        lines.append(f"{name:16}{what:14}{values}\n")
    return "".join(lines)
