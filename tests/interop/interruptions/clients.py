"""Builds and starts the clients: ours, and the two that the manual compares them with."""

from pathlib import Path

from ..redis.libraries_programs import maven
from ..redis.servers import TARGET
from ..support.clients import LANGUAGES, build
from ..support.holders import Library, LockRun
from ..support.process import ROOT, output

# `python` is the asyncio client.
OURS = ("lock-run", *LANGUAGES, "python-blocking")
OTHERS = ("etcd", "redisson")
PROGRAMS = Path(__file__).resolve().with_name("programs")
REDISSON_VERSION = "4.9.0"


def build_driver(name):
    """Returns the command of a client's driver. `lock run` has none."""
    if name == "lock-run":
        return None
    if name == "python-blocking":
        python, driver = build("python", "driver")
        return [python, Path(driver).with_name("blocking_driver.py")]
    if name == "etcd":
        # The module of the fleet pins etcd's client.
        module = ROOT / "tests/interop/fleet/workers"
        output("go", "build", "-o", "bin/etcd-driver", PROGRAMS / "etcd.go", cwd=module)
        return [module / "bin/etcd-driver"]
    if name == "redisson":
        *java, _ = maven("redisson", REDISSON_VERSION)
        jars = TARGET / f"redisson{REDISSON_VERSION}"
        output("javac", "-proc:none", "-cp", f"{jars}/*", "-d", jars, PROGRAMS / "RedissonDriver.java")
        return [*java, "RedissonDriver"]
    return build(name, "driver")


def connect(stack, driver, environment, urls):
    environment = {**environment, "EVERMIND_BASE_URL": ",".join(urls)}
    return Library(stack, driver, environment) if driver else LockRun(stack, environment)
