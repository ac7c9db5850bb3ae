"""Tests the guide to chat messages on real clusters: see README.md."""

import json
import re
import signal
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

from ..support.entry import start_suite, to_repeat
from ..support.process import ROOT, read_line, run, until
from .chat import MARKUP
from .shell import matches
from .team import Team

# A message is due this long after its cause.
DUE_S = 300
# The shipped threshold for waits, and the one that keeps the notifier's test short.
LONG_WAIT_S, SHORT_WAIT_S = 180, 8
TICK_S = 10
CRON = "lock run --wait 0 --min-hold 5s --quiet -E 0"
# These alerts are about the machine, so they are true if other work overloads it.
MACHINE = re.compile(r"\w+: Evermind(CpuStarved|\w*SlowDisk|SlowLink|Disk\w+) ")


def alertmanager(team: Team, _seconds: int) -> None:
    """Each kind of trouble gives a message, with the shipped thresholds."""
    team.start_alertmanager()
    chat, job = team.chat, f"cron/{MARKUP}"
    team.run("lock acquire deploy/network --lease 2h")
    team.start(f"lock run deploy/network --wait {LONG_WAIT_S + 5}s -- true")

    team.run("lock run --wait 0", job, "--", "true")
    team.run(CRON, job, "--", "false", code=1)
    failed = time.monotonic()
    team.run("lock acquire cron/crashed --lease 1s")
    key = team.run("keys create --name soon --expires 3d").strip()
    team.run(f"lock run other --api-key {key} -- true")
    licence = team.run("licences create --name b --tenant b --expires 5d").strip()
    key = team.run(f"keys create --licence-key {licence}").strip()
    team.run(f"lock run other --api-key {key} -- true")
    team.run("lock acquire hung --lease 1h")
    team.run("lock break hung --yes --reason hung --tenant default")
    team.run("freeze add --prefix shop/ --reason sale --tenant default")

    chat.await_message("FIRING: EvermindJobFailed", job, timeout_s=DUE_S)
    print(f"measured: {time.monotonic() - failed:.0f} s from a failure to its message")
    assert time.monotonic() - failed < DUE_S
    chat.await_message("FIRING: EvermindJobFailed", "cron/crashed")
    for name in ("ApiKeyExpires", "LicenceExpires", "LockBroken", "LocksFrozen"):
        chat.await_message(f"FIRING: Evermind{name}", timeout_s=DUE_S)

    team.cluster.restart(team.cluster.leader())
    chat.await_message("FIRING: EvermindLongWait", timeout_s=LONG_WAIT_S + DUE_S)
    assert not any("RESOLVED: EvermindJob" in it for it in chat.messages())
    team.run("lock run --wait 0", job, "--", "true")
    chat.await_message("RESOLVED: EvermindJobFailed", job, timeout_s=DUE_S)
    assert len(about_locks(team)) == 8, chat.messages()


def healthy(team: Team, seconds: int) -> None:
    """Elections, skipped ticks and waiters behind a freeze give no message."""
    # The freeze comes first, because a new freeze is worth a message.
    team.run("freeze add --prefix cron/frozen --reason sale --tenant default")
    team.start_alertmanager()
    notifier = team.start_notifier(MAX_WAIT_SECONDS="")
    team.start("lock run cron/frozen --wait forever -- true")
    team.start("lock run cron/frozen-too free --wait forever -- true")
    candidates = [team.start("elect primary -- sleep infinity")]
    until("a candidate leads", lambda: "primary" in team.run("lock list"))
    candidates.append(team.start("elect primary -- sleep infinity"))
    started = elected = time.monotonic()
    ticks = terms = 0
    while time.monotonic() - started < seconds:
        tick = time.monotonic()
        # Two machines start the job, and one of them skips it.
        line = f"{CRON} cron/report -- sh -c 'echo >> runs'"
        assert [it.wait() for it in [team.start(line), team.start(line)]] == [0, 0]
        team.run(f"{CRON} cron/frozen-report -- false")
        ticks += 1
        if tick - elected > LONG_WAIT_S + 30:
            candidates.pop(0).terminate()
            candidates.append(team.start("elect primary -- sleep infinity"))
            elected, terms = tick, terms + 1
        time.sleep(max(0, tick + TICK_S - time.monotonic()))

    runs = len((team.directory / "runs").read_text())
    print(f"measured: {seconds} s, {runs} runs of {2 * ticks}, {terms} new leaders")
    assert 0 < runs < 2 * ticks and terms
    team.await_waiters("cron/frozen", waited_s=LONG_WAIT_S)
    team.await_waiters("primary")
    assert not about_locks(team), team.chat.messages()
    # Silence means nothing unless both ways still deliver.
    assert notifier.poll() is None
    team.run("lock run cron/last -- false", code=1)
    team.chat.await_message("Failed: cron/last")
    team.chat.await_message("FIRING: EvermindJobFailed", "cron/last", timeout_s=DUE_S)
    assert len(about_locks(team)) == 2, team.chat.messages()


