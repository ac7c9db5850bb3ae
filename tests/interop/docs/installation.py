"""Follows the installation page, and runs each project without its clone: see README.md."""

import os
import re
import shutil
import subprocess
import sys
import time
import traceback
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from ..support.cluster import Cluster
from ..support.entry import start_suite, to_repeat
from ..support.process import ROOT, log_directory, output, run
from .page import read

PAGE = "docs/start/install.md"
# A release build of the server is the longest step.
TIMEOUT_S = 2 * 3600

GO_IMPORTS = "//go:build integrations\n\npackage main\n\n" + "".join(
    f'import _ "evermind.sh/evermind/integrations/{module.name}"\n'
    for module in sorted(ROOT.glob("sdk/go/integrations/*"))
)
JAVA_ARTIFACTS = [module.name for module in sorted(ROOT.glob("sdk/java/evermind-*"))]
JAVA_DEPENDENCIES = "".join(
    f"<dependency><groupId>sh.evermind</groupId><artifactId>{name}</artifactId>"
    "<version>$version</version></dependency>"
    for name in JAVA_ARTIFACTS
    if name != "evermind-sdk"
)


@dataclass
class Client:
    # The heading on the page, and the way of installation that each block under it shows.
    section: str
    ways: tuple[str, ...]
    readme: str
    # The file that gets the README's first example.
    program: str
    # The commands on the other machine.
    use: str
    # The commands that complete the project, as the pages describe them in prose.
    complete: str = ""
    files: dict[str, str] = field(default_factory=dict)


CLIENTS = {
    "typescript": Client(
        "TypeScript",
        ("package",),
        "sdk/typescript/packages/sdk/README.md",
        "first.ts",
        complete="""
            echo 'function buildReport(lock) { console.log("fencing token", lock.fencingToken) }' >> first.ts
        """,
        use="""
            npm ci --offline
            node_modules/.bin/evermind --help
            node --input-type=module -e "
                import { Evermind } from 'evermind'
                import { startServer } from '@evermind-sh/sdk/testing'"
            node first.ts
        """,
    ),
    "python": Client(
        "Python",
        ("git", "package"),
        "sdk/python/README.md",
        "first.py",
        complete=r"sed -Ei 's/^evermind-sdk|\.whl$/&[celery,opentelemetry,tooz]/' requirements.txt",
        use="""
            python3 -m venv .venv
            .venv/bin/pip install --quiet --no-compile -r requirements.txt
            for name in celery opentelemetry tooz; do
                .venv/bin/python -c "import evermind.integrations.$name"
            done
            .venv/bin/python first.py
        """,
    ),
    "go": Client(
        "Go",
        ("git", "package"),
        "sdk/go/README.md",
        "main.go",
        files={"integrations.go": GO_IMPORTS},
        complete="go mod tidy",
        # Kubernetes takes minutes to compile, and `go-nightly` does that.
        use="go list -tags integrations -deps . > /dev/null\ngo run .",
    ),
    "java": Client(
        "Java",
        ("package",),
        "sdk/java/README.md",
        "src/main/java/FirstLock.java",
        use=f"""
            mvn -q compile exec:java -Dexec.mainClass=FirstLock
            version=$(basename third_party/maven/sh/evermind/evermind-sdk/*/)
            sed -i "s|</dependencies>|{JAVA_DEPENDENCIES}&|" pom.xml
            mvn -q dependency:copy-dependencies -DoutputDirectory=lib
            for name in {" ".join(JAVA_ARTIFACTS)}; do test -s "lib/$name-$version.jar"; done
        """,
    ),
    "rust": Client(
        "Rust",
        ("git", "package"),
        "sdk/rust/README.md",
        "src/main.rs",
        complete="cargo add tokio --features macros,rt,time\ncargo generate-lockfile",
        use="cargo run --quiet --features evermind-client/opentelemetry",
    ),
}
CHECKS = [
    *(f"{name}-{way}" for name, client in CLIENTS.items() for way in client.ways),
    "server-git",
]


def commands(section: str) -> list[str]:
    """Returns the blocks under a heading that the page leaves to this test."""
    return [
        block.text
        for block in read(PAGE).blocks
        if block.section == section
        and ".ci/run installation" in block.markers.get("not run", "")
    ]


