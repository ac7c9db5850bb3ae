import math

import evermind

with (
    evermind.Client() as client,
    client.session(ttl=15) as session,
    session.lock("shards/1", wait=math.inf) as first,
    session.lock("shards/2", wait=math.inf) as second,
):
    for held in (first, second):
        held.check()  # Stops the work if the lock or the session is lost.
        print("serving", held.key, "with fencing token", held.fencing_token)