def about_locks(team: Team) -> list[str]:
    """Returns the messages, and prints those about an overloaded machine instead."""
    messages = team.chat.messages()
    for kind in sorted({found[1] for found in map(MACHINE.match, messages) if found}):
        print(f"measured: this machine has raised Evermind{kind}")
    return [message for message in messages if not MACHINE.match(message)]


def notifier(team: Team, _seconds: int) -> None:
    """The notifier misses nothing in a failover, a restart, or an outage of the chat."""
    chat, cluster, expected = team.chat, team.cluster, []
    operator = "--tenant default --reason"

    def start():
        return team.start_notifier(MAX_WAIT_SECONDS=str(SHORT_WAIT_S))

    def has_caught_up() -> bool:
        with suppress(FileNotFoundError):
            state = json.loads((team.directory / "notifier.json").read_text())
            return state["cursor"] and state["clusterMs"] >= last_ms
        return False

    def stop(process) -> None:
        """Kills the notifier after an event without a message, so that none repeats."""
        nonlocal last_ms
        team.run("lock run quiet -- true")
        (record, *_) = json.loads(team.run("lock history quiet --json"))["records"]
        last_ms = record.get("endedMs", record["grantedMs"])
        until("the notifier has caught up", has_caught_up)
        process.kill()
        process.wait()

    def fail(key: str, options: str = "") -> None:
        team.run(f"lock run {key} --owner ann {options} -- false", code=1)
        expected.append(f"Failed: {key} (ann): exit code 1")

    def break_and_freeze(key: str, text: str) -> None:
        team.run("lock acquire --lease 1h --owner", text, "--", key)
        team.run(f"lock break --yes {operator}", text, "--", key)
        team.run(f"freeze add {operator}", text, "--owner", text, "--", key)
        expected.append(f"Broken: {key} ({text}) by admin: {text}")
        expected.append(f"Frozen: {key} by {text}: {text}")

    def time_out(key: str) -> None:
        team.run("lock acquire --lease 1h --", key)
        line = f"lock acquire --owner bob --wait {SHORT_WAIT_S + 1}s --"
        team.run(line, key, code=75)
        expected.append(f"Waiting too long: {key} (bob)")

    def check() -> None:
        """Exactly the expected messages have arrived, each one once."""
        for message in expected:
            chat.await_message(message)
        assert len(chat.messages()) == len(expected), chat.messages()

    # A malformed URL is refused at once, and is not shown.
    program = ROOT / "deploy/observe/notifier.py"
    options = {"cwd": team.directory, "env": {"WEBHOOK_URL": "chat.example/secret"}}
    refusal = run(sys.executable, program, check=False, **options).stderr
    assert "WEBHOOK_URL" in refusal and "secret" not in refusal, refusal

    # 1. Each kind of message, beside a standby and waiters behind a freeze.
    last_ms, process = 0, start()
    until("the notifier has a cursor", has_caught_up)
    team.run(f"freeze add --prefix shop/ --id sale --owner eve {operator} sale")
    expected.append("Frozen: shop/* by eve: sale")
    team.run("lock acquire primary --lease 1h")
    standby = team.start("elect primary -- true")
    frozen = team.start("lock run a shop/web --wait forever -- true")
    team.await_waiters("primary")
    team.await_waiters("a")
    leader = team.start("elect stopped -- sh -c 'echo leads; exec sleep infinity'")
    assert read_line("the leader", leader) == "leads"
    leader.terminate()
    team.run("elect crashing --value ann -- false", code=1)
    expected.append("Failed: crashing (ann): exit code 1")
    fail("plain")
    fail("cron", "--min-hold 1h")
    team.run("lock run cron --wait 0 -E 0 -- false")
    grant = team.run("lock acquire stage --owner ann --lease 1h --json")
    (team.directory / "grant.json").write_text(grant)
    team.run("lock run --grant grant.json --keep -- false", code=1)
    team.run("lock release --grant grant.json")
    expected.append("Failed: stage (ann): exit code 1")
    team.run("lock acquire crashed --owner ann --lease 1s")
    expected.append("Failed: crashed (ann): the lease has expired")
    break_and_freeze(f"-{MARKUP}", MARKUP)
    time_out(f"--{MARKUP}")
    team.run("lock acquire shop/db --wait 9s", code=75)
    team.run("freeze remove --id sale --tenant default")
    assert frozen.wait(90) == 0
    check()

    # 2. A failover.
    with cluster.without_leader():
        fail("in-failover")
        check()
    assert process.poll() is None

    # 3. A wait begins before a restart. Another begins and ends during it.
    team.run("lock acquire stuck --lease 1h")
    team.start("lock run stuck --owner bob --wait forever -- true")
    expected.append("Waiting too long: stuck (bob)")
    team.await_waiters("stuck")
    stop(process)
    fail("while-stopped")
    time_out("timed-out")
    process = start()
    check()

    # 4. The chat is down.
    chat.is_down = True
    fail("chat-down")
    assert process.wait(90) and chat.refusals == 1
    chat.is_down = False
    process = start()
    check()

    # 5. The nodes drop the events, and keep the history.
    stop(process)
    fail("in-gap", "--min-hold 1h")
    break_and_freeze("gap", "a reason")
    time_out("gap-wait")
    standby.terminate()
    team.await_waiters("primary", 0)
    for node in cluster.nodes:
        cluster.restart(node)
    fail("after-gap")
    expected.append("Gap: ")
    process = start()
    fail("live-again")
    check()
    stop(process)
    check()
    assert not (team.directory / "ran").exists()

    # 6. A person reads the same facts in the text of `lock watch`.
    watch = team.start("lock watch --since 1h --types finished,force_released,frozen")
    lines = [read_line("lock watch", watch) for _ in range(8)]
    assert matches("… finished in-gap … ann held … failure: exit code 1", lines[5]), (
        lines
    )
    assert matches("… force_released gap … by admin: a reason", lines[6]), lines
    assert matches("… frozen key gap a reason (a reason) …", lines[7]), lines


