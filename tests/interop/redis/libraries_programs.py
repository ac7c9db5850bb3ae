"""Installs the lock libraries, and runs the programs in programs/ that drive them."""

import shutil
import signal
import subprocess
from functools import cache, partial
from typing import Callable, NamedTuple

from ..support.process import output, read_line, run, start
from .servers import HERE, TARGET, python_with, python_with_redis

PROGRAMS = HERE / "programs"


@cache
def python():
    return [python_with_redis(), PROGRAMS / "redis_py.py"]


@cache
def other_python():
    # aioredlock installs hiredis, which would replace the parser of redis-py in its own checks.
    python = python_with(PROGRAMS / "python" / "requirements.txt", TARGET / "other-venv")
    return [python, PROGRAMS / "python" / "main.py"]


@cache
def node():
    output("npm", "ci", "--silent", "--prefer-offline", "--ignore-scripts", cwd=PROGRAMS / "node")
    return ["node", PROGRAMS / "node" / "main.js"]


@cache
def go():
    output("go", "build", "-o", TARGET / "go-locks", cwd=PROGRAMS / "go")
    return [TARGET / "go-locks"]


@cache
def maven(directory, version=""):
    """Compiles the `Main.java` of a directory. Its `pom.xml` can use `version` as `library.version`."""
    jars = TARGET / (directory + version)
    shutil.rmtree(jars, ignore_errors=True)
    goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
    properties = [f"-DoutputDirectory={jars}", f"-Dlibrary.version={version}"]
    subprocess.run(["mvn", "-B", "-q", goal, *properties], cwd=PROGRAMS / directory, check=True)
    run("javac", "-proc:none", "-cp", f"{jars}/*", "-d", jars, PROGRAMS / directory / "Main.java")
    # The JVM's own warnings would go to stdout.
    options = ["-XX:TieredStopAtLevel=1", "-Xlog:disable", "-Dslf4j.internal.verbosity=ERROR"]
    options.append("-Dorg.slf4j.simpleLogger.defaultLogLevel=off")
    return ["java", *options, "-cp", f"{jars}:{jars}/*", "Main"]


def java():
    return maven("java")


def php():
    return ["php", PROGRAMS / "laravel.php"]


class Library(NamedTuple):
    # Installs the library, and returns the command of its program.
    install: Callable
    arguments: str
    # The text that the library puts before a key.
    prefix: str = ""
    database: int = 0
    can_extend: bool = True
    # True if its program has the action `keep`, after which the library renews the lock by itself.
    renews_itself: bool = False
    # The time that the library adds to each lease.
    extra_ms: int = 0
    # True if its key is a count of the holders, which a release sets to 0 and does not delete.
    is_counter: bool = False
    # False if it extends and releases without comparing the value.
    is_safe: bool = True
    # True for one library of each Redis driver.
    tests_failover: bool = False


SHEDLOCK_PREFIX = "job-lock:default:"
REDISSON = {
    f"redisson-{version}": Library(partial(maven, "redisson", version), "", can_extend=False, renews_itself=True)
    for version in ["3.17.7", "3.52.0", "4.9.0"]
}
LIBRARIES = {
    "redis-py": Library(python, "blocking", tests_failover=True),
    "redis-py-asyncio": Library(python, "asyncio", tests_failover=True),
    "aioredlock": Library(other_python, "aioredlock", renews_itself=True),
    "dramatiq": Library(other_python, "dramatiq", can_extend=False, is_counter=True),
    "redlock-4": Library(node, "redlock-4"),
    "redlock-5": Library(node, "redlock-5"),
    "sesamecare-redlock": Library(node, "sesamecare-redlock", database=2),
    "redlock-universal": Library(node, "redlock-universal", renews_itself=True),
    "redis-semaphore": Library(node, "redis-semaphore", "mutex:", tests_failover=True),
    "node-redis": Library(node, "node-redis"),
    "redsync": Library(go, "redsync", tests_failover=True),
    "redislock": Library(go, "redislock"),
    "go-zero": Library(go, "go-zero", extra_ms=500),
    "shedlock": Library(java, "shedlock lettuce", SHEDLOCK_PREFIX, is_safe=False),
    "shedlock-safe": Library(java, "shedlock-safe jedis", SHEDLOCK_PREFIX, tests_failover=True),
    "spring-integration": Library(java, "spring-integration lettuce", "locks:", tests_failover=True),
    "lock4j": Library(java, "lock4j lettuce", can_extend=False, renews_itself=True),
    **REDISSON,
    "laravel": Library(php, "", can_extend=False),
}


class Program:
    """The program of one library, which ends with `stack`."""

    def __init__(self, stack, name, environment):
        self._name = name
        command = [*LIBRARIES[name].install(), *LIBRARIES[name].arguments.split()]
        self._process = start(stack, command, signal.SIGKILL, stdin=subprocess.PIPE, env=environment)

    def ask(self, action, holder, key, lease_ms=0):
        self._process.stdin.write(f"{action} {holder} {key} {lease_ms}\n".encode())
        return read_line(self._name, self._process)

    def expect(self, answers, *command):
        """Sends a command, and returns its answer, which must be one of the words `answers`."""
        answer = self.ask(*command)
        assert answer in answers.split(), f"{self._name}: {command} was answered with: {answer}; expected: {answers}"
        return answer
