"""Generates clients from a node's OpenAPI document, and takes locks with each of them.

Each program in `programs/` acquires a lock, is refused, waits, extends and releases. The generators run with their
default settings, as a new user would run them. Needs Python's venv, Node.js and their registries.
"""

import os
import shutil
import sys
import traceback
from contextlib import ExitStack
from pathlib import Path

from ..support.cluster import Cluster
from ..support.entry import start_suite, to_repeat
from ..support.http_calls import send
from ..support.process import run, temporary_directory

PROGRAMS = Path(__file__).parent / "programs"
PYTHON_PACKAGES = ["openapi-python-client==0.29.1"]
NPM_PACKAGES = ["openapi-typescript@7.13.0", "openapi-fetch@0.17.0", "typescript@5.9.3"]


def python(directory):
    """Generates a client with openapi-python-client, and returns the command of its program."""
    tools = directory / "venv/bin"
    run(sys.executable, "-m", "venv", tools.parent)
    run(tools / "pip", "install", *PYTHON_PACKAGES)
    # The generator formats its output with the ruff that was installed beside it.
    environment = {**os.environ, "PATH": f"{tools}{os.pathsep}{os.environ['PATH']}"}
    flags = "--path openapi.json --meta none --output-path generated"
    run(tools / "openapi-python-client", "generate", *flags.split(), cwd=directory, env=environment)
    return [tools / "python", shutil.copy(PROGRAMS / "locks.py", directory)]


def typescript(directory):
    """Generates types with openapi-typescript, compiles the program with them, and returns its command."""
    tools = directory / "node_modules/.bin"
    run("npm", "install", "--no-audit", "--no-fund", "--prefix", directory, *NPM_PACKAGES)
    run(tools / "openapi-typescript", "openapi.json", "--output", "generated.d.ts", cwd=directory)
    shutil.copy(PROGRAMS / "locks.mts", directory)
    run(tools / "tsc", *"--strict --skipLibCheck --module nodenext --target es2022 locks.mts".split(), cwd=directory)
    return ["node", directory / "locks.mjs"]


GENERATORS = {generator.__name__: generator for generator in (python, typescript)}


def passes(language):
    try:
        with ExitStack() as stack:
            cluster = Cluster(stack, nodes=1)
            directory = temporary_directory(stack, "openapi")
            with send(f"{cluster.urls[0]}/openapi.json", cluster.api_key) as response:
                (directory / "openapi.json").write_bytes(response.read())
            run(*GENERATORS[language](directory), env=cluster.environment)
    except Exception:
        traceback.print_exc()
        print(f"FAILED; {to_repeat(language)}")
        return False
    print(f"passed  {language}")
    return True


def main():
    parser = start_suite(__doc__)
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"default: {' '.join(GENERATORS)}")
    languages = parser.parse_args().languages or list(GENERATORS)
    if not set(languages) <= set(GENERATORS):
        parser.error(f"the languages are {' '.join(GENERATORS)}")
    results = [passes(language) for language in languages]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
