import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from evermind.testing import DevCluster

PAGE = (Path(__file__).parents[4] / "docs/integrations/python.md").read_text()
TITLES = ["Celery and cron", "A Celery task class", "OpenTelemetry", "tooz"]


@pytest.mark.parametrize("title", TITLES)
def test_the_code_of_a_section_runs(evermind_cluster: DevCluster, title: str) -> None:
    section = PAGE.split(f"\n## {title}\n")[1].split("\n## ")[0]
    (code,) = re.findall(r"```python\n(.*?)```", section, re.DOTALL)
    env = {**os.environ, **evermind_cluster.env}
    subprocess.run([sys.executable, "-c", code], env=env, check=True, timeout=120)
