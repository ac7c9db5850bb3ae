"""The tokens of a third-party OpenID provider: `oauth2-mock-server`, from npm."""

import base64
import json
import signal
import time
import urllib.parse
from functools import cache
from pathlib import Path

from ..support.http_calls import opener
from ..support.process import TIMEOUT_S, free_port, output, read_line, start, temporary_directory, until
from .cluster import LEEWAY_S, Evermind
from .jobs import LIFETIME_S, LOST, Client, LockRun, outlast_three_tokens, project, repeating

PROVIDER = Path(__file__).resolve().parent / "provider"
# The interval at which a node fetches the keys, if no token makes it.
FETCH_INTERVAL_S = 300


@cache
def install():
    output("npm", "ci", "--silent", "--prefer-offline", cwd=PROVIDER)


def form(lifetime_s, **fields):
    grant = {"grant_type": "client_credentials", "client_id": "job:acme/deploy", "aud": "evermind"}
    return urllib.parse.urlencode({**grant, "lifetime": lifetime_s, **fields})


class Provider:
    """A provider that `evermind` trusts by discovery. `rule` is the id of that rule."""

    def __init__(self, stack, evermind, *keys):
        install()
        self._stack, self._directory, self._port = stack, temporary_directory(stack, "tokens"), free_port()
        self.process = None
        self.restart(*keys)
        created = evermind.trust(issuer=self.url, audience="evermind", subject="job:acme/*")
        assert "warning" not in created, created
        self.rule = created["id"]

    def restart(self, *keys):
        """Starts the provider with the signing keys of these ids."""
        if self.process:
            self.stop()
        command = ["node", PROVIDER / "main.js", str(self._port), *(self._directory / key for key in keys)]
        self.process = start(self._stack, command, signal.SIGKILL)
        self.url = read_line("the provider", self.process)

    def stop(self):
        self.process.kill()
        self.process.wait()

    def issue(self, lifetime_s=3600, **fields):
        with opener().open(f"{self.url}/token", form(lifetime_s, **fields).encode(), TIMEOUT_S) as response:
            return json.load(response)["access_token"]

    def issue_by(self, key):
        """Returns a new token that `key` has signed. The provider uses its keys in turn."""

        def attempt():
            token = self.issue(scope=time.time_ns())
            return json.loads(base64.urlsafe_b64decode(token.split(".")[0] + "=="))["kid"] == key and token

        return until(f"the provider signs with {key}", attempt)


def rotation(stack, _):
    """The nodes follow a rotation of the keys, and keep the known keys during an outage."""
    evermind = Evermind(stack)
    provider = Provider(stack, evermind, "first")
    first = provider.issue_by("first")
    assert evermind.answers(first, 200)
    assert evermind.answers(provider.issue(aud="other"), 401, "`aud`")

    provider.restart("first", "second")
    assert evermind.answers(provider.issue_by("second"), 200)
    assert evermind.answers(first, 200)
    provider.restart("second", "third")
    assert evermind.answers(provider.issue_by("third"), 200)
    assert evermind.answers(first, 401, "`kid`")

    for key, outage in (("fourth", signal.SIGSTOP), ("fifth", signal.SIGKILL)):
        provider.restart("third", key)
        # No node has seen these tokens.
        known, unknown = provider.issue_by("third"), provider.issue_by(key)
        provider.process.send_signal(outage)
        assert evermind.answers(unknown, 503, "issuer")
        assert evermind.answers(known, 200)
        provider.restart("third", key)
        until("the nodes have the new key", lambda: evermind.answers(unknown, 200))


def withdrawal(stack, _):
    """A withdrawn key stops working, although no token asks for another key."""
    evermind = Evermind(stack, nodes=1)
    provider = Provider(stack, evermind, "kept", "leaked")
    kept, leaked = provider.issue_by("kept"), provider.issue_by("leaked")
    assert evermind.answers(leaked, 200)
    # The first token may have asked for one more fetch, which follows after 2 s.
    time.sleep(10)
    provider.restart("kept")
    started = time.monotonic()
    while not evermind.answers(leaked, 401, "`kid`"):
        assert time.monotonic() - started < FETCH_INTERVAL_S + 30, "the withdrawn key is still accepted"
        time.sleep(1)
    print(f"the withdrawn key was refused after {time.monotonic() - started:.0f} s")
    assert evermind.answers(kept, 200)


def short_tokens(stack, languages):
    """A job outlasts three tokens, with each client's token provider and with `EVERMIND_API_KEY_COMMAND`."""
    evermind = Evermind(stack, ahead_s=LEEWAY_S)
    provider = Provider(stack, evermind, "only")
    volume = temporary_directory(stack, "tokens")
    command = f"curl --silent --data '{form(LIFETIME_S)}' {provider.url}/token | jq --raw-output .access_token"
    # A driver's provider returns the content of this file. The client itself does not know the file.
    with repeating(lambda: project(volume, provider.issue(LIFETIME_S)), 1):
        options = {"endpoints": evermind.urls, "tokenFile": str(volume / "token")}
        jobs = [Client(stack, evermind, f"provider-{name}", name, **options) for name in languages]
        jobs.append(LockRun(stack, evermind, "command-lock-run", {"EVERMIND_API_KEY_COMMAND": command}))
        same_token = {"EVERMIND_API_KEY_COMMAND": f"echo {provider.issue(LIFETIME_S)}"}
        control = LockRun(stack, evermind, "control", same_token)
        outlast_three_tokens(evermind, dict.fromkeys(jobs, provider.rule), lambda: provider.issue(LIFETIME_S))
    control.finish(LOST)
    print("control: lost its lock, because its command repeated the first token")
