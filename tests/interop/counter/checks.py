"""Judges the counter."""


def problems(workers, database):
    """Compares the acknowledged increments with the database, and returns the differences."""
    acknowledged = sorted(value for worker in workers for value in worker.acknowledged)
    value, writes = database.value(), database.writes()
    expected = list(range(1, len(acknowledged) + 1))
    tokens = [token for _, token in writes]
    checks = {
        f"lost update: the counter is {value} after {len(acknowledged)} increments": value >= len(acknowledged),
        f"unacknowledged update: the counter is {value}, not {len(acknowledged)}": value <= len(acknowledged),
        "the workers did not report each value once": acknowledged == expected,
        "the values were not written once each, in order": [value for value, _ in writes] == expected,
        # Each increment has a grant of its own, so its token must be higher.
        "the fencing tokens did not increase": all(a < b for a, b in zip(tokens, tokens[1:])),
    }
    return [message for message, holds in checks.items() if not holds]
