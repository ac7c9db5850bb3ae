#!/usr/bin/env python3
"""Prints the chart of the README as SVG, from a page with the tables that main.mjs prints.

Usage: benches/sdk/chart.py docs/internals/lab/2026-12-30-client-libraries.md > docs/pictures/waits.svg
"""

import sys
from pathlib import Path

# The colours of the two systems in the chart of `benches/compare`.
EVERMIND, REDIS = "#0072B2", "#CC79A7"
LANGUAGES = {"typescript": "TypeScript", "go": "Go", "python": "Python", "java": "Java"}

def medians(page: str, row: str, column: str) -> dict[tuple[str, str], str]:
    """Returns one column of the table under the heading `row`, by language and system."""
    section = page.split(f"\n### {row}\n")[1].split("\n#")[0]
    header, _, *lines = (line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("|"))
    return {(cells[0], cells[1].split()[0]): cells[header.index(column)].split()[0] for cells in lines}

def text(x: float, y: float, content: str, attributes: str = "") -> None:
    print(f'<text x="{x:.0f}" y="{y:.0f}"{attributes}>{content}</text>')

def bar(x: float, y: float, width: float, colour: str) -> None:
    print(f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.1f}" height="14" fill="{colour}"/>')

def pair(x: int, y: int, values: dict[tuple[str, str], str], language: str, scale: float, unit: str) -> None:
    """Prints the bars of Evermind and Redis for one language. `scale` is in pixels per unit."""
    for top, system, colour in ((y, "evermind", EVERMIND), (y + 16, "redis", REDIS)):
        value = values[language, system]
        width = float(value.replace(",", "")) * scale
        bar(x, top, width, colour)
        text(x + width + 6, top + 12, f"{value} {unit}")

def main() -> None:
    page = Path(sys.argv[1]).read_text()
    print('<svg xmlns="http://www.w3.org/2000/svg" width="800" height="270" viewBox="0 0 800 270"')
    print(' font-family="sans-serif" font-size="13">')
    print('<rect width="800" height="270" fill="#FFFFFF"/>')
    title, note = ' font-size="15" font-weight="bold"', ' fill="#555555"'
    text(16, 26, "Time that a lock adds to a request", title)
    for x, row, label in ((100, "loopback", "local disk"), (240, "cloud", "simulated cloud disk, 2 ms per sync")):
        text(x, 52, label, note)
        for index, language in enumerate(LANGUAGES):
            pair(x, 64 + 42 * index, medians(page, row, "added ms"), language, 25, "ms")
    for index, name in enumerate(LANGUAGES.values()):
        text(16, 84 + 42 * index, name)
    text(520, 26, "Longest wait for a busy lock", title)
    text(520, 52, "8 Python processes, one lock, 3 s", note)
    pair(520, 64, medians(page, "contention", "longest wait, ms"), "python", 0.1, "ms")
    text(520, 178, "locks granted in the same run", note)
    pair(520, 190, medians(page, "contention", "cycles/s"), "python", 0.33, "per second")
    print('<path d="M498 12V224" stroke="#CCCCCC"/>')
    bar(16, 244, 14, EVERMIND)
    text(36, 256, "Evermind, three nodes")
    bar(200, 244, 14, REDIS)
    text(220, 256, "Redis with appendfsync always: three servers for TypeScript and Go, one for the others")
    print("</svg>")

if __name__ == "__main__":
    main()
