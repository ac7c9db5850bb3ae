"""A job that runs once per customer and minute, as a Celery task or from cron on many machines.

Celery:  CELERY_BROKER_URL=redis://... celery --app reports worker
cron:    * * * * * python reports.py acme
"""

import sys

from celery import Celery

import evermind
from evermind.integrations.tasks import skip_if_locked

app = Celery("reports")
client = evermind.Client()  # Safe to create before the worker forks.


@app.task  # type: ignore[untyped-decorator]
@skip_if_locked(client, "report/{customer}", min_hold=50)
def send_report(customer: str) -> str:
    return f"sent the report to {customer}"


if __name__ == "__main__":
    with client:
        print(send_report(sys.argv[1]) or "skipped")
