"""Compares the cycles per second of `evermind bench` with a reused token and with a static key."""

import json
from contextlib import ExitStack
from statistics import mean, stdev

from ..support.entry import start_suite
from ..support.process import BINARY, output
from .cluster import Evermind
from .openid import Provider


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--rounds", type=int, default=10, help="pairs of runs, at least 2 (default: 10)")
    parser.add_argument("--duration", default="5s", help="of one run (default: 5s)")
    parser.add_argument("--clients", default="64", help="default: 64")
    arguments = parser.parse_args()
    command = [BINARY, "bench", "--json"]
    command += ["--clients", arguments.clients, "--duration", arguments.duration]
    with ExitStack() as stack:
        evermind = Evermind(stack)
        # The scope makes the token as long as a pod's.
        secrets = {"key": evermind.api_key, "token": Provider(stack, evermind, "only").issue(scope="s" * 350)}

        def measure(name):
            result = json.loads(
                output(*command, env={**evermind.client_environment, "EVERMIND_API_KEY": secrets[name]})
            )
            assert not result["errors"], result
            return result["cyclesPerSecond"]

        # A warm-up.
        measure("token")
        pairs = []
        for number in range(arguments.rounds):
            # The order alternates, so that a trend favours neither.
            pair = {name: measure(name) for name in sorted(secrets, reverse=number % 2 == 1)}
            print(f"key {pair['key']:8.0f}   token {pair['token']:8.0f} cycles/s")
            pairs.append(pair)
    for name, secret in secrets.items():
        rates = [pair[name] for pair in pairs]
        print(f"{name} of {len(secret)} bytes: mean {mean(rates):.0f} cycles/s, standard deviation {stdev(rates):.0f}")
    ratios = [pair["token"] / pair["key"] for pair in pairs]
    print(f"token / key: {mean(ratios):.3f}, standard error {stdev(ratios) / len(ratios) ** 0.5:.3f}")


if __name__ == "__main__":
    main()
