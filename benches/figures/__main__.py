"""Measures this version, and writes the figures and charts of docs/concepts/performance.md.

Run it from the root of the repository, on an idle machine. docs/internals/benchmarks.md has the method.
"""

import argparse
import json
import sys
from pathlib import Path

from . import machine, page
from .measure import PARTS, ROOT, Failure, Tools, target_directory

# The directory of a binary shows which command has built it.
BUILDS = {
    "dist": "the `dist` build",
    "release": "the `release` build",
    "pgo": "[the fastest build](#the-fastest-build)",
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m benches.figures", description=__doc__)
    add = parser.add_argument
    add("--evermind", type=Path, metavar="FILE", help="a server of this commit (default: build the dist profile)")
    add("--etcd", type=Path, metavar="FILE", help="an etcd binary (default: build one with Go)")
    add("--baseline", type=Path, metavar="FILE", help="an earlier server of the same profile, to print its rates too")
    add(
        "--parts",
        nargs="*",
        choices=list(PARTS),
        default=list(PARTS),
        help="measure only these parts, and use the saved results of the others; with no name, only redraw",
    )
    add("--trial", action="store_true", help="take one short round, and write the page beside the results")
    arguments = parser.parse_args()
    if arguments.evermind and arguments.evermind.absolute().parent.name not in BUILDS:
        parser.error(f"the build of {arguments.evermind} is unknown\nhint: use one in target/{{{','.join(BUILDS)}}}")
    return arguments


def measure(arguments: argparse.Namespace, directory: Path) -> None:
    """Saves the results of each part as soon as it ends."""
    machine.prepare()
    tools = Tools.build(arguments.parts, arguments.evermind, arguments.etcd, arguments.baseline)
    subject = {**tools.version(), "build": BUILDS[tools.evermind.parent.name], "machine": machine.describe()}
    for name in arguments.parts:
        file = directory / f"{name}.json"
        file.unlink(missing_ok=True)
        with machine.observed() as conditions:
            results = PARTS[name](tools, arguments.trial)
        file.write_text(json.dumps({"subject": subject, "conditions": conditions, **results}, indent=1))
        if name == "comparison" and tools.baseline and not results["failed"]:
            print(page.baseline(results))


def load(directory: Path) -> dict:
    """Returns the saved results by part. They must be of one version and one machine."""
    files = {name: directory / f"{name}.json" for name in PARTS}
    if missing := [name for name, file in files.items() if not file.exists()]:
        raise Failure(f"some parts have no results\nhint: measure them with --parts {' '.join(missing)}")
    parts = {name: json.loads(file.read_text()) for name, file in files.items()}
    if len({json.dumps(part["subject"]) for part in parts.values()}) > 1:
        raise Failure("the parts are of different commits, builds or machines\nhint: run without --parts")
    if failed := [name for name, part in parts.items() if part["failed"]]:
        raise Failure(f"a benchmark failed, and its error is above\nhint: repeat it with --parts {' '.join(failed)}")
    return parts


def main() -> None:
    arguments = parse_arguments()
    directory = target_directory() / "bench" / ("trial" if arguments.trial else "figures")
    directory.mkdir(parents=True, exist_ok=True)
    print(f"the results are saved in {directory}", file=sys.stderr)
    if arguments.parts:
        measure(arguments, directory)
    for name, text in page.files(load(directory), (ROOT / page.PATH).read_text()).items():
        file = (directory if arguments.trial else ROOT) / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        print(f"wrote {file}")


try:
    main()
except Failure as failure:
    sys.exit(f"error: {failure}")
except KeyboardInterrupt:
    sys.exit(130)
