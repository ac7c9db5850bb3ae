"""Draws the record of a rehearsal, and prints its latencies. Usage: chart.py RECORD PICTURE"""

import json
import sys
from collections import defaultdict

import numpy
from matplotlib import pyplot, ticker

WINDOW_S = 20
ROUTES = {"direct": "#0072b2", "proxy": "#e69f00"}
NODE_COLOURS = ["#009e73", "#999999", "#cc79a7"]


def group(rows, key):
    groups = defaultdict(list)
    for row in rows:
        groups[key(row)].append(row)
    return groups


def draw_events(axes, events, others):
    lanes = group(sorted(events, key=lambda row: row["is_fault"]), lambda row: row["name"])
    for lane, rows in enumerate(lanes.values()):
        for row in rows:
            colour = "#d55e00" if row["is_fault"] else "#333333"
            span = [row["began_s"] / 60, row["at_s"] / 60]
            axes.plot(span, [-lane, -lane], "s-", color=colour, linewidth=5, ms=4)
            for other in others:
                other.axvspan(*span, color=colour, alpha=0.08)
    labels = [name.replace("_ca", " CA").replace("api", "API").replace("_", " ") for name in lanes]
    axes.set_yticks(range(0, -len(lanes), -1), labels)
    axes.margins(y=0.08)
    axes.grid(axis="y", alpha=0.2)


def draw_latency(axes, calls):
    for route, rows in sorted(group(calls, lambda row: row["route"]).items()):
        windows = group(rows, lambda row: (row["at_s"] // WINDOW_S + 0.5) * WINDOW_S / 60)
        times_ms = [[row["ms"] for row in window] for window in windows.values()]
        colour = ROUTES[route]
        axes.plot(list(windows), list(map(numpy.median, times_ms)), color=colour, label=f"{route}: median")
        axes.plot(list(windows), list(map(max, times_ms)), ".", color=colour, ms=3, label=f"slowest in {WINDOW_S} s")
        quantiles = numpy.quantile([row["ms"] for row in rows], [0.5, 0.99, 1])
        print("{}: {} cycles, median {:.1f} ms, p99 {:.0f} ms, slowest {:.0f} ms".format(route, len(rows), *quantiles))
    axes.set(yscale="log", ylabel="acquire and release (ms)")
    axes.yaxis.set_major_formatter(ticker.StrMethodFormatter("{x:,g}"))


def draw_memory(axes, samples):
    nodes = group([row for row in samples if "disk_mib" in row], lambda row: row["name"])
    for index, (_, rows) in enumerate(sorted(nodes.items())):
        for life in group(rows, lambda row: row["pid"]).values():
            points = [(row["at_s"] / 60, row["memory_mib"]) for row in life]
            [line] = axes.plot(*zip(*points), color=NODE_COLOURS[index], linewidth=1, zorder=5 - index)
        line.set_label(f"node {index + 1}" + " (never killed)" * (index == 0))
    axes.set(ylabel="anonymous memory (MiB)", xlabel="minutes", ylim=0, xlim=0)


def main(record, picture):
    with open(record) as lines:
        rows = group(map(json.loads, lines), lambda row: row["kind"])
    pyplot.rcParams.update({"svg.fonttype": "none", "axes.spines.top": False, "axes.spines.right": False})
    figure, (events, latency, memory) = pyplot.subplots(3, sharex=True, figsize=(10, 7.5), layout="constrained")
    draw_events(events, rows["event"], [latency, memory])
    draw_latency(latency, rows["latency"])
    draw_memory(memory, rows["resources"])
    for axes in (latency, memory):
        axes.legend(loc="lower left", bbox_to_anchor=(0, 1), ncols=4, frameon=False, borderaxespad=0)
    figure.savefig(picture)
    print(f"the chart is in {picture}")


if __name__ == "__main__":
    main(*sys.argv[1:])
