"""Installs the lock libraries, and runs the programs in programs/ that drive them."""

import shutil
import signal
import subprocess
from functools import cache
from typing import Callable, NamedTuple

from ..support.process import output, read_line, start
from .servers import HERE, TARGET, python_with_redis

PROGRAMS = HERE / "programs"


@cache
def python():
    return [python_with_redis(), PROGRAMS / "redis_py.py"]


@cache
def node():
    output("npm", "ci", "--silent", "--prefer-offline", "--ignore-scripts", cwd=PROGRAMS / "node")
    return ["node", PROGRAMS / "node" / "main.js"]


@cache
def go():
    output("go", "build", "-o", TARGET / "go-locks", cwd=PROGRAMS / "go")
    return [TARGET / "go-locks"]


@cache
def java():
    jars = TARGET / "java"
    shutil.rmtree(jars, ignore_errors=True)
    goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
    subprocess.run(["mvn", "-B", "-q", goal, f"-DoutputDirectory={jars}"], cwd=PROGRAMS / "java", check=True)
    output("javac", "-proc:none", "-cp", f"{jars}/*", "-d", jars, PROGRAMS / "java" / "Main.java")
    # The JVM's own warnings would go to stdout.
    options = ["-XX:TieredStopAtLevel=1", "-Xlog:disable", "-Dslf4j.internal.verbosity=ERROR"]
    return ["java", *options, "-cp", f"{jars}:{jars}/*", "Main"]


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
    # False if it extends and releases without comparing the value.
    is_safe: bool = True
    # True for one library of each Redis driver.
    tests_failover: bool = False


SHEDLOCK_PREFIX = "job-lock:default:"
LIBRARIES = {
    "redis-py": Library(python, "blocking", tests_failover=True),
    "redis-py-asyncio": Library(python, "asyncio", tests_failover=True),
    "redlock-4": Library(node, "redlock-4"),
    "redlock-5": Library(node, "redlock-5"),
    "sesamecare-redlock": Library(node, "sesamecare-redlock", database=2),
    "redis-semaphore": Library(node, "redis-semaphore", "mutex:", tests_failover=True),
    "node-redis": Library(node, "node-redis"),
    "redsync": Library(go, "redsync", tests_failover=True),
    "redislock": Library(go, "redislock"),
    "shedlock": Library(java, "shedlock lettuce", SHEDLOCK_PREFIX, is_safe=False),
    "shedlock-safe": Library(java, "shedlock-safe jedis", SHEDLOCK_PREFIX, tests_failover=True),
    "spring-integration": Library(java, "spring-integration lettuce", "locks:", tests_failover=True),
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
