"""Summarizes the rounds of a comparison, as loadtest/bench/internal/measure does in Go."""

import statistics
from collections.abc import Sequence


def median(rates: Sequence[float]) -> str:
    """Return the median rate, or nothing for a system that lacks the workload."""
    return f"{statistics.median(rates):,.0f}" if all(rates) else ""


def ratio(ours: Sequence[float], theirs: Sequence[float]) -> str:
    """Return the median and the range of the rounds' ratios. The machine's speed changes less within a round."""
    if not all(ours) or not all(theirs):
        return ""
    ratios = [our / their for our, their in zip(ours, theirs, strict=True)]
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f}-{max(ratios):.2f})"


def print_head(title: str, *columns: str) -> None:
    print()
    print_row(title, *columns)
    print("|---|" + "--:|" * len(columns))


def print_row(*cells: str) -> None:
    print("|", " | ".join(cells), "|", flush=True)
