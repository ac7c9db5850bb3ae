"""One system under one fault. main.py runs this in new namespaces, and reads a line of JSON."""

import itertools
import json
import os
import secrets
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path

from clients import LEASE_S, ROOT, start_jobs
from failovers import run_failovers
from load import GAP_S_MAX, sample, until
from machine import FAULTS, create_machines, create_networks
from regions import connect_regions, run_regions
from systems import METRICS_TOKEN, SYSTEMS

RULES = ROOT / "deploy/observe/alerts.yaml"
CRASHED_S = 30
# A health check may take this long to notice a change.
GRACE_S = 10
ALERT_TIMEOUT_S = 200
OVERLOAD_S = 40
RECOVERY_TIMEOUT_S = 150


def observe(grants, requests, healthy, holders, duration_s):
    """Removes the holders that lost their lock from `holders`, so that each loss counts in one phase."""
    began = time.monotonic()
    time.sleep(duration_s)

    def gaps(times):
        return list(itertools.pairwise([began, *sorted(at for at in times if at > began), time.monotonic()]))

    def contradicts(times, others):
        # Both kinds of response return together when an outage ends, in any order.
        return any(start + GRACE_S < at < end - 2 for start, end in gaps(times) for at in others)

    lengths = [end - start for start, end in gaps(grants)]
    lost = [holder for holder in holders if holder.loss()]
    holders[:] = [holder for holder in holders if holder not in lost]
    return {
        "gap_s": round(max(lengths), 2),
        "slowest_request_s": round(max((end - start for start, end in requests if end > began), default=0), 2),
        "grants": len(lengths) - 1,
        "serves": max(lengths) < GAP_S_MAX,
        "healthy_without_grants": contradicts(grants, healthy),
        "grants_without_health": contradicts(healthy, grants),
        "losses": [holder.loss() for holder in lost],
    }


def start_prometheus(machines):
    job = {
        "job_name": "evermind",
        "scheme": "https",
        "tls_config": {"insecure_skip_verify": True},
        "authorization": {"credentials": METRICS_TOKEN},
        "static_configs": [{"targets": [f"{machine.client_ip}:7600" for machine in machines]}],
    }
    intervals = {"scrape_interval": "15s", "evaluation_interval": "15s"}
    config = {"global": intervals, "rule_files": [str(RULES)], "scrape_configs": [job]}
    Path("prometheus.yml").write_text(json.dumps(config))
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--web.listen-address=127.0.0.1:9090"]
    subprocess.Popen(["prometheus", *flags], stderr=subprocess.DEVNULL)
    assert until(lambda: len(query("up==1")) == len(machines), 60), "Prometheus does not scrape the nodes"


def query(expression):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:9090/api/v1/query?query={expression}") as response:
            return [series["metric"] for series in json.load(response)["data"]["result"]]
    except OSError:
        return []


def first_alerts(system):
    began = time.monotonic()
    firing = until(lambda: query('ALERTS{alertstate="firing"}'), ALERT_TIMEOUT_S)
    after_s = round(time.monotonic() - began)
    findings = json.loads(system.command("doctor", "--json", check=False))
    return {
        "alerts": sorted({alert["alertname"] for alert in firing}),
        "after_s": after_s,
        "doctor": [finding["message"] for finding in findings if finding["severity"] in ("warning", "error")],
    }


def recovery(system, machines, is_loaded):
    """Replaces the load with one acquire a second, and returns the time until ten were granted."""
    time.sleep(OVERLOAD_S)
    is_loaded.clear()
    began = time.monotonic()
    grants = sample(machines, 1, lambda machine: system.acquire(machine, secrets.token_hex(4)))
    has_recovered = until(lambda: len(grants) >= 10, RECOVERY_TIMEOUT_S)
    return {"after_s": round(grants[9] - began) if has_recovered else None}


def start(system):
    system.start()
    assert until(lambda: all(map(system.is_healthy, system.machines)), 60), "the cluster does not start"
    # A debug build checks its whole table after each entry, until the table has 64 records.
    for number in range(64):
        system.acquire(system.machines[0], str(number))


def main(mode, name, case, options):
    create_networks()
    machines = create_machines()
    system = SYSTEMS[name](machines, options["server_flags"])
    relay = connect_regions(machines) if mode == "regions" else None
    start(system)
    if mode == "regions":
        return run_regions(system, relay)
    if mode == "failovers":
        return run_failovers(system, name, *case, options["count"])
    fault, target = case
    if mode == "alerts":
        start_prometheus(machines)
    holders = start_jobs(machines, {"short": LEASE_S, "default": None}) if (mode, name) == ("gaps", "evermind") else []
    is_loaded = threading.Event()
    is_loaded.set()
    requests = []

    def acquire(machine):
        sent = time.monotonic()
        is_granted = is_loaded.is_set() and system.acquire(machine, secrets.token_hex(250))
        requests.append((sent, time.monotonic()))
        return is_granted

    grants = sample(machines, 0.1, acquire)
    healthy = sample(machines, 0.33, system.is_healthy)
    assert until(lambda: len(grants) > 20, 30), "the cluster grants nothing before the fault"
    leader = system.leader()
    follower = next(machine for machine in machines if machine is not leader)
    term = system.highest_term(machines)
    apply, _ = FAULTS[fault]
    apply({"leader": [leader], "follower": [follower], "all": machines}[target])
    if mode == "alerts":
        return first_alerts(system)
    if mode == "recovery":
        return recovery(system, machines, is_loaded)
    running = observe(grants, requests, healthy, holders, options["running_s"])
    running["elections"] = system.highest_term(machines) - term
    # If the faulty leader was replaced, a crash of its successor would repeat the row "follower".
    if target != "leader":
        leader = next(filter(system.is_leader, machines), leader)
    leader.process.kill()
    return {"running": running, "crashed": observe(grants, requests, healthy, holders, CRASHED_S)}


if __name__ == "__main__":
    assert os.getpid() == 1, "run main.py instead"
    print(json.dumps(main(*json.loads(sys.argv[1]))))
