"""Imitates how GitHub Actions and GitLab CI run a pipeline, as their manuals describe it.

Only the keywords that the guide uses are known. Any other keyword is an error, and is never ignored.
All jobs share one runner, so that a job finds the files that another pipeline has left behind. Only
a retry has its own.
"""

import os
import re
import shutil
import signal
import subprocess
import threading
from contextlib import suppress
from pathlib import Path

from ...support.process import TIMEOUT_S, until

# The file in which the manual's runners have the certificate of the cluster's CA.
CA_FILE = "/etc/ssl/evermind-ca.crt"


def only(mapping, *keywords):
    unknown = mapping.keys() - set(keywords)
    assert not unknown, f"the runner does not know {sorted(unknown)}"


class Pipeline:
    """One run of a pipeline. `plan` runs it up to the approval, and `approve` or `reject` runs the rest."""

    def __init__(self, definition, directory, environment):
        """`directory` belongs to the runner, and has the sources in its folder `repository`."""
        # The status of each job that has run.
        self.results = {}
        self._definition, self._directory, self._environment = definition, directory, environment
        self._workspace = directory / "workspace"
        self._workspace.mkdir(exist_ok=True)
        self._artifacts = {}
        self._cancelled = threading.Event()
        # The scripts that the runner has interrupted without waiting for them.
        self._abandoned = []

    def cancel(self):
        """Cancels the pipeline, from another thread."""
        self._cancelled.set()

    def grant(self):
        """Returns the saved grant, which is the only JSON file in the plan's artifact."""
        (content,) = (content for name, content in self._artifacts["plan"].items() if name.endswith(".json"))
        return content

    def on_another_runner(self):
        """Returns this pipeline as a second runner sees it, to retry a job whose first attempt still runs."""
        directory = self._directory / "other-runner"
        shutil.copytree(self._directory / "repository", directory / "repository")
        retry = type(self)(self._definition, directory, self._environment)
        retry.results, retry._artifacts = dict(self.results), dict(self._artifacts)
        return retry

    def close(self):
        """Kills the processes that cancelled jobs have left behind."""
        for process in self._abandoned:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def _check_out(self):
        shutil.rmtree(self._workspace)
        shutil.copytree(self._directory / "repository", self._workspace)

    def _shell(self, script, variables, can_be_cancelled):
        """Runs a script to its end, and returns whether it has succeeded."""
        # The job finds the CA only if the pipeline names it, and not through the context of `evermind dev`.
        ca_file = self._environment["EVERMIND_CA_FILE"] if variables.get("EVERMIND_CA_FILE") == CA_FILE else ""
        variables = variables | {"EVERMIND_CA_FILE": ca_file, "XDG_RUNTIME_DIR": str(self._directory)}
        with open(self._directory / "jobs.log", "a") as log:
            print(f"$ {script}", file=log, flush=True)
            # A test in the background of a shell would pass on an ignored SIGINT.
            process = subprocess.Popen(
                ["env", "--default-signal", "bash", "-e", "-c", script],
                cwd=self._workspace,
                env=self._environment | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        try:
            until(
                f"`{script}` has ended",
                lambda: process.poll() is not None or (can_be_cancelled and self._cancelled.is_set()),
            )
            if process.poll() is None:
                self._interrupt(process)
            return process not in self._abandoned and process.wait(TIMEOUT_S) == 0
        finally:
            if process not in self._abandoned:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)


