"""A temporary PostgreSQL server with the counter, and a record of all writes to it."""

import os
import socket
import subprocess

from .process import TIMEOUT_S, output, read_line

SCHEMA = """
CREATE TABLE counters (name text PRIMARY KEY, value bigint NOT NULL, fence bigint NOT NULL DEFAULT 0);
INSERT INTO counters VALUES ('counter', 0);

-- The trigger runs under the row lock, so `position` is the order of the writes.
CREATE TABLE writes (position bigserial, value bigint, token bigint);
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN INSERT INTO writes (value, token) VALUES (NEW.value, NEW.fence); RETURN NULL; END';
CREATE TRIGGER record AFTER UPDATE OF value ON counters FOR EACH ROW EXECUTE FUNCTION record();
"""

# With a fence that stays 0, the condition `fence <= token` of the unchanged examples is always true.
WITHOUT_FENCE = """
UPDATE counters SET value = 0, fence = 0;
TRUNCATE writes;
CREATE FUNCTION unfence() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.fence := 0; RETURN NEW; END';
CREATE TRIGGER unfence BEFORE UPDATE ON counters FOR EACH ROW EXECUTE FUNCTION unfence();
"""

# The server is removed when stdin is closed, so also when the test is killed. The clean-up of
# pg_virtualenv fails if it writes to a closed pipe, so only the credentials go there.
SERVE = """exec pg_virtualenv -t -o ssl=off sh -c 'echo "$PGUSER $PGPASSWORD" >&3; cat' 3>&1 >/dev/null"""


class Database:
    def __init__(self, stack):
        # While this socket is bound, Linux gives its port to no other test. PostgreSQL can still listen on it.
        reservation = stack.enter_context(socket.socket())
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        port = reservation.getsockname()[1]
        self.environment = {"PGHOST": "127.0.0.1", "PGPORT": str(port), "PGDATABASE": "postgres"}
        server = subprocess.Popen(
            ["sh", "-c", SERVE],
            env={"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8", "PGPORT": str(port)},
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd="/",
            start_new_session=True,
        )
        stack.callback(server.communicate, timeout=TIMEOUT_S)
        self.environment["PGUSER"], self.environment["PGPASSWORD"] = read_line("pg_virtualenv", server).split()
        self._run(SCHEMA)

    def create(self, name):
        """Creates an empty database in this server, and returns the variables that select it."""
        self._run(f"CREATE DATABASE {name}")
        url = "postgresql://{PGUSER}:{PGPASSWORD}@{PGHOST}:{PGPORT}/".format(**self.environment)
        return {**self.environment, "PGDATABASE": name, "DATABASE_URL": url + name}

    def value(self):
        return self._run("SELECT value FROM counters")[0][0]

    def writes(self):
        """Returns the value and the fencing token of each write, oldest first."""
        return self._run("SELECT value, token FROM writes ORDER BY position")

    def restart_without_fence(self):
        """Resets the counter, and makes the database accept every token."""
        self._run(WITHOUT_FENCE)

    def _run(self, sql):
        text = output("psql", "-XqAt", "-c", sql, env={"PATH": os.environ["PATH"], **self.environment})
        return [tuple(map(int, row.split("|"))) for row in text.splitlines()]
