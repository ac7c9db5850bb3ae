"""Tests the code blocks of the README, the tutorial and the guides: see README.md."""

import os
import re
import shutil
import sys
import textwrap
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from ..support.cluster import Cluster, clean_environment, worker_threads
from ..support.database import Database
from ..support.entry import start_suite, to_repeat
from ..support.process import BINARY, ROOT, output, temporary_directory
from . import includes, project, registries
from .page import LANGUAGES, read
from .shell import Failure, Shell

PAGES = ("README.md", "docs/start/*.md", "docs/guides/*.md", "docs/operate/deploy.md")
# Pages spend most of their time waiting.
CONCURRENT_RUNS = 6
# The first node of `evermind dev`. The test's clusters have free ports instead.
DEFAULT_URL = "http://127.0.0.1:7601"


class Run:
    """The blocks of one page that a reader of one language follows."""

    def __init__(self, page, language, blocks):
        self.page, self.language = page, language
        self.steps = [block for block in blocks if block.is_command or "save" in block.markers]
        programs = [block.source for block in blocks if block.source and includes.is_run(block.source, blocks)]
        self.clients = {language, *map(includes.language_of, programs)} & includes.EXAMPLES.keys()
        self.has_database = any(re.search("psql|DATABASE_URL|PG[A-Z]", block.text) for block in blocks)


class Runner:
    """Builds everything that the runs share."""

    def __init__(self, stack, runs, arguments):
        self._arguments = arguments
        self._directory = temporary_directory(stack, "docs")
        binary = shutil.which(BINARY)
        assert binary, "the server was not found; hint: set EVERMIND_BIN"
        (self._directory / "bin").mkdir()
        (self._directory / "bin/evermind").symlink_to(os.path.abspath(binary))
        clients = {client for run in runs for client in run.clients}
        self._paths = {client: project.prepare(client, self._directory / client) for client in clients}
        self._database = Database(stack) if any(run.has_database for run in runs) else None
        if any(block.nightly and "mvn" in block.text for run in runs for block in run.steps):
            install = "mvn --quiet install -DskipTests -pl evermind-sdk,evermind-junit -am"
            output(*install.split(), cwd=ROOT / "sdk/java")
        self.is_stopping = False

    def run(self, number, run):
        """Returns the report of a failure, or `None` if all blocks pass."""
        started = time.monotonic()
        try:
            with ExitStack() as stack:
                self._follow(stack, f"run_{number}", run)
        except Failure as failure:
            line, reason, printed = failure.args
            report = f"{run.page.name}:{line}: {reason}\n{textwrap.indent(printed.rstrip(), '    ')}"
        except Exception:
            report = f"{run.page.name}: {traceback.format_exc()}"
        else:
            print(f"{time.monotonic() - started:5.1f} s  {run.page.name} ({run.language})")
            return None
        nightly = ["--nightly"] if self._arguments.nightly else []
        return f"{report}\n{to_repeat(run.page.name, '--languages', run.language, *nightly)}"

    def _follow(self, stack, name, run):
        directory = self._directory / name
        (directory / "project").mkdir(parents=True)
        paths = [self._directory / "bin"]
        for client in run.clients:
            shutil.copytree(self._directory / client, directory / "project", symlinks=True, dirs_exist_ok=True)
            paths += self._paths[client]
        environment = Cluster(stack, nodes=1).environment if run.page.has_cluster else clean_environment(directory)
        environment["PATH"] = os.pathsep.join([*map(str, paths), os.environ["PATH"]])
        environment |= {"EVERMIND": str(ROOT), "TMPDIR": str(directory)}
        environment["EVERMIND_WORKER_THREADS"] = worker_threads(0)
        # Without cached bytecode, every Python program would compile the client again.
        environment.pop("PYTHONDONTWRITEBYTECODE", None)
        # The package managers keep their registries, although the configuration directory has moved.
        settings = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config")
        for tool in ("go", "pip"):
            if (settings / tool).exists():
                Path(environment["XDG_CONFIG_HOME"], tool).symlink_to(settings / tool)
        if run.has_database:
            environment |= self._database.create(name)
        shell = Shell(stack, directory, environment)
        for block in run.steps:
            assert not self.is_stopping, "interrupted"
            if not block.is_command:
                shell.save(block)
                continue
            commands = block.text.replace(DEFAULT_URL, environment.get("EVERMIND_BASE_URL", DEFAULT_URL))
            printed = shell.run(block, commands)
            if self._arguments.verbose:
                print(f"--- {run.page.name}:{block.line} ({run.language})\n{printed}")


