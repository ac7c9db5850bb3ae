import sys
import time

import evermind

version = sys.argv[1]
client = evermind.Client()
lock = client.lock("deploy/production", wait=30 * 60, lease=60, metadata={"version": version})

with client, lock as held:
    for step in ("migrate", "restart"):
        held.check()  # Raises if the lock is lost.
        print(step, version, flush=True)
        time.sleep(0.2)  # The step.
