"""Runs the lock tests of redis-py's source distribution against Evermind: see README.md."""

import json
import os
import re
import subprocess
import sys
from contextlib import ExitStack

from ..support.entry import start_suite, to_repeat
from ..support.process import output, temporary_directory
from .servers import HERE, TARGET, Evermind, python_with_redis

TOOLS = ["pytest==9.2.0", "pytest-asyncio==1.5.0", "pytest-timeout==2.4.0", "PyJWT==2.16.0"]
FILES = ["tests/test_lock.py", "tests/test_asyncio/test_lock.py"]
TEST_COUNT = 128


def download(python):
    """Returns the directory of the release in requirements.txt, and the directory of the test tools."""
    version = re.search(r"^redis==(\S+)", (HERE / "requirements.txt").read_text(), re.MULTILINE)[1]
    source, tools = TARGET / f"redis-{version}", TARGET / "-".join(TOOLS)
    options = ["-q", "--disable-pip-version-check"]
    if not tools.exists():
        output(python, "-m", "pip", "install", *options, "--target", tools, *TOOLS)
    if not source.exists():
        options += ["--no-deps", "--no-binary", "redis"]
        output(python, "-m", "pip", "download", *options, f"redis=={version}", cwd=TARGET)
        output("tar", "xf", f"{source}.tar.gz", cwd=TARGET)
    return source, tools


def run(stack):
    python = python_with_redis()
    source, tools = download(python)
    report = temporary_directory(stack, "redis-py") / "report.json"
    environment = {**os.environ, "PYTHONPATH": f"{tools}:{HERE / 'programs'}", "REPORT_FILE": str(report)}
    # With a user name in the URL, the tests do not clean up.
    url = Evermind(stack).url.replace("//default:", "//:")
    options = ["-q", "--tb=line", "--disable-warnings", "-p", "redis_py_plugin", f"--redis-url={url}"]
    subprocess.run([python, "-m", "pytest", *options, *FILES], cwd=source, env=environment, check=False)
    return json.loads(report.read_text())


def main():
    start_suite(__doc__).parse_args()
    with ExitStack() as stack:
        report = run(stack)
    count = len(report["outcomes"])
    failures = {name: error for name, error in report["outcomes"].items() if error is not None}
    problems = [f"found {count} tests, not {TEST_COUNT}"] if count != TEST_COUNT else []
    problems += [f"{name} failed: {error}" for name, error in failures.items()]
    if problems:
        sys.exit("\n".join([*problems, f"FAILED; {to_repeat()}"]))
    print(f"redis-py's {count} lock tests passed, {report['adapted']} of them with a plain SET replaced")


if __name__ == "__main__":
    main()
