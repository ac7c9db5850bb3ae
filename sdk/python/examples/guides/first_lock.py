import evermind

# [start lock]
with evermind.Client() as client, client.lock("report") as held:
    print("fencing token", held.fencing_token)
# [end lock]