SCENARIOS = {"alertmanager": alertmanager, "healthy": healthy, "notifier": notifier}


def main() -> None:
    parser = start_suite(__doc__)
    parser.add_argument("scenarios", nargs="*", choices=SCENARIOS, help="default: all")
    parser.add_argument("--seconds", type=int, default=300, help="of healthy work")
    arguments = parser.parse_args()
    if arguments.seconds < 240:
        parser.error("--seconds must be at least 240, so that the waits are long")

    # An exception would not reach the threads. Their processes end with this one.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_DFL)

    def passes(name: str) -> bool:
        started = time.monotonic()
        try:
            with ExitStack() as stack:
                SCENARIOS[name](Team(stack), arguments.seconds)
        except AssertionError:
            print(f"{name}: {traceback.format_exc()}")
            return False
        print(f"{time.monotonic() - started:5.1f} s  {name}")
        return True

    names = arguments.scenarios or list(SCENARIOS)
    with ThreadPoolExecutor(len(names)) as pool:
        results = dict(zip(names, pool.map(passes, names), strict=True))
    if failed := [name for name, has_passed in results.items() if not has_passed]:
        sys.exit(f"FAILED; {to_repeat(*failed, '--seconds', arguments.seconds)}")


if __name__ == "__main__":
    main()
