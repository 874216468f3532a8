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


def print_table(
    title: str, rows: Sequence[str], pairs: Sequence[tuple[str, str]], rounds: Sequence[dict[str, dict[str, float]]]
) -> None:
    """Print a column for each system of the rounds, and one for the ratio of each pair whose systems both ran."""
    systems = list(rounds[0])
    pairs = [(ours, peer) for ours, peer in pairs if ours in systems and peer in systems]
    print_head(title, *systems, *(f"{ours} / {peer}" for ours, peer in pairs))
    for row in rows:
        figures = {system: [each[system][row] for each in rounds] for system in systems}
        ratios = [ratio(figures[ours], figures[peer]) for ours, peer in pairs]
        print_row(row, *map(median, figures.values()), *ratios)
