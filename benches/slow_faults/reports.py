"""Prints the results of each mode as Markdown tables. Each report returns the cases that failed."""

import statistics

from load import GAP_S_MAX
from machine import FAULTS

PHASES = ["running", "crashed"]
# One election can be chance.
EXTRA_ELECTIONS_MAX = 1
# A failover needs up to five syncs in a row. With syncs of 0.8 s, that is all the time that a job with a
# lease of 10 s has, and etcd needs as long.
SLOW_FAILOVERS = {("disk-800ms", "follower"), ("disk-800ms", "all")}


def print_table(header, rows):
    for row in [header, ["---"] * len(header), *rows]:
        print("|", " | ".join(row), "|")


def cell(phase):
    text = f"{phase['gap_s']:.1f}" if phase["serves"] else "stops"
    return text + " †" * phase["healthy_without_grants"] + " ‡" * phase["grants_without_health"]


def lost_locks(result, lease):
    """Returns the losses of the jobs with this lease in each phase."""
    if not result:
        return ""
    return ", ".join(str(sum(loss.startswith(lease) for loss in result[phase]["losses"])) for phase in PHASES)


def has_extra_elections(own, etcd):
    extra = own["running"]["elections"] - etcd["running"]["elections"]
    return etcd["running"]["serves"] and extra > EXTRA_ELECTIONS_MAX


def report_gaps(cases, systems, results):
    columns = [(system, phase) for phase in PHASES for system in systems]
    rows = [[*case, *(cell(results[system, case][phase]) for system, phase in columns)] for case in cases]
    for row, case in zip(rows, cases):
        row += [str(results[system, case]["running"]["elections"]) for system in systems]
        row += [lost_locks(results.get(("evermind", case)), lease) for lease in ("default", "short")]
    elections = [f"{system}, elections" for system in systems]
    losses = ["lost of 4 default locks", "lost of 4 locks of 10 s"]
    print_table(["fault", "on", *map(", ".join, columns), *elections, *losses], rows)
    print("\n† healthy although nothing was granted for 10 s; ‡ no node healthy for 10 s although locks were granted")
    for case in cases if "evermind" in systems else []:
        if "etcd" in systems and has_extra_elections(results["evermind", case], results["etcd", case]):
            yield case
        for phase in PHASES:
            own = results["evermind", case][phase]
            is_possible = any(results[system, case][phase]["serves"] for system in systems)
            is_too_slow = phase == "crashed" and case in SLOW_FAILOVERS
            losses = [loss for loss in own["losses"] if not (is_too_slow and loss.startswith("short"))]
            if own["healthy_without_grants"] or (is_possible and (losses or not own["serves"])):
                yield case


def report_alerts(cases, _systems, results):
    rows = []
    for case in cases:
        result = results["evermind", case]
        alerts = set(result["alerts"])
        _, expected = FAULTS[case[0]]
        rows.append([*case, ", ".join(result["alerts"]) or "none", str(result["after_s"]), "; ".join(result["doctor"])])
        if not alerts <= expected or (expected and not alerts):
            yield case
    print_table(["fault", "on", "first alert", "after (s)", "doctor"], rows)


def report_recovery(cases, systems, results):
    times = {case: [results[system, case]["after_s"] for system in systems] for case in cases}
    rows = [[*case, *("stops" if after_s is None else str(after_s) for after_s in times[case])] for case in cases]
    print_table(["fault", "on", *(f"{system}, ten grants after (s)" for system in systems)], rows)
    return [case for case in cases if "evermind" in systems and results["evermind", case]["after_s"] is None]


def seconds(gap_s):
    return f"{gap_s:.2f}" if gap_s < GAP_S_MAX else "stops"


def client_cells(result):
    return [f"{len(result['failed_calls'])} of {result['calls']}", f"{len(result['losses'])} of {result['holders']}"]


def has_harmed_clients(result):
    return max(result["gaps_s"]) >= GAP_S_MAX or result["failed_calls"] or result["losses"]


def report_failovers(cases, systems, results):
    rows = []
    for case in cases:
        for system in systems:
            result = results[system, case]
            gaps_s = result["gaps_s"]
            times = [seconds(statistics.median(gaps_s)), seconds(max(gaps_s))]
            checks = ["", "", ""]
            if system == "evermind":
                checks = [*client_cells(result), f"{len(result['queue_errors'])} of {len(gaps_s)}"]
                if has_harmed_clients(result) or result["queue_errors"]:
                    yield case
            rows.append([*case, system, str(len(gaps_s)), *times, str(result["elections"]), *checks])
    header = ["leader", "system", "failovers", "median (s)", "worst (s)", "elections"]
    print_table([*header, "failed calls", "lost locks", "queues out of order"], rows)


def report_regions(cases, _systems, results):
    result = results["evermind", cases[0]]
    rows = []
    for number, (node, gap_s) in enumerate(zip(result["nodes"], result["gaps_s"]), 1):
        figures = [f"{node[name]:,.0f}" for name in ("median_ms", "p99_ms", "grants_per_s")]
        shares = [f"{100 * node[name]:.1f} %" for name in ("refused_share", "idle_share", "late_share")]
        rows.append([str(number), *figures, *shares, seconds(gap_s)])
    header = ["node", "median (ms)", "p99 (ms)", "grants a second", "refused", "idle CPU", "late packets"]
    print_table([*header, "lost as leader, gap (s)"], rows)
    print("\nRound trips: 30 ms between the nodes 1 and 2, 80 ms between 1 and 3, and 150 ms between 2 and 3.")
    print("Node 1 leads while latency and throughput are measured. Without idle CPU time, the machine limits the throughput.")
    print("A late packet spent over 10 ms too long in the relay.\n")
    print_table(["failed calls", "lost locks", "elections under load"], [[*client_cells(result), str(result["elections"])]])
    # After an election, the figures are no longer those of a cluster that node 1 leads.
    return cases if has_harmed_clients(result) or result["elections"] else []
