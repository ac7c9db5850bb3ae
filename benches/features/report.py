"""The Markdown table of the results."""

from collections.abc import Iterable, Mapping, Sequence

from .measure import Sample
from .rows import Row
from .sizes import DIVISORS

COLUMNS = (
    *("interface", "feature", "sizes", "binary"),
    *("wall µs", "server CPU µs", "client CPU µs"),
    *("growth", "CPU ÷ first binary", "refused"),
)

type Results = Mapping[Row, Sequence[Sequence[Sample | None]]]
"""The samples of each row, by size and then by binary."""


def table(results: Results, binaries: Sequence[str], scale: float) -> str:
    lines: list[Iterable[str]] = [COLUMNS, ["---"] * len(COLUMNS)]
    for row, by_size in results.items():
        sizes = series(row.size.at(scale, divisor) for divisor in DIVISORS)
        label = [row.interface, row.feature, f"{sizes} {row.size.noun}"]
        for binary, samples in zip(binaries, zip(*by_size)):
            lines.append([*label, binary, *cells(samples, by_size[-1][0])])
            label = [""] * len(label)
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def cells(samples: Sequence[Sample | None], first: Sample | None) -> list[str]:
    """Returns the figures of one binary. `first` is the first binary's largest case."""
    done = list(filter(None, samples))
    if len(done) < len(samples):
        return ["failed", "", "", "", "", ""]
    walls, servers, clients, _ = zip(*done)
    small, large = done[0], done[-1]
    return [
        series(walls),
        series(servers),
        series(clients) if any(clients) else "",
        f"{cpu_us(large) / cpu_us(small):.2f}",
        f"{cpu_us(large) / cpu_us(first):.2f}" if first else "",
        f"{large.refused:.0%}" if large.refused else "",
    ]


def cpu_us(sample: Sample) -> float:
    return sample.server_us + sample.client_us


def series(values: Iterable[float]) -> str:
    return " / ".join(f"{v:,.0f}" if v >= 10 else f"{v:.2g}" for v in values)
