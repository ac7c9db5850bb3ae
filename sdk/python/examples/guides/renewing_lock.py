import evermind

with evermind.Client() as client:
    try:
        with client.lock("invoices", lease=30, wait=2) as held:
            for batch in (1, 2):
                held.check()  # Stops the work if the lock is lost.
                print("sending batch", batch, "with fencing token", held.fencing_token)
    except evermind.LockNotAcquired:
        # An outage or a lost lock is a different error, and must not pass for a busy lock.
        print("another process holds the lock")