class Machine:
    """A directory with a Git repository, and with caches that have nothing of Evermind."""

    def __init__(self, stack: ExitStack, cluster: Cluster) -> None:
        self.directory = log_directory(stack, "installation")
        self.project = self.directory / "project"
        self.project.mkdir()
        self.repository = self.directory / "repository.git"
        self._create_repository()
        (self._get_source,) = commands("Get the source")
        (url,) = re.findall(r"REPOSITORY=https://(\S+)\.git", self._get_source)
        settings = ("BASE_URL", "API_KEY")
        self._environment = os.environ | {
            f"EVERMIND_{name}": cluster.environment[f"EVERMIND_{name}"]
            for name in settings
        }
        self._environment |= {
            # Go must see HTTPS here, although Git replaces the URL.
            "GIT_ALLOW_PROTOCOL": "file:https",
            "GIT_CONFIG_COUNT": "2",
            "CARGO_NET_GIT_FETCH_WITH_CLI": "true",
            "CARGO_INSTALL_ROOT": str(self.directory / "cargo"),
            "CARGO_PROFILE_DEV_DEBUG": "false",
            "CARGO_TARGET_DIR": str(ROOT / "target/installation"),
            "GOPRIVATE": f"{url}.git",
            "GOFLAGS": "-modcacherw -buildvcs=false",
            "GOMODCACHE": str(self.directory / "go"),
            "MAVEN_ARGS": f"--batch-mode -Dmaven.repo.local={self.directory}/maven",
            "PIP_CACHE_DIR": str(self.directory / "pip"),
        }
        # Go leaves out the suffix.
        for number, suffix in enumerate((".git", "")):
            self._environment |= {
                f"GIT_CONFIG_KEY_{number}": f"url.{self.repository.as_uri()}.insteadOf",
                f"GIT_CONFIG_VALUE_{number}": f"https://{url}{suffix}",
            }
        self._reset_caches()

    def _create_repository(self) -> None:
        """Commits the files of HEAD without their history, which is slow to clone."""
        run(
            "git",
            "clone",
            "--bare",
            "--single-branch",
            "--no-tags",
            ROOT,
            self.repository,
        )
        author = ("-c", "user.name=test", "-c", "user.email=test@example.com")
        commit = run(
            "git", *author, "commit-tree", "-mtest", "HEAD^{tree}", cwd=self.repository
        )
        run("git", "update-ref", "HEAD", commit.stdout.strip(), cwd=self.repository)
        # Go finds only the commits of a branch, and CI checks out none.
        run("git", "branch", "installation", cwd=self.repository)

    def _reset_caches(self) -> None:
        """Links to this machine's copies of all libraries but Evermind's, to save downloads."""
        for name in ("go", "maven", "pip"):
            if (self.directory / name).exists():
                shutil.rmtree(self.directory / name)
        go = Path(output("go", "env", "GOMODCACHE").strip())
        for name, cache in (
            ("go", go),
            ("go/cache/download", go / "cache/download"),
            ("maven", Path.home() / ".m2/repository"),
        ):
            (self.directory / name).mkdir(parents=True)
            for group in cache.glob("*/"):
                if group.name not in ("cache", "git.example.com", "sh"):
                    (self.directory / name / group.name).symlink_to(group)

    def shell(self, script: str, directory: Path) -> str:
        """Runs a script, and returns its stdout and stderr."""
        done = subprocess.run(
            ["bash", "-eo", "pipefail", "-c", script],
            cwd=directory,
            env=self._environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        assert done.returncode == 0, f"{script}\nfailed:\n{done.stdout}"
        return done.stdout

    def install(self, *blocks: str) -> None:
        """Clones the repository, and runs the blocks in the project."""
        self.shell("\n".join([self._get_source, "cd project", *blocks]), self.directory)

    def move(self) -> Path:
        """Returns a copy of the project without its builds, and deletes all that led to it."""
        copy = self.directory / "elsewhere/copy"
        builds = shutil.ignore_patterns("node_modules", ".venv", "target")
        shutil.copytree(self.project, copy, symlinks=True, ignore=builds)
        shutil.rmtree(self.project)
        shutil.rmtree(self.directory / "evermind")
        self._reset_caches()
        return copy

    def expect_a_lock(self, script: str, directory: Path) -> None:
        printed = self.shell(script, directory)
        assert re.search(r"fencing token \d+", printed), printed


def check_client(machine: Machine, name: str, way: str) -> None:
    client = CLIENTS[name]
    blocks = dict(zip(client.ways, commands(client.section), strict=True))
    row = rf"^\| \[{client.section}\]\S+ \|.*\| (?:`(.*)`|the `pom.xml` below) \|$"
    (new_project,) = re.findall(row, (ROOT / PAGE).read_text(), re.MULTILINE)
    example = next(one for one in read(client.readme).blocks if one.language != "sh")
    files = client.files | {client.program: example.text}
    for block in read(PAGE).blocks:
        if block.section == client.section and "save" in block.markers:
            files[block.markers["save"]] = block.text

    machine.install(new_project, blocks[way])
    for path, text in files.items():
        (machine.project / path).parent.mkdir(parents=True, exist_ok=True)
        (machine.project / path).write_text(text)
    machine.shell(client.complete, machine.project)
    copy = machine.move()
    if way == "package":
        shutil.rmtree(machine.repository)
    machine.expect_a_lock(client.use, copy)


def check_server(machine: Machine) -> None:
    (install,) = commands("Build the binary")
    machine.install(install)
    copy = machine.move()
    shutil.rmtree(machine.repository)
    binary = Path(shutil.move(machine.directory / "cargo/bin/evermind", copy))
    assert b"jent_entropy" not in binary.read_bytes(), (
        "AWS-LC measures the CPU's jitter"
    )
    example = next(block for block in read("README.md").blocks if block.is_command)
    machine.expect_a_lock(f'PATH="$PWD:$PATH"\n{example.text}', copy)


def main() -> None:
    parser = start_suite(__doc__)
    parser.add_argument("checks", nargs="*", choices=CHECKS, help="default: all")
    failed = []
    with ExitStack() as shared:
        checks = parser.parse_args().checks or CHECKS
        cluster = Cluster(shared, nodes=1)
        for check in checks:
            started = time.monotonic()
            name, way = check.split("-")
            try:
                with ExitStack() as stack:
                    machine = Machine(stack, cluster)
                    if name == "server":
                        check_server(machine)
                    else:
                        check_client(machine, name, way)
            except AssertionError:
                traceback.print_exc()
                failed.append(check)
            else:
                print(f"{time.monotonic() - started:5.1f} s  {check}")
    if failed:
        sys.exit(f"FAILED; {to_repeat(*failed)}")


if __name__ == "__main__":
    main()
