"""Builds the programs that run the five clients."""

import json
from functools import cache

from .process import ROOT, output

LANGUAGES = ("rust", "typescript", "python", "go", "java")


@cache
def build(language, program):
    """Builds a client's `counter`, `overload` or `driver`, once, and returns its command."""
    if language == "rust":
        return [_build_example("conformance" if program == "driver" else program)]
    if language != "typescript":
        return output(ROOT / "sdk" / language / "tasks.sh", program).splitlines()
    path = "examples/fencing/worker.ts" if program == "counter" else f"conformance/{program}.mjs"
    return ["node", _build_typescript() / path]


def _build_example(name):
    """Builds an example of the Rust client, and returns its path."""
    cargo = f"cargo build --quiet --locked --example {name} --message-format json-render-diagnostics"
    messages = map(json.loads, output(*cargo.split(), cwd=ROOT).splitlines())
    return next(one["executable"] for one in messages if one.get("target", {}).get("name") == name)


def _build_typescript():
    """Builds the TypeScript client, and returns the directory of its workspace."""
    directory = ROOT / "sdk/typescript"
    tools = directory / "node_modules/.bin"
    if not tools.exists():
        output("npm", "ci", "--silent", cwd=directory)
    output(tools / "tsdown", "--no-dts", "--no-clean", "--log-level", "error", cwd=directory / "packages/sdk")
    return directory
