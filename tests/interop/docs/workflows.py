"""Tests whole workflows from the code blocks of the manual, on a cluster with TLS: see README.md."""

import shlex
import sys
import time
from contextlib import ExitStack

from ..support.entry import start_suite, to_repeat
from .page import read
from .reader import Reader

DEPLOY = "docs/operate/deploy.md"


def deploy(reader):
    reader.follow(DEPLOY, "1. Create the configuration", "2. Start the nodes")
    reader.follow(DEPLOY, "3. Bootstrap the cluster", "4. Check the cluster")


def incident(reader):
    page = "docs/guides/deployment.md"

    def only_the_rollback_has_run():
        # This wait also gives a wrongly resumed queue the time to move.
        reader.check("evermind lock run deploy/production --wait 2s -- echo ran 2> /dev/null || echo $?", "75")
        reader.check("cat deployed.log", "deployed rollback")
        reader.check('until [ "$(evermind lock waiters deploy/production | grep -cw yes)" = 3 ]; do sleep 0.1; done')
        reader.check("evermind lock waiters deploy/production --json | jq -r '.waiters[].owner'", "v42 v43 v44")

    reader.follow(page, "Guard a deployment", "Freeze deployments", "Roll back during a freeze")
    reader.check("cat deployed.log", "")
    reader.follow(page, "Admit the rollback")
    only_the_rollback_has_run()
    reader.check("""
        leader() { evermind cluster | awk '$3 == "leader" && $4 == "up" { print $1 }'; }
        killed=$(leader)
        kill -KILL "$(cat "$killed.pid")"
        until leader | grep -vxF "$killed"; do sleep 0.1; done
    """)
    only_the_rollback_has_run()
    reader.follow(page, "End your own freeze")
    only_the_rollback_has_run()
    reader.follow(page, "Resume the deployments")
    reader.check("evermind audit | grep admit", "… rollback …")
    admitted = "[.. | objects | select(.admittedBy) | .owner] | unique[]"
    reader.check(f"evermind lock history deploy/production --json | jq -r '{admitted}'", "rollback")


def cron(reader):
    entry, environment = (block.text for block in read("docs/guides/cron-job.md").blocks[:2])
    environment = environment.replace("/etc/reports", ".").replace("/usr/local/bin", "../bin")
    command = entry.split(maxsplit=5)[5].replace("/etc/reports", ".")
    reader.follow(DEPLOY, "5. Connect an application")
    reader.check(f"printf %s {shlex.quote(environment)} > environment")
    reader.check("printf '#!/bin/sh\\necho built' > ../bin/build-report; chmod +x ../bin/build-report")
    # Cron passes on none of the shell's variables, and its user has no context.
    run = f"env -i HOME=/nonexistent sh -c {shlex.quote(command)}"
    reader.check(run, "built")
    reader.check(run, "")
    reader.check("sed -i /EVERMIND_CA_FILE/d environment")
    reader.check(f"{run} || echo failed", "… certificate … failed")


def operations(reader):
    def wait_for(query):
        reader.check(f"""until promtool query instant http://127.0.0.2:9090 "{query}" | grep '=>'; do sleep 1; done""")

    def status(arguments):
        return f"curl -sS --cacert ca.crt -o /dev/null -w '%{{http_code}}' https://127.0.0.2:7600{arguments}"

    reader.follow(DEPLOY, "5. Connect an application", "6. Restart a node")
    reader.follow("docs/operate/monitoring.md", "Scrape the nodes")
    # Without a token in effect, the metrics of a node on loopback would be open.
    reader.check(status("/metrics"), "401")
    reader.check("curl -sS http://127.0.0.2:9090/api/v1/rules | grep -q EvermindNoLeader")
    reader.follow("docs/operate/members.md", "A lost disk")
    reader.follow("docs/operate/licences.md", "Replace the first API key")
    reader.check("evermind lock acquire long --lease forever --uuid holder")
    reader.follow("docs/operate/backups.md", "Example: restore a cluster")

    reader.check("restored=$(date +%s)")
    reader.check("(export $(cat app.env); evermind lock acquire first 2> /dev/null) || echo $?", "77")
    reader.check("evermind lock release long --uuid holder")
    reader.check("evermind freeze remove --id sale; evermind lock run deploy/web -- true")
    wait_for("sum(up and timestamp(up) > $restored) == 3 and sum(evermind_is_leader) == 1")
    reader.follow(DEPLOY, "Next")


WORKFLOWS = {"cron": cron, "incident": incident, "operations": operations}


def main():
    parser = start_suite(__doc__)
    parser.add_argument("workflows", nargs="*", metavar="WORKFLOW", help=f"default: {' '.join(WORKFLOWS)}")
    parser.add_argument("--verbose", action="store_true", help="print the output of each block")
    arguments = parser.parse_args()
    if not set(arguments.workflows) <= WORKFLOWS.keys():
        parser.error(f"the workflows are {' '.join(WORKFLOWS)}")
    failed = []
    for name in arguments.workflows or WORKFLOWS:
        started = time.monotonic()
        try:
            with ExitStack() as stack:
                reader = Reader(stack, arguments.verbose)
                deploy(reader)
                WORKFLOWS[name](reader)
        except AssertionError as error:
            print(f"{name}: {error}")
            failed.append(name)
        else:
            print(f"{time.monotonic() - started:5.1f} s  {name}")
    if failed:
        sys.exit(f"FAILED; {to_repeat(*failed)}")


if __name__ == "__main__":
    main()