def select(pages, arguments):
    """Returns the runs to make, and prints the parts that are left out."""
    runs, left_out = [], {}
    for page in pages:
        for language, blocks in page.readings().items():
            if language not in arguments.languages:
                left_out[f"{page.name} in {language}"] = None
                continue
            if not arguments.nightly:
                for line, reason in (block.nightly for block in blocks if block.nightly):
                    left_out[f"{page.name}:{line} ({reason}); run .ci/run guides-nightly"] = None
                blocks = [block for block in blocks if not block.nightly]
            if any(block.is_command for block in blocks):
                runs.append(Run(page, language, blocks))
    for part in left_out:
        print(f"not run: {part}")
    return runs


def execute(runs, arguments):
    """Makes the runs, and returns the reports of their failures."""
    with ExitStack() as stack:
        runner = Runner(stack, runs, arguments)
        # Nightly blocks install packages, and must not do so concurrently.
        pool = ThreadPoolExecutor(1 if arguments.nightly else CONCURRENT_RUNS)
        stack.callback(pool.shutdown, cancel_futures=True)
        stack.callback(setattr, runner, "is_stopping", True)
        return list(filter(None, pool.map(runner.run, range(len(runs)), runs)))


def parse_arguments():
    parser = start_suite(__doc__)
    parser.add_argument("pages", nargs="*", metavar="PAGE", help=f"default: {' '.join(PAGES)}")
    parser.add_argument("--languages", type=lambda text: text.split(","), default=LANGUAGES, help=",".join(LANGUAGES))
    parser.add_argument("--nightly", action="store_true", help="also run the slow sections")
    parser.add_argument("--static", action="store_true", help="check the text of the pages, and run nothing")
    parser.add_argument("--verbose", action="store_true", help="print the output of each block")
    arguments = parser.parse_args()
    if not set(arguments.languages) <= set(LANGUAGES):
        parser.error(f"the languages are {','.join(LANGUAGES)}")
    return arguments


def main():
    arguments = parse_arguments()
    all_names = [str(path.relative_to(ROOT)) for pattern in PAGES for path in sorted(ROOT.glob(pattern))]
    names = [os.path.relpath(os.path.abspath(name), ROOT) for name in arguments.pages] or all_names
    all_blocks = [block for name in {*all_names, *names} for block in read(name).blocks]
    if os.environ.get("UPDATE_GOLDEN") == "1":
        for name in names:
            includes.check(read(name), all_blocks, update=True)
    pages = [read(name) for name in names]
    for page in pages:
        includes.check(page, all_blocks, update=False)
    failures = [f"{page.name}:{line}: {problem}" for page in pages for line, problem in sorted(page.problems)]
    failures += registries.check()
    runs = [] if arguments.static else select(pages, arguments)
    if runs:
        failures += execute(runs, arguments)
    if failures:
        sys.exit("\n".join([*failures, f"FAILED: {len(failures)} problems"]))
    ran = {(run.page.name, block.line) for run in runs for block in run.steps if block.is_command}
    if not ran and not arguments.static and not arguments.pages:
        sys.exit("FAILED: no block ran")
    markers = [kind for page in pages for block in page.blocks for kind in block.markers]
    commands = sum(block.is_command for page in pages for block in page.blocks)
    print(
        f"{len(pages)} pages: {len(ran)} of {commands} command blocks ran, {markers.count('include')} blocks "
        f"are included, and {markers.count('not run')} are marked as not runnable"
    )


if __name__ == "__main__":
    main()
