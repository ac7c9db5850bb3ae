"""Judges the outcomes of the attacks, and formats latencies."""

from collections import Counter

from .mix import CROWDS


def latencies(times_s):
    """Formats the request times of each protocol."""
    parts = []
    for protocol, samples in times_s.items():
        ordered = sorted(samples)
        p50, p99, longest = (ordered[(len(ordered) - 1) * percent // 100] * 1000 for percent in (50, 99, 100))
        parts.append(f"{protocol} p50 {p50:.0f} ms, p99 {p99:.0f} ms, longest {longest:.0f} ms")
    return "; ".join(parts)


def verdicts(rows):
    totals = Counter()
    for _, _, verdict, _, count in rows:
        totals[verdict] += count
    return ", ".join(f"{count:,} {verdict}" for verdict, count in sorted(totals.items()))


def load_problems(attacks, rows):
    """Returns the reasons why the load was not as intended. `rows` are the generator's counts."""
    examples = {(attack, request, verdict): outcome for attack, request, verdict, outcome, _ in rows}
    problems = {f"{key[0]}: {key[1]} got {outcome}" for key, outcome in examples.items() if key[2] == "wrong"}
    for attack in attacks:
        if missing := sorted(name for name in attack.covers if (attack.name, name, "intended") not in examples):
            problems.add(f"{attack.name}: no intended outcome of {', '.join(missing)}")
        # The covered request of a crowd is cheap, so only a lack of room makes a node shed it.
        if attack in CROWDS and not any((attack.name, name, "shed") in examples for name in attack.covers):
            problems.add(f"{attack.name}: no connection was refused or closed, so the nodes were not full")
    return [f"invalid load: {problem}" for problem in sorted(problems)]
