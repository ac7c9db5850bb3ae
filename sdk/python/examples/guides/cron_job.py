import evermind
from evermind.integrations.tasks import skip_if_locked

client = evermind.Client()


@skip_if_locked(client, "nightly-report", min_hold=60)
def build_report() -> bool:
    print("building the report")  # The job goes here.
    return True


if build_report() is None:
    print("skipped")
