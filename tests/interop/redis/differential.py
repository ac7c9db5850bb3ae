"""Sends random commands, scripts and transactions to Evermind and to Redis 8: see README.md."""

import random
import sys
from contextlib import ExitStack

from ..support.entry import start_suite, to_repeat
from ..support.http_calls import held_keys
from . import differential_probes
from .differential_commands import COMMANDS
from .differential_comparison import Comparison
from .differential_refusals import REFUSALS, refusal
from .differential_round import DATABASES, Round
from .differential_scripts import LOCK_SCRIPTS, about_scripts, generated_script, lock_script
from .differential_transactions import transaction
from .resp import Connection
from .servers import Evermind, Redis

COMMANDS_PER_ROUND = 5_000
# The commands that have only one kind of reply. Every other row of the report must show at least two.
ONE_CASE = ("PING", "ECHO", "SELECT", "CLIENT SET", "ROLE", "CLUSTER", "SCRIPT", "EVAL")
ONE_CASE += ("WATCH", "MULTI", "EXEC", "DISCARD", "MGET")
ALWAYS_ERRORS = ("invalid", "wrong number", "error code only")
# The generators of a few commands each, with their weights.
KINDS = {
    lambda r: [r.random.choices(list(COMMANDS), COMMANDS.values())[0](r)]: 55,
    lock_script: 18,
    generated_script: 18,
    transaction: 5,
    about_scripts: 1,
    refusal: 3,
}


def play_round(r, comparison, count):
    while count > 0:
        is_pipelined = r.chance(0.7)
        length = r.random.choice([2, 10, 100, 300]) if is_pipelined else 20
        commands = []
        while len(commands) < min(length, count):
            commands += r.random.choices(list(KINDS), KINDS.values())[0](r)
        comparison.send(commands, is_pipelined)
        count -= len(commands)
        if r.expiring:
            comparison.await_short_leases()
            r.expiring.clear()
    for database in DATABASES:
        select = r.command("SELECT", "SELECT", database)
        comparison.send([select, *r.reads(r.all_keys, "at the end of a round")], is_pipelined=True)


def compare_keys(redis, evermind):
    """Checks that the HTTP API lists exactly the keys of Redis, and returns their number."""
    expected = set()
    for database in DATABASES:
        redis.call("SELECT", database)
        prefix = f"db{database}:" if database else ""
        expected |= {prefix + key.value.decode() for key in redis.call("KEYS", "*").value}
    got = set(held_keys(evermind.urls[0], evermind.api_key))
    assert expected, "no key is left to compare"
    assert got == expected, f"only Evermind has {sorted(got - expected)}, and only Redis {sorted(expected - got)}"
    return len(got)


def report(comparison):
    print("Equal replies, by command and by reply")
    for label, cases in sorted(comparison.cases.items()):
        counts = ", ".join(f"{case} × {count}" for case, count in sorted(cases.items()))
        print(f"  {cases.total():6}  {label:72.72}  {counts}")
    print("\nDeliberate differences: Evermind answers with an error, and changes nothing")
    for name in REFUSALS:
        counts = comparison.refusals[name]
        print(f"  {counts.total():6}  {name} (Redis accepts {counts[True]})")
    print("\nCommands by protocol")
    for mode, count in sorted(comparison.modes.items()):
        print(f"  {count:6}  {mode}")


def check_coverage(comparison):
    labels = {*comparison.cases, "transaction", *(f"script: {name}" for name in [*LOCK_SCRIPTS, "generated"])}
    varied = [label for label in labels if not label.startswith(ONE_CASE)]
    varied = [label for label in varied if not any(part in label for part in ALWAYS_ERRORS)]
    gaps = [label for label in varied if len(comparison.cases[label]) < 2]
    gaps += [name for name in REFUSALS if not comparison.refusals[name][True]]
    gaps += ["a protocol"] * (len(comparison.modes) < 4) + ["expiry"] * (comparison.expiries == 0)
    assert not gaps, f"the run has not covered {sorted(gaps)}\nhint: raise --count"


def run(stack, count, seed):
    evermind = Evermind(stack, nodes=1)
    redis = Redis(stack, f"requirepass {evermind.password}", 'save ""')
    admin = stack.enter_context(Connection(redis.address, evermind.password))
    version = admin.call("HELLO").fields()["version"].value.decode()
    assert not admin.call("DELEX", "a").is_error, f"Redis {version} is too old\nhint: set REDIS_SERVER to 8.4 or newer"

    control = Redis(stack, 'save ""')
    comparison = Comparison(redis.address, evermind.addresses[0], evermind.password, control.address)
    generator = random.Random(seed)
    # At least two rounds, one for each protocol.
    rounds = max(2, -(-count // COMMANDS_PER_ROUND))
    for number in range(rounds):
        with ExitStack() as connections:
            comparison.connect(connections, protocol=2 + number % 2)
            play_round(Round(generator, number), comparison, -(-count // rounds))
    keys = compare_keys(admin, evermind)
    probes, others = differential_probes.run(redis.address, evermind.addresses[0], evermind.password)

    report(comparison)
    print("\nOther deliberate differences, each confirmed once", *others, sep="\n  ")
    check_coverage(comparison)
    equal = sum(cases.total() for cases in comparison.cases.values()) + probes
    refused = sum(counts.total() for counts in comparison.refusals.values())
    print(f"\nSeed {seed}: {equal} replies are the same as from Redis {version}, and {refused} commands were refused.")
    scripts, transactions = (comparison.cases[label].total() for label in ("script: generated", "transaction"))
    print(f"They include {scripts} generated scripts and {transactions} transactions. Both servers hold {keys} keys.")


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--count", type=int, default=100_000, help="random commands (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32), help="default: a random seed")
    arguments = parser.parse_args()
    try:
        with ExitStack() as stack:
            run(stack, arguments.count, arguments.seed)
    except Exception:
        print(to_repeat("--count", arguments.count, "--seed", arguments.seed), file=sys.stderr)
        raise


if __name__ == "__main__":
    main()
