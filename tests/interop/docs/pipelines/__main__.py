"""Lints the manual's CI pipelines, and runs their commands against a cluster: see ../README.md."""

import json
import os
import shutil
import signal
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from ...redis.servers import python_with
from ...support.cluster import Cluster
from ...support.entry import start_suite, to_repeat
from ...support.process import BINARY, ROOT, has_exited, log_directory, output, run, temporary_directory, until
from ..page import read
from .runners import GitHub, GitLab

PAGE = "docs/guides/across-processes.md"
KEY = "deploy/infrastructure"
SYSTEMS = {"github": GitHub, "gitlab": GitLab}
# Records each subcommand, and runs OpenTofu unless the scenario makes that subcommand hang or fail. A
# slow subcommand runs for as long as its file exists, even after a signal, as during a slow cleanup.
TOFU = """#!/bin/sh
echo $$ > "$RUNNER/pid"
[ ! -e "$RUNNER/slow-$1" ] || trap 'touch "$RUNNER/interrupted"' INT TERM
echo "$1" >> "$RUNNER/started"
[ ! -e "$RUNNER/hang-$1" ] || exec sleep 600
while [ -e "$RUNNER/slow-$1" ]; do sleep 0.1; done
[ ! -e "$RUNNER/fail-$1" ] && [ ! -e "$RUNNER/interrupted" ] || exit 1
exec "$REAL_TOFU" "$@"
"""
CONFIGURATION = """
terraform {
  backend "local" { path = "../state" }
}
resource "terraform_data" "server" {}
"""
YAML_TO_JSON = "import json, sys, ruamel.yaml; json.dump(ruamel.yaml.YAML(typ='safe').load(sys.stdin), sys.stdout)"


class Project:
    """A repository with its runner and a new cluster."""

    def __init__(self, stack, system, definition):
        self._stack, self._system, self._definition = stack, system, definition
        self._environment = Cluster(stack, nodes=1, uses_tls=True).environment
        self.directory = log_directory(stack, "pipeline")
        for folder in ("bin", "repository"):
            (self.directory / folder).mkdir()
        (self.directory / "repository/main.tf").write_text(CONFIGURATION)
        (self.directory / "started").touch()
        (self.directory / "bin/evermind").symlink_to(os.path.abspath(shutil.which(BINARY)))
        (self.directory / "bin/tofu").write_text(TOFU)
        (self.directory / "bin/tofu").chmod(0o755)
        self._environment |= {"RUNNER": str(self.directory), "REAL_TOFU": shutil.which("tofu")}
        self._environment["PATH"] = f"{self.directory}/bin{os.pathsep}{os.environ['PATH']}"

    def pipeline(self):
        pipeline = self._system(self._definition, self.directory, self._environment)
        self._stack.callback(pipeline.close)
        return pipeline

    def start_slowly(self, step, subcommand):
        """Starts `step` in another thread, and waits until it runs `subcommand`, which lasts until `finish`."""
        (self.directory / f"slow-{subcommand}").touch()
        running = self.in_background(step)
        self._stack.callback(self.finish, subcommand)
        until(f"the {subcommand} has started", lambda: self.started(subcommand))
        return running

    def in_background(self, step):
        return self._stack.enter_context(ThreadPoolExecutor(1)).submit(step)

    def finish(self, subcommand):
        (self.directory / f"slow-{subcommand}").unlink(missing_ok=True)

    def freeze(self):
        run(BINARY, "freeze", "add", KEY, "--id", "f", "--reason", "incident", env=self._environment)

    def thaw(self):
        run(BINARY, "freeze", "remove", "--id", "f", env=self._environment)

    def planned(self):
        """Returns a new pipeline that waits for its approval, and therefore holds the lock."""
        pipeline = self.pipeline()
        pipeline.plan()
        expect(pipeline, plan="success")
        assert not self.is_free(), "the lock is free between the jobs"
        return pipeline

    def lock(self, *arguments, check=True):
        return run(BINARY, "lock", *arguments, env=self._environment, check=check)

    def is_free(self):
        code = self.lock("run", KEY, "--wait", "0", "--owner", "probe", "--", "true", check=False).returncode
        assert code in (0, 75), f"the probe exited with {code}"
        return code == 0

    def started(self, subcommand):
        return (self.directory / "started").read_text().split().count(subcommand)

    def expect_outcome(self, outcome):
        """Checks that the latest grant has ended with this outcome, and that the lock is free."""

        def outcomes():
            history = json.loads(self.lock("history", KEY, "--json").stdout)
            return [record.get("outcome") for record in history["records"] if record.get("fencingToken")]

        until(f"the history has the outcome {outcome}", lambda: outcomes()[:1] == [outcome], timeout_s=10)
        # GitLab does not wait for a cancelled stage.
        until("the lock is free", self.is_free, timeout_s=10)


