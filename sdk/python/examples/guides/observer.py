import evermind

with evermind.Client() as client:
    for leader in client.observe("scheduler"):
        print(f"leader: {leader.value if leader else 'none'}", flush=True)
