"""Runs tooz's own functional suite, unchanged, from its wheel."""

import os
import re
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from evermind.testing import DevCluster

# The counts of tooz 9.2.0. The suite skips whatever a driver does not implement, so a run without
# failures proves nothing by itself.
LOCK_TESTS = 28
PASSED = 33


def test_every_lock_test_of_tooz_passes(
    evermind_cluster: DevCluster, force_key: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    hosts = ",".join(url.removeprefix("http://") for url in evermind_cluster.endpoints)
    env = {name: value for name, value in os.environ.items() if not name.startswith("TOOZ_")}
    # One test builds a URL of its own, so the API key has to be in the environment.
    env |= {"TOOZ_TEST_URL": f"evermind://{hosts}?timeout=60", "EVERMIND_API_KEY": force_key}
    # A process of its own, because the suite leaves coordinators running.
    command = [sys.executable, "-m", "pytest", "-q", "--junitxml=results.xml", "--pyargs"]
    command.append("tooz.tests.test_coordination")
    subprocess.run(command, cwd=tmp_path, env=env, check=True, timeout=300)

    cases = list(ElementTree.parse(tmp_path / "results.xml").iter("testcase"))
    skips = {case.attrib["name"]: case.find("skipped") for case in cases}
    skipped = {name: skip.get("message") for name, skip in skips.items() if skip is not None}
    locks = [name for name in skips if re.search("lock|acquire", name)]
    passed = len(cases) - len(skipped)
    assert {name: skipped[name] for name in locks if name in skipped} == {}
    assert len(locks) >= LOCK_TESTS
    assert passed >= PASSED
    with capsys.disabled():
        print(f"\ntooz: {passed} passed, with all {len(locks)} lock tests; {len(skipped)} skipped")