class GitHub(Pipeline):
    FILE = ".github/workflows/deploy.yml"

    def plan(self):
        only(self._definition, "on", "env", "jobs")
        assert list(self._definition["jobs"]) == ["plan", "apply", "cleanup"]
        assert "environment" in self._definition["jobs"]["apply"], "the apply waits for no approval"
        self._job("plan")
        if self.results["plan"] != "success":
            self.approve()

    def approve(self):
        self._job("apply")
        self._job("cleanup")

    def reject(self):
        self.results["apply"] = "failed"
        self._job("cleanup")

    def _interrupt(self, process):
        # Only the step's own process gets the signal.
        process.send_signal(signal.SIGINT)

    def _job(self, name):
        job = self._definition["jobs"][name]
        only(job, "needs", "if", "environment", "runs-on", "steps")
        needs = job.get("needs", [])
        needs = [needs] if isinstance(needs, str) else needs
        earlier = list(self._definition["jobs"])[: list(self._definition["jobs"]).index(name)]
        assert set(earlier[-1:]) <= set(needs), f"{name} does not wait for the job before it"
        is_blocked = self._cancelled.is_set() or any(self.results.get(need) != "success" for need in needs)
        if is_blocked and not self._is_always(job):
            return
        # A self-hosted runner empties this directory for each job, but keeps the workspace.
        shutil.rmtree(self._directory / "temp", ignore_errors=True)
        (self._directory / "temp").mkdir()
        status = "success"
        for step in job["steps"]:
            only(step, "uses", "with", "run", "if", "continue-on-error")
            if status != "success" and not self._is_always(step):
                continue
            can_be_cancelled = not self._is_always(job) and not self._is_always(step)
            if not self._step(step, can_be_cancelled) and not step.get("continue-on-error"):
                status = "failed"
            if self._cancelled.is_set() and not self._is_always(job):
                status = "canceled"
        self.results[name] = status

    def _is_always(self, job_or_step):
        assert job_or_step.get("if") in (None, "always()"), f"the runner cannot evaluate {job_or_step['if']}"
        return "if" in job_or_step

    def _step(self, step, can_be_cancelled):
        if "run" in step:
            # The job can reach the cluster only through the workflow's `env`.
            variables = {"EVERMIND_BASE_URL": "", "EVERMIND_API_KEY": "", "RUNNER_TEMP": f"{self._directory}/temp"}
            variables |= {name: self._expand(value) for name, value in self._definition["env"].items()}
            return self._shell(self._expand(step["run"]), variables, can_be_cancelled)
        action, inputs = step["uses"].partition("@")[0], step.get("with", {})
        only(inputs, "name", "path", "overwrite")
        if action == "actions/checkout":
            self._check_out()
            return True
        paths = [self._workspace / self._expand(line) for line in inputs.get("path", ".").splitlines()]
        if action == "actions/upload-artifact":
            if inputs["name"] in self._artifacts and not inputs.get("overwrite"):
                return False
            paths = [match for path in paths for match in path.parent.glob(path.name)]
            assert len({path.parent for path in paths}) <= 1, "the runner knows only artifacts without folders"
            # Without any file, the action only warns.
            if files := {path.name: path.read_bytes() for path in paths}:
                self._artifacts[inputs["name"]] = files
            return True
        assert action == "actions/download-artifact", f"the runner does not know {action}"
        for name, content in self._artifacts.get(inputs["name"], {}).items():
            Path(paths[0], name).write_bytes(content)
        return inputs["name"] in self._artifacts

    def _expand(self, text):
        contexts = {
            "runner.temp": f"{self._directory}/temp",
            "vars.EVERMIND_BASE_URL": self._environment["EVERMIND_BASE_URL"],
            "secrets.EVERMIND_API_KEY": self._environment["EVERMIND_API_KEY"],
        }
        return re.sub(r"\$\{\{ (.*?) \}\}", lambda match: contexts[match[1]], text)


class GitLab(Pipeline):
    FILE = ".gitlab-ci.yml"

    def plan(self):
        assert list(self._definition) == ["variables", "default", "plan", "apply", "discard"]
        only(self._definition["default"], "after_script")
        self._job("plan")

    def approve(self):
        self._play("apply")

    def reject(self):
        self._play("discard")

    def _interrupt(self, process):
        # The Kubernetes executor signals the script's children, and runs `after_script` without waiting.
        for child in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
            with suppress(ProcessLookupError):
                os.kill(int(child), signal.SIGTERM)
        self._abandoned.append(process)

    def _play(self, name):
        job = self._definition[name]
        assert job["when"] == "manual" and job["needs"] == ["plan"], f"{name} waits for no approval"
        assert self.results["plan"] == "success"
        self._job(name)

    def _job(self, name):
        job = self._definition["default"] | self._definition[name]
        only(job, "script", "after_script", "artifacts", "needs", "when", "allow_failure", "resource_group")
        only(job.get("artifacts", {}), "paths", "access")
        self._check_out()
        for need in job.get("needs", []):
            for path, content in self._artifacts[need].items():
                (self._workspace / path).write_bytes(content)
        variables = self._definition["variables"]
        # GitLab adds commands after the script, so the shell never replaces itself with the last line.
        is_success = self._shell("\n".join([*job["script"], ":"]), variables | {"CI_JOB_STATUS": "running"}, True)
        status = "canceled" if self._cancelled.is_set() else "success" if is_success else "failed"
        # GitLab would only warn of this failure.
        variables = variables | {"CI_JOB_STATUS": status}
        assert self._shell("\n".join(job["after_script"]), variables, False), "the cleanup failed"
        if status == "success":
            paths = job.get("artifacts", {}).get("paths", [])
            self._artifacts[name] = {path: (self._workspace / path).read_bytes() for path in paths}
        self.results[name] = status
