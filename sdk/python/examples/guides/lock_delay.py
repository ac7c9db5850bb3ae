import math

import evermind

with (
    evermind.Client() as client,
    client.lock("service/reports", lease=30, lock_delay=15, wait=math.inf) as held,
):
    for report in ("sales", "stock"):
        held.check()  # Stops the work if the lock is lost.
        print("building", report, "with fencing token", held.fencing_token)
