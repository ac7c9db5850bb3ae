"""Draws the charts as SVG. Each value is a `Spread`, whose range appears as a thin line."""

import math
from statistics import median
from typing import NamedTuple

WIDTH = 700
# People with colour blindness can tell these colours apart (Okabe and Ito, 2008).
STYLE = """<style>
svg { --page: #fff; --text: #171b26; --grid: #dde1e8; --Evermind: #0072b2; --etcd: #d55e00;
  --ZooKeeper: #009e73; --Redlock: #cc79a7; --Redis: #cc79a7; --PostgreSQL: #8a93a5 }
@media (prefers-color-scheme: dark) {
  svg { --page: #151923; --text: #e7eaf1; --grid: #333a4a; --Evermind: #56b4e9; --etcd: #e69f00 }
}
text { fill: var(--text); font: 14px sans-serif }
.title { font-weight: bold }
path { fill: none }
</style>"""


class Spread(NamedTuple):
    median: float
    min: float
    max: float

    @classmethod
    def of(cls, values) -> "Spread":
        values = list(values)
        return cls(median(values), min(values), max(values))


def svg(height: int, title: str, shapes: list[str]) -> str:
    size = f'width="{WIDTH}" height="{height}"'
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {WIDTH} {height}">',
            STYLE,
            f'<rect {size} fill="var(--page)"/>',
            f'<text x="16" y="26" class="title">{title}</text>',
            *shapes,
            "</svg>\n",
        ]
    )


def text(x: float, y: float, words: str, anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y + 5:.0f}" text-anchor="{anchor}">{words}</text>'


def line(points: list[tuple[float, float]], colour: str, width: float = 1) -> str:
    path = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
    return f'<path d="M{path}" stroke="var(--{colour})" stroke-width="{width}"/>'


def lines(title: str, series: dict[str, dict[int, Spread]]) -> str:
    """Draws a line for each system over the number of clients, which has a logarithmic axis."""
    left, right, top, bottom = 72, WIDTH - 32, 80, 340
    counts = sorted({count for points in series.values() for count in points})
    highest = max(value.max for points in series.values() for value in points.values())
    unit = 10 ** math.floor(math.log10(highest / 6))
    step = next(unit * factor for factor in (1, 2, 5, 10) if unit * factor * 6 >= highest)
    steps = math.ceil(highest / step)

    def x(count: int) -> float:
        return left + 12 + (right - left - 12) * math.log(count, counts[-1])

    def y(value: float) -> float:
        return bottom - (bottom - top) * value / (steps * step)

    shapes = [text(x(count), bottom + 16, f"{count:,}", "middle") for count in counts]
    shapes.append(text((left + right) / 2, bottom + 40, "clients", "middle"))
    for value in range(0, steps * step + 1, step):
        shapes += [line([(left, y(value)), (right, y(value))], "grid"), text(left - 8, y(value), f"{value:,}", "end")]
    for index, (name, points) in enumerate(series.items()):
        width = 4 if name == "Evermind" else 2
        legend = left + 120 * index
        shapes += [line([(legend, 54), (legend + 20, 54)], name, 4), text(legend + 26, 54, name)]
        shapes.append(line([(x(count), y(value.median)) for count, value in points.items()], name, width))
        for count, value in points.items():
            shapes.append(line([(x(count), y(value.min)), (x(count), y(value.max))], name))
            shapes.append(f'<circle cx="{x(count):.1f}" cy="{y(value.median):.1f}" r="4" fill="var(--{name})"/>')
    return svg(bottom + 60, title, shapes)


def bars(title: str, panels: dict[str, dict[str, dict[str, Spread]]]) -> str:
    """Draws panels side by side on one scale. Each has a group of bars for each language."""
    left, top, bar, group, label = 110, 96, 16, 48, 44
    width = (WIDTH - left) / len(panels)
    highest = max(value.max for panel in panels.values() for pair in panel.values() for value in pair.values())
    scale = (width - label - 12) / highest
    languages = next(iter(panels.values()))
    shapes = [text(16, top + group * row + bar / 2, language) for row, language in enumerate(languages)]
    for index, name in enumerate(next(iter(languages.values()))):
        legend = left + 120 * index
        shapes += [line([(legend, 48), (legend + 20, 48)], name, 12), text(legend + 26, 48, name)]
    for column, (heading, panel) in enumerate(panels.items()):
        x = left + width * column
        shapes.append(text(x, top - 22, heading))
        for row, pair in enumerate(panel.values()):
            for index, (name, value) in enumerate(pair.items()):
                y = top + group * row + (bar + 2) * index
                shapes.append(line([(x, y), (x + scale * value.median, y)], name, bar))
                shapes.append(line([(x + scale * value.min, y), (x + scale * value.max, y)], "text"))
                shapes.append(text(x + scale * value.max + 6, y, f"{value.median:.2f}"))
    return svg(top + group * len(languages), title, shapes)
