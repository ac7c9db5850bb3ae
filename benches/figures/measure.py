"""Builds and runs the benchmarks. Each part returns their JSON, and `failed` if one of them failed."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# `go list -m -versions go.etcd.io/etcd/server/v3` lists the releases.
ETCD_VERSION = "v3.7.5"
ROUNDS = 3
CLIENTS = [1, 8, 64, 256, 1024, 4096]
SYSTEMS = {
    "evermind": "Evermind",
    "etcd": "etcd",
    "zookeeper": "ZooKeeper",
    "redlock": "Redlock",
    "postgres": "PostgreSQL",
}
# An earlier server that runs beside the others. The page does not show it.
BASELINE = "baseline"
MANY_LOCKS = 1_000_000
EXPIRING_LOCKS = 200_000
# The `max_connections` of benches/compare/src/systems/postgres.rs.
POSTGRES_CLIENTS_MAX = 1100
SDK_BENCHMARK = ["node", "benches/sdk/main.mjs", "--languages", "typescript,go,python,java"]


class Failure(Exception):
    """An error whose message is enough for the user."""


def run(*command, cwd: Path = ROOT) -> str:
    """Returns the output of a command that must succeed."""
    try:
        return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError) as error:
        raise Failure(f"{error}\nhint: docs/internals/benchmarks.md lists the prerequisites") from error


def target_directory() -> Path:
    return Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).absolute()


def build_etcd() -> Path:
    """Builds etcd in an empty module, because `go install` refuses a module with `replace` directives."""
    binary = target_directory() / "bench" / f"etcd-{ETCD_VERSION}"
    if not binary.exists():
        package = "go.etcd.io/etcd/server/v3"
        with tempfile.TemporaryDirectory() as module:
            run("go", "mod", "init", "etcd", cwd=module)
            run("go", "get", f"{package}@{ETCD_VERSION}", cwd=module)
            run("go", "build", "-o", binary, package, cwd=module)
    return binary


@dataclass
class Tools:
    evermind: Path
    etcd: Path
    compare: Path
    baseline: Path | None

    @classmethod
    def build(cls, parts: list[str], evermind: Path | None, etcd: Path | None, baseline: Path | None) -> "Tools":
        """Builds everything first, so that no compiler runs during a measurement."""
        target = target_directory()
        if not evermind:
            run("cargo", "build", "--locked", "--profile=dist", "-p", "evermind")
        manifest = "--manifest-path=benches/compare/Cargo.toml"
        run("cargo", "build", "--locked", "--release", manifest, "--target-dir", target / "compare")
        if "scoped-call" in parts:
            run(*SDK_BENCHMARK, "--build-only")
        return cls(
            (evermind or target / "dist/evermind").absolute(),
            (etcd or build_etcd()).absolute(),
            target / "compare/release/evermind-bench-compare",
            baseline and baseline.absolute(),
        )

    def version(self) -> dict:
        return {
            "version": run(self.evermind, "--version").split()[1],
            "commit": run("git", "rev-parse", "--short=8", "HEAD"),
            # An earlier run may have changed the manual.
            "isModified": bool(run("git", "status", "--porcelain", "--untracked-files=no", "--", ":!docs")),
        }


def run_benchmark(command: list, directory: Path, file: str = "compare.json", **variables) -> dict | None:
    """Returns the JSON `file` that the command writes to `directory`. A failure keeps the servers' logs."""
    status = subprocess.run(command, cwd=ROOT, stdout=subprocess.DEVNULL, env=os.environ | variables).returncode
    if status != 0:
        print(f"FAILED: see the error above, and {directory}", file=sys.stderr)
        return None
    results = json.loads((directory / file).read_text())
    shutil.rmtree(directory)
    return results


def new_directory() -> Path:
    """Returns a directory on the disk of TMPDIR, which PostgreSQL's user can enter too."""
    directory = Path(tempfile.mkdtemp(prefix="evermind-figures-"))
    directory.chmod(0o755)
    return directory


def interleave(tools: Tools, options_by_system: dict[str, list[str]], is_trial: bool) -> dict:
    """Runs benches/compare for one system at a time. Each round starts with another system."""
    systems = list(options_by_system)
    rounds = 1 if is_trial else ROUNDS
    runs = []
    for number in range(rounds):
        for system in systems[number % len(systems) :] + systems[: number % len(systems)]:
            print(f"== round {number + 1} of {rounds}: {SYSTEMS.get(system, system)}", file=sys.stderr)
            directory = new_directory()
            server, row = (tools.baseline, "evermind") if system == BASELINE else (tools.evermind, system)
            command = [tools.compare, "--evermind", server, "--etcd", tools.etcd, "--dir", directory]
            command += ["--rounds=1", "--only", row, *options_by_system[system]]
            runs.append(result := run_benchmark(command, directory))
            if result and system == BASELINE:
                result["versions"] = {}
                result["samples"] = [{**sample, "system": BASELINE} for sample in result["samples"]]
    return {"runs": runs, "failed": None in runs}


def comparison(tools: Tools, is_trial: bool) -> dict:
    def options(system: str) -> list[str]:
        clients = [count for count in CLIENTS if system != "postgres" or count <= POSTGRES_CLIENTS_MAX]
        return ["--clients", ",".join(map(str, clients)), "--duration", "100ms" if is_trial else "2s"]

    systems = [BASELINE, *SYSTEMS] if tools.baseline else SYSTEMS
    return interleave(tools, {system: options(system) for system in systems}, is_trial)


def scoped_call(tools: Tools, is_trial: bool) -> dict:
    directory = new_directory()
    command = [*SDK_BENCHMARK, "--no-build", "--rows=loopback,cloud", "--systems=evermind,redis"]
    command += ["--json", directory / "compare.json", *(["--rounds=1", "--warm-up=0.5"] if is_trial else [])]
    report = run_benchmark(command, directory, EVERMIND_BIN=str(tools.evermind))
    redis = run(os.environ.get("REDIS_SERVER", "redis-server"), "--version")
    return {"report": report, "redis": redis, "failed": report is None}


def failovers(tools: Tools, is_trial: bool) -> dict:
    results = interleave(tools, dict.fromkeys(["evermind", "etcd"], ["--parts=failover,hang"]), is_trial)
    # A median of the successful failovers alone would hide the worst one.
    results["failed"] = results["failed"] or any(part["failure"] for run in results["runs"] for part in run["parts"])
    return results


def sizing(tools: Tools, is_trial: bool) -> dict:
    rows = {}
    for part, count in {"leases": MANY_LOCKS, "mass-expiry": EXPIRING_LOCKS, "sessions": MANY_LOCKS}.items():
        directory = new_directory()
        command = [tools.compare, "own", "--evermind", tools.evermind, "--dir", directory, "--rounds=1"]
        command += ["--only", part, f"--many={2000 if is_trial else count}"]
        rows[part] = run_benchmark(command, directory, "own.json")
    return {"rows": rows, "failed": None in rows.values()}


PARTS = {"comparison": comparison, "scoped-call": scoped_call, "failovers": failovers, "sizing": sizing}