def expect(pipeline, **results):
    """Checks the status of these jobs, and that no other job has failed."""
    others = {name: "success" for name in pipeline.results if name in ("cleanup", "discard")}
    assert pipeline.results == others | results, f"the jobs ended as {pipeline.results}"


def cancel_when(pipeline, step, what, condition):
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(step)
        try:
            until(what, lambda: running.done() or condition())
        finally:
            pipeline.cancel()
        running.result()


def success(project):
    pipeline = project.planned()
    pipeline.approve()
    expect(pipeline, plan="success", apply="success")
    assert "terraform_data" in (project.directory / "state").read_text()
    project.expect_outcome("success")


def failed_plan(project):
    (project.directory / "fail-plan").touch()
    pipeline = project.pipeline()
    pipeline.plan()
    expect(pipeline, plan="failed")
    project.expect_outcome("failure")


def failed_apply(project):
    (project.directory / "fail-apply").touch()
    pipeline = project.planned()
    pipeline.approve()
    expect(pipeline, plan="success", apply="failed")
    project.expect_outcome("failure")

    (project.directory / "fail-apply").unlink()
    pipeline.approve()
    expect(pipeline, plan="success", apply="failed")
    assert project.started("apply") == 1, "a retry of the second job ran without the lock"

    pipeline.results.clear()
    pipeline.plan()
    pipeline.approve()
    expect(pipeline, plan="success", apply="success")
    project.expect_outcome("success")


def rejected_plan(project):
    project.planned().reject()
    project.expect_outcome("failure")


def late_approval(project):
    late = project.planned()
    (project.directory / "late.json").write_bytes(late.grant())
    project.lock("extend", "--grant", project.directory / "late.json", "--lease", "1ms")
    other = project.planned()
    late.approve()
    expect(late, plan="success", apply="failed")
    assert project.started("apply") == 0, "the apply ran without the lock"
    other.approve()
    expect(other, plan="success", apply="success")


def cancelled_before_the_acquire(project):
    holder = project.planned()
    (project.directory / "hang-init").touch()
    pipeline = project.pipeline()
    cancel_when(pipeline, pipeline.plan, "the job has started", lambda: project.started("init") == 2)
    expect(pipeline, plan="canceled")
    (project.directory / "hang-init").unlink()
    holder.approve()
    expect(holder, plan="success", apply="success")


def cancelled_while_waiting(project):
    def is_waiting():
        return json.loads(project.lock("waiters", KEY, "--json").stdout)["waiters"]

    holder = project.planned()
    pipeline = project.pipeline()
    cancel_when(pipeline, pipeline.plan, "the job waits", is_waiting)
    expect(pipeline, plan="canceled")
    until("the wait has ended", lambda: not is_waiting())
    holder.approve()
    expect(holder, plan="success", apply="success")
    project.expect_outcome("success")


def cancelled_after_the_grant(project):
    (project.directory / "hang-plan").touch()
    pipeline = project.pipeline()
    cancel_when(pipeline, pipeline.plan, "the plan has started", lambda: project.started("plan"))
    expect(pipeline, plan="canceled")
    project.expect_outcome("failure")


