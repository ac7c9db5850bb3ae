import signal
import sys
import time

import evermind

name = sys.argv[1]
# SystemExit leaves the `with` block, which releases the lock.
signal.signal(signal.SIGTERM, lambda *_: sys.exit())

with evermind.Client() as client, client.campaign("scheduler", value=name, lease=3) as term:
    try:
        print(f"{name} leads with token {term.fencing_token}", flush=True)
        while True:
            term.check()  # Raises LockLost if leadership is lost.
            time.sleep(0.1)  # One step of the leader's work.
    finally:
        print(f"{name} has stopped", flush=True)
