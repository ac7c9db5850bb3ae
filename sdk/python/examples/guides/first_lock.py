import evermind

with evermind.Client() as client, client.lock("report") as held:
    print("fencing token", held.fencing_token)
