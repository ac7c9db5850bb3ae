"""Prints the results of each mode as Markdown tables. Each report returns the cases that failed."""

import statistics

from load import GAP_S_MAX, SHORT_LEASE_DELAY_S
from machine import FAULTS

PHASES = ["running", "crashed"]
# A node with one of these faults cannot keep up, so it is no part of a working majority.
DISABLING_FAULTS = {"link-128kbit", "mtu"}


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


def has_majority(case, phase):
    fault, target = case
    # In the row "leader", the faulty node is the one that is killed.
    return fault not in DISABLING_FAULTS or target == "leader" or (target, phase) == ("follower", "running")


def covered_losses(phase):
    """Leaves out the short leases if the cluster was slower than their guarantee allows."""
    is_covered = max(phase["gap_s"], phase["slowest_request_s"]) <= SHORT_LEASE_DELAY_S
    return [loss for loss in phase["losses"] if is_covered or not loss.startswith("short")]


def print_measured_gaps(system, cases, results):
    phases = [(results[system, case][phase], case) for case in cases for phase in PHASES if has_majority(case, phase)]
    if not phases:
        return
    gap_s, (fault, target) = max((phase["gap_s"], case) for phase, case in phases)
    elections = sum(phase.get("elections", 0) for phase, _ in phases)
    print(f"measured: {system} with a working majority: longest gap {gap_s:.1f} s ({fault} on {target}), {elections} elections")
    if system == "evermind":
        lost = sum(len(phase["losses"]) - len(covered_losses(phase)) for phase, _ in phases)
        print(f"measured: locks of 10 s that were lost in delays beyond their guarantee: {lost}")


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
    for system in systems:
        print_measured_gaps(system, cases, results)
    for case in cases if "evermind" in systems else []:
        for phase in PHASES:
            own = results["evermind", case][phase]
            is_possible = has_majority(case, phase) or own["serves"]
            if own["healthy_without_grants"] or (is_possible and (covered_losses(own) or not own["serves"])):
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
    has_lost = len(result["losses"]) > result["losses_beyond_guarantee"]
    return max(result["gaps_s"]) >= GAP_S_MAX or result["failed_calls"] or has_lost


def print_measured_failovers(what, result):
    gaps_s = result["gaps_s"]
    lost = f", {result['losses_beyond_guarantee']} locks of 10 s lost beyond their guarantee" if "losses" in result else ""
    print(f"measured: {what}: median gap {statistics.median(gaps_s):.2f} s, longest {max(gaps_s):.2f} s{lost}")


def report_failovers(cases, systems, results):
    rows = []
    for case in cases:
        for system in systems:
            result = results[system, case]
            gaps_s = result["gaps_s"]
            times = [seconds(statistics.median(gaps_s)), seconds(max(gaps_s))]
            print_measured_failovers(f"{system}, leader {case[0]}", result)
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
    print_measured_failovers("loss of the leader's region", result)
    # After an election, the figures are no longer those of a cluster that node 1 leads.
    return cases if has_harmed_clients(result) or result["elections"] else []
