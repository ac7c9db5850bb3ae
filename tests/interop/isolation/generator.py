"""Sends the attacks. It is a separate process, so that it does not delay the victim's threads.

It reads lines of JSON: first the tenant, then the name and the seconds of each phase. It answers each
line with the counts of the outcomes since the previous line. Its arguments name the attacks to omit.
"""

import asyncio
import gc
import json
import re
import sys
from collections import Counter
from contextlib import suppress
from functools import lru_cache

from .mix import BACKGROUND, PHASES, WHOLE_TENANT
from .script_attacks import find_memory_limit
from .tenant import Tenant
from .wire import ABANDONED, CLOSED

FORBIDDEN = "403|-NOPERM|batch 403( 429)?$"
SHED = f"429|50[34]|batch( 429| 50[34])+$|-TRYAGAIN|-LOADING|-ERR max number of clients|{CLOSED}"
# Refusals are cheap for a node. Without a pause, they would use up the generator's CPU time and its ports.
REFUSAL_PAUSE_S = 0.1
# If a crowd connected at once, the nodes would close its connections before their first requests.
CONNECTS_PER_TURN = 100


@lru_cache(4096)
def classify(outcome, intended, tolerated):
    for verdict, pattern in [("intended", intended), ("shed", SHED), ("tolerated", tolerated)]:
        if pattern and re.match(pattern, outcome):
            return verdict
    return "wrong"


async def repeat(attack, number, tenant, counts):
    """Runs one connection of an attack until it is cancelled."""
    attacker = tenant.attacker if attack.credential == "hostile_key" else None
    is_refused = False

    def record(request, outcome):
        nonlocal is_refused
        is_forbidden = {"read-only": not request.is_read, "confined": request.name in WHOLE_TENANT}.get(attacker)
        patterns = (FORBIDDEN, None) if is_forbidden else (request.intended, request.tolerated)
        if attack.abandons:
            # A dialogue that has missed a response can get any other.
            patterns = (ABANDONED, ".")
        verdict = classify(outcome, *patterns)
        is_refused = is_forbidden or verdict == "shed"
        counts[attack.name, request.name, verdict, outcome] += 1

    node = tenant.nodes[number % len(tenant.nodes)]
    connection = attack.protocol(node, tenant.api_keys(attack), record, attack.abandons)
    try:
        while True:
            await attack.step(connection, tenant, number)
            await asyncio.sleep(max(attack.pause_s, REFUSAL_PAUSE_S * is_refused))
    finally:
        connection.close()


async def main():
    tenant = Tenant(**json.loads(sys.stdin.readline()))
    await tenant.fill()
    tenant.memory_arguments = await find_memory_limit(tenant)
    counts = Counter()

    async def launch(attacks):
        async with asyncio.TaskGroup() as group:
            connections = [(number, attack) for attack in attacks for number in range(attack.connections)]
            for index, (number, attack) in enumerate(sorted(connections, key=lambda pair: pair[0])):
                if attack.name not in sys.argv[1:]:
                    group.create_task(repeat(attack, number, tenant, counts))
                if index % CONNECTS_PER_TURN == 0:
                    await asyncio.sleep(0)

    # Each collection visits thousands of tasks.
    gc.set_threshold(100_000)
    print("[]", flush=True)
    background = None
    while line := await asyncio.to_thread(sys.stdin.readline):
        phase, seconds = json.loads(line)
        background = background or asyncio.create_task(launch(BACKGROUND))
        with suppress(TimeoutError):
            await asyncio.wait_for(launch(PHASES[phase]), seconds)
        if background.done():
            background.result()
        print(json.dumps([[*key, count] for key, count in counts.items()]), flush=True)
        counts.clear()


if __name__ == "__main__":
    asyncio.run(main())
