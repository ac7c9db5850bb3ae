"""Times each feature through each interface, at a small size and at 10 and 100 times that.

Run it from the root of the repository, on an idle machine.
docs/internals/benchmarks.md has the method.
"""

import argparse
import re
import shutil
import sys
from contextlib import ExitStack
from pathlib import Path

from tests.interop.support.entry import start_suite

from .measure import Sample, measure
from .node import Node
from .report import table
from .rows import Row, all_rows
from .sizes import DIVISORS


def parse_arguments() -> tuple[argparse.Namespace, list[Row]]:
    parser = start_suite(__doc__)
    add = parser.add_argument
    add("binaries", nargs="+", metavar="FILE", help="the builds of evermind to compare")
    add(
        "--only",
        default="",
        metavar="REGEX",
        help="select rows by `interface: feature`",
    )
    add("--scale", type=float, default=1, help="multiply the sizes (default: 1)")
    add("--rounds", type=int, default=3, help="samples for a median (default: 3)")
    arguments = parser.parse_args()
    if not (0 < arguments.scale <= 100 and arguments.rounds > 0):
        parser.error("--scale must be above 0 and at most 100, and --rounds at least 1")
    for binary in arguments.binaries:
        if not shutil.which(Path(binary).absolute()):
            parser.error(f"{binary} is not an executable file")
    names = {row: f"{row.interface}: {row.feature}" for row in all_rows()}
    try:
        rows = [row for row in names if re.search(arguments.only, names[row])]
    except re.PatternError as error:
        parser.error(f"--only is not a regular expression: {error}")
    if not rows:
        parser.error("--only selects none of these rows:\n" + "\n".join(names.values()))
    return arguments, rows


def main() -> None:
    arguments, rows = parse_arguments()
    results: dict[Row, list[list[Sample | None]]] = {row: [] for row in rows}
    for step, divisor in enumerate(DIVISORS, 1):
        print(f"size {step} of {len(DIVISORS)}", file=sys.stderr)
        with ExitStack() as stack:
            nodes = [
                Node(stack, str(Path(binary).absolute()), arguments.scale, divisor)
                for binary in arguments.binaries
            ]
            for row in rows:
                results[row].append(measure(row, nodes, arguments.rounds))
    print(table(results, arguments.binaries, arguments.scale))
    # An earlier binary may lack a feature.
    if not all(samples[-1] for by_size in results.values() for samples in by_size):
        sys.exit("error: rows have failed with the last binary; the causes are above")


if __name__ == "__main__":
    main()
