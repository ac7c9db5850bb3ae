"""Sets up a directory like the reader's project of the tutorial, from the builds in this clone."""

import shlex
import shutil
from pathlib import Path

from ..support.clients import build
from ..support.process import ROOT, output
from .includes import EXAMPLES

# Short-lived JVMs do not repay the optimizing compiler or a concurrent collector.
QUICK_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData")


def prepare(language, directory):
    """Builds a client, and writes a project with the example programs to `directory`.

    Returns the directories to add to the path.
    """
    shutil.copytree(ROOT / EXAMPLES[language], directory, ignore=shutil.ignore_patterns("__pycache__"))
    # Building the worker of the fenced counter builds the client and the driver for PostgreSQL.
    worker = build(language, "counter")
    if language == "typescript":
        (directory / "package.json").write_text('{ "type": "module" }\n')
        (directory / "node_modules").symlink_to(ROOT / "sdk/typescript/node_modules")
    elif language == "python":
        return [Path(worker[0]).parent]
    elif language == "go":
        output("go", "mod", "edit", "-replace", f"evermind.sh/evermind={ROOT}/sdk/go", cwd=directory)
    elif language == "java":
        (directory / "lib").mkdir()
        for jar in worker[worker.index("-cp") + 1].split(":"):
            shutil.copy(jar, directory / "lib")
        return [_quick_java(directory.with_name("quick-java"))]
    return []


def _quick_java(directory):
    directory.mkdir()
    for name, prefix in (("java", ""), ("javac", "-J")):
        command = shlex.join([shutil.which(name), *(prefix + flag for flag in QUICK_JVM)])
        (directory / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (directory / name).chmod(0o755)
    return directory
