"""Fails if a route or a Redis command is neither in the mix nor excused. It needs no server."""

import json
import re
import sys

from ..support.process import ROOT
from .mix import BACKGROUND, MIXED

# A route that OpenAPI reserves for the admin token needs no entry: no tenant can use it.
EXCUSED = {
    "GET /metrics": "It needs the operator's metrics token, unless the node listens only on loopback.",
}
# The functions of the listener that match subcommands.
PARENTS = {"client_command": "CLIENT", "script_command": "SCRIPT"}


def routes():
    paths = json.loads((ROOT / "api/openapi.json").read_text())["paths"]
    for path, operations in paths.items():
        for method, operation in operations.items():
            if operation.get("security") != [{"adminToken": []}]:
                yield f"{method.upper()} {path}"
    # The console and the other pages are not in the document.
    for path, handlers in re.findall(r'\.at\(\s*"([^"]+)"([^"]*)\)', (ROOT / "api/src/routes.rs").read_text()):
        for method in re.findall(r"\b(get|post|put|patch|delete|any)\(", handlers):
            yield f"{method.upper()} {path}"


def commands():
    source = ROOT / "api/redis/src"
    for file in [source / "commands.rs", *source.glob("commands/*.rs")]:
        yield from re.findall(r'\bcommand\(\s*"([^"]+)"', file.read_text())
    for file in [source / "sentinel.rs", source / "connection.rs", *source.glob("connection/*.rs")]:
        product = file.read_text().partition("#[cfg(test)]\nmod tests {")[0]
        for function, body in re.findall(r"(?s)\bfn (\w+)(.*?)(?=\bfn |\Z)", product):
            parent = "SENTINEL" if file.stem == "sentinel" else PARENTS.get(function, "")
            for name in re.findall(r'(?:\bb|\bis\(name, )"([a-zA-Z][\w.-]*)"', body):
                yield f"{parent} {name}".strip()


def main():
    served = {*routes(), *map(str.upper, commands())} - {"SENTINEL", *PARENTS.values()}
    mixed = {name for attack in BACKGROUND + MIXED for name in attack.covers}
    problems = [f"{name} is neither in the mix nor excused" for name in served - mixed - set(EXCUSED)]
    # This also notices a change of the source that hides names from the patterns above.
    problems += [f"{name} was not found in the server's source" for name in {*mixed, *EXCUSED} - served]
    if problems:
        hint = "hint: add its most expensive use to an attack in tests/interop/isolation, or update completeness.py"
        sys.exit("\n".join([*sorted(problems), hint]))
    print(f"{len(mixed)} routes and commands are in the mix; excused: the admin routes, {', '.join(EXCUSED)}")


if __name__ == "__main__":
    main()
