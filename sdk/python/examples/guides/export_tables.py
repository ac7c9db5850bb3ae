import math
import time
from concurrent.futures import ThreadPoolExecutor

import evermind

client = evermind.Client()


def export_table(table: str) -> None:
    with client.lock("exports", limit=3, wait=math.inf) as held:
        print("start", table)
        time.sleep(0.2)  # The work.
        held.check()  # Raises if the permit is lost. Call it between the steps of the work.
        print("end", table)


with client, ThreadPoolExecutor() as pool:
    list(pool.map(export_table, ["orders", "users", "invoices"]))