def retry_during_the_apply(project):
    pipeline = project.planned()
    first = project.start_slowly(pipeline.approve, "apply")
    retry = pipeline.on_another_runner()
    second = project.in_background(retry.approve)
    log = project.directory / "other-runner/jobs.log"
    until("the retry waits", lambda: log.exists() and "the stage has not started" in log.read_text())
    project.finish("apply")
    first.result()
    second.result()
    expect(pipeline, plan="success", apply="success")
    expect(retry, plan="success", apply="failed")
    assert project.started("apply") == 1, "the retry ran beside its first attempt"
    project.expect_outcome("success")


def cancelled_during_the_apply(project):
    pipeline = project.planned()
    running = project.start_slowly(pipeline.approve, "apply")
    pipeline.cancel()
    until("the apply has got the signal", (project.directory / "interrupted").exists)
    if isinstance(pipeline, GitLab):
        running.result()
    assert not project.is_free(), "the lock is free while the apply cleans up"
    project.finish("apply")
    running.result()
    expect(pipeline, plan="success", apply="canceled")
    project.expect_outcome("failure")


def killed_during_the_plan(project):
    pipeline = project.pipeline()
    running = project.start_slowly(pipeline.plan, "plan")
    tofu = int((project.directory / "pid").read_text())
    # The stage's default owner ends with the process id of `lock run`.
    owner = json.loads(project.lock("show", KEY, "--json").stdout)["stage"]["owner"]
    os.kill(int(owner.rpartition(":")[2]), signal.SIGKILL)
    running.result()
    expect(pipeline, plan="failed")
    assert not project.is_free(), "the cleanup has freed the lock before the stage has lapsed"
    until("the stage has lapsed", lambda: project.lock("show", KEY, check=False).returncode == 3, interval_s=1)
    assert has_exited(tofu), "the plan has outlived its stage"
    project.expect_outcome("failure")


def frozen_before_the_apply(project):
    pipeline = project.planned()
    project.freeze()
    pipeline.approve()
    expect(pipeline, plan="success", apply="failed")
    assert project.started("apply") == 0, "the apply ran during the freeze"
    project.thaw()
    project.expect_outcome("failure")


SCENARIOS = (
    success,
    failed_plan,
    failed_apply,
    rejected_plan,
    late_approval,
    cancelled_before_the_acquire,
    cancelled_while_waiting,
    cancelled_after_the_grant,
    retry_during_the_apply,
    cancelled_during_the_apply,
    killed_during_the_plan,
    frozen_before_the_apply,
)


def load(system, python):
    """Lints a pipeline of the page, and returns it as a dictionary."""
    text = read(PAGE).saved(system.FILE)
    with ExitStack() as stack:
        path = temporary_directory(stack, "pipeline") / Path(system.FILE).name
        path.write_text(text)
        if system is GitHub:
            run("actionlint", path)
        else:
            run(python, "-m", "check_jsonschema", "--builtin-schema", "vendor.gitlab-ci", path)
    return json.loads(output(python, "-c", YAML_TO_JSON, input=text))


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--system", choices=SYSTEMS, help="default: both")
    parser.add_argument("--scenario", choices=[scenario.__name__ for scenario in SCENARIOS], help="default: all")
    arguments = parser.parse_args()
    for program in (BINARY, "actionlint", "tofu"):
        assert shutil.which(program), f"{program} was not found; hint: run .ci/run pipelines"
    python = python_with(Path(__file__).with_name("requirements.txt"), ROOT / "target/pipelines-venv")
    failures = []
    for name, system in SYSTEMS.items():
        if arguments.system not in (None, name):
            continue
        definition = load(system, python)
        for scenario in SCENARIOS:
            if arguments.scenario not in (None, scenario.__name__):
                continue
            started = time.monotonic()
            try:
                with ExitStack() as stack:
                    scenario(Project(stack, system, definition))
            except AssertionError:
                traceback.print_exc()
                failures.append(f"FAILED; {to_repeat('--system', name, '--scenario', scenario.__name__)}")
            else:
                print(f"{time.monotonic() - started:5.1f} s  {name}: {scenario.__name__}")
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
